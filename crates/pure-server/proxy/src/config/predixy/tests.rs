//! Files that are right, files as people save them, and files with mistakes.

use super::*;
use crate::config::{
    Access, Address, Centre, GroupConfig, Layout, ServerAddress, ServersConfig, ShardsConfig, Spread,
    authority,
};
use shoal_upstream::placement::{GroupHash, HashTag};

const POOL: &str = "StandaloneServerPool {\n RefreshMethod fixed\n Group a {\n + 127.0.0.1:6379\n }\n}\n";

/// Reads a main file. The names of other files are `a.conf` and so on, in the directory `conf`.
fn read(text: &str, others: &[(&str, &str)]) -> Result<PoolConfig, String> {
    let read_file = |path: &Path| {
        let found = others.iter().find(|(name, _)| path == Path::new("conf").join(name));
        found.map(|(_, text)| (*text).to_owned()).ok_or_else(|| format!("{} is missing", path.display()))
    };
    let parsed = crate::config::parse(Path::new("conf/predixy.conf"), text, &[], &read_file);
    parsed.map(|mut config| config.pools.remove(0)).map_err(|error| error.to_string())
}

fn shards(config: &PoolConfig) -> &ShardsConfig {
    match &config.servers {
        ServersConfig::Shards(shards) => shards,
        ServersConfig::Ring(_) => panic!("no shards"),
    }
}

fn server(port: u16, password: Option<&str>) -> ServerAddress {
    let address = Address::Tcp { host: "127.0.0.1".to_owned(), port };
    ServerAddress { address, password: password.map(str::to_owned) }
}

/// The file of the document about proxies, with line ends of Windows and blanks behind the braces.
#[test]
fn a_pool_behind_sentinels() {
    let text = "\u{feff}################ SERVERS ####\r\nName PredixyExample\r\nBind 127.0.0.1:7617\r\n Include sentinel.conf \r\n";
    let sentinel = "SentinelServerPool { # comment\r\n    Databases 16\r\n    Hash crc16\r\n    HashTag \"{}\"\r\n    Distribution modula\r\n    \
        MasterReadPriority 60\r\n    StaticSlaveReadPriority 50\r\n    DynamicSlaveReadPriority 50\r\n    RefreshInterval 1\r\n    \
        ServerTimeout 1\r\n    ServerFailureLimit 10\r\n    ServerRetryTimeout 500ms\r\n    KeepAlive 120\r\n    Sentinels hidden { \r\n        \
        + 127.0.0.1:26379\r\n        + other@127.0.0.1:26380\r\n    }\r\n    Group ooxx {\r\n    }\r\n    Group xxoo {\r\n    }\r\n}";
    let pool = read(text, &[("sentinel.conf", sentinel)]).unwrap();
    assert_eq!((pool.name.as_str(), pool.listen.to_string().as_str()), ("PredixyExample", "127.0.0.1:7617"));
    assert_eq!((pool.databases, pool.timeout_ms, pool.failure_limit), (16, Some(1000), 10));
    assert_eq!((pool.retry_ms, pool.keepalive_seconds), (500, 120));
    let group = |name: &str| GroupConfig { name: name.to_owned(), servers: Vec::new() };
    let expected = Layout::Groups {
        groups: vec![group("ooxx"), group("xxoo")],
        spread: Spread {
            hash: GroupHash::Crc16,
            hash_tag: Some(HashTag { open: b'{', close: b'}' }),
            is_random: false,
        },
        sentinels: vec![server(26379, Some("hidden")), server(26380, Some("other"))],
    };
    let found = shards(&pool);
    assert_eq!(found.layout, expected);
    assert_eq!((found.reading.primary, found.reading.listed_replica, found.refresh_ms), (60, 50, 1000));
}

#[test]
fn general_lines() {
    let text = format!(
        "workerthreads 4x\nMaxMemory 100M\nClientTimeout 300\nBufSize 8192\nLog ./predixy.log\nLogRotate \"1d 2G\"\nLogInfoSample 10000\n\
         LocalDC bj\nAllowMissLog false\nAuthority {{\n Auth {{\n Mode read\n KeyPrefix Info\n }}\n Auth \"#a b#\" {{\n Mode admin\n }}\n}}\n\
         DataCenter {{\n DC bj {{\n AddrPrefix {{\n + 10.1\n }}\n ReadPolicy {{\n bj 50\n sh 20 5\n }}\n }}\n DC sh {{\n AddrPrefix {{\n + 10.2\n }}\n }}\n}}\n\
         LatencyMonitor all {{\n Commands {{\n + all\n - blpop\n }}\n TimeSpan {{\n + 100\n + 500\n }}\n}}\n\
         CustomCommand {{\n getdel {{\n }}\n json.get {{\n Mode read|keyAt2\n MinArgs 3\n MaxArgs 9\n }}\n}}\n{POOL}"
    );
    let pool = read(&text, &[]).unwrap();
    assert_eq!((pool.threads, pool.memory_max_bytes, pool.client_timeout_seconds), (4, Some(100 << 20), 300));
    let own = pool.predixy.as_deref().unwrap();
    assert_eq!(own.log.samples, [0, 0, 10_000, 1, 1, 1]);
    assert_eq!(own.log.rotation, Rotation { seconds: Some(86_400), bytes: Some(2 << 30) });
    assert_eq!((own.log.file.as_deref(), own.log.may_miss_lines), (Some("./predixy.log"), false));
    let authority = own.authority.as_ref().unwrap();
    assert_eq!(authority.entry(b"#a b#"), Some(1));
    assert_eq!(authority.entry(b""), None, "clients cannot choose the entry of new clients");
    let new: &authority::Entry = &authority.0[authority.default_entry().unwrap()];
    for (access, key, is_permitted) in [
        (Access::Read, Some("Info1"), true),
        (Access::Read, Some("other"), false),
        (Access::Read, None, false),
        (Access::Write, Some("Info1"), false),
    ] {
        assert_eq!(new.permits(access, key.map(str::as_bytes)), is_permitted, "{access:?} {key:?}");
    }
    let centre = |name: &str, priority, weight| Centre { name: name.to_owned(), priority, weight };
    let centres = shards(&pool).reading.centres.as_ref().unwrap();
    assert_eq!(centres.centres, [centre("bj", 50, 1), centre("sh", 20, 5)]);
    assert_eq!([centres.of("10.2.0.1:6379"), centres.of("10.3.0.1:6379")], [Some(1), None]);
    let monitor = &own.monitors[0];
    assert_eq!(monitor.steps_us, [100, 500]);
    assert!(monitor.covers[0] && !monitor.covers[shoal_protocol::CommandId::Blpop as usize]);
    let custom = |name: &str, access, words_min, words_max, key_at| CustomCommand {
        name: name.to_owned(),
        access,
        words_min,
        words_max,
        key_at,
    };
    let expected = [custom("getdel", Access::Write, 2, 2, 1), custom("json.get", Access::Read, 3, 9, 2)];
    assert_eq!(own.custom_commands, expected);
}

