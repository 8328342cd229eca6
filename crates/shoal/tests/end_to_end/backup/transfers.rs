//! Transfers across shards, with failovers, moving slots and kills of the backup.

use super::{Target, call, now_ms, stop};
use crate::support::connection::words;
use crate::support::driver::Driver;
use crate::support::{Cluster, Connection, Kind, LATER, Port, wait_for};
use shoal_protocol::slot::key_slot;
use shoal_state_machine::Rng;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

const ACCOUNTS: u64 = 40;
const MOMENTS: usize = 20;
const SCRIPT: &str =
    "redis.call('decr', KEYS[1]) redis.call('incr', KEYS[2]) return redis.call('set', KEYS[3], 1)";

/// It moves 1 between two accounts, and sets the key `done:NUMBER`.
struct Transfer {
    accounts: [u64; 2],
    sent_ms: u64,
    confirmed_ms: Option<u64>,
}

/// Clients that transfer until the value is dropped.
struct Bank<'a> {
    ports: &'a [Port],
    transfers: Mutex<Vec<Transfer>>,
    is_closed: AtomicBool,
}

struct Closing<'a>(&'a Bank<'a>);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::Relaxed);
    }
}

impl<'a> Bank<'a> {
    /// Runs `events` during the transfers.
    fn run(ports: &'a [Port], seed: u64, events: impl FnOnce(&Bank<'_>)) -> Vec<Transfer> {
        let bank = Self { ports, transfers: Mutex::default(), is_closed: AtomicBool::new(false) };
        std::thread::scope(|scope| {
            let (closing, bank) = (Closing(&bank), &bank);
            (0..3).for_each(|client| drop(scope.spawn(move || bank.serve(Rng::new(seed + client)))));
            events(closing.0);
        });
        bank.transfers.into_inner().unwrap()
    }

    fn serve(&self, mut rng: Rng) {
        while !self.is_closed.load(Ordering::Relaxed) {
            let port = &self.ports[rng.below(self.ports.len() as u64) as usize];
            let Some(mut client) = Connection::open("127.0.0.1", port.number()) else { continue };
            (0..20).try_for_each(|_| self.transfer(&mut client, &mut rng));
        }
    }

    fn transfer(&self, client: &mut Connection, rng: &mut Rng) -> Option<()> {
        let accounts = [(); 2].map(|()| rng.below(ACCOUNTS));
        let mut transfers = self.transfers.lock().unwrap();
        let number = transfers.len();
        transfers.push(Transfer { accounts, sent_ms: now_ms(), confirmed_ms: None });
        drop(transfers);
        let ([from, to], done) =
            (accounts.map(|account| format!("account:{account}")), format!("done:{number}"));
        let requests: &[&[&str]] = match rng.below(2) {
            0 => &[&["EVAL", SCRIPT, "3", &from, &to, &done]],
            _ => &[&["MULTI"], &["DECR", &from], &["INCR", &to], &["SET", &done, "1"], &["EXEC"]],
        };
        requests
            .iter()
            .try_for_each(|request| client.try_call(request).filter(|reply| !reply.is_error()).map(drop))?;
        self.transfers.lock().unwrap()[number].confirmed_ms = Some(now_ms());
        Some(())
    }

    fn wait_for_transfers(&self) {
        let count = || {
            self.transfers.lock().unwrap().iter().filter(|transfer| transfer.confirmed_ms.is_some()).count()
        };
        let wanted = count() + 100;
        wait_for("further transfers are confirmed", LATER, || count() >= wanted);
    }
}

fn forwarding_cluster(count: usize, lines: &str) -> (Cluster, Vec<Port>) {
    let ports: Vec<Port> = (0..count).map(|_| Port::take()).collect();
    let lines =
        |port: &Port| format!("cluster-forwarding yes\ncluster-forwarding-port {}\n{lines}", port.number());
    let cluster =
        Cluster::start(ports.iter().map(|port| Cluster::setup(Kind::Shoal).conf(&lines(port))).collect());
    cluster.join(3);
    (cluster, ports)
}

