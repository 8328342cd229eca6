//! Finds the servers behind a forwarding port or a proxy.
//! Both look like one server, and hide the faults of the others.

use crate::access::Access;
use shoal_client::{Address, Client, ClientError, Timeouts};
use shoal_planner::facts::{Facts, Form};
use shoal_protocol::ErrorCode;
use shoal_protocol::cluster_nodes::{Node, parse_address};
use shoal_protocol::info::{info_field, info_fields, info_number, numbered_fields, property};

/// A server of a proxy's pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolServer {
    /// `host:port`, or the path of a socket.
    pub address: String,
    pub is_replica: bool,
    /// Whether the proxy avoids the server after failures.
    pub is_away: bool,
}

/// Asks any port for INFO. A pool in the format of twemproxy accepts only the form that names its servers.
///
/// # Errors
/// The connection has failed, or the command is refused.
pub fn ask_for_info(client: &mut Client) -> Result<String, ClientError> {
    match client.text(&["INFO"]) {
        Err(error) if error.code() == Some(ErrorCode::Unsupported) => {
            client.text(&["INFO", "proxy", "server"]).map_err(|_| error)
        }
        outcome => outcome,
    }
}

/// Whether the nodes can be reached only by their host names, as behind NAT.
/// `myself` is the line of the node that has answered at `asked`.
pub fn needs_host_names(myself: &Node, asked: &Address, timeouts: Timeouts) -> bool {
    let announced = Address::Tcp { host: myself.host.clone(), port: myself.port };
    !myself.hostname.is_empty()
        && !myself.host.is_empty()
        && announced != *asked
        && Client::connect(&announced, timeouts).is_err()
}

/// Replaces the IP address of each node that has a host name.
pub fn use_host_names(nodes: &mut [Node]) {
    for node in nodes.iter_mut().filter(|node| !node.hostname.is_empty()) {
        node.host.clone_from(&node.hostname);
    }
}

/// Reads the servers from the INFO of a proxy. `None` for other programs.
/// Earlier releases of the proxy list none.
pub fn pool_of(info: &str) -> Option<Vec<PoolServer>> {
    let mut pool = Vec::new();
    if info_field(info, "RedisMode") == Some("proxy") {
        // predixy has a block of lines for each server.
        for (name, value) in info_fields(info) {
            match (name, pool.last_mut()) {
                ("Server", _) => pool.push(PoolServer::at(value)),
                ("Role", Some(last)) => last.is_replica = value == "slave",
                ("CurrentIsFail", Some(last)) => last.is_away = value == "1",
                _ => {}
            }
        }
        return Some(pool);
    }
    for (_, list) in numbered_fields(info, "proxy_server") {
        let value = |name| property(list, ',', name).unwrap_or_default();
        let is_replica = value("role") == "replica";
        let is_away = value("away") == "1";
        pool.push(PoolServer { is_replica, is_away, ..PoolServer::at(value("address")) });
    }
    let has = |name| info_field(info, name).is_some();
    (has("shoal_version") && !has("role") && Form::of(info) == Form::Server).then_some(pool)
}

/// Converts `host:port`, or the path of a socket.
pub fn address_of(text: &str) -> Address {
    if text.starts_with('/') {
        return Address::Unix(text.into());
    }
    let (host, port, _) = parse_address(text).unwrap_or_default();
    Address::Tcp { host, port }
}

impl PoolServer {
    /// Writes the address as CLUSTER NODES does, without brackets.
    fn at(address: &str) -> Self {
        Self { address: address_of(address).to_string(), is_replica: false, is_away: false }
    }
}

impl Access {
    /// Finds the ordinary port of a node whose forwarding port at `address` has sent this INFO.
    /// `None` for other ports.
    ///
    /// # Errors
    /// The ordinary port of that same process cannot be reached.
    pub fn ordinary_port(
        &self,
        address: &Address,
        client: &mut Client,
        info: &str,
        timeouts: Timeouts,
    ) -> Result<Option<Address>, ClientError> {
        let facts = Facts::read(info, "");
        let Address::Tcp { host, .. } = address else { return Ok(None) };
        if !facts.has_forwarding || facts.form != Form::Server {
            return Ok(None);
        }
        let mut listeners = numbered_fields(info, "listener").map(|(_, list)| list);
        let secure = listeners.find(|list| self.uses_tls() && property(list, ',', "name") == Some("tls"));
        let port = secure.and_then(|list| property(list, ',', "port")?.parse().ok());
        let port = port.unwrap_or_else(|| info_number(info, "tcp_port"));
        // Behind a load balancer, only the node knows its host.
        let connection = client.text(&["CLIENT", "INFO"]).unwrap_or_default();
        let own_host = property(&connection, ' ', "laddr").and_then(parse_address).map(|(host, ..)| host);
        let hosts = [Some(host.clone()), own_host.filter(|own| own != host)].into_iter().flatten();
        let is_same_process = |ordinary: &Address| {
            self.facts_at(ordinary, timeouts).is_some_and(|other| other.run_id == facts.run_id)
        };
        let found = hosts.map(|host| Address::Tcp { host, port }).find(is_same_process);
        found.map(Some).ok_or_else(|| {
            ClientError::Refused(format!(
                "It is a forwarding port, and the ordinary port {port} of its node cannot be reached"
            ))
        })
    }

    /// Finds a node of the cluster behind a forwarding port or a proxy.
    pub(crate) fn node_behind(&self, address: &Address, timeouts: Timeouts) -> Option<Address> {
        let mut client = self.connect(address, timeouts).ok()?;
        let info = ask_for_info(&mut client).ok()?;
        let Some(pool) = pool_of(&info) else {
            return self.ordinary_port(address, &mut client, &info, timeouts).ok()?;
        };
        let is_node = |server: &Address| {
            self.facts_at(server, timeouts).is_some_and(|facts| facts.form == Form::Cluster)
        };
        pool.iter().map(|server| address_of(&server.address)).find(is_node)
    }

    fn facts_at(&self, address: &Address, timeouts: Timeouts) -> Option<Facts> {
        Some(Facts::read(&self.connect(address, timeouts).ok()?.text(&["INFO"]).ok()?, ""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_proxy_name_their_servers() {
        let expected = vec![
            PoolServer::at("::1:1"),
            PoolServer { is_replica: true, is_away: true, ..PoolServer::at("/run/a.sock") },
        ];
        let own = "shoal_version:1\nproxy_servers:2\nproxy_server0:address=[::1]:1,role=primary,away=0\n\
                   proxy_server1:address=/run/a.sock,role=replica,away=1\n";
        let predixy = "RedisMode:proxy\nServer:[::1]:1\nRole:master\nCurrentIsFail:0\n\
                       Server:/run/a.sock\nRole:slave\nCurrentIsFail:1\n";
        assert_eq!([pool_of(own), pool_of(predixy)], [Some(expected.clone()), Some(expected)]);
        for other in ["shoal_version:1\nrole:master\n", "shoal_version:1\nredis_mode:sentinel\n", ""] {
            assert_eq!(pool_of(other), None, "{other}");
        }
    }
}
