//! The phases of a copy in one direction.
//!
//! ```text
//!  admit ─┬─────────────────────────────────────────────────────── resume ──┬─▶ follow
//!         └─▶ read ─┬─▶ begin and await snapshots ─▶ [set aside] ─▶ replace ─┤
//!                   └──────────────────────────────▶ [set aside] ─▶ scan ────┘
//! ```
//!
//! *Read* asks the primaries of the source for their state. Each failure leads back to the admission, which
//! reads the destination again. So a new process loses nothing by starting there.

use crate::judge::{Held, JudgedPermit, Primary, Ruling, judge};
use shoal_protocol::ErrorCode;
use shoal_replication::Permit;
use shoal_state_machine::Backoff;

/// The pause before further snapshots doubles up to the maximum, so that the source is not kept busy.
/// It ends after a calm time.
const PAUSES: Backoff = Backoff::new(1000, 300_000);
const CALM_MS: u64 = 600_000;
/// The number of requests for snapshots in a row that must get no reply, before that counts as a refusal.
const UNANSWERED_MAX: u32 = 3;

#[derive(Clone, Copy, Debug, Default)]
pub struct Settings {
    /// Reads the source with SCAN, also if it offers PSYNC.
    pub scans: bool,
    /// Sets the data aside even if the source has lost them.
    pub continues_after_loss: bool,
}

/// The state of a destination that the copy may write.
#[derive(Clone, Debug)]
pub struct Admission {
    pub held: Held,
    /// All its shards have the same position in the streams.
    pub can_resume: bool,
    /// Whether the destination can load snapshots. Redis cannot.
    pub takes_snapshots: bool,
}

/// The result of the last action.
#[derive(Clone, Debug)]
pub enum Observation {
    Admitted(Admission),
    /// The present primaries, or their snapshots.
    Primaries(Vec<Primary>),
    Done,
    /// The source does not offer PSYNC.
    Refused,
    /// The streams cannot be continued.
    Lost,
    /// Another attempt may succeed. A new process begins with this too.
    Failed,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Action {
    /// Reads the record of the destination, and becomes its writer.
    Admit,
    Wait {
        duration_ms: u64,
    },
    /// Continues the streams from the stored position.
    Resume,
    /// Asks the primaries of the source for their lineages.
    ReadSourceState,
    /// `is_checked` means that the snapshots must be whole and parsed before anything is deleted.
    BeginSnapshots {
        is_checked: bool,
    },
    AwaitSnapshots,
    /// Lets the destination save its data in files that stay.
    SetAside {
        reason: String,
    },
    /// Stores the positions of the snapshots, empties the destination, and sends them.
    Replace(JudgedPermit),
    /// Stores the positions of the last state of the source, and begins to overwrite the destination key by
    /// key.
    Scan(JudgedPermit),
    /// Applies batches until the copy ends or fails.
    Follow,
    /// Stores the loss, and ends the copy. The next process judges again.
    Stop {
        loss: String,
    },
}

#[derive(Debug, Default)]
pub struct Control {
    settings: Settings,
    phase: Phase,
    /// The stored position cannot be continued.
    is_lost: bool,
    pause: Option<Pause>,
    /// The number of requests for snapshots in a row that have got no reply.
    unanswered: u32,
}

#[derive(Debug, Default)]
enum Phase {
    /// The next observation leads to the admission.
    #[default]
    Idle,
    Admitting,
    ReadingSourceState(Admission),
    /// The ruling is that of the source's last state. It counts if the source refuses PSYNC.
    Beginning(Admission, Ruling),
    Awaiting(Held),
    SettingAside(Mode),
    Supplying(Mode),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Streams,
    Snapshots,
    Scan,
}

/// The time without snapshots that follows the last ones.
#[derive(Clone, Copy, Debug)]
struct Pause {
    end_ms: u64,
    duration_ms: u64,
}

impl Control {
    pub fn new(settings: Settings) -> Self {
        Self { settings, ..Self::default() }
    }

