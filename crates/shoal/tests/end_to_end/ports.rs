//! What must hold at every kind of port.

mod fields;
mod web_requests;

use crate::proxy::pool::{Program, Proxy};
use crate::support::{Cluster, Connection, Kind, LATER, Port, Server, Setup, wait_for};

/// A durable shard of three nodes, two single servers with a Sentinel and a proxy, and the ports of all these.
struct Programs {
    cluster: Cluster,
    single: Server,
    /// With only one server, the proxy would pass INFO on.
    second: Server,
    sentinel: Server,
    proxy: Proxy,
    /// For the first two nodes.
    forwarding: [Port; 2],
    /// For the first two nodes, the single server, the Sentinel and the proxy.
    metrics: [Port; 5],
}

impl Programs {
    fn start() -> Self {
        let (forwarding, metrics) = ([(); 2].map(|()| Port::take()), [(); 5].map(|()| Port::take()));
        let metrics_line = |index: usize| format!("metrics-port {}", metrics[index].number());
        let node = Cluster::setup(Kind::Shoal).conf("durability disk\nmin-replicas-to-write 1");
        let with_ports = |index: usize| {
            let lines =
                format!("cluster-forwarding yes\ncluster-forwarding-port {}", forwarding[index].number());
            node.clone().conf(&lines).conf(&metrics_line(index))
        };
        let cluster = Cluster::start(vec![with_ports(0), with_ports(1), node.clone()]);
        cluster.join(1);
        cluster.nodes.iter().for_each(|node| node.wait_for_info("replication", "durability_holds", "1"));
        let (single, second) = (Server::shoal(&metrics_line(2)), Server::shoal(""));
        let lines = format!("{}\nsentinel monitor mymaster 127.0.0.1 {} 1", metrics_line(3), single.port());
        let sentinel = Setup::sentinel(Kind::Shoal, &lines).start();
        let proxy = Proxy::start(Program::Shoal, 1, |ports| {
            format!(
                "metrics = \"127.0.0.1:{}\"\n[pools.a]\nlisten = \"127.0.0.1:{}\"\nservers = [\"{}\", \"{}\"]\n",
                metrics[4].number(),
                ports[0].number(),
                single.address(),
                second.address()
            )
        });
        let programs = Self { cluster, single, second, sentinel, proxy, forwarding, metrics };
        for port in [programs.cluster.nodes[0].port(), programs.single.port(), programs.proxy.port()] {
            wait_for("a key", LATER, || connect(port).text(&["SET", "key", "value", "EX", "9000"]) == "OK");
        }
        programs
    }

    /// The ports for commands, by their kinds.
    fn ports(&self) -> [(&'static str, u16); 7] {
        [
            ("primary", self.cluster.nodes[0].port()),
            ("replica", self.cluster.nodes[1].port()),
            ("single", self.single.port()),
            ("sentinel", self.sentinel.port()),
            ("proxy", self.proxy.port()),
            ("forwarding", self.forwarding[0].number()),
            ("forwarding-replica", self.forwarding[1].number()),
        ]
    }
}

fn connect(port: u16) -> Connection {
    Connection::open("127.0.0.1", port).unwrap()
}
