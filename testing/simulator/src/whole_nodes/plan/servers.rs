//! The plans for [`Topology::Servers`]. Their episodes follow each other without a pause, so the rank of a
//! server is its index.

use super::varied::Steps;
use super::{Episode, Fault, Plan, Settings, Step, Topology, Who, fault, pick};
use crate::whole_nodes::history::Promise;
use shoal_state_machine::Rng;

pub(in crate::whole_nodes) const EPISODE_US: u64 = 15_000_000;
/// The bytes per second of a slow link, and of a usual one.
pub(in crate::whole_nodes) const SLOW_RATE: u64 = 1200;
pub(in crate::whole_nodes) const USUAL_RATE: u64 = 100_000;
/// All writes of a run fit into the allowance of a full synchronisation, so no output limit may end one.
pub(in crate::whole_nodes) const ALLOWANCES: (&str, &str) = ("repl-rdb-channel", "yes");
/// In a command, the address of any other server replaces this word.
pub(in crate::whole_nodes) const OTHER_SERVER: &str = "OTHER";
/// These commands also rewrite the configuration file, so that the role survives a restart.
pub(in crate::whole_nodes) const FOLLOW: &str = "REPLICAOF OTHER\nCONFIG REWRITE";
pub(in crate::whole_nodes) const PROMOTE: &str = "REPLICAOF NO ONE\nCONFIG REWRITE";

/// Each server begins with one command of each row. Later steps choose others.
const CONFIGURATIONS: [&[&str]; 9] = [
    &[
        "CONFIG SET repl-diskless-sync yes",
        "CONFIG SET repl-diskless-sync yes",
        "CONFIG SET repl-diskless-sync no",
    ],
    &["CONFIG SET repl-diskless-sync-delay 0", "CONFIG SET repl-diskless-sync-delay 1"],
    &[
        "CONFIG SET repl-diskless-load disabled",
        "CONFIG SET repl-diskless-load on-empty-db",
        "CONFIG SET repl-diskless-load swapdb",
    ],
    &[
        "CONFIG SET dual-channel-replication-enabled yes",
        "CONFIG SET dual-channel-replication-enabled yes",
        "CONFIG SET dual-channel-replication-enabled no",
    ],
    &[
        "CONFIG SET repl-backlog-size 16kb",
        "CONFIG SET repl-backlog-size 64kb",
        "CONFIG SET repl-backlog-size 1mb",
    ],
    &[
        "CONFIG SET client-output-buffer-limit 'replica 0 0 0'",
        "CONFIG SET client-output-buffer-limit 'replica 40kb 20kb 2'",
        "CONFIG SET client-output-buffer-limit 'replica 60kb 20kb 1'",
    ],
    &["CONFIG SET save '3600 1 300 100 60 10000'", "CONFIG SET save ''"],
    &["CONFIG SET repl-timeout 5", "CONFIG SET repl-timeout 12"],
    &["CONFIG SET repl-ping-replica-period 1", "CONFIG SET repl-ping-replica-period 3"],
];

const FAILOVERS: [&str; 6] = [
    "FAILOVER",
    "FAILOVER TIMEOUT 2000",
    "FAILOVER TO OTHER TIMEOUT 3000",
    "FAILOVER TO OTHER",
    "FAILOVER TO OTHER FORCE TIMEOUT 200",
    "FAILOVER ABORT",
];

impl Plan {
    /// Three to five servers, whose roles and directives an operator changes during the faults.
    pub fn replication(seed: u64) -> Self {
        let rng = &mut Rng::new(seed ^ 0x7265_706c);
        let mut settings = Settings::of_servers(3 + rng.index(3), 0);
        settings.directives.push(if seed.is_multiple_of(2) { ALLOWANCES } else { (ALLOWANCES.0, "no") });
        let mut first = Steps::new();
        for who in servers(&settings) {
            first.extend(CONFIGURATIONS.map(|lines| (0, Step::Command(who, pick(rng, lines)))));
            if who.rank > 0 {
                first.push((0, Step::Command(who, "REPLICAOF 10.0.0.1 6379")));
            }
            first.push((0, Step::Command(who, "CONFIG REWRITE")));
        }
        let mut episodes = episodes(4, 15, rng, |rng| steps_of_replication(&settings, rng));
        episodes[0].steps.splice(..0, first);
        Self { settings, episodes, promise: Promise::Asynchronous }
    }

    /// Two to four servers under three to seven Sentinels.
    pub fn sentinels(seed: u64) -> Self {
        let rng = &mut Rng::new(seed ^ 0x7365_6e74);
        let settings = Settings::of_servers(2 + rng.index(3), pick(rng, &[3, 5, 7]));
        let episodes = episodes(6, 6, rng, |rng| vec![step_of_sentinels(&settings, rng)]);
        Self { settings, episodes, promise: Promise::Asynchronous }
    }
}