    /// Takes the result of the last action, and returns the next one. `now_ms` is any monotonic time.
    pub fn handle(&mut self, now_ms: u64, observation: Observation) -> Action {
        let phase = std::mem::take(&mut self.phase);
        self.is_lost |= matches!(observation, Observation::Lost);
        self.extend_pause(now_ms, &phase, &observation);
        let (next, action) = match (phase, observation) {
            (Phase::Admitting, Observation::Admitted(admission)) => self.after_admission(admission),
            (Phase::ReadingSourceState(admission), Observation::Primaries(primaries)) => {
                self.after_source_state(now_ms, admission, &primaries)
            }
            (Phase::Beginning(admission, _), Observation::Done) => {
                self.unanswered = 0;
                (Phase::Awaiting(admission.held), Action::AwaitSnapshots)
            }
            (Phase::Beginning(_, ruling), Observation::Refused) => carry_out(ruling, Mode::Scan),
            (Phase::Awaiting(held), Observation::Primaries(snapshots)) => {
                carry_out(self.judge(&held, &snapshots), Mode::Snapshots)
            }
            (Phase::SettingAside(mode), Observation::Done) => {
                carry_out(Ruling::Replace(JudgedPermit(Permit::saved())), mode)
            }
            (Phase::Supplying(_), Observation::Done) => {
                self.is_lost = false;
                (Phase::Idle, Action::Follow)
            }
            _ => (Phase::Admitting, Action::Admit),
        };
        self.phase = next;
        action
    }

    /// Whether a refusal of PSYNC may lead to SCAN.
    /// A source that has offered PSYNC must not lose it through a mistake in its users.
    pub fn accepts_refusal(&self) -> bool {
        matches!(&self.phase, Phase::Beginning(admission, _) if !admission.can_resume)
    }

    /// Takes a failure of REPLCONF or PSYNC, and returns whether it is a refusal. `reply` is `None` if the
    /// connection has ended instead. Each managed service refuses in its own words, and some proxies only
    /// close the connection. So each error counts, unless it is known to pass.
    pub fn see_failed_handshake(&mut self, reply: Option<ErrorCode>) -> bool {
        let Some(code) = reply else {
            self.unanswered = self.unanswered.saturating_add(1);
            return self.unanswered >= UNANSWERED_MAX;
        };
        self.unanswered = 0;
        // The table of errors leaves these to their callers. A later attempt can succeed after each of them.
        let can_pass =
            matches!(code, ErrorCode::NoMasterLink | ErrorCode::TooManyClients | ErrorCode::InProgress);
        !can_pass && !code.is_temporary()
    }

    fn after_admission(&self, admission: Admission) -> (Phase, Action) {
        if admission.can_resume && !self.is_lost && !self.settings.scans {
            (Phase::Supplying(Mode::Streams), Action::Resume)
        } else {
            (Phase::ReadingSourceState(admission), Action::ReadSourceState)
        }
    }

    /// If the source has lost data (`Ruling::Keep`), the copy ends at once. The snapshots are judged again,
    /// because the source can change until they begin.
    fn after_source_state(
        &self,
        now_ms: u64,
        admission: Admission,
        primaries: &[Primary],
    ) -> (Phase, Action) {
        let ruling = self.judge(&admission.held, primaries);
        let left_ms = self.pause.map_or(0, |pause| pause.end_ms.saturating_sub(now_ms));
        if matches!(ruling, Ruling::Keep(_)) || self.settings.scans || !admission.takes_snapshots {
            carry_out(ruling, Mode::Scan)
        } else if left_ms > 0 {
            (Phase::Idle, Action::Wait { duration_ms: left_ms.min(PAUSES.first_ms()) })
        } else {
            let is_checked = matches!(admission.held, Held::Data(_) | Held::LastCopy { .. });
            (Phase::Beginning(admission, ruling), Action::BeginSnapshots { is_checked })
        }
    }

    fn judge(&self, held: &Held, primaries: &[Primary]) -> Ruling {
        match judge(held, primaries) {
            Ruling::Keep(loss) if self.settings.continues_after_loss => Ruling::SetAside(loss),
            ruling => ruling,
        }
    }

