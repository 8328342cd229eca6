//! Reads the servers of a pool from the file of twemproxy, predixy or Shoal's proxy.

use crate::topology::{Databases, Placement, Topology};
use shoal_client::{Address, Timeouts, io_error_text};
use shoal_manager::{Access, Login};
use shoal_proxy::config::{self, Layout, PoolConfig, RingConfig, ServerAddress, ServersConfig};
use shoal_source::servers::Servers;
use shoal_source::{Error, ErrorKind, Outcome};
use shoal_upstream::placement::{Distribution, Ring, Server};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The time for one of several Sentinels or nodes to accept a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// The origin of a topology, which can change while a copy runs.
pub(crate) struct PoolFile {
    path: PathBuf,
    name: Option<String>,
    access: Access,
    /// Describes the servers as they were read.
    servers: String,
}

impl PoolFile {
    /// # Errors
    /// The file is invalid now.
    pub fn has_changed(&self) -> Outcome<bool> {
        Ok(describe(&read_pool(&self.path, self.name.as_deref())?) != self.servers)
    }

    pub fn read_again(&self) -> Outcome<Topology> {
        Topology::of_pool(&self.path, self.name.as_deref(), &self.access)
    }
}

impl Topology {
    /// The pool with this name, which a file with one pool does not need.
    /// A password in `access` replaces those of the file.
    ///
    /// # Errors
    /// The file is invalid, or its pool puts keys on random servers.
    pub fn of_pool(file: &Path, name: Option<&str>, access: &Access) -> Outcome<Self> {
        let pool = &read_pool(file, name)?;
        let in_file = |text: &str| refusal(file, text);
        if pool.tls.servers && !access.uses_tls() {
            return Err(in_file("its servers use TLS. Give the options for TLS of this side."));
        }
        let (parts, placement) = match &pool.servers {
            ServersConfig::Ring(ring) => parts_of_ring(ring, pool, access),
            ServersConfig::Shards(shards) => parts_of_shards(&shards.layout, pool, access),
        }
        .ok_or_else(|| in_file("its pool puts keys on random servers, so a key has no certain value."))?;
        let databases = match pool.database {
            0 => Databases::Below(pool.databases.into()),
            number => Databases::Only(number.into()),
        };
        let placement = Arc::new(if parts.len() == 1 { Placement::Whole } else { placement });
        let path = file.to_owned();
        let name = name.map(str::to_owned);
        let access = access.clone();
        let origin = PoolFile { path, name, access, servers: describe(pool) };
        Ok(Self {
            name: file.display().to_string(),
            parts,
            placement,
            databases,
            file: Some(Arc::new(origin)),
        })
    }
}

fn read_pool(file: &Path, name: Option<&str>) -> Outcome<PoolConfig> {
    let read = |path: &Path| std::fs::read(path).map_err(|error| io_error_text(&error));
    let bytes = read(file).map_err(|text| refusal(file, &text))?;
    let config =
        config::parse_bytes(file, &bytes, &[], &read).map_err(|error| refusal(file, &error.to_string()))?;
    choose(&config.pools, name).cloned().map_err(|text| refusal(file, &text))
}

fn describe(pool: &PoolConfig) -> String {
    format!("{:?}", (&pool.servers, pool.database, pool.databases, &pool.server_password))
}

fn choose<'a>(pools: &'a [PoolConfig], name: Option<&str>) -> Result<&'a PoolConfig, String> {
    let found = match (name, pools) {
        (None, [only]) => Some(only),
        _ => pools.iter().find(|pool| Some(pool.name.as_str()) == name),
    };
    let names = || Vec::from_iter(pools.iter().map(|pool| pool.name.as_str())).join(", ");
    found.ok_or_else(|| {
        format!("name one of its pools with --source-pool or --destination-pool: {}.", names())
    })
}

/// Returns `None` if the distribution is random. Servers that a proxy has ejected still count.
fn parts_of_ring(
    config: &RingConfig,
    pool: &PoolConfig,
    access: &Access,
) -> Option<(Vec<Servers>, Placement)> {
    let servers = config.servers.iter().map(|server| Server { name: &server.name, weight: server.weight });
    let ring = Ring::new(config.distribution, &Vec::from_iter(servers), |_| true);
    let access = with_password(access, pool.server_password.as_ref());
    let parts =
        Vec::from_iter(config.servers.iter().map(|server| part(&server.address, None, access.clone())));
    (config.distribution != Distribution::Random || parts.len() == 1)
        .then_some((parts, Placement::Ring { ring, hash: config.hash, hash_tag: config.hash_tag }))
}

