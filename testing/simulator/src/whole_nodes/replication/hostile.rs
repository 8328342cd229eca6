//! Fuzzes a link between two complete nodes. The bytes on the link are changed, added and dropped.
//!
//! The input is a program. Its first bytes choose the directives and the hostile side. Each of the other
//! bytes selects the action of a step. Most steps have no action, so that handshakes, snapshots and the
//! stream make progress. Other steps run a command, cut the link, or change the next bytes. At the end, both
//! nodes must still serve, and it must be possible to save and load their data.

use crate::whole_nodes::corruption::{Corruption, Direction};
use crate::whole_nodes::network::Route;
use crate::whole_nodes::plan::{Fault, Settings};
use crate::whole_nodes::servers::{Role, STEP_US, Servers};
use shoal_node::testing::show;

/// The rates of the link, in bytes per second.
const RATES: [u64; 4] = [140, 6000, 100_000, 2_000_000];
/// The time in which a node that is left alone must do what it is asked.
const CHECK_US: u64 = 5_000_000;
const FOLLOW: &str = "REPLICAOF 10.0.0.1 6379";
/// The number of steps after the program, without changes.
const QUIET_STEPS: usize = 30;

/// The commands of clients of the primary.
const WRITES: [&str; 16] = [
    "SET a 1",
    "SET short 1 PX 120",
    "RPUSH list a b c",
    "LPOP list",
    "SADD set 1 2 3",
    "SPOP set",
    "ZADD zset 1 a 2 b",
    "HSET hash f v",
    "XADD stream * f v",
    "SELECT 3",
    "SELECT 0",
    "FLUSHALL",
    "APPEND a yyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyy",
    "SETRANGE large 30000 z",
    "PFADD log a b c",
    "EXPIRE a 100",
];

/// The commands of operators to either node.
const COMMANDS: [&str; 12] = [
    "BGSAVE",
    "REPLICAOF NO ONE",
    FOLLOW,
    "CONFIG SET dual-channel-replication-enabled no",
    "CONFIG SET dual-channel-replication-enabled yes",
    "CONFIG SET repl-diskless-sync no",
    "CONFIG SET repl-diskless-load swapdb",
    "CONFIG SET repl-backlog-size 16kb",
    "CLIENT KILL TYPE master",
    "CLIENT KILL TYPE replica",
    "FAILOVER TIMEOUT 1000",
    "FAILOVER ABORT",
];

/// Parts of messages that either node may send.
const WORDS: [&[u8]; 32] = [
    b"\r\n",
    b"\n",
    b"+PONG\r\n",
    b"+OK\r\n",
    b"-ERR no\r\n",
    b"-LOADING\r\n",
    b"+CONTINUE\r\n",
    b"+CONTINUE 0123456789012345678901234567890123456789\r\n",
    b"+FULLRESYNC 0123456789012345678901234567890123456789 17\r\n",
    b"+FULLRESYNC 0123456789012345678901234567890123456789 9223372036854775806\r\n",
    b"+DUALCHANNELSYNC\r\n",
    b"$ENDOFF:9223372036854775806 0123456789012345678901234567890123456789 15 1\r\n",
    b"$EOF:0123456789012345678901234567890123456789\r\n",
    b"0123456789012345678901234567890123456789",
    b"$18446744073709551615\r\n",
    b"$9223372036854775807\r\n",
    b"$0\r\n",
    b"REDIS0011\xff\0\0\0\0\0\0\0\0",
    b"\xfe\0\xfb\x80\xff\xff\xff\xff\x80\xff\xff\xff\xff",
    b"\x81\xff\xff\xff\xff\xff\xff\xff\xff",
    b"*1\r\n$5\r\nMULTI\r\n",
    b"*1\r\n$4\r\nEXEC\r\n",
    b"*2\r\n$6\r\nSELECT\r\n$2\r\n15\r\n",
    b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n",
    b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$19\r\n9223372036854775807\r\n",
    b"*3\r\n$8\r\nREPLCONF\r\n$17\r\nset-rdb-client-id\r\n$1\r\n1\r\n",
    b"*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n",
    b"*3\r\n$5\r\nPSYNC\r\n$40\r\n0123456789012345678901234567890123456789\r\n$1\r\n1\r\n",
    b"SYNC\r\n",
    b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$536870912\r\nx",
    b"*1048576\r\n",
    b"*3\r\n$3\r\nSET\r\n$5\r\nextra\r\n$1\r\n1\r\n",
];

/// Runs a program on a primary and a replica.
///
/// # Panics
/// One of the nodes does not serve any more, or its data cannot be loaded.
pub fn fuzz_link(data: &[u8]) {
    let mut program = Program(data);
    let head = program.byte();
    let directives = program.byte();
    let servers = &mut start(directives, program.choice(&RATES));
    servers.call(Role::Writer, 0, "SET first 1\nRPUSH numbers 1 2 3 4 5 6 7 8 9 10");
    if head & 4 != 0 {
        servers.call(Role::Writer, 1, "SET own 1");
    }
    servers.command(1, FOLLOW);
    while !program.0.is_empty() {
        match program.byte() % 32 {
            0..=14 => {}
            15 | 16 => _ = servers.call(Role::Writer, 0, program.choice(&WRITES)),
            17 => {
                let node = usize::from(program.byte() % 2);
                servers.command(node, program.choice(&COMMANDS));
            }
            18 => {
                // The network chooses the link. The byte is skipped, so that stored inputs keep their
                // meaning.
                program.byte();
                servers.cause(Fault::BreakLink, &[0, 1], 0);
            }
            19 => pass_unchanged(servers, usize::from(program.byte() % 32)),
            _ => {
                let direction = match (head % 4, program.byte() % 2) {
                    (2, _) | (3, 1) => Direction::ToPrimary,
                    _ => Direction::ToReplica,
                };
                servers.cluster.network.corruptions.push(program.corruption(direction));
            }
        }
        servers.step();
    }
    pass_unchanged(servers, QUIET_STEPS);
    // Without its connection, a snapshot stops loading.
    let network = &mut servers.cluster.network;
    network.corruptions.clear();
    network.routes.clear();
    network.closed_ports.extend([0, 1]);
    network.links_of(&[0, 1]).into_iter().for_each(|link| network.break_connection(link));
    (0..2).for_each(|node| check(servers, node));
    assert_eq!(servers.cluster.journal.check(), Ok(()));
}

