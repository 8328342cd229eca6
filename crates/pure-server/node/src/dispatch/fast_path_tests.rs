//! Compares the fast and the guarded path with the full path.
//! Two nodes run the same random commands, several in each pipeline. One of them always takes the full path.

use crate::testing::Fixture;
use shoal_change_log::StreamLog;
use shoal_protocol::OwnedRequest;
use shoal_protocol::quoting::split_arguments;
use shoal_server_core::Handle;
use shoal_state_machine::Rng;

const SEEDS: u64 = 24;
const PIPELINES: usize = 150;
const PIPELINE_MAX: u64 = 12;

/// The requests of another client before each pipeline. All but the first lead to the guarded path.
const SITUATIONS: [&[&str]; 8] = [
    &[],
    &["CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lru"],
    &["CONFIG SET maxmemory 100mb"],
    &["ACL SETUSER default resetkeys ~key:[0-3] %R~key:4 -hset"],
    &["MULTI", "EXEC", "WATCH key:1 key:2"],
    &["HELLO 3", "CLIENT TRACKING ON", "MGET key:1 key:2 key:3"],
    &["BLPOP key:1 key:2 0.005"],
    &["CONFIG SET min-replicas-to-write N"],
];

/// Commands with placeholders: `K` is a key, `V` a value, `F` a field or member, and `N` a small number.
const COMMANDS: &[&str] = &[
    "SET K V",
    "SET K V EX N",
    "SET K V NX GET",
    "GET K",
    "GETDEL K",
    "GETEX K PX N",
    "APPEND K V",
    "INCR K",
    "INCRBYFLOAT K 1.5",
    "SETRANGE K N V",
    "MSET K V K V",
    "MGET K K K",
    "DEL K K",
    "UNLINK K",
    "EXISTS K K",
    "TYPE K",
    "EXPIRE K N",
    "PERSIST K",
    "TTL K",
    "RENAME K K",
    "COPY K K REPLACE",
    "TOUCH K",
    "OBJECT ENCODING K",
    "LPUSH K V V",
    "RPOP K",
    "LRANGE K 0 -1",
    "LMOVE K K LEFT RIGHT",
    "BLPOP K 0.001",
    "SADD K F F",
    "SREM K F",
    "SPOP K",
    "SRANDMEMBER K",
    "SINTERSTORE K K K",
    "ZADD K N F N F",
    "ZINCRBY K N F",
    "ZPOPMIN K",
    "ZRANGE K 0 -1 WITHSCORES",
    "HSET K F V F V",
    "HINCRBY K F N",
    "HDEL K F",
    "HGETALL K",
    "HPEXPIRE K N FIELDS 1 F",
    "XADD K * F V",
    "XLEN K",
    "XTRIM K MAXLEN N",
    "SETBIT K N 1",
    "PFADD K F",
    "PFCOUNT K",
    "GEOADD K 13 38 F",
    "SORT K ALPHA",
    "SCAN 0",
    "RANDOMKEY",
    "DBSIZE",
    "FLUSHDB",
    "SWAPDB 0 N",
    "SORT K BY K*",
    "GET",
    "INCR K K",
    "UNKNOWN K",
    "SELECT N",
    "MULTI",
    "EXEC",
    "DISCARD",
    "WATCH K",
    "UNWATCH",
    "EVAL \"return redis.call('INCR', KEYS[1])\" 1 K",
    "PING",
    "PUBLISH channel V",
    "CLIENT REPLY ON",
    "WAIT 0 0",
];

fn random_request(rng: &mut Rng) -> OwnedRequest {
    let template = COMMANDS[rng.index(COMMANDS.len())];
    filled(template, rng)
}

/// A third of the pipelines are whole transactions.
fn random_pipeline(rng: &mut Rng) -> Vec<OwnedRequest> {
    let mut requests: Vec<_> = (0..=rng.below(PIPELINE_MAX)).map(|_| random_request(rng)).collect();
    if rng.chance(1, 3) {
        requests.insert(0, OwnedRequest::new(["MULTI"]));
        requests.push(OwnedRequest::new(["EXEC"]));
    }
    requests
}