/// Runs the transfers and the faults, and restores random moments. `outage` is a fault of the target.
pub(super) fn check(target: &Target, outage: &mut dyn FnMut()) {
    let seed = now_ms();
    eprintln!("seed {seed}");
    let (mut cluster, ports) = forwarding_cluster(9, "durability replicated");
    (0..3).for_each(|index| cluster.nodes[index].wait_for_info("replication", "durability_members", "3"));
    let arguments = format!("{} --snapshot-every 6s", cluster.nodes[8].address());
    let mut follower = target.follow(&arguments);
    let began_ms = now_ms();
    let transfers = Bank::run(&ports, seed, |bank| {
        bank.wait_for_transfers();
        follower.kill();
        bank.wait_for_transfers();
        follower = target.follow(&arguments);
        let (from, to, first) = (cluster.id(0), cluster.id(1), cluster.nodes[0].address());
        Driver::OURS.manage(
            "reshard",
            &[
                &first,
                "--cluster-from",
                &from,
                "--cluster-to",
                &to,
                "--cluster-slots",
                "2000",
                "--cluster-yes",
            ],
        );
        cluster.nodes[1].kill();
        bank.wait_for_transfers();
        outage();
        cluster.nodes[1].start();
        cluster.wait_until_settled();
        move_by_keys(&cluster, "account:0");
        target.wait_for_present();
        // The new primary must continue the marks without the backup.
        follower.kill();
        cluster.nodes[0].kill();
        bank.wait_for_transfers();
        follower = target.follow(&arguments);
        bank.wait_for_transfers();
    });
    let ended_ms = now_ms();
    stop(follower);
    drop(cluster);
    assert!(
        matches!(target.periods()[..], [(from, to)] if from <= began_ms && to >= ended_ms),
        "{}\n{}",
        target.list(),
        target.log()
    );
    target.run("backup verify TARGET");

    let (small, mut rng) = (two_shards(), Rng::new(seed));
    for time_ms in (0..MOMENTS).map(|_| began_ms + rng.below(ended_ms - began_ms)) {
        small.nodes.iter().for_each(|node| assert_eq!(call(node, "FLUSHALL"), "OK"));
        target.run(&format!("restore TARGET {} --at {time_ms}", small.nodes[0].address()));
        for (number, (transfer, is_done)) in
            transfers.iter().zip(done_transfers(&small, &transfers)).enumerate()
        {
            let is_due = transfer.confirmed_ms.is_some_and(|confirmed_ms| confirmed_ms + 1000 <= time_ms);
            assert!(
                if is_done { transfer.sent_ms < time_ms + 1000 } else { !is_due },
                "transfer {number} at {time_ms}: {is_done}"
            );
        }
    }
}

fn two_shards() -> Cluster {
    let cluster = Cluster::start(vec![Cluster::setup(Kind::Shoal); 2]);
    cluster.join(2);
    cluster
}

/// Whether each transfer was made. The accounts must show exactly these.
fn done_transfers(cluster: &Cluster, transfers: &[Transfer]) -> Vec<bool> {
    let mut values: BTreeMap<String, i64> = BTreeMap::new();
    for node in &cluster.nodes {
        let keys: Vec<String> = call(node, "KEYS *").lines().map(str::to_owned).collect();
        let replies =
            node.connect().pipeline(&keys.iter().map(|key| words(&["GET", key])).collect::<Vec<_>>());
        values.extend(keys.into_iter().zip(replies.iter().map(|value| value.parse::<i64>().unwrap())));
    }
    let done: Vec<bool> =
        (0..transfers.len()).map(|number| values.remove(&format!("done:{number}")).is_some()).collect();
    for (transfer, _) in transfers.iter().zip(&done).filter(|(_, is_done)| **is_done) {
        for (account, amount) in transfer.accounts.into_iter().zip([1, -1]) {
            *values.entry(format!("account:{account}")).or_default() += amount;
        }
    }
    values.retain(|_, value| *value != 0);
    assert_eq!(values, BTreeMap::new(), "the accounts differ from the transfers");
    done
}

/// Moves the slot of a key to another shard, with MIGRATE.
fn move_by_keys(cluster: &Cluster, key: &str) {
    let (slot, from) = (key_slot(key.as_bytes()), cluster.owner(key));
    let to = cluster
        .running()
        .find(|&index| index != from && cluster.role(index).as_deref() == Some("master"))
        .unwrap();
    let (source, target) = (&cluster.nodes[from], &cluster.nodes[to]);
    let order = |node, line: String| wait_for(&line, LATER, || call(node, &line) == "OK");
    order(target, format!("CLUSTER SETSLOT {slot} IMPORTING {}", cluster.id(from)));
    order(source, format!("CLUSTER SETSLOT {slot} MIGRATING {}", cluster.id(to)));
    for key in call(source, &format!("CLUSTER GETKEYSINSLOT {slot} 1000")).lines() {
        order(source, format!("MIGRATE 127.0.0.1 {} {key} 0 10000", target.port()));
    }
    for node in [target, source] {
        order(node, format!("CLUSTER SETSLOT {slot} NODE {}", cluster.id(to)));
    }
}

#[test]
fn transfers_are_restored_to_any_moment() {
    check(&Target::directory(), &mut || {});
}

#[test]
fn both_commands_save_one_moment_and_read_the_backup_of_the_other() {
    let ((cluster, ports), small) = (forwarding_cluster(3, ""), two_shards());
    let (source, address) = (cluster.nodes[0].address(), small.nodes[0].address());
    let (of_manager, own) = (Target::directory(), Target::directory());
    let transfers = Bank::run(&ports, now_ms(), |bank| {
        bank.wait_for_transfers();
        assert!(!of_manager.run(&format!("cli --cluster backup {source} TARGET")).contains("its own moment"));
        own.run(&format!("backup {source} TARGET"));
    });
    assert_eq!(of_manager.files("").len(), 4);
    for target in [of_manager, own] {
        target.run("backup verify TARGET");
        for line in [format!("restore TARGET {address}"), format!("cli --cluster restore {address} TARGET")] {
            small.nodes.iter().for_each(|node| assert_eq!(call(node, "FLUSHALL"), "OK"));
            target.run(&line);
            assert!(done_transfers(&small, &transfers).into_iter().filter(|is_done| *is_done).count() >= 100);
        }
    }
}