#[test]
fn mistakes_have_a_place() {
    let pool =
        |lines: &str| POOL.replace(" RefreshMethod fixed\n", &format!(" RefreshMethod fixed\n {lines}\n"));
    for (text, expected) in [
        ("Name x\n", "no line begins a pool."),
        ("Name x\nFoo 1\n", "line 2: 'Foo' is unknown"),
        ("Name x\nInclude a.conf\n", "file 'conf/a.conf', line 2: 'Foo' is unknown"),
        ("Include b.conf\n", "file 'conf/b.conf', line 1: file 'conf/b.conf' includes itself"),
        ("Include c.conf\n", "line 1: conf/c.conf is missing"),
        ("WorkerThreads 0\n", "'WorkerThreads' must be from 1 to 128"),
        ("WorkerThreads x\n", "'WorkerThreads' is 'x', which is not a number"),
        ("MaxMemory 1T\n", "'MaxMemory' is '1T', which is not a size"),
        ("LogRotate 2d\n", "'LogRotate' has '2d', which is not like 1d"),
        ("Name x\n}\n", "line 2: no section is open that '}' could end"),
        ("Authority {\n", "'Authority' begins a section without an end"),
        ("Authority {\n}\n", "'Authority' needs lines between { and }"),
        (&format!("Bind 7617\n{POOL}"), "'Bind' has an invalid"),
        (
            &format!("ClusterServerPool {{\n Servers {{\n + a:1\n }}\n}}\n{POOL}"),
            "cannot be there together with",
        ),
        ("ClusterServerPool {\n Databases 2\n Servers {\n + a:1\n }\n}\n", "must be 1, because a cluster"),
        ("ClusterServerPool {\n Group a {\n + a:1\n }\n}\n", "'Group' is unknown"),
        ("SentinelServerPool {\n Group a {\n }\n}\n", "needs a section Sentinels"),
        ("StandaloneServerPool {\n Group a {\n + a:1\n }\n}\n", "needs a line RefreshMethod"),
        (&pool("Group b {\n + a:1\n }"), "needs a line Hash"),
        (&pool("Hash crc16\n Group b {\n + a:1\n }"), "needs a line Distribution"),
        (&pool("Group b {\n }\n Hash crc16\n Distribution modula"), "needs servers in its group 'b'"),
        (&pool("Group a {\n + a:1\n }"), "has the name 'a' for the second time"),
        (&pool("Group b {\n + a\n }"), "a is not an address like"),
        (&pool("HashTag abc"), "must have two characters"),
        (&pool("RefreshInterval 1h"), "is '1h', which is not a time"),
        (
            &format!("DataCenter {{\n DC a {{\n AddrPrefix {{\n + 1\n }}\n }}\n}}\n{POOL}"),
            "needs a line LocalDC",
        ),
        ("CustomCommand {\n a {\n MinArgs 5\n MaxArgs 4\n }\n}\n", "has a MaxArgs below its MinArgs"),
        ("LatencyMonitor a {\n Commands {\n + nosuch\n }\n}\n", "names 'nosuch', which is not a command"),
    ] {
        let found = read(text, &[("a.conf", "\nFoo 1\n"), ("b.conf", "Include b.conf\n")]).unwrap_err();
        assert!(found.contains(expected), "{text}: {found}");
    }
}

/// The command line replaces lines of the file.
#[test]
fn later_lines_win() {
    let text = format!("Name a\nName b\n{POOL}");
    let overrides = [Override { key: "bind".to_owned(), value: "127.0.0.1:1".to_owned() }];
    let config = crate::config::parse(Path::new("p"), &text, &overrides, &|_| Err(String::new())).unwrap();
    assert_eq!(
        (config.pools[0].name.as_str(), config.pools[0].listen.to_string().as_str()),
        ("b", "127.0.0.1:1")
    );
}
