//! Files that are right, files as people save them, and files with mistakes.

use super::*;
use crate::config::{Address, RingServer};

const SERVERS: &str = "  servers:\n   - 127.0.0.1:6379:1\n";

fn error(text: &str) -> String {
    parse(text).unwrap_err().to_string()
}

/// A pool with this line and all that is necessary.
fn with(line: &str) -> String {
    format!("alpha:\n  listen: 127.0.0.1:22121\n  redis: true\n  {line}\n{SERVERS}")
}

fn pool(text: &str) -> (PoolConfig, RingConfig) {
    let pool = parse(text).unwrap_or_else(|error| panic!("{error} in\n{text}")).pools.remove(0);
    let ServersConfig::Ring(ring) = pool.servers.clone() else { panic!("no ring") };
    (pool, ring)
}

#[test]
fn all_directives() {
    let text = "my pool:\n  listen: /run/nut.sock 0660\n  hash: murmur\n  hash_tag: \"{}\"\n  distribution: modula\n  \
        timeout: 400\n  backlog: 1024\n  client_connections: 100\n  redis: true\n  tcpkeepalive: true\n  \
        redis_auth: secret\n  redis_db: 3\n  preconnect: true\n  auto_eject_hosts: true\n  server_connections: 2\n  \
        server_retry_timeout: 2000\n  server_failure_limit: 1\n  servers:\n    - 10.0.0.1:6379:1 server1\n    \
        - /run/redis.sock:2\n    - '::1:6379:3'\n    - cache:11211:1\n";
    let (pool, ring) = pool(text);
    let server = |address, name: &str, weight| RingServer { address, name: name.to_owned(), weight };
    let tcp = |host: &str, port| Address::Tcp { host: host.to_owned(), port };
    let expected = RingConfig {
        hash: KeyHash::Murmur,
        hash_tag: Some(HashTag { open: b'{', close: b'}' }),
        distribution: Distribution::Modula,
        ejects: true,
        servers: vec![
            server(tcp("10.0.0.1", 6379), "server1", 1),
            server(Address::Unix("/run/redis.sock".to_owned()), "/run/redis.sock:", 2),
            server(tcp("::1", 6379), "::1:6379", 3),
            server(tcp("cache", 11211), "cache", 1),
        ],
    };
    assert_eq!(ring, expected);
    let expected = PoolConfig {
        name: "my pool".to_owned(),
        backlog: 1024,
        clients_max: Some(100),
        keepalive_seconds: KEEPALIVE_SECONDS,
        password: Some("secret".to_owned()),
        server_password: Some("secret".to_owned()),
        database: 3,
        servers: ServersConfig::Ring(ring),
        timeout_ms: Some(400),
        connections_per_server: 2,
        preconnect: true,
        failure_limit: 1,
        retry_ms: 2000,
        ..PoolConfig::new(
            Dialect::TWEMPROXY,
            Listen::Unix { path: "/run/nut.sock".to_owned(), mode: Some(0o660) },
        )
    };
    assert_eq!(pool, expected);
}

#[test]
fn missing_directives_have_the_defaults_of_twemproxy() {
    let (pool, ring) = pool(&with("timeout: 0"));
    assert_eq!(
        (ring.hash, ring.distribution, ring.ejects),
        (KeyHash::Fnv1aWide, Distribution::Ketama, false)
    );
    assert_eq!((pool.timeout_ms, pool.backlog, pool.failure_limit, pool.retry_ms), (None, 512, 2, 30_000));
}

/// Editors and systems change files in these ways, and twemproxy still reads them.
#[test]
fn files_as_people_save_them() {
    let plain = with("hash: md5");
    let expected = parse(&plain).unwrap();
    for text in [
        plain.replace('\n', "\r\n"),
        format!("\u{feff}{plain}"),
        format!("# pools\n\n{plain}\n\n"),
        plain.replace("   - ", "  - "),
        plain.replace("hash: md5", "hash: 'md5'  # a comment"),
        plain.trim_end().to_owned(),
    ] {
        assert_eq!(parse(&text).as_ref(), Ok(&expected), "{text:?}");
    }
}

#[test]
fn errors_name_the_line_and_the_reason() {
    for (line, expected) in [
        ("foo: 1", "line 4: directive \"foo\" is unknown"),
        ("listen: 127.0.0.1:1", "line 4: directive \"listen\" is a duplicate"),
        ("hash: sha1", "line 4: directive \"hash\" has the value 'sha1', which is not a valid hash"),
        ("hash_tag: x", "line 4: directive \"hash_tag\" has the value 'x', which is not two characters"),
        (
            "hash_tag: {}",
            "line 4: directive \"hash_tag\" must have one value. Values that begin with one of {[&*! need quotes.",
        ),
        ("distribution: Ketama", "which is not a valid distribution"),
        ("timeout: 1s", "which is not a number from 0 to 4294967295"),
        ("timeout: +1", "which is not a number"),
        ("timeout: 4294967296", "which is not a number"),
        ("preconnect: yes", "has the value 'yes', which is not \"true\" or \"false\""),
        ("server_connections: 0", "cannot be 0"),
        ("timeout:", "line 4: directive \"timeout\" has no value"),
        ("timeout:\n    a: 1", "line 4: directive \"timeout\" must have one value."),
        ("servers:\n   - 127.0.0.1:1:1", "is a duplicate"),
    ] {
        let found = error(&with(line));
        assert!(found.contains(expected), "{line}: {found}");
    }
    for (server, expected) in [
        ("127.0.0.1", "has an invalid \"hostname:port:weight"),
        ("127.0.0.1:6379", "has an invalid \"hostname:port:weight"),
        ("127.0.0.1:6379:0", "has a zero weight in '127.0.0.1:6379:0'"),
        ("127.0.0.1:6379:+1", "an invalid weight"),
        ("127.0.0.1:6379:1 a b", "an invalid weight"),
        ("127.0.0.1:0:1", "an invalid port"),
        ("127.0.0.1:70000:1", "an invalid port"),
        ("127.0.0.1:6379:2", "pool 'alpha' has servers with same name '127.0.0.1:6379'"),
    ] {
        let found = error(&format!("{}   - {server}\n", with("hash: md5")));
        assert!(found.contains(expected), "{server}: {found}");
    }
}

#[test]
fn errors_of_whole_files() {
    let one = with("hash: md5");
    for (text, expected) in [
        (String::new(), "the file has no pools"),
        ("# nothing\n".to_owned(), "the file has no pools"),
        ("alpha\n".to_owned(), "a pool begins with its name and a colon"),
        ("alpha: 1\n".to_owned(), "pool 'alpha' has no lines below its name"),
        ("alpha:\n  redis: true\n".to_owned(), "directive \"servers\" is missing"),
        (format!("alpha:\n  redis: true\n{SERVERS}"), "directive \"listen\" is missing"),
        (
            format!("alpha:\n  listen: 127.0.0.1:1\n{SERVERS}"),
            "Add that line if its servers are Redis servers.",
        ),
        (format!("{one}{one}"), "two pools have the name 'alpha'"),
        (format!("{one}{}", one.replace("alpha", "beta")), "have the same listen address '127.0.0.1:22121'"),
        (format!("{one}---\n{}", one.replace("alpha", "beta")), "the file must have only one document"),
        (one.replace("  redis", "\tredis"), "found a tab"),
        (one.replace("127.0.0.1:22121", "/a 0888"), "has invalid permissions in '/a 0888'"),
    ] {
        let found = error(&text);
        assert!(found.contains(expected), "{text}: {found}");
    }
}