fn filled(template: &str, rng: &mut Rng) -> OwnedRequest {
    let words = split_arguments(template.as_bytes()).expect("the quotes match");
    OwnedRequest::new(words.into_iter().map(|word| match word.as_slice() {
        b"K" => format!("key:{}", rng.below(6)).into_bytes(),
        b"F" => format!("field:{}", rng.below(4)).into_bytes(),
        b"N" => rng.below(4).to_string().into_bytes(),
        b"V" => match rng.below(3) {
            0 => rng.below(100).to_string().into_bytes(),
            1 => b"text".to_vec(),
            _ => vec![b'x'; 80],
        },
        _ => word,
    }))
}

/// A node whose effects are all visible: it records the replication stream, and one client receives all
/// keyspace events.
fn observed_node(seed: u64) -> (Fixture, Handle) {
    let directives = [("notify-keyspace-events", "KEA"), ("databases", "4")];
    let mut fixture = Fixture::with_configuration_and_seed(&directives, seed);
    let subscriber = fixture.connect();
    fixture.run_as(subscriber, "PSUBSCRIBE *");
    fixture.node.base.change_history(StreamLog::begin_history);
    (fixture, subscriber)
}

fn stream_bytes(fixture: &Fixture) -> Vec<u8> {
    fixture.node.base.stream().bytes().slices(1, usize::MAX).iter().flat_map(|part| part.to_vec()).collect()
}

/// The statistics without times.
fn counters(fixture: &Fixture) -> String {
    let stats = fixture.node.base.stats();
    let clients = &fixture.node.base.core().stats;
    let commands: Vec<_> = clients
        .commands
        .0
        .iter()
        .map(|command| (command.calls, command.failed_calls, command.rejected_calls))
        .collect();
    format!(
        "{commands:?} {:?} {} {} {} {} {}",
        clients.errors,
        clients.total_commands,
        stats.keyspace_hits,
        stats.keyspace_misses,
        stats.expired_keys,
        fixture.node.base.dataset().unsaved_changes()
    )
}

#[test]
#[ignore = "long"]
fn all_paths_have_the_same_effects() {
    for seed in 0..SEEDS {
        let mut rng = Rng::new(seed);
        let mut nodes = [observed_node(seed), observed_node(seed)];
        let others = nodes.each_mut().map(|(fixture, _)| fixture.connect());
        let mut fast_pipelines = 0;
        for pipeline in 0..PIPELINES {
            let requests = random_pipeline(&mut rng);
            // BLPOP ends before the next pipeline.
            let pause_ms = 10 + if rng.chance(1, 4) { rng.below(3000) } else { 0 };
            let situation = SITUATIONS[seed as usize % SITUATIONS.len()];
            let lines: Vec<_> = situation.iter().map(|line| filled(line, &mut rng)).collect();
            let used_bytes = if rng.chance(1, 4) { 1 << 30 } else { 0 };
            for ((fixture, _), other) in nodes.iter_mut().zip(others) {
                fixture.host.facts.used_memory_bytes = 0;
                lines
                    .iter()
                    .for_each(|line| fixture.send_as(other, &line.as_request().iter().collect::<Vec<_>>()));
                fixture.host.facts.used_memory_bytes = used_bytes;
            }
            let [fast, full] = &mut nodes;
            fast_pipelines += usize::from(fast.0.send_pipeline(&requests, true));
            assert!(!full.0.send_pipeline(&requests, false));
            let shown = format!("seed {seed}, pipeline {pipeline}: {requests:?}");
            for (fixture, _) in [&mut *fast, &mut *full] {
                fixture.advance_ms(pause_ms);
            }
            let fast_client = fast.0.first();
            let full_client = full.0.first();
            assert_eq!(fast.0.received(fast_client), full.0.received(full_client), "replies of {shown}");
            assert_eq!(fast.0.received(fast.1), full.0.received(full.1), "events of {shown}");
            assert_eq!(fast.0.received(others[0]), full.0.received(others[1]), "observer of {shown}");
            assert_eq!(counters(&fast.0), counters(&full.0), "statistics after {shown}");
            assert_eq!(stream_bytes(&fast.0), stream_bytes(&full.0), "replication stream after {shown}");
        }
        assert!(!stream_bytes(&nodes[0].0).is_empty());
        assert!(fast_pipelines > PIPELINES / 10, "seed {seed}: {fast_pipelines} pipelines");
    }
}
