//! Judges a picture: is all well, and if not, what to do.

use super::facts::Facts;
use super::picture::{Picture, Row};
use super::topology::{Form, Role, Standing};
use serde_json::{Value as Json, json};
use shoal_cli::{Durability, NodeFault};
use shoal_protocol::slot::SLOT_COUNT;

/// A limit of memory or clients is near when this share of it is used, in percent.
const NEAR_PERCENT: u64 = 90;
/// A replica that lacks more bytes of the replication stream gets a warning.
const LAG_BYTES_MAX: u64 = 16 << 20;

/// The weight of a finding or an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Well,
    /// Worth knowing, but not a fault.
    Note,
    /// All keys are served, but something has failed or soon will.
    Warning,
    /// Requests fail.
    Critical,
}

#[derive(Debug)]
pub(crate) struct Finding {
    pub level: Level,
    pub text: String,
    /// What to do.
    pub advice: String,
}

impl Level {
    /// The state of the whole. Notes do not count.
    pub fn of(findings: &[Finding]) -> Self {
        findings
            .iter()
            .map(|finding| finding.level)
            .filter(|level| *level > Self::Note)
            .max()
            .unwrap_or(Self::Well)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Well => "ok",
            Self::Note => "note",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

impl Finding {
    fn new(level: Level, text: String, advice: impl Into<String>) -> Self {
        Self { level, text, advice: advice.into() }
    }

    pub fn to_json(&self) -> Json {
        json!({"level": self.level.name(), "text": self.text, "advice": self.advice})
    }
}

/// Returns all findings, the worst first.
pub(super) fn findings(picture: &Picture<'_>) -> Vec<Finding> {
    if picture.rows.is_empty() {
        let (text, advice) = match picture.seed_problem {
            Some(cause) => (format!("does not answer. {cause}"), remedy(cause)),
            None => ("has not named its nodes yet".to_owned(), "Wait. It may be loading its data."),
        };
        return vec![Finding::new(Level::Critical, format!("{} {text}.", picture.seed), advice)];
    }
    let mut findings = Vec::new();
    for row in &picture.rows {
        findings.extend(absence(picture, row));
        if let Some(facts) = row.facts {
            findings.extend(replication(row, facts).or_else(|| promise(picture, row, facts)));
            findings.extend(resources(&row.member.address, facts));
        }
    }
    match picture.form {
        Form::Cluster => findings.extend(cluster(picture)),
        Form::Sentinel => findings.extend(picture.rows.iter().filter_map(|row| quorum(picture, row))),
        Form::Server => {}
    }
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    findings
}

/// The advice for the cause of a failed request.
fn remedy(cause: &str) -> &'static str {
    const REMEDIES: [(&str, &str); 7] = [
        ("NOAUTH", "Give the password with -a or in REDISCLI_AUTH; with ACLs also --user."),
        ("WRONGPASS", "Check the user and the password."),
        ("AUTH", "The server has no password. Leave it out."),
        ("NOPERM", "Give the user the right to run this command."),
        ("BUSY", "Wait for the script, or end it with SCRIPT KILL."),
        (
            "Timeout",
            "Check whether its process is stopped or runs a slow command, and whether the network is up.",
        ),
        ("refused", "Start the server. If it has crashed, its log names the reason."),
    ];
    let found = REMEDIES.iter().find(|(sign, _)| cause.contains(sign));
    found.map_or("Check its address, its log, and whether it needs --tls.", |(_, advice)| advice)
}

/// A member that the console or the other nodes cannot reach.
fn absence(picture: &Picture<'_>, row: &Row<'_>) -> Option<Finding> {
    let (address, role) = (&row.member.address, row.member.role);
    let (text, advice) = match row.problem {
        // A cluster drops the address of a node when one with another id answers there.
        _ if address.ends_with(":0") => (
            format!("The {} {} has lost its address to a new node.", role.name(), row.member.id),
            "Remove it with `shoal cli --cluster del-node`, and add the new node with `add-node`.",
        ),
        Some(cause) => (format!("The {} {address} does not answer. {cause}.", role.name()), remedy(cause)),
        None if row.member.standing == Standing::Trusted => return None,
        None => (
            format!("Other nodes cannot reach the {} {address}.", role.name()),
            "If it has just returned, wait. Otherwise check the network between the nodes.",
        ),
    };
    let serves = role == Role::Primary && (picture.form != Form::Cluster || row.has_slots());
    let heir = picture
        .replicas_of(row)
        .find(|replica| replica.facts.is_some())
        .map(|replica| &replica.member.address);
    let outlook = match (heir, picture.form) {
        (_, Form::Cluster) if !serves => " If it is lost permanently, remove it from the cluster.".to_owned(),
        _ if !serves => String::new(),
        (None, _) => " No replica can take over, so its keys are unavailable.".to_owned(),
        (Some(heir), Form::Server) => format!(" REPLICAOF NO ONE at {heir} makes that replica a primary."),
        (Some(heir), _) => format!(" If no replica takes over by itself, fail over to {heir}."),
    };
    Some(Finding::new(
        if serves { Level::Critical } else { Level::Warning },
        text,
        format!("{advice}{outlook}"),
    ))
}

fn replication(row: &Row<'_>, facts: &Facts) -> Option<Finding> {
    let address = &row.member.address;
    let warning = |text, advice| Some(Finding::new(Level::Warning, text, advice));
    match &facts.link {
        Some(link) if link.is_copying => warning(
            format!("{address} is copying the data of {}.", link.primary),
            "Wait. It cannot take over until then.",
        ),
        _ if facts.is_loading => {
            warning(format!("{address} is loading its data."), "Wait. It refuses requests until then.")
        }
        Some(link) if !link.is_up => warning(
            format!("The replica {address} has no link to its primary {}.", link.primary),
            "If the primary runs, check masterauth and the log of the replica.",
        ),
        Some(_) => row.lag_bytes.filter(|lag| *lag > LAG_BYTES_MAX).and_then(|lag| {
            warning(
                format!(
                    "The replica {address} is {} behind its primary.",
                    shoal_planner::plans::step::shown_bytes(lag)
                ),
                "Check its load and the network. A failover now can lose these writes.",
            )
        }),
        None => None,
    }
}

/// A durable primary that cannot keep its promise, or survives fewer failures than its replicas suggest.
fn promise(picture: &Picture<'_>, row: &Row<'_>, facts: &Facts) -> Option<Finding> {
    const ADVICE: &str = "Start the missing members of the shard, or add a replica with the same durability.";
    let address = &row.member.address;
    let mut replicas =
        picture.replicas_of(row).filter_map(|replica| Some((&replica.member.address, replica.facts?)));
    let Some(durability) = facts.durability.as_ref().filter(|_| facts.link.is_none()) else {
        let (replica, _) = replicas.find(|(_, own)| facts.link.is_none() && own.durability.is_some())?;
        let text = format!("{replica} is durable, but its primary {address} can lose confirmed writes.");
        return Some(Finding::new(Level::Warning, text, "Set the same durability on all nodes."));
    };
    if !durability.holds || !durability.lagging.is_empty() {
        let level = if durability.refuses_commands() { Level::Critical } else { Level::Warning };
        return Some(Finding::new(level, format!("At {address}, {}", durability.verdict()), ADVICE));
    }
    replicas.find_map(|(replica, own)| {
        let cause = Durability::why_not_counted(own.durability.as_ref())?;
        // A shard with enough members can have further replicas for reads.
        let level =
            if own.durability.is_none() && durability.members > 2 { Level::Note } else { Level::Warning };
        let text = format!("The replica {replica} does not count for {address}, because {cause}.");
        Some(Finding::new(level, text, "Give it the durability of its primary, and check its log."))
    })
}

fn resources(address: &str, facts: &Facts) -> Vec<Finding> {
    let percent = |used: u64, limit: u64| {
        used.saturating_mul(100).checked_div(limit).filter(|share| *share >= NEAR_PERCENT)
    };
    let of_fault =
        |fault: &NodeFault| Finding::new(Level::Critical, format!("{address} {fault}."), fault.advice());
    let can_fill_up = !facts.evicts && !facts.faults.contains(&NodeFault::Full);
    let memory = percent(facts.counted_memory_bytes, facts.memory_max_bytes).filter(|_| can_fill_up);
    let memory = memory.map(|share| {
        Finding::new(
            if share >= 100 { Level::Critical } else { Level::Warning },
            format!("{address} uses {share} % of maxmemory, and refuses writes at the limit."),
            NodeFault::Full.advice(),
        )
    });
    let clients = percent(facts.clients, facts.clients_max).map(|share| {
        Finding::new(
            Level::Warning,
            format!("{address} has {share} % of maxclients."),
            "Close idle clients, or increase maxclients.",
        )
    });
    facts.faults.iter().map(of_fault).chain(memory).chain(clients).collect()
}

fn cluster(picture: &Picture<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |level, is_found: &dyn Fn(&Row<'_>) -> bool, text: &str, advice: &str| {
        let found: Vec<&str> =
            picture.rows.iter().filter(|row| is_found(row)).map(|row| row.member.address.as_str()).collect();
        let nodes = match found[..] {
            [] => return,
            [one] => one.to_owned(),
            [one, other] => format!("{one} and {other}"),
            [one, ..] => format!("{one} and {} other nodes", found.len() - 1),
        };
        findings.push(Finding::new(level, format!("{text} {nodes}."), advice));
    };
    add(
        Level::Critical,
        &|row| row.facts.is_some_and(|facts| facts.is_cluster_down),
        "The cluster is down for the clients of",
        "Each slot needs a running primary, and most primaries must reach each other.",
    );
    add(
        Level::Warning,
        &|row| row.facts.is_some_and(|facts| facts.open_slots > 0),
        "Slots are being moved at",
        "If no move is running, `shoal cli --cluster fix` closes them.",
    );
    let usual = usual_digest(picture);
    add(
        Level::Warning,
        &|row| {
            row.facts.and_then(|facts| facts.settings_digest.as_deref()).is_some_and(|own| Some(own) != usual)
        },
        "The shared users, functions or directives differ at",
        "If this lasts, give all nodes the same cluster-secret.",
    );
    let has_replicas = picture.rows.iter().any(|row| row.member.role == Role::Replica);
    add(
        if has_replicas { Level::Warning } else { Level::Note },
        &|row| {
            row.has_slots()
                && row.problem.is_none()
                && picture.replicas_of(row).all(|replica| replica.problem.is_some())
        },
        "No replica can take over from",
        "Start or add a replica, so that the keys survive a failure.",
    );
    add(
        Level::Note,
        &|row| row.member.role == Role::Primary && !row.has_slots() && row.facts.is_some(),
        "No slots belong to",
        "A rebalance gives each primary its share.",
    );
    let owned: usize = picture.rows.iter().map(|row| row.member.slot_count()).sum();
    if let unowned @ 1.. = usize::from(SLOT_COUNT).saturating_sub(owned) {
        let advice =
            "`shoal cli --cluster create` forms a new cluster, and `--cluster fix` repairs an existing one.";
        findings.insert(0, Finding::new(Level::Critical, format!("{unowned} slots have no owner."), advice));
    }
    findings
}

/// The digest of the shared settings that most nodes have.
fn usual_digest<'a>(picture: &'a Picture<'_>) -> Option<&'a str> {
    let mut digests: Vec<&str> =
        picture.rows.iter().filter_map(|row| row.facts?.settings_digest.as_deref()).collect();
    digests.sort_unstable();
    digests.chunk_by(|one, next| one == next).max_by_key(|equal| equal.len()).map(|equal| equal[0])
}

/// A group whose primary the running Sentinels could not replace.
fn quorum(picture: &Picture<'_>, primary: &Row<'_>) -> Option<Finding> {
    let (name, quorum) = primary.member.group.as_ref()?;
    let sentinels = || picture.rows.iter().filter(|row| row.member.role == Role::Sentinel);
    let running = sentinels().filter(|row| row.problem.is_none()).count() as u64;
    let needed = (sentinels().count() as u64 / 2 + 1).max(*quorum);
    let text = format!("A failover of {name} needs {needed} Sentinels, and the console reaches {running}.");
    (running < needed).then(|| Finding::new(Level::Warning, text, "Start the missing Sentinels."))
}
