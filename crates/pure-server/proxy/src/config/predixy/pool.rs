//! Reads the section of the pool.

use super::lines::Entry;
use super::values;
use crate::config::{
    Centres, ConfigError, GroupConfig, Layout, PoolConfig, ReadPolicy, ServerAddress, ServersConfig,
    ShardsConfig, Spread, parse_address,
};
use shoal_upstream::placement::{GroupHash, HashTag};

const PRIORITY_MAX: u32 = 100;
const DATABASES_MAX: u32 = 128;
const FAILURE_LIMIT: u32 = 10;
const REFRESH_MS: u64 = 1000;
const RETRY_MS: u64 = 1000;

/// The lines that only some pools have.
#[derive(Default)]
struct Rest<'a> {
    has_sentinels: Option<bool>,
    sentinels: Vec<ServerAddress>,
    servers: Vec<ServerAddress>,
    groups: Vec<GroupConfig>,
    hash: Option<GroupHash>,
    hash_tag: Option<HashTag>,
    is_random: Option<bool>,
    databases: Option<&'a Entry>,
}

/// Fills a configuration with the lines of a pool.
pub fn read(section: &Entry, base: PoolConfig, centres: Option<Centres>) -> Result<PoolConfig, ConfigError> {
    let is_cluster = section.is("ClusterServerPool");
    let mut reading = ReadPolicy { primary: 50, listed_replica: 0, found_replica: 0, centres };
    let mut rest =
        Rest { has_sentinels: section.is("SentinelServerPool").then_some(true), ..Rest::default() };
    let mut config = PoolConfig { failure_limit: FAILURE_LIMIT, retry_ms: RETRY_MS, databases: 1, ..base };
    let mut refresh_ms = REFRESH_MS;
    for line in section.lines()? {
        match line.key.to_ascii_lowercase().as_str() {
            "password" => config.server_password = Some(line.value.clone()).filter(|text| !text.is_empty()),
            "masterreadpriority" => reading.primary = values::number(line, 0..=PRIORITY_MAX)?,
            "staticslavereadpriority" => reading.listed_replica = values::number(line, 0..=PRIORITY_MAX)?,
            "dynamicslavereadpriority" => reading.found_replica = values::number(line, 0..=PRIORITY_MAX)?,
            "refreshinterval" => refresh_ms = values::duration_ms(line)?.max(1),
            "servertimeout" => config.timeout_ms = Some(values::duration_ms(line)?).filter(|&ms| ms > 0),
            "serverfailurelimit" => config.failure_limit = values::number(line, 1..=u32::MAX)?,
            "serverretrytimeout" => config.retry_ms = values::duration_ms(line)?.max(1),
            "keepalive" => config.keepalive_seconds = values::number(line, 0..=u32::MAX)?,
            "databases" => {
                config.databases = values::number(line, 1..=DATABASES_MAX)?;
                rest.databases = Some(line);
            }
            "servers" if is_cluster => rest.servers = addresses(line.lines()?, None)?,
            _ if !is_cluster && rest.read(line)? => {}
            _ => return Err(line.error("is unknown")),
        }
    }
    let layout = if is_cluster { rest.cluster(section)? } else { rest.groups(section)? };
    config.servers = ServersConfig::Shards(ShardsConfig { layout, reading, refresh_ms });
    Ok(config)
}

impl Rest<'_> {
    /// Reads a line that only pools with groups have. Returns false for other lines.
    fn read(&mut self, line: &Entry) -> Result<bool, ConfigError> {
        match line.key.to_ascii_lowercase().as_str() {
            "refreshmethod" => {
                self.has_sentinels = Some(match line.text()?.to_ascii_lowercase().as_str() {
                    "fixed" => false,
                    "sentinel" => true,
                    _ => return Err(line.error("must be fixed or sentinel")),
                });
            }
            "sentinels" => {
                let password = Some(&line.value).filter(|password| !password.is_empty());
                self.sentinels = addresses(line.lines()?, password)?;
            }
            "group" if line.value.is_empty() => return Err(line.error("needs a name")),
            "group" => {
                let servers = addresses(line.section.as_deref().unwrap_or_default(), None)?;
                if self.groups.iter().any(|group| group.name == line.value) {
                    return Err(line.error(format!("has the name '{}' for the second time", line.value)));
                }
                self.groups.push(GroupConfig { name: line.value.clone(), servers });
            }
            "hash" => {
                self.hash = Some(match line.text()?.to_ascii_lowercase().as_str() {
                    "crc16" => GroupHash::Crc16,
                    "atol" => GroupHash::Atol,
                    _ => return Err(line.error("must be crc16 or atol")),
                });
            }
            "hashtag" => {
                self.hash_tag = match line.value.as_bytes() {
                    [] => None,
                    &[open, close] => Some(HashTag { open, close }),
                    _ => return Err(line.error("must have two characters")),
                };
            }
            "distribution" => {
                self.is_random = Some(match line.text()?.to_ascii_lowercase().as_str() {
                    "modula" => false,
                    "random" => true,
                    _ => return Err(line.error("must be modula or random")),
                });
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn cluster(self, section: &Entry) -> Result<Layout, ConfigError> {
        if let Some(line) = self.databases.filter(|line| line.value != "1") {
            return Err(
                line.error("must be 1, because a cluster has one database here. proxy.toml allows more")
            );
        }
        if self.servers.is_empty() {
            return Err(section.error("needs a section Servers"));
        }
        Ok(Layout::Cluster { nodes: self.servers })
    }

    fn groups(self, section: &Entry) -> Result<Layout, ConfigError> {
        let reason = match self.has_sentinels {
            None => "needs a line RefreshMethod",
            Some(true) if self.sentinels.is_empty() => "needs a section Sentinels",
            Some(false) if !self.sentinels.is_empty() => "has Sentinels, but RefreshMethod is not sentinel",
            _ if self.groups.is_empty() => "needs a section Group",
            _ if self.groups.len() > 1 && self.hash.is_none() => {
                "needs a line Hash, because it has several groups"
            }
            _ if self.groups.len() > 1 && self.is_random.is_none() => {
                "needs a line Distribution, because it has several groups"
            }
            _ => "",
        };
        if !reason.is_empty() {
            return Err(section.error(reason));
        }
        let empty = self.groups.iter().find(|group| group.servers.is_empty());
        if let Some(group) = empty
            && self.has_sentinels == Some(false)
        {
            return Err(section.error(format!("needs servers in its group '{}'", group.name)));
        }
        let spread = Spread {
            hash: self.hash.unwrap_or(GroupHash::Crc16),
            hash_tag: self.hash_tag,
            is_random: self.is_random.unwrap_or_default(),
        };
        Ok(Layout::Groups { groups: self.groups, spread, sentinels: self.sentinels })
    }
}

/// Reads lines like `+ password@127.0.0.1:6379`. `password` is for those without their own.
fn addresses(lines: &[Entry], password: Option<&String>) -> Result<Vec<ServerAddress>, ConfigError> {
    let read = |line: &Entry| {
        let text = line.text()?;
        let (own, address) =
            text.rsplit_once('@').map_or((None, text), |(own, address)| (Some(own), address));
        let address = if line.key == "+" { parse_address(address) } else { None };
        let address =
            address.ok_or_else(|| line.error(format!("{text} is not an address like + 127.0.0.1:6379")))?;
        let password = own.filter(|own| !own.is_empty()).map(str::to_owned).or_else(|| password.cloned());
        Ok(ServerAddress { address, password })
    };
    lines.iter().map(read).collect()
}