impl Settings {
    /// Servers that save only on request.
    pub fn of_servers(count: usize, sentinels: usize) -> Self {
        let mut directives = vec![("save", "\"\""), ("repl-ping-replica-period", "10")];
        if sentinels > 0 {
            directives.extend([("repl-timeout", "10"), ("replica-protect-data", "yes")]);
        } else {
            directives.push(("repl-timeout", "60"));
        }
        Self { directives, ..Self::plain(Topology::Servers { sentinels }, 1, count - 1) }
    }
}

/// Each episode calls `draw` for `draws` random times.
fn episodes(count: usize, draws: usize, rng: &mut Rng, draw: impl Fn(&mut Rng) -> Vec<Step>) -> Vec<Episode> {
    let episode = |_| {
        let mut steps = Steps::new();
        for _ in 0..draws {
            let at_us = rng.below(EPISODE_US);
            steps.extend(draw(rng).into_iter().map(|step| (at_us, step)));
        }
        steps.sort_by_key(|(at_us, _)| *at_us);
        Episode { shard: 0, steps }
    };
    (0..count).map(episode).collect()
}

fn steps_of_replication(settings: &Settings, rng: &mut Rng) -> Vec<Step> {
    let all = servers(settings);
    let pair = pair(&all, rng);
    let command = |line| Step::Command(pair[0], line);
    let down_us = 200_000 + rng.below(8_000_000);
    let long_us = 500_000 + rng.below(15_000_000);
    let step = match rng.index(24) {
        0 | 1 => fault(Fault::BreakLink, &all, 0),
        2 | 3 | 20 => fault(Fault::BreakSynchronisation, &all, 0),
        4 => fault(Fault::Separate, &pair, long_us),
        5 | 6 => match rng.index(4) {
            0 => return vec![command("SAVE"), fault(Fault::Kill, &pair[..1], down_us)],
            1 => fault(Fault::LoseDisk, &pair[..1], down_us),
            _ => fault(Fault::Kill, &pair[..1], down_us),
        },
        7 | 8 => command("BGSAVE"),
        9 | 10 => command(PROMOTE),
        11 => command(FOLLOW),
        // The second command usually arrives while the node connects.
        12 => return vec![command(FOLLOW), command(FOLLOW)],
        13 | 14 => command(pick(rng, &FAILOVERS)),
        15 => command(pick(rng, &["CLIENT KILL TYPE replica", "CLIENT KILL TYPE master"])),
        16 => fault(Fault::SlowLink, &all, 0),
        17 | 18 => fault(Fault::SlowDisk, &all, long_us),
        19 => fault(Fault::KillSnapshot, &pair[..1], 0),
        _ => {
            let lines = pick(rng, &CONFIGURATIONS);
            command(pick(rng, lines))
        }
    };
    vec![step]
}

fn step_of_sentinels(settings: &Settings, rng: &mut Rng) -> Step {
    let servers = servers(settings);
    let pair = pair(&servers, rng);
    let sentinels = Vec::from_iter((0..settings.sentinels().len()).map(|rank| Who { shard: 1, rank }));
    let sentinel = pick(rng, &sentinels);
    let longest_us = pick(rng, &[1_500_000, 15_000_000]);
    let down_us = 100_000 + rng.below(longest_us);
    match rng.index(17) {
        0..=3 => fault(Fault::Kill, &pair[..1], down_us),
        4 => fault(Fault::Kill, &servers, down_us),
        5 => fault(Fault::LoseDisk, &pair[..1], down_us),
        6 => fault(Fault::ExchangeAddresses, &pair, down_us),
        7 => fault(Fault::UnrelatedServer, &pair[..1], down_us),
        8 | 9 => fault(Fault::Kill, &[sentinel], 200_000 + rng.below(12_000_000)),
        10 | 11 => fault(Fault::Pause, &[sentinel], 500_000 + rng.below(5_000_000)),
        12 => Step::Command(sentinel, "SENTINEL FAILOVER group"),
        13 => {
            let offset_s = rng.below(7200).cast_signed() - 3600;
            fault(Fault::WrongClock { offset_us: offset_s * 1_000_000 }, &[sentinel], 0)
        }
        14 => fault(Fault::SlowDisk, &sentinels, 2 * EPISODE_US),
        _ => {
            let mut others = [servers, sentinels].concat();
            let mut nodes = vec![others.remove(rng.index(others.len()))];
            let share = 1 + rng.below(4);
            nodes.extend(others.into_iter().filter(|_| rng.chance(share, 4)));
            fault(Fault::Separate, &nodes, 500_000 + rng.below(15_000_000))
        }
    }
}

fn servers(settings: &Settings) -> Vec<Who> {
    (0..settings.nodes()).map(|rank| Who { shard: 0, rank }).collect()
}

/// Two different servers.
fn pair(servers: &[Who], rng: &mut Rng) -> [Who; 2] {
    let one = rng.index(servers.len());
    let other = (one + 1 + rng.index(servers.len() - 1)) % servers.len();
    [servers[one], servers[other]]
}
