//! The kinds of requests, their commands, and their meaning for the checker.

use crate::keys::{Keys, accounts_of, register_of};
use crate::{Command, Port};
use shoal_linearizability::transactions::Step;
use shoal_state_machine::Rng;

const AMOUNT_MAX: u64 = 1000;
const BLOCKING_TIMEOUT_S: &str = "0.05";

/// ARGV has both accounts, their receipts, the amount, the number of the request and the database of the receipts. The second
/// account is computed from its old value, so a missing lock loses an update.
const TRANSFER_SCRIPT: &str = "\
    local from = redis.call('DECRBY', ARGV[1], ARGV[5]) \
    local to = (redis.call('GET', ARGV[2]) or 0) + ARGV[5] \
    redis.call('SET', ARGV[2], to) \
    if ARGV[7] ~= '0' then redis.call('SELECT', ARGV[7]) end \
    redis.call('RPUSH', ARGV[3], ARGV[6]) \
    redis.call('RPUSH', ARGV[4], ARGV[6]) \
    return {from, to}";
/// ARGV has a pattern, and then the order of the values in the reply.
const KEYS_SCRIPT: &str = "\
    local found, reply = {}, {} \
    for _, key in ipairs(redis.call('KEYS', ARGV[1])) do found[key] = redis.call('GET', key) end \
    for index = 2, #ARGV do reply[index - 1] = found[ARGV[index]] or 0 end \
    return reply";
const SKEW_SCRIPT: &str =
    "local seen = redis.call('GET', KEYS[1]) redis.call('SET', KEYS[2], ARGV[1]) return seen";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A transfer in MULTI and EXEC. With several databases, it may contain SELECT.
    Transfer,
    /// Watches and reads two accounts and a register. A [`Kind::WatchedTransfer`] follows.
    Watch,
    /// Sets two accounts to values that the client has computed. Only [`Kind::Watch`] begins it.
    WatchedTransfer,
    /// A transfer by a script that declares all keys.
    DeclaredScript,
    /// A transfer by a script that declares one key or none.
    UndeclaredScript,
    /// These three read all accounts and registers.
    ReadByMget,
    ReadByTransaction,
    ReadByKeys,
    /// MSET of three registers.
    SetMany,
    /// A script that reads one register and writes another.
    Skew,
    /// LMOVE or BLMOVE.
    MoveToken,
    ReadTokens,
    /// BLPOP on all lists of jobs.
    PopJob,
    /// The following kinds have keys of one slot.
    LocalTransfer,
    LocalScript,
    Get,
    Set,
    PushToken,
    PushJob,
}

/// A request before its begin. The fields are those of `Request` and `Entry`.
#[derive(Default)]
pub(crate) struct Draft {
    pub commands: Vec<Command>,
    pub slot: u16,
    pub steps: Vec<Step>,
    pub reads: Vec<usize>,
    pub accounts: Option<[usize; 2]>,
}

/// The choices for one transfer.
struct Transfer {
    accounts: [usize; 2],
    amount: i64,
    number: usize,
    database: usize,
}

impl Kind {
    /// The kinds with keys of several slots that can change data.
    pub const SPANNING_WRITES: [Self; 8] = [
        Self::Transfer,
        Self::Watch,
        Self::DeclaredScript,
        Self::UndeclaredScript,
        Self::SetMany,
        Self::Skew,
        Self::MoveToken,
        Self::PopJob,
    ];

    /// Chooses a kind that a port serves.
    pub fn draw(port: Port, rng: &mut Rng) -> Self {
        const LOCAL: [Kind; 6] =
            [Kind::LocalTransfer, Kind::LocalScript, Kind::Get, Kind::Set, Kind::PushToken, Kind::PushJob];
        const READS: [Kind; 4] =
            [Kind::ReadByMget, Kind::ReadByTransaction, Kind::ReadByKeys, Kind::ReadTokens];
        let kinds: &[Self] = match (port, rng.index(6)) {
            (Port::Ordinary, 0 | 1) => &[Self::Get],
            (Port::Ordinary, _) | (Port::Forwarding, 0) => &LOCAL,
            (Port::Forwarding, 1) => &READS,
            (Port::Forwarding, _) => &Self::SPANNING_WRITES,
        };
        kinds[rng.index(kinds.len())]
    }
}