    /// Begins a pause when an attempt with snapshots ends.
    fn extend_pause(&mut self, now_ms: u64, phase: &Phase, observation: &Observation) {
        let has_failed = matches!(observation, Observation::Failed | Observation::Lost);
        let last = self.pause.filter(|pause| now_ms < pause.end_ms.saturating_add(CALM_MS));
        let doubled_ms = PAUSES.next_ms(last.map_or(0, |pause| pause.duration_ms));
        let duration_ms = match phase {
            Phase::Beginning(..) if has_failed => PAUSES.first_ms(),
            Phase::Awaiting(_) | Phase::SettingAside(Mode::Snapshots) if has_failed => doubled_ms,
            Phase::Supplying(Mode::Snapshots) => doubled_ms,
            _ => return,
        };
        self.pause = Some(Pause { end_ms: now_ms.saturating_add(duration_ms), duration_ms });
    }
}

fn carry_out(ruling: Ruling, mode: Mode) -> (Phase, Action) {
    match ruling {
        Ruling::Replace(permit) if mode == Mode::Scan => (Phase::Supplying(mode), Action::Scan(permit)),
        Ruling::Replace(permit) => (Phase::Supplying(mode), Action::Replace(permit)),
        Ruling::SetAside(reason) => (Phase::SettingAside(mode), Action::SetAside { reason }),
        Ruling::Keep(loss) => (Phase::Idle, Action::Stop { loss }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::tests::{origin, restarted, unknown};
    use Observation::{Done, Failed, Lost, Refused};

    fn admitted(can_resume: bool) -> Observation {
        Observation::Admitted(Admission {
            held: Held::Data(vec![origin()]),
            can_resume,
            takes_snapshots: true,
        })
    }

    fn seen(primary: Primary) -> Observation {
        Observation::Primaries(vec![primary])
    }

    /// The names of the actions that follow the admission.
    fn actions(settings: Settings, observations: impl IntoIterator<Item = Observation>) -> String {
        let mut control = Control::new(settings);
        assert_eq!(control.handle(0, Failed), Action::Admit);
        let name = |observation| {
            let text = format!("{:?}", control.handle(0, observation));
            text.split([' ', '(']).next().unwrap().to_owned()
        };
        Vec::from_iter(observations.into_iter().map(name)).join(" ")
    }

    #[test]
    fn a_lost_position_is_not_resumed_again() {
        assert_eq!(
            actions(
                Settings::default(),
                [admitted(true), Done, Failed, admitted(true), Done, Lost, admitted(true)]
            ),
            "Resume Follow Admit Resume Follow Admit ReadSourceState"
        );
    }

    #[test]
    fn the_snapshots_are_judged_and_not_the_state_before_them() {
        let after = |settings, snapshot| {
            actions(settings, [admitted(false), seen(restarted(50)), Done, seen(snapshot), Done])
        };
        let usual = Settings::default();
        let begun = "ReadSourceState BeginSnapshots AwaitSnapshots";
        assert_eq!(after(usual, restarted(50)), format!("{begun} Replace Follow"));
        assert_eq!(after(usual, unknown()), format!("{begun} SetAside Replace"));
        assert_eq!(after(usual, restarted(49)), format!("{begun} Stop Admit"));
        let continuing = Settings { continues_after_loss: true, ..usual };
        assert_eq!(after(continuing, restarted(49)), format!("{begun} SetAside Replace"));
    }

    #[test]
    fn nothing_is_overwritten_unless_the_data_are_set_aside() {
        let refused =
            |result| actions(Settings::default(), [admitted(false), seen(unknown()), Refused, result]);
        assert_eq!(refused(Done), "ReadSourceState BeginSnapshots SetAside Scan");
        assert_eq!(refused(Failed), "ReadSourceState BeginSnapshots SetAside Admit");
    }

    #[test]
    fn each_lasting_failure_of_the_handshake_is_a_refusal() {
        let mut control = Control::default();
        for (text, is_refusal) in [
            ("ERR Command disallowed", true),
            ("ERR command psync not support for your account", true),
            ("FORBIDDEN by the service", true),
            ("LOADING Redis is loading the dataset in memory", false),
            ("NOMASTERLINK Can't SYNC while failing over", false),
            ("ERR max number of clients reached", false),
        ] {
            assert_eq!(control.see_failed_handshake(Some(ErrorCode::of(text))), is_refusal, "{text}");
        }
        assert_eq!([(); 3].map(|()| control.see_failed_handshake(None)), [false, false, true]);
    }

    #[test]
    fn the_pause_between_snapshots_doubles() {
        let mut control = Control::default();
        let mut beginnings_ms = Vec::new();
        for now_ms in (0..10_000).step_by(1000) {
            control.handle(now_ms, Failed);
            control.handle(now_ms, admitted(false));
            if control.handle(now_ms, seen(restarted(50))) == (Action::BeginSnapshots { is_checked: true }) {
                beginnings_ms.push(now_ms);
                control.handle(now_ms, Done);
                control.handle(now_ms, Failed);
            }
        }
        assert_eq!(beginnings_ms, [0, 1000, 3000, 7000]);
    }
}
