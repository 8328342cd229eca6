//! The commands and categories that Redis 8.8, its modules or Valkey 9.1 have, and Shoal lacks.
//!
//! Rules for them are kept, so that users can move between these servers. Other unknown names stay errors, because a misspelled
//! `-flushall` must not pass.

use crate::category_named;
use crate::commands::find_command;

const NAMES: &str = "@array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk \
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring arscan \
    arseek arset client|capa client|import-source cluster|migration clusterscan commandlog commandlog|get commandlog|help \
    commandlog|len commandlog|reset hotkeys hotkeys|get hotkeys|help hotkeys|reset hotkeys|start hotkeys|stop \
    trimslots vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim";

/// The commands of a module begin with one of these words and a dot.
const MODULES: [&str; 11] =
    ["_ft", "bf", "cf", "cms", "ft", "json", "search", "tdigest", "timeseries", "topk", "ts"];

/// Whether only other servers have this command, subcommand or category. Case does not matter.
pub fn is_foreign(name: &[u8]) -> bool {
    let text = String::from_utf8_lossy(name).to_ascii_lowercase();
    let is_of_module = text.split_once('.').is_some_and(|(module, command)| {
        MODULES.contains(&module)
            && command.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_|".contains(&byte))
    });
    (is_of_module || NAMES.split(' ').any(|known| known == text))
        && find_command(name).is_none()
        && category_named(name).is_none()
}
