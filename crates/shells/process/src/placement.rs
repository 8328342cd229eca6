//! Applies the directives that place the process in the system: its processors and the mark of its sockets.
//!
//! A value that the system refuses only causes a warning, because Redis starts with it too.

use crate::log_line;
use shoal_config::Config;
use shoal_event_loop::{error_text, mark_sockets};
use shoal_system::processors;

/// Must be called before the first socket is opened.
pub fn apply(config: &Config) {
    let lists = [
        ("server_cpulist", &config.server_cpulist),
        ("bio_cpulist", &config.bio_cpulist),
        ("bgsave_cpulist", &config.bgsave_cpulist),
        ("aof_rewrite_cpulist", &config.aof_rewrite_cpulist),
    ];
    processors::plan(lists.map(|(name, text)| {
        let list = if text.is_empty() { Ok(Vec::new()) } else { processors::usable(text) };
        list.inspect_err(|error| log_line!(Warning, "{name} {text} has no effect: {}", error_text(error)))
            .unwrap_or_default()
    }));
    if config.socket_mark_id != 0
        && let Err(error) = mark_sockets(config.socket_mark_id)
    {
        log_line!(
            Warning,
            "socket-mark-id has no effect: {}. It needs Linux and CAP_NET_ADMIN.",
            error_text(&error)
        );
    }
}
