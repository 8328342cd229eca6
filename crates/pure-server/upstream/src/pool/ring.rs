//! Independent servers. A key belongs to one of those that are not ejected, and have the best data.

use super::servers::Servers;
use crate::layout::RingConfig;
use crate::placement::{Distribution, Ring, Server, hash_part};
use shoal_state_machine::Rng;

pub struct RingPool {
    config: RingConfig,
    ring: Ring,
}

impl RingPool {
    /// The servers have the same order as in the configuration.
    pub fn new(config: RingConfig, servers: &Servers) -> Self {
        let ring = ring(&config, servers);
        Self { config, ring }
    }

    #[inline]
    pub fn has_one_server(&self) -> bool {
        self.config.servers.len() == 1
    }

    /// Whether the keys of failed servers go to the others.
    pub fn ejects(&self) -> bool {
        self.config.ejects
    }

    /// Distributes the keys again after a server has failed or returned.
    pub fn update(&mut self, servers: &Servers) {
        self.ring = ring(&self.config, servers);
    }

    /// The server of a key, or `None` if all servers are ejected.
    #[inline]
    pub fn server_of(&self, key: &[u8], rng: &mut Rng) -> Option<usize> {
        let hash = match self.config.servers.len() {
            // The hash would not change anything.
            1 => 0,
            _ => self.config.hash.hash(hash_part(key, self.config.hash_tag)),
        };
        self.ring.server(hash, || rng.next_u64())
    }

    /// Any server that is not ejected.
    pub fn any_server(&self, rng: &mut Rng) -> Option<usize> {
        self.ring.server(rng.next_u64() as u32, || rng.next_u64())
    }
}

fn ring(config: &RingConfig, servers: &Servers) -> Ring {
    let names: Vec<Server<'_>> =
        config.servers.iter().map(|server| Server { name: &server.name, weight: server.weight }).collect();
    let may_move_keys = config.ejects || config.distribution == Distribution::Random;
    let present = servers.iter().filter(|(_, server)| !server.is_away());
    let best = present.map(|(_, server)| server.inspected_data()).max();
    Ring::new(config.distribution, &names, |server| {
        !servers[server].is_away() && (!may_move_keys || Some(servers[server].inspected_data()) == best)
    })
}
