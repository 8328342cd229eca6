//! Copies whose data differ although each change has arrived. They must not end with success.

use super::evidence::compare;
use super::service::Service;
use super::{Copy, SOURCE_LINES, call, refuse};
use crate::support::{Kind, Server, Setup};

const LIKE_REDIS: Service = Service { hidden: &["shoal_version"], passes_stream: true, ..Service::PLAIN };
const WITHOUT_RULES: Service = Service { twins: &[("raw", "plain"), ("whole", "single")], ..LIKE_REDIS };

/// A sum of 30 in `total`, of whose samples the retention has kept only one.
fn expired_bucket() -> String {
    let samples = |key| format!("TS.ADD {key} 1100 10; TS.ADD {key} 1200 10; TS.ADD {key} 1900 10");
    format!(
        "TS.CREATE plain RETENTION 100; {}; TS.CREATE raw RETENTION 100; TS.CREATE total; \
         TS.CREATERULE raw total AGGREGATION sum 1000; {}",
        samples("plain"),
        samples("raw")
    )
}

#[test]
fn a_lost_bucket_stops_a_cutover_after_any_number_of_warnings() {
    let source = Server::shoal("");
    let destination = Server::shoal("");
    call(&source, "SELECT 1; TS.ADD single 1 1");
    for index in 0..101 {
        let rule = format!("TS.CREATERULE whole{index} sum{index} AGGREGATION sum 1000");
        call(
            &source,
            &format!(
                "SELECT 1; TS.CREATE whole{index}; TS.CREATE sum{index}; {rule}; TS.ADD whole{index} 1 1"
            ),
        );
    }
    let address = WITHOUT_RULES.before(&source);
    let copy = Copy::follow(&format!("{address} {} --scan", destination.address()));
    call(&source, &format!("SELECT 1; MULTI; {}; EXEC", expired_bucket()));
    copy.wait_for_line("\"total\" can lack samples");
    let (_, output) = compare(&address, &destination);
    assert!(output.contains("open buckets of 102 series could not be compared"), "{output}");
    let switch = format!("switch {}", destination.address());
    refuse(&switch, "--force cuts over without these samples");
    call(&source, "SELECT 1; MULTI; TS.ADD plain 2000 1; TS.ADD raw 2000 1; EXEC");
    copy.wait_for("the next bucket", || call(&destination, "SELECT 1; TS.GET raw").starts_with("2000"));
    copy.order(&switch);
}

#[test]
fn the_commands_of_a_redis_source_get_the_results_of_redis() {
    let source = Server::shoal(SOURCE_LINES);
    let destination = Server::shoal("");
    call(&source, "JSON.SET list $ [1,2]");
    let copy = Copy::follow(&format!("{} {}", LIKE_REDIS.before(&source), destination.address()));
    // Only Redis lets an index before the start match the first element.
    call(&source, "DEBUG REPLICATE JSON.NUMINCRBY list $[-9,1] 10");
    copy.wait_for("the increment", || call(&destination, "JSON.GET list") != "[1,2]");
    assert_eq!(call(&destination, "JSON.GET list"), "[11,12]");
}

#[test]
fn a_single_copy_with_a_lost_bucket_fails() {
    let source = Server::shoal("");
    let destination = Server::shoal("");
    call(&source, &format!("SELECT 1; {}", expired_bucket()));
    refuse(&format!("{} {} --scan", WITHOUT_RULES.before(&source), destination.address()), "stays closed");
    assert!(call(&destination, "SET a 1").starts_with("CLOSED"));
    let opened = super::try_run(&format!("open {} --force", destination.address())).unwrap();
    assert!(opened.contains("can lack samples"), "{opened}");
}

#[test]
fn a_repair_does_not_spoil_an_exact_bucket() {
    let source = Server::shoal(SOURCE_LINES);
    let destination = Server::shoal("");
    call(&source, "TS.ADD plain 1 10; TS.ADD plain 2 20; TS.ADD raw 1 10; TS.CREATE mean");
    call(&source, "TS.CREATERULE raw mean AGGREGATION avg 1000; TS.ADD raw 2 20");
    let copy = Copy::follow(&format!("{} {}", WITHOUT_RULES.before(&source), destination.address()));
    source.call(&["EVAL", "redis.set_repl(redis.REPL_NONE) return redis.call('EXPIRE', 'raw', 9999)", "0"]);
    let switch = format!("switch {}", destination.address());
    refuse(&switch, "the source has another value");
    assert_eq!(call(&destination, "TS.GET mean LATEST"), "0\n20");
    assert!(copy.order(&format!("{switch} --force")).contains("the source has another value"));
}

