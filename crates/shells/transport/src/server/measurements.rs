//! The figures for the metrics that INFO lacks. redis_exporter reads them with CONFIG GET, SLOWLOG and
//! LATENCY.

use shoal_server_core::{ClientCore, LogKind};
use std::fmt::Write as _;

/// Returns lines in the form of INFO.
pub(super) fn beyond_info(core: &ClientCore) -> String {
    let newest = core.command_logs.entries(LogKind::Slow).next();
    let mut lines = format!(
        "config_databases:{}\nconfig_io_threads:{}\nconfig_maxclients:{}\nconfig_maxmemory:{}\n\
         slowlog_length:{}\nslowlog_last_id:{}\nlast_slow_execution_duration_seconds:{}\n",
        core.config.databases,
        core.config.io_threads,
        core.config.maxclients,
        core.config.maxmemory_bytes,
        core.command_logs.entries(LogKind::Slow).len(),
        newest.map_or(0, |command| command.id),
        newest.map_or(0.0, |command| command.amount as f64 / 1e6),
    );
    for (name, event) in core.latency.iter() {
        if let Some((at_s, delay_ms)) = event.samples.back() {
            let _ = writeln!(lines, "latency_spike_{name}:at={at_s},ms={delay_ms}");
        }
    }
    lines
}
