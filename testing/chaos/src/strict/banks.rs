//! The clients of `--spanning`. They send the requests of [`Bank`] beside the other load, most of them to forwarding ports.

use crate::Outcome;
use crate::client::{FORWARDING_PORT, PORT, ask, open_port, redirection};
use crate::load::Common;
use crate::run::Settings;
use shoal_bank::{Bank, Command, Counts, Kind, Next, Port};
use shoal_client::{Client as Connection, wait_for};
use shoal_harness::field;
use shoal_protocol::slot::key_slot;
use shoal_protocol::value::Value;
use shoal_state_machine::Rng;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The port of each client.
pub const TELLERS: [Port; 5] =
    [Port::Forwarding, Port::Forwarding, Port::Forwarding, Port::Forwarding, Port::Ordinary];
const TAGS_PER_BANK: usize = 4;
/// The pause between two requests of a client.
const PACE: Duration = Duration::from_millis(15);
/// The time in which a whole cluster without clients must end all spans.
const RECORDS_LIMIT: Duration = Duration::from_secs(10);
const RECORD_FIELDS: [&str; 3] = ["span_locked_slots", "span_prepared", "span_decisions"];

pub struct Banks<'a> {
    settings: &'a Settings,
    common: &'a Common,
    /// New requests go to the last bank.
    banks: Mutex<Vec<Bank>>,
}

/// The state of one client.
struct Teller {
    port: Port,
    rng: Rng,
    connections: BTreeMap<SocketAddr, Connection>,
    /// The owners that redirections have named.
    routes: BTreeMap<u16, SocketAddr>,
}

impl<'a> Banks<'a> {
    pub fn new(settings: &'a Settings, common: &'a Common) -> Self {
        Self { settings, common, banks: Mutex::default() }
    }

    /// Runs one client until [`Common::stop`] is set.
    ///
    /// # Errors
    /// A reply is impossible.
    pub fn work(&self, port: Port, rng: Rng) -> Outcome<()> {
        let mut teller = Teller { port, rng, connections: BTreeMap::new(), routes: BTreeMap::new() };
        while !self.common.stop.load(Ordering::Relaxed) {
            self.request(&mut teller)?;
            std::thread::sleep(PACE);
        }
        Ok(())
    }

    /// Judges all banks, after the end of their clients. Returns a summary.
    ///
    /// # Errors
    /// A node keeps a lock or a record, or a history is wrong.
    pub fn judge(&self) -> Outcome<String> {
        for node in 0..self.settings.nodes {
            let is_clean =
                |text: String| RECORD_FIELDS.iter().all(|name| field(&text, name).as_deref() == Some("0"));
            wait_for(&format!("node {node} has no locks and no records"), RECORDS_LIMIT, || {
                ask(node, &["INFO", "cluster"]).is_some_and(is_clean)
            })?;
        }
        let mut connection = open_port(node_address(0, FORWARDING_PORT)).ok_or("node 0 does not answer")?;
        let mut total = Counts::default();
        let banks = self.lock();
        for (index, bank) in banks.iter().enumerate() {
            let begin = self.now();
            let reply = exchange(&mut connection, &bank.audit()).and_then(|mut replies| replies.pop());
            bank.judge(&reply.ok_or("no reply to an audit")?, begin)
                .map_err(|text| format!("bank {index}: {text}"))?;
            let counts = bank.counts();
            total.applied += counts.applied;
            total.refused += counts.refused;
            total.unknown += counts.unknown;
        }
        if total.applied <= total.refused {
            return Err(format!("too few requests were served: {total:?}"));
        }
        Ok(format!("{} banks keep their sums and are strictly serializable, {total:?}", banks.len()))
    }

    fn request(&self, teller: &mut Teller) -> Outcome<()> {
        let Teller { port, rng, connections, routes } = teller;
        let mut banks = self.lock();
        if banks.last().is_none_or(Bank::is_full) {
            let bank = Bank::new(banks.len(), draw_tags(rng), self.settings.variety.databases());
            banks.push(bank);
        }
        let index = banks.len() - 1;
        let mut request = banks[index].begin(Kind::draw(*port, rng), *port, rng, self.now());
        drop(banks);
        let node = rng.index(self.settings.nodes);
        let target = match port {
            Port::Forwarding => node_address(node, FORWARDING_PORT),
            Port::Ordinary => routes.get(&request.slot).copied().unwrap_or(node_address(node, PORT)),
        };
        let mut connection = connections.remove(&target).or_else(|| open_port(target));
        while let Some(replies) = connection.as_mut().and_then(|open| exchange(open, &request.commands)) {
            let next = self.lock()[index].end(&request, &replies, rng, self.now())?;
            match next {
                Next::Send(following) => request = following,
                Next::Nothing => {
                    connections.extend(connection.map(|open| (target, open)));
                    return Ok(());
                }
                Next::Close => {
                    routes.remove(&request.slot);
                    let owner = replies.iter().find_map(|reply| redirection(&reply.as_error()?));
                    routes.extend(owner.map(|owner| (request.slot, owner)));
                    return Ok(());
                }
            }
        }
        routes.remove(&request.slot);
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Bank>> {
        self.banks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn now(&self) -> u64 {
        u64::try_from(self.common.began.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

fn node_address(node: usize, port: u16) -> SocketAddr {
    SocketAddr::new(crate::network::address(node).into(), port)
}

/// Returns the replies to all commands, or `None` if the connection ends or is silent.
fn exchange(connection: &mut Connection, commands: &[Command]) -> Option<Vec<Value>> {
    commands.iter().for_each(|command| connection.queue(command));
    connection.flush().ok()?;
    commands.iter().map(|_| connection.receive().ok()).collect()
}

/// Returns hash tags of different slots.
fn draw_tags(rng: &mut Rng) -> Vec<String> {
    let mut tags = BTreeMap::new();
    while tags.len() < TAGS_PER_BANK {
        let tag = rng.below(u16::MAX.into()).to_string();
        tags.insert(key_slot(tag.as_bytes()), tag);
    }
    tags.into_values().collect()
}