#[test]
fn late_commands_of_modules_are_compared_in_the_pause() {
    // The first two changes represent results that differ between Redis and Shoal.
    const SCRIPT: &str = "redis.set_repl(redis.REPL_NONE)
        redis.call('JSON.SET', 'large', '$.unseen', '1')
        redis.call('TS.ADD', 'total', '0', '7')
        redis.set_repl(redis.REPL_ALL)
        redis.call('JSON.SET', 'large', '$.seen', '1')
        redis.call('TS.ADD', 'raw', '1500', '1')
        redis.call('DEL', 'late')";
    let source = Server::shoal(SOURCE_LINES);
    let destination = Server::shoal("");
    call(&source, &format!("JSON.SET large $ {{\"text\":\"{}\"}}", "x".repeat(300_000)));
    call(&source, "TS.CREATE raw; TS.CREATE total; TS.CREATERULE raw total AGGREGATION sum 1000");
    let service = Service { has_late_script: true, ..LIKE_REDIS };
    let copy = Copy::follow(&format!("{} {}", service.before(&source), destination.address()));
    source.call(&["SET", "late", SCRIPT]);
    let switched = copy.order(&format!("switch {}", destination.address()));
    assert!(switched.contains("Copied 2 keys again") && switched.contains("JSON document"), "{switched}");
    assert_eq!(call(&destination, "JSON.GET large $.unseen"), "[1]");
    assert_eq!(call(&destination, "TS.GET total"), "0\n7");
}

#[test]
fn a_cutover_repairs_more_keys_than_it_remembers() {
    let source = Server::shoal(SOURCE_LINES);
    let destination = Server::shoal("");
    call(&source, "SET stale 1");
    let copy = Copy::follow(&format!("{} {}", source.address(), destination.address()));
    call(&source, "DEBUG POPULATE 100001");
    source.call(&["EVAL", "redis.set_repl(redis.REPL_NONE) return redis.call('DEL', 'stale')", "0"]);
    let switched = copy.order(&format!("switch {}", destination.address()));
    assert!(switched.contains("100002 keys differ"), "{switched}");
    assert_eq!([call(&destination, "DBSIZE"), call(&destination, "EXISTS stale")], ["100001", "0"]);
}

#[test]
fn the_plan_names_directives_that_change_results() {
    let source = Server::shoal("ts-duplicate-policy last\nbf-error-rate 0.010\ncf-bucket-size 4");
    let destination = Server::shoal("");
    let line = format!("{} {} --dry-run", LIKE_REDIS.before(&source), destination.address());
    let plan = super::try_run(&line).unwrap();
    let names = ["ts-duplicate-policy", "cf-bucket-size", "bf-error-rate"];
    assert_eq!(names.map(|name| plan.contains(name)), [true, true, false], "{plan}");
}

#[test]
fn the_hidden_state_of_streams_and_arrays_is_compared() {
    for (change, expected) in [
        ("ARSEEK array 7", "its next insertion"),
        ("XSETID stream ID ENTRIESADDED 9", "other counts"),
        ("XSETID stream ID MAXDELETEDID 1-1", "other counts"),
        ("XGROUP SETID stream g 0 ENTRIESREAD 1", "other counts"),
        ("XCFGSET stream IDMP-DURATION 9999", "IDMP"),
        ("XIDMPRECORD stream p m ID", "IDMP"),
    ] {
        let source = Server::shoal("");
        let destination = Server::shoal("");
        let id = format!("{}-0", super::now_ms());
        for server in [&source, &destination] {
            call(server, &format!("ARINSERT array a; XADD stream {id} f v; XGROUP CREATE stream g 0"));
        }
        assert_eq!(compare(&source.address(), &destination).0, Some(0));
        let words = change.split(' ').map(|word| if word == "ID" { id.as_str() } else { word });
        source.call(&Vec::from_iter(words));
        let (code, output) = compare(&source.address(), &destination);
        assert!(code == Some(1) && output.contains(expected), "{change}: {output}");
    }
}

#[test]
fn the_directives_of_idmp_make_no_difference_for_plain_streams() {
    let source = Server::shoal("stream-idmp-duration 200");
    let destination = Server::shoal("");
    for server in [&source, &destination] {
        call(server, "XADD stream 1-1 f v");
    }
    let (code, output) = compare(&source.address(), &destination);
    assert_eq!(code, Some(0), "{output}");
}

#[test]
#[ignore = "needs Redis 8"]
fn a_rollback_brings_idempotent_entries_and_admits_a_refusal() {
    let old = Setup::new(Kind::Redis8).conf(SOURCE_LINES).start();
    let new = Server::shoal("rdb-version-compat 12");
    let mut copy = Copy::follow(&format!("{} {}", old.address(), new.address()));
    copy.order(&format!("switch {} --reverse", new.address()));
    call(&new, "XADD a IDMP p m * f v; XADD b IDMPAUTO p * f v; XADD c IDMP p m MAXLEN 0 * f v; SET end 1");
    copy.wait_for("the last write", || call(&old, "GET end") == "1");
    let (code, output) = compare(&old.address(), &new);
    assert!(code == Some(0) && !copy.log().contains("has failed"), "{output}\n{}", copy.log());
    copy.restart(|| drop(call(&new, "BF.ADD unknown a")));
    copy.wait_for_line("lacks a change until");
}
