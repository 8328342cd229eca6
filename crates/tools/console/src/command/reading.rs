//! Decides which commands a console without `--allow-changes` runs.
//! It refuses each command that no rule here allows.

use super::rules::is_among;
use crate::refusal::Refusal;
use hyper::StatusCode;
use shoal_protocol::Command;
use shoal_protocol::command::{Categories, Flags};
use shoal_protocol::number::parse_i64;
use shoal_protocol::secrets::SECRET_DIRECTIVES;

/// The commands without the flag `readonly` that change nothing and show no secret.
const REPORTING: &str = "ping echo time info role lastsave acl|whoami acl|cat client|list client|info config|get slowlog|len \
                         cluster|info cluster|nodes cluster|shards cluster|slots cluster|links cluster|myid cluster|myshardid \
                         cluster|keyslot cluster|countkeysinslot cluster|getkeysinslot cluster|slot-stats cluster|events \
                         command|count command|docs command|info command|list command|getkeys memory|stats memory|doctor \
                         latency|latest latency|history latency|histogram latency|doctor pubsub|channels pubsub|numsub \
                         pubsub|numpat pubsub|shardchannels pubsub|shardnumsub";
/// The commands with the flag `readonly` that change idle times or the cursors of other clients, or only use
/// the processor.
const EXCLUDED: &str = "touch lolwut ft.cursor|del ft.cursor|gc ft.cursor|read";
/// The commands of the category `@dangerous` whose only danger is their time.
const SLOW: &str = "keys sort_ro";
/// Other servers have secret directives that Shoal does not know.
const SECRET_PARTS: [&str; 3] = ["pass", "auth", "secret"];
/// A negative count repeats elements, so even a small key can give a reply of any size.
const COUNT_MAX: u64 = 100_000;

/// Whether a command can run without `--allow-changes`. [`check`] also looks at its arguments.
pub(super) fn is_reading(command: &Command) -> bool {
    // A script that only reads can still stop the server with a loop.
    let is_risky =
        command.categories.intersects(Categories(Categories::SCRIPTING.0 | Categories::DANGEROUS.0));
    let reads_keys =
        command.flags.contains(Flags::READONLY) && !is_risky && !is_among(command.name, EXCLUDED);
    reads_keys || is_among(command.name, SLOW) || is_among(command.name, REPORTING)
}

/// Refuses a command unless it only reads. May change `words` into an equal command that writes nothing.
pub(super) fn check(command: Option<&Command>, name: &str, words: &mut Vec<Vec<u8>>) -> Result<(), Refusal> {
    let refuse = |reason: String| {
        Err(Refusal(
            StatusCode::FORBIDDEN,
            format!("{reason} To run it, start the console with --allow-changes."),
        ))
    };
    let Some(command) = command else { return refuse("The console does not know this command.".to_owned()) };
    if !is_reading(command) {
        let variant =
            Command::lookup(format!("{}_ro", command.name).as_bytes()).filter(|other| is_reading(other));
        let advice = variant.map_or_else(String::new, |_| format!(" {name}_RO is."));
        return refuse(format!("{name} is not among the commands that only read.{advice}"));
    }
    match command.name {
        "config|get" if !words.iter().skip(2).all(|word| is_open_directive(word)) => {
            return refuse("CONFIG GET with a pattern or a secret directive can show passwords.".to_owned());
        }
        "ft.aggregate" | "ft.hybrid" | "ft.profile"
            if words.iter().any(|word| word.eq_ignore_ascii_case(b"withcursor")) =>
        {
            return refuse(format!("{name} with WITHCURSOR leaves a cursor in the server."));
        }
        "srandmember" | "hrandfield" | "zrandmember" | "vrandmember"
            if words.get(2).is_some_and(|word| is_huge(word)) =>
        {
            return refuse(format!(
                "{name} with a count beyond {COUNT_MAX} can fill the memory of the server."
            ));
        }
        "scan" | "hscan" | "sscan" | "zscan"
            if words.windows(2).any(|pair| pair[0].eq_ignore_ascii_case(b"count") && is_huge(&pair[1])) =>
        {
            return refuse(format!("{name} with a count beyond {COUNT_MAX} can stop the server for long."));
        }
        // With one key, the server stores the count in the value.
        "pfcount" if words.len() == 2 => words.extend_from_within(1..),
        _ => {}
    }
    Ok(())
}

fn is_huge(count: &[u8]) -> bool {
    parse_i64(count).is_some_and(|count| count.unsigned_abs() > COUNT_MAX)
}

fn is_open_directive(word: &[u8]) -> bool {
    let name = String::from_utf8_lossy(word).to_ascii_lowercase();
    word.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'-')
        && !SECRET_DIRECTIVES.iter().chain(&SECRET_PARTS).any(|secret| name.contains(secret))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_protocol::command::{COMMANDS, KeyFlags, Properties};

    fn runs(line: &str) -> bool {
        let mut words: Vec<Vec<u8>> = line.split([' ', '|']).map(Vec::from).collect();
        check(Command::of_words(&words), "", &mut words).is_ok()
    }

    #[test]
    fn only_reading_commands_run() {
        let others = "get a,SRANDMEMBER a -100000,SORT_RO a,GEORADIUS_RO a,XREAD STREAMS a 0,FT.SEARCH a *,JSON.GET a,CONFIG GET maxmemory port";
        for line in REPORTING.split(' ').chain(others.split(',')) {
            assert!(runs(line), "{line}");
        }
        let others = "SET,EVAL,EVAL_RO,EVALSHA_RO,FCALL_RO,SORT,GEORADIUS,GETEX,GETDEL,XREADGROUP,BITFIELD,PUBLISH,DEBUG,\
                      ACL LIST,ACL GETUSER,ACL LOG,SLOWLOG GET,SLOWLOG RESET,CLIENT KILL,CONFIG SET,CLUSTER CONFIG,MEMORY PURGE,\
                      CONFIG GET *,CONFIG GET port RequirePass,CONFIG GET hash-seed,CONFIG GET ldap.key,FT.CONFIG GET,FT.DROPINDEX,\
                      FT.AGGREGATE a * withcursor,FT._SHARD ASK,OBJECT NEW,NOSUCH,MIGRATE,SAVE,FUNCTION DUMP,\
                      SRANDMEMBER a -100001,HRANDFIELD a -9000000000 WITHVALUES,SCAN 0 count 1000000000";
        for line in EXCLUDED.split(' ').chain(others.split(',')) {
            assert!(!runs(line), "{line}");
        }
    }

    #[test]
    fn no_reading_command_writes_by_the_table() {
        for command in COMMANDS.iter().filter(|command| is_reading(command) && command.name != "pfcount") {
            let writes = command.flags.contains(Flags::WRITE) || command.has(Properties::PROPAGATES);
            let changes = KeyFlags(KeyFlags::RW.0 | KeyFlags::OW.0 | KeyFlags::RM.0);
            assert!(
                !writes && !command.key_specs.iter().any(|spec| spec.flags.intersects(changes)),
                "{command:?}"
            );
        }
    }
}