/// Returns `None` if the distribution is random.
fn parts_of_shards(layout: &Layout, pool: &PoolConfig, access: &Access) -> Option<(Vec<Servers>, Placement)> {
    let access_to = |server: &ServerAddress| {
        with_password(access, server.password.as_ref().or(pool.server_password.as_ref()))
    };
    let first_that_answers = |servers: &[ServerAddress]| {
        let answers = |server: &&ServerAddress| {
            access_to(server).connect(&address_of(&server.address), Timeouts::all(CONNECT_LIMIT)).is_ok()
        };
        servers.iter().find(answers).or(servers.first()).cloned()
    };
    let of_server = |server: ServerAddress| part(&server.address, None, access_to(&server));
    let (groups, spread, sentinels) = match layout {
        Layout::Cluster { nodes } => {
            return Some((Vec::from_iter(first_that_answers(nodes).map(of_server)), Placement::Whole));
        }
        Layout::Groups { groups, spread, sentinels } => (groups, spread, sentinels),
    };
    let sentinel = first_that_answers(sentinels);
    let parts = groups.iter().filter_map(|group| {
        let Some(sentinel) = &sentinel else { return group.servers.first().cloned().map(of_server) };
        let of_file = sentinel.password.clone().map(|text| Login { user: None, password: Some(text.into()) });
        let access = group
            .servers
            .first()
            .map_or_else(|| with_password(access, pool.server_password.as_ref()), access_to);
        let sentinel_login = access.sentinel_login.clone().or(of_file);
        Some(part(&sentinel.address, Some(group.name.clone()), Access { sentinel_login, ..access }))
    });
    (!spread.is_random || groups.len() == 1).then(|| (parts.collect(), Placement::Groups(*spread)))
}

fn part(address: &config::Address, group: Option<String>, access: Access) -> Servers {
    Servers::new(address_of(address), group, access)
}

fn with_password(access: &Access, password: Option<&String>) -> Access {
    let mut access = access.clone();
    access.login.password = access.login.password.or_else(|| password.map(|text| text.clone().into_bytes()));
    access
}

fn address_of(address: &config::Address) -> Address {
    match address {
        config::Address::Tcp { host, port } => Address::Tcp { host: host.clone(), port: (*port).into() },
        config::Address::Unix(path) => Address::Unix(path.into()),
    }
}

fn refusal(file: &Path, text: &str) -> Error {
    ErrorKind::Refused.error(format!("{}: {text}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const POOLS: &str = "sessions:\n  listen: 127.0.0.1:1\n  redis: true\n  redis_db: 3\n  redis_auth: word\n  servers:\n   \
        - 10.0.0.1:7:1\n   - 10.0.0.2:7:1\ncache:\n  listen: 127.0.0.1:2\n  redis: true\n  distribution: random\n  servers:\n   \
        - 10.0.0.1:8:1\n   - 10.0.0.2:8:1\n";

    fn read(name: Option<&str>) -> Result<Topology, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, POOLS).unwrap();
        Topology::of_pool(file.path(), name, &Access::default()).map_err(|error| error.to_string())
    }

    #[test]
    fn a_pool_has_the_password_and_the_database_of_its_file() {
        let pool = read(Some("sessions")).unwrap();
        assert_eq!(pool.parts[1].address.to_string(), "10.0.0.2:7");
        assert_eq!(pool.parts[1].access.login.password.as_deref(), Some(b"word".as_slice()));
        assert_eq!([0, 3].map(|database| pool.databases.at_servers(database)), [Some(3), None]);
        assert_eq!([0, 3].map(|database| pool.databases.at_clients(database)), [None, Some(0)]);
    }

    #[test]
    fn an_unclear_pool_is_refused() {
        for (name, reason) in
            [(None, "sessions, cache"), (Some("other"), "sessions, cache"), (Some("cache"), "random")]
        {
            assert!(read(name).is_err_and(|text| text.contains(reason)), "{name:?}");
        }
    }
}
