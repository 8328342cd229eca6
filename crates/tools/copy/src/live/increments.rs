//! Finds the samples that arrive without their time.
//!
//! Up to 8.8, Redis sends `TS.INCRBY` and `TS.DECRBY` to its replicas as the client has written them. Without
//! `TIMESTAMP`, the destination uses its own clock. Nothing in the stream has the right time, so the copy
//! warns, and a cutover copies these series again.

use super::batch::DestinationCommand;
use crate::links::version_in;
use shoal_client::Address;
use shoal_protocol::CommandId;
use shoal_protocol::info::{info_field, info_fields};
use shoal_protocol::quoting::quote;

/// The first version that adds the time.
const CORRECTED: [u32; 3] = [8, 10, 0];
const EFFECT: &str = "Such samples get the time at which the copy applies them, and several can become one. Only the \
    cutover corrects that. --scan copies the right times.";

/// Whether the server with this INFO can send samples without their time.
pub(super) fn may_omit_times(info: &str) -> bool {
    info_field(info, "shoal_version").is_none() && version_in(info) < Some(CORRECTED)
}

/// The warning about such a server, if its `INFO commandstats` shows one of these commands.
pub(super) fn plan_warning(address: &Address, calls: &str) -> Option<String> {
    let is_increment =
        |name: &str| ["cmdstat_ts.incrby", "cmdstat_ts.decrby"].contains(&&*name.to_lowercase());
    info_fields(calls).any(|(name, _)| is_increment(name)).then(|| {
        format!(
            "{address} sends TS.INCRBY and TS.DECRBY without their time, unless they have TIMESTAMP. {EFFECT}"
        )
    })
}

/// Whether a step adds a sample at the time of the destination's clock.
pub(super) fn lacks_time(step: &DestinationCommand) -> bool {
    let words = &step.call.words;
    match step.command.id {
        CommandId::TsIncrby | CommandId::TsDecrby => {
            let mut rest = words.iter().skip(3).skip_while(|word| !word.eq_ignore_ascii_case(b"TIMESTAMP"));
            rest.nth(1).is_none_or(|time| time == b"*")
        }
        CommandId::TsAdd => words.get(2) == b"*",
        CommandId::TsMadd => words.iter().skip(2).step_by(3).any(|time| time == b"*"),
        _ => false,
    }
}

/// The warning about the first such step.
pub(super) fn warning(step: &DestinationCommand) -> String {
    let name = step.command.name.to_uppercase();
    format!("The source has sent {name} for {} without a time. {EFFECT}", quote(step.call.words.get(1)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::Command;
    use shoal_spanning::SlotCommand;

    #[test]
    fn only_a_number_is_a_time() {
        for (line, expected) in [
            ("TS.INCRBY a 1", true),
            ("TS.DECRBY timestamp 1 RETENTION 5", true),
            ("TS.INCRBY a 1 TIMESTAMP *", true),
            ("TS.INCRBY a 1 timestamp 7", false),
            ("TS.MADD a 1 1 b * 1", true),
            ("TS.ADD * 7 1", false),
            ("INCRBY a 1", false),
        ] {
            let call = SlotCommand::new(0, line.split(' '));
            let step = DestinationCommand::new(Command::lookup(call.words.get(0)).unwrap(), call);
            assert_eq!(lacks_time(&step), expected, "{line}");
        }
    }

    #[test]
    fn the_plan_warns_of_an_old_server_that_uses_increments() {
        let infos = ["redis_version:8.8.0", "redis_version:8.10.0", "redis_version:8.8.0\nshoal_version:1"];
        assert_eq!(infos.map(may_omit_times), [true, false, false]);
        let address = Address::Tcp { host: "old".to_owned(), port: 1 };
        let calls = ["cmdstat_TS.INCRBY:calls=1", "cmdstat_incrby:calls=1"];
        assert_eq!(calls.map(|calls| plan_warning(&address, calls).is_some()), [true, false]);
    }
}