pub(crate) fn draft(keys: &Keys, kind: Kind, number: usize, rng: &mut Rng) -> Draft {
    let mut places: Vec<usize> = keys.places().collect();
    rng.shuffle(&mut places);
    let accounts = [0, 1].map(|index| accounts_of(places[index])[rng.index(2)]);
    let registers = [0, 1, 2].map(|index| register_of(places[index]));
    let mut transfer = Transfer::draw(keys, accounts, number, rng);
    if matches!(kind, Kind::LocalTransfer | Kind::LocalScript) {
        transfer = Transfer { accounts: accounts_of(places[0]), database: 0, ..transfer };
    }
    let [from, to] = [0, 1].map(|index| keys.tokens(places[index]));
    let one = |line: String| Draft { commands: vec![words(&line)], ..Draft::default() };
    let write = |register| Step::Write(register, number as i64);
    let draft = match kind {
        Kind::Transfer | Kind::LocalTransfer => transfer.by_transaction(keys),
        Kind::DeclaredScript | Kind::LocalScript => transfer.by_script(keys, 4),
        Kind::UndeclaredScript => transfer.by_script(keys, usize::from(rng.chance(3, 4))),
        Kind::Watch | Kind::WatchedTransfer => {
            let reads = vec![accounts[0], accounts[1], registers[2]];
            let commands = ["WATCH", "MGET"].map(|name| on_cells(keys, words(name), &reads)).to_vec();
            Draft { commands, reads, ..Draft::default() }
        }
        Kind::ReadByMget | Kind::ReadByTransaction | Kind::ReadByKeys => read_all(keys, kind),
        Kind::SetMany => {
            let pairs = registers.map(|register| format!("{} {number}", keys.cell(register)));
            Draft { steps: registers.map(write).to_vec(), ..one(format!("MSET {}", pairs.join(" "))) }
        }
        Kind::Skew => {
            let arguments = format!("2 {} {} {number}", keys.cell(registers[0]), keys.cell(registers[1]));
            let commands = vec![script(SKEW_SCRIPT, &arguments)];
            Draft {
                commands,
                steps: vec![write(registers[1])],
                reads: vec![registers[0]],
                ..Draft::default()
            }
        }
        Kind::MoveToken if rng.chance(1, 2) => one(format!("LMOVE {from} {to} LEFT RIGHT")),
        Kind::MoveToken => one(format!("BLMOVE {from} {to} LEFT RIGHT {BLOCKING_TIMEOUT_S}")),
        Kind::ReadTokens => {
            let commands = transaction(keys.places().map(|place| read_list(&keys.tokens(place))));
            Draft { commands, ..Draft::default() }
        }
        Kind::PopJob => {
            let lists: Vec<String> = places.iter().map(|&place| keys.jobs(place)).collect();
            one(format!("BLPOP {} {BLOCKING_TIMEOUT_S}", lists.join(" ")))
        }
        Kind::Get => {
            let cell = if rng.chance(2, 3) { accounts[0] } else { registers[0] };
            Draft { reads: vec![cell], ..one(format!("GET {}", keys.cell(cell))) }
        }
        Kind::Set => Draft {
            steps: vec![write(registers[0])],
            ..one(format!("SET {} {number}", keys.cell(registers[0])))
        },
        Kind::PushToken => one(format!("RPUSH {from} {number}")),
        Kind::PushJob => one(format!("RPUSH {} {number}", keys.jobs(places[0]))),
    };
    Draft { slot: keys.slot(places[0]), ..draft }
}

