//! Decides what happens to the data of a destination before other data replace them.
//!
//! Unless the destination is empty or its data are given up, only the lineages can permit the replacement.
//! All other facts merely choose between two ways of keeping the data.

use shoal_protocol::SlotRanges;
use shoal_replication::{DataPoint, Lineage, Permit, Successor, Verdict, compare, has_lost_most_keys};

/// The data of a destination.
#[derive(Clone, Debug)]
pub enum Held {
    Nothing,
    /// The user has given them up, or has saved them.
    GivenUp,
    /// The data have come from these positions of the source. If the list is empty, their origin is unknown.
    Data(Vec<Origin>),
    /// The same, and an earlier ruling has found that the source lacked them. Only a proof revises it,
    /// because each further restart or failover of the source leaves fewer signs of the loss.
    LastCopy {
        origins: Vec<Origin>,
        loss: String,
    },
}

/// The position in the stream of one shard that the destination has reached.
#[derive(Clone, Debug)]
pub struct Origin {
    /// The index of its server in a pool.
    pub part: usize,
    pub point: DataPoint,
    /// The offset of the last change that is older than a usual failover would undo.
    pub settled: u64,
    /// The digests of the run ID and of the address of its primary. They are 0 if unknown.
    pub run: u64,
    pub address: u64,
    pub keys: Option<u64>,
}

/// A present primary of the source, or its snapshot.
#[derive(Clone, Debug, Default)]
pub struct Primary {
    pub part: usize,
    /// Outside a cluster, it has all slots.
    pub slots: SlotRanges,
    /// Its lineage, which includes the present stream.
    pub lineage: Lineage,
    pub run: u64,
    pub address: u64,
    pub keys: u64,
    /// It names an earlier stream, or has an append-only file.
    pub has_past: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Ruling {
    Replace(JudgedPermit),
    /// The data must be saved first. The text has sentences with the reason.
    SetAside(String),
    /// The source has lost data, or has restarted without a sign of them. The destination may be the only one
    /// to have them, so the copy stops. With `continues_after_loss`, the caller sets them aside instead.
    /// The text describes the loss.
    Keep(String),
}

/// The permission to delete the data of a destination. Only this crate can create one, so the code that
/// carries out its actions cannot decide on a deletion by itself.
#[derive(Debug, PartialEq, Eq)]
#[must_use]
pub struct JudgedPermit(pub(crate) Permit);

/// The reason why the source is not known to contain one origin. The order matters: the last variant that
/// applies to any origin decides, and those after `SmallLoss` lead to [`Ruling::Keep`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Doubt {
    Unknown,
    /// A failover has undone the last writes, or the shard had no keys.
    SmallLoss,
    /// The primary has restarted, and shows no sign of its earlier data.
    Restart,
    OlderData,
    StaleFailover,
    LostShard,
}

/// Compares the data of a destination with all primaries of the source.
pub fn judge(held: &Held, primaries: &[Primary]) -> Ruling {
    let permit = match held {
        Held::Nothing => Permit::if_empty(0),
        Held::GivenUp => Some(Permit::given_up("shoal copy reset")),
        Held::Data(origins) => return judge_origins(origins, primaries),
        Held::LastCopy { origins, loss } => {
            return match judge_origins(origins, primaries) {
                Ruling::SetAside(_) => Ruling::Keep(loss.clone()),
                ruling => ruling,
            };
        }
    };
    permit.map_or_else(|| judge_origins(&[], primaries), |permit| Ruling::Replace(JudgedPermit(permit)))
}

fn judge_origins(origins: &[Origin], primaries: &[Primary]) -> Ruling {
    let mut proof = None;
    let mut gravest = None;
    for origin in origins {
        match origin.compare(&origin.point, primaries) {
            Verdict::Contains(found) => proof = Some(found),
            Verdict::Lacks(slots) => gravest = gravest.max(Some(origin.loss(&slots, primaries))),
            Verdict::Unknown(slots) => gravest = gravest.max(Some(origin.doubt(&slots, primaries))),
        }
    }
    let doubt = match (gravest, proof) {
        (None, Some(proof)) => return Ruling::Replace(JudgedPermit(Permit::contained(proof))),
        (doubt, _) => doubt.unwrap_or(Doubt::Unknown),
    };
    let mut text = doubt.text().to_owned();
    if let Some(fall) = fall_of_keys(origins, primaries) {
        text = format!("{text} {fall}");
    }
    if doubt > Doubt::SmallLoss { Ruling::Keep(text) } else { Ruling::SetAside(text) }
}

impl Origin {
    fn compare(&self, point: &DataPoint, primaries: &[Primary]) -> Verdict {
        let own = primaries.iter().filter(|primary| primary.part == self.part);
        let successors = own.map(|primary| Successor { slots: &primary.slots, lineage: &primary.lineage });
        compare(std::slice::from_ref(point), &Vec::from_iter(successors))
    }

    /// The present primary of some of these slots, if it has the address of the origin or that is unknown.
    fn same_server<'a>(&self, slots: &SlotRanges, primaries: &'a [Primary]) -> Option<&'a Primary> {
        primaries.iter().find(|primary| {
            let is_at_address = self.address == 0 || primary.address == self.address;
            primary.part == self.part && primary.slots.intersects(slots) && is_at_address
        })
    }

    /// The source lacks changes of these slots.
    fn loss(&self, slots: &SlotRanges, primaries: &[Primary]) -> Doubt {
        let has_stream_up_to = |changed| {
            let point = DataPoint { changed, slots: slots.clone(), ..self.point.clone() };
            self.compare(&point, primaries).is_proof()
        };
        if self.keys == Some(0) {
            Doubt::SmallLoss
        } else if self.same_server(slots, primaries).is_some() {
            Doubt::OlderData
        } else if has_stream_up_to(self.settled) {
            Doubt::SmallLoss
        } else if has_stream_up_to(0) {
            Doubt::StaleFailover
        } else {
            Doubt::LostShard
        }
    }

    /// Nothing shows whether the source has the changes of these slots.
    fn doubt(&self, slots: &SlotRanges, primaries: &[Primary]) -> Doubt {
        let has_restarted = |primary: &Primary| self.run != 0 && primary.run != self.run && !primary.has_past;
        if self.keys != Some(0) && self.same_server(slots, primaries).is_some_and(has_restarted) {
            Doubt::Restart
        } else {
            Doubt::Unknown
        }
    }
}

