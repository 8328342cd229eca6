//! Reads `nutcracker.yml`, the configuration file of twemproxy.
//!
//! ```yaml
//! alpha:
//!   listen: 127.0.0.1:22121
//!   redis: true
//!   servers:
//!    - 127.0.0.1:6379:1 server1
//! ```
//!
//! All files that twemproxy 0.5 accepts are read in the same way, except for numbers beyond 32 bits.
//! It would wrap them.

mod document;
mod server_line;
#[cfg(test)]
mod tests;

use super::{
    ConfigError, Dialect, KEEPALIVE_SECONDS, Listen, PoolConfig, ProxyConfig, RingConfig, ServersConfig,
};
use document::{Entry, Pool, Text};
use shoal_upstream::placement::{Distribution, HashTag, KeyHash};

/// The values of missing lines.
const RETRY_MS: u64 = 30_000;
const FAILURE_LIMIT: u32 = 2;

/// Reads the text of a file.
///
/// # Errors
/// The first reason why the file cannot be used.
pub fn parse(text: &str) -> Result<ProxyConfig, ConfigError> {
    let mut pools: Vec<PoolConfig> = Vec::new();
    let mut warnings = Vec::new();
    for pool in document::read(text)? {
        let shared =
            pool.entries.iter().find(|entry| entry.key.text == "reuseport" && entry.value.text == "true");
        warnings.extend(shared.map(|entry| {
            wrong(&entry.key, "has no effect: only one process can use the address").to_string()
        }));
        let line = pool.name.line;
        let pool = read_pool(pool)?;
        if pools.iter().any(|other| other.name == pool.name) {
            return Err(ConfigError::at(line, format!("two pools have the name '{}'", pool.name)));
        }
        if let Some(other) = pools.iter().find(|other| other.listen == pool.listen) {
            let a = &other.name;
            let b = &pool.name;
            let reason = format!("pools '{a}' and '{b}' have the same listen address '{}'", pool.listen);
            return Err(ConfigError::at(line, reason));
        }
        pools.push(pool);
    }
    Ok(ProxyConfig { metrics: None, pools, warnings })
}

/// The values of a pool that are not in [`PoolConfig`] itself.
#[derive(Default)]
struct Rest {
    listen: Option<Listen>,
    is_for_redis: bool,
}

fn read_pool(pool: Pool) -> Result<PoolConfig, ConfigError> {
    let Pool { name, entries, servers } = pool;
    let mut ring =
        RingConfig { servers: server_line::read_all(&name.text, &servers)?, ..RingConfig::default() };
    let mut rest = Rest::default();
    let mut config = PoolConfig {
        failure_limit: FAILURE_LIMIT,
        retry_ms: RETRY_MS,
        name: name.text,
        ..PoolConfig::new(Dialect::TWEMPROXY, Listen::Tcp { host: String::new(), port: 0 })
    };
    for (index, entry) in entries.iter().enumerate() {
        if entries[..index].iter().any(|other| other.key.text == entry.key.text) {
            return Err(wrong(&entry.key, "is a duplicate"));
        }
        read_entry(entry, &mut config, &mut ring, &mut rest)?;
    }
    if !rest.is_for_redis {
        let reason = format!(
            "pool '{}' is for memcached, because it has no line 'redis: true'. This proxy serves only Redis. Add that line if \
             its servers are Redis servers.",
            config.name
        );
        return Err(ConfigError::at(name.line, reason));
    }
    config.listen = rest.listen.ok_or_else(|| {
        ConfigError::at(name.line, format!("pool '{}': directive \"listen\" is missing", config.name))
    })?;
    config.servers = ServersConfig::Ring(ring);
    Ok(config)
}

fn read_entry(
    Entry { key, value }: &Entry,
    config: &mut PoolConfig,
    ring: &mut RingConfig,
    rest: &mut Rest,
) -> Result<(), ConfigError> {
    let text = value.text.as_str();
    let is_unknown = |what: &str| wrong(key, &format!("has the value '{text}', which is not {what}"));
    match key.text.as_str() {
        "listen" => rest.listen = Some(Listen::parse(text).map_err(|reason| wrong(key, &reason))?),
        "hash" => ring.hash = KeyHash::from_name(text).ok_or_else(|| is_unknown("a valid hash"))?,
        "hash_tag" => {
            let &[open, close] = text.as_bytes() else { return Err(is_unknown("two characters")) };
            ring.hash_tag = Some(HashTag { open, close });
        }
        "distribution" => {
            ring.distribution =
                Distribution::from_name(text).ok_or_else(|| is_unknown("a valid distribution"))?;
        }
        "timeout" => config.timeout_ms = Some(number(key, value)?.into()).filter(|&ms| ms > 0),
        "backlog" => config.backlog = number(key, value)?,
        "client_connections" => config.clients_max = Some(number(key, value)?).filter(|&count| count > 0),
        "redis" => rest.is_for_redis = boolean(key, value)?,
        "tcpkeepalive" => {
            config.keepalive_seconds = if boolean(key, value)? { KEEPALIVE_SECONDS } else { 0 };
        }
        // Several threads always share the address.
        "reuseport" => drop(boolean(key, value)?),
        "redis_auth" => {
            config.password = Some(text.to_owned());
            config.server_password = Some(text.to_owned());
        }
        "redis_db" => config.database = number(key, value)?,
        "preconnect" => config.preconnect = boolean(key, value)?,
        "auto_eject_hosts" => ring.ejects = boolean(key, value)?,
        "server_connections" => {
            config.connections_per_server = number(key, value)?;
            if config.connections_per_server == 0 {
                return Err(wrong(key, "cannot be 0"));
            }
        }
        "server_retry_timeout" => config.retry_ms = number(key, value)?.into(),
        "server_failure_limit" => config.failure_limit = number(key, value)?,
        _ => return Err(wrong(key, "is unknown")),
    }
    Ok(())
}

fn wrong(key: &Text, reason: &str) -> ConfigError {
    ConfigError::at(key.line, format!("directive \"{}\" {reason}", key.text))
}

fn number(key: &Text, value: &Text) -> Result<u32, ConfigError> {
    let is_number = !value.text.is_empty() && value.text.bytes().all(|byte| byte.is_ascii_digit());
    let number = if is_number { value.text.parse().ok() } else { None };
    number.ok_or_else(|| {
        wrong(key, &format!("has the value '{}', which is not a number from 0 to {}", value.text, u32::MAX))
    })
}

fn boolean(key: &Text, value: &Text) -> Result<bool, ConfigError> {
    match value.text.as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        other => Err(wrong(key, &format!("has the value '{other}', which is not \"true\" or \"false\""))),
    }
}