/// `seen` has the watched cells and their values. The first two are the accounts.
pub(crate) fn watched_transfer(keys: &Keys, seen: &[(usize, i64)], number: usize, rng: &mut Rng) -> Draft {
    let transfer = Transfer::draw(keys, [seen[0].0, seen[1].0], number, rng);
    let written = [(seen[0].0, seen[0].1 - transfer.amount), (seen[1].0, seen[1].1 + transfer.amount)];
    let sets = written.map(|(account, value)| words(&format!("SET {} {value}", keys.cell(account))));
    let reads = seen.iter().map(|&(cell, value)| Step::Read(cell, value));
    Draft {
        commands: transaction(sets.into_iter().chain(transfer.receipts(keys))),
        steps: reads.chain(written.map(|(account, value)| Step::Write(account, value))).collect(),
        accounts: Some(transfer.accounts),
        ..Draft::default()
    }
}

impl Transfer {
    fn draw(keys: &Keys, accounts: [usize; 2], number: usize, rng: &mut Rng) -> Self {
        Self {
            accounts,
            amount: 1 + rng.below(AMOUNT_MAX) as i64,
            number,
            database: rng.index(keys.databases),
        }
    }

    fn by_transaction(&self, keys: &Keys) -> Draft {
        let [from, to] = self.accounts.map(|account| keys.cell(account));
        let changes = [format!("DECRBY {from} {}", self.amount), format!("INCRBY {to} {}", self.amount)];
        self.with(transaction(changes.iter().map(|line| words(line)).chain(self.receipts(keys))))
    }

    fn by_script(&self, keys: &Keys, declared_count: usize) -> Draft {
        let Self { accounts, amount, number, database } = self;
        let names =
            [accounts.map(|account| keys.cell(account)), accounts.map(|account| keys.receipts(account))];
        let names = names.concat();
        let all = [&names[..declared_count], &names].concat().join(" ");
        self.with(vec![script(
            TRANSFER_SCRIPT,
            &format!("{declared_count} {all} {amount} {number} {database}"),
        )])
    }

    fn receipts(&self, keys: &Keys) -> Vec<Command> {
        let push = |account| words(&format!("RPUSH {} {}", keys.receipts(account), self.number));
        in_database(self.database, self.accounts.map(push).to_vec())
    }

    /// The reply to the commands must begin with both new values.
    fn with(&self, commands: Vec<Command>) -> Draft {
        let [from, to] = self.accounts;
        Draft {
            commands,
            steps: vec![Step::Add(from, -self.amount), Step::Add(to, self.amount)],
            reads: self.accounts.to_vec(),
            accounts: Some(self.accounts),
            ..Draft::default()
        }
    }
}

fn read_all(keys: &Keys, kind: Kind) -> Draft {
    let reads: Vec<usize> = keys.cells().collect();
    let commands = match kind {
        Kind::ReadByTransaction => {
            transaction(reads.iter().map(|&cell| on_cells(keys, words("GET"), &[cell])))
        }
        Kind::ReadByKeys => {
            vec![on_cells(keys, script(KEYS_SCRIPT, &format!("0 {}", keys.cell_pattern())), &reads)]
        }
        _ => vec![on_cells(keys, words("MGET"), &reads)],
    };
    Draft { commands, reads, ..Draft::default() }
}

/// Appends the names of cells to a command.
pub(crate) fn on_cells(keys: &Keys, mut command: Command, cells: &[usize]) -> Command {
    command.extend(cells.iter().map(|&cell| keys.cell(cell)));
    command
}

pub(crate) fn read_list(name: &str) -> Command {
    words(&format!("LRANGE {name} 0 -1"))
}

/// Surrounds commands with SELECT, unless they belong to database 0.
pub(crate) fn in_database(database: usize, mut commands: Vec<Command>) -> Vec<Command> {
    if database > 0 {
        commands.insert(0, words(&format!("SELECT {database}")));
        commands.push(words("SELECT 0"));
    }
    commands
}

pub(crate) fn transaction(commands: impl Iterator<Item = Command>) -> Vec<Command> {
    [words("MULTI")].into_iter().chain(commands).chain([words("EXEC")]).collect()
}

pub(crate) fn words(line: &str) -> Command {
    line.split(' ').map(str::to_owned).collect()
}

fn script(text: &str, arguments: &str) -> Command {
    ["EVAL".to_owned(), text.to_owned()].into_iter().chain(words(arguments)).collect()
}