fn start(choice: u8, rate: u64) -> Servers {
    let mut servers = Servers::without_checks(Settings::of_servers(2, 0));
    let pick = |shift: usize, words: &[&'static str]| words[usize::from(choice >> shift) % words.len()];
    for node in 0..2 {
        let directives = [
            ("repl-diskless-sync", pick(0, &["yes", "no"])),
            ("dual-channel-replication-enabled", pick(1, &["yes", "no"])),
            ("repl-diskless-load", pick(2 + node, &["disabled", "on-empty-db", "swapdb"])),
            ("client-output-buffer-limit", pick(5, &["replica 0 0 0", "replica 20kb 10kb 1"])),
            ("repl-backlog-size", pick(6, &["16kb", "1mb"])),
            ("sanitize-dump-payload", pick(7, &["no", "yes"])),
        ];
        let mut settings = servers.cluster.settings.clone();
        settings.directives.extend(directives);
        servers.cluster.configure(node, settings.configuration());
        // A round trip takes one step, so that a program can aim at each message of the handshake.
        let route = Route { delays_us: STEP_US / 2 - 2000..STEP_US / 2, rates: vec![rate] };
        servers.cluster.network.routes.insert(node, route);
    }
    servers.step();
    servers
}

/// Runs steps in which the waiting changes do not happen.
fn pass_unchanged(servers: &mut Servers, steps: usize) {
    let corruptions = std::mem::take(&mut servers.cluster.network.corruptions);
    (0..steps).for_each(|_| servers.step());
    servers.cluster.network.corruptions = corruptions;
}

/// Checks that a node serves, and that its data can be saved and loaded.
fn check(servers: &mut Servers, node: usize) {
    (0..2).for_each(|_| servers.step());
    for line in
        ["FAILOVER ABORT", "REPLICAOF NO ONE", "INFO everything", "CLIENT LIST", "ROLE", "DEBUG DIGEST"]
    {
        assert!(servers.command(node, line).is_some(), "no answer to {line}");
    }
    for line in ["CONFIG SET stop-writes-on-bgsave-error no", "SET probe 1"] {
        assert_eq!(servers.command(node, line).as_ref().map(show).as_deref(), Some("+OK"), "{line}");
    }
    // A running background snapshot must end first.
    assert!(servers.wait_until(CHECK_US, |servers| servers.save(node)), "n{node} cannot save");
    servers.cause(Fault::Kill, &[node], 0);
    let has_probe = |servers: &mut Servers| {
        servers.cluster.peek(node, &["GET", "probe"]).is_some_and(|reply| show(&reply) == "\"1\"")
    };
    assert!(servers.wait_until(CHECK_US, has_probe), "{:?}", servers.cluster.journal.check());
}

/// The remaining bytes of the input. After its end, all bytes are zero.
struct Program<'a>(&'a [u8]);

impl Program<'_> {
    fn byte(&mut self) -> u8 {
        let Some((&first, rest)) = self.0.split_first() else { return 0 };
        self.0 = rest;
        first
    }

    fn choice<T: Copy, const N: usize>(&mut self, all: &[T; N]) -> T {
        all[usize::from(self.byte()) % N]
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        let (first, rest) = self.0.split_at(count.min(self.0.len()));
        self.0 = rest;
        first.to_vec()
    }

    fn corruption(&mut self, direction: Direction) -> Corruption {
        let kind = self.byte();
        let at = usize::from(self.byte()) << 8 | usize::from(self.byte());
        let length = usize::from(self.byte());
        let value = self.byte();
        let added = match kind % 10 {
            3 | 4 => self.choice(&WORDS).to_vec(),
            5 => self.bytes(length),
            _ => Vec::new(),
        };
        Corruption { direction, kind, at, length, value, added }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_state_machine::Rng;

    /// Whether the replica gets the data of its primary.
    fn follows(servers: &mut Servers) -> bool {
        servers.call(Role::Writer, 0, "RPUSH numbers 1 2 3");
        servers.command(1, FOLLOW);
        servers.wait_until(60 * STEP_US, |servers| servers.cluster.digest(0) == servers.cluster.digest(1))
    }

    #[test]
    fn without_changes_the_replica_follows() {
        for directives in 0..=255 {
            assert!(follows(&mut start(directives, RATES[2])), "directives {directives}");
        }
    }

    #[test]
    fn changes_reach_the_link_in_both_directions() {
        for direction in [Direction::ToReplica, Direction::ToPrimary] {
            let mut servers = start(0, RATES[2]);
            // The first message is lost, so the handshake waits for its timeout.
            servers.cluster.network.corruptions.push(Program(&[7]).corruption(direction));
            assert!(!follows(&mut servers), "{direction:?}");
        }
    }

    #[test]
    fn random_programs() {
        let mut rng = Rng::new(5);
        for _ in 0..150 {
            let data: Vec<u8> = (0..rng.index(400)).map(|_| rng.next_u64() as u8).collect();
            fuzz_link(&data);
        }
    }
}