impl Doubt {
    fn text(self) -> &'static str {
        match self {
            Self::Unknown => "Nothing shows that the source still has all writes that were copied.",
            Self::SmallLoss => "The source has lost its last writes.",
            Self::Restart => "A primary of the source has restarted, and may have older data.",
            Self::OlderData => "A primary of the source has restarted with older data.",
            Self::StaleFailover => "A failover of the source has undone the writes of more than a minute.",
            Self::LostShard => "The source has lost the data of a primary.",
        }
    }
}

/// Describes a fall to less than half of the keys. After slots have moved, only the sums can show it. The
/// text only warns the user, and changes no ruling.
fn fall_of_keys(origins: &[Origin], primaries: &[Primary]) -> Option<String> {
    let sum_before = origins.iter().filter_map(|origin| origin.keys).fold(0, u64::saturating_add);
    let sum_now = primaries.iter().map(|primary| primary.keys).fold(0, u64::saturating_add);
    let of_shard = |origin: &Origin| {
        let is_same = |primary: &&Primary| primary.part == origin.part && primary.slots == origin.point.slots;
        let primary = primaries.iter().find(is_same).filter(|primary| primary.run != origin.run)?;
        Some(("A shard of the source", origin.keys?, primary.keys))
    };
    let mut counts = Vec::new();
    if origins.len() > 1 {
        counts.extend(origins.iter().filter_map(of_shard));
    }
    counts.push(("The source", sum_before, sum_now));
    let (name, before, now) = counts.into_iter().find(|&(_, before, now)| has_lost_most_keys(before, now))?;
    Some(format!("{name} had {before} keys, and has returned with {now}."))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use shoal_replication::ReplicationId;

    fn id(number: u64) -> ReplicationId {
        ReplicationId::parse(format!("{number:a>40}").as_bytes()).unwrap()
    }

    /// 100 keys of the stream 1, which has changed them at the offsets 20 and 50.
    pub fn origin() -> Origin {
        let point = DataPoint { changed: 50, ..DataPoint::at(Some(id(1)), 60, SlotRanges::all()) };
        Origin { part: 0, point, settled: 20, run: 1, address: 1, keys: Some(100) }
    }

    /// A new process at the same address, which has the stream 1 up to this offset.
    pub fn restarted(last: u64) -> Primary {
        Primary {
            slots: SlotRanges::all(),
            lineage: Lineage::of_empty_server().with_stream(id(1), last).with_stream(id(2), 900),
            run: 2,
            address: 1,
            keys: 100,
            has_past: true,
            ..Primary::default()
        }
    }

    /// The same, but its lineage says nothing about the stream 1.
    pub fn unknown() -> Primary {
        Primary { lineage: Lineage::default().with_stream(id(2), 900), ..restarted(0) }
    }

    #[test]
    fn only_a_lineage_permits_the_replacement() {
        let promoted = |last| Primary { address: 2, ..restarted(last) };
        let unrelated = Primary { lineage: Lineage::of_empty_server(), ..promoted(0) };
        for (primary, expected) in [
            (restarted(50), "Replace"),
            (Primary { keys: 0, ..restarted(50) }, "Replace"),
            (restarted(49), "Keep(\"A primary of the source has restarted with older data."),
            (promoted(20), "SetAside(\"The source has lost its last writes."),
            (promoted(19), "Keep(\"A failover"),
            (unrelated, "Keep(\"The source has lost the data"),
            (Primary { part: 1, ..restarted(50) }, "Keep(\"The source has lost the data"),
            (unknown(), "SetAside(\"Nothing shows"),
            (
                Primary { has_past: false, ..unknown() },
                "Keep(\"A primary of the source has restarted, and may",
            ),
            (
                Primary { keys: 49, ..unknown() },
                "SetAside(\"Nothing shows that the source still has all writes that were copied. The source had 100",
            ),
        ] {
            let ruling = format!("{:?}", judge(&Held::Data(vec![origin()]), std::slice::from_ref(&primary)));
            assert!(ruling.starts_with(expected), "{primary:?}: {ruling}");
        }
    }

    #[test]
    fn only_a_proof_revises_a_loss() {
        let held = Held::LastCopy { origins: vec![origin()], loss: "Lost.".to_owned() };
        let promoted = |last| Primary { address: 2, ..restarted(last) };
        assert!(matches!(judge(&held, &[promoted(50)]), Ruling::Replace(_)));
        for primary in [promoted(49), unknown()] {
            assert_eq!(judge(&held, &[primary]), Ruling::Keep("Lost.".to_owned()));
        }
    }

    #[test]
    fn each_origin_needs_its_own_proof() {
        let other = Origin { point: DataPoint::at(None, 0, SlotRanges::one(5)), keys: None, ..origin() };
        for origins in [vec![origin(), other], Vec::new()] {
            assert!(matches!(judge(&Held::Data(origins), &[restarted(50)]), Ruling::SetAside(_)));
        }
    }
}
