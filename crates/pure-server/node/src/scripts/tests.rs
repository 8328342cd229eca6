//! Scripts and functions in a node. Expected replies are those of Redis 7.2.

use crate::testing::Fixture;

const LIBRARY: &str = "#!lua name=shop\n\
    redis.register_function('put', function(keys, args) return redis.call('SET', keys[1], args[1]) end)\n\
    redis.register_function{function_name='get', callback=function(keys) return redis.call('GET', keys[1]) end, \
    flags={'no-writes'}, description='reads'}";

#[test]
fn scripts_run_commands() {
    let mut fixture = Fixture::new();
    let set = "return redis.call('SET', KEYS[1], ARGV[1])";
    fixture.check_all(&[
        (&format!("EVAL \"{set}\" 1 k v"), "+OK"),
        ("GET k", "\"v\""),
        ("EVAL \"return {KEYS, ARGV}\" 1 a b c", "[[\"a\"], [\"b\", \"c\"]]"),
        (
            "EVAL \"return redis.call('INCR', 'k')\" 0",
            "-ERR value is not an integer or out of range script: a02144db3132155527dc2889bcbaec380058c146, on \
             @user_script:1.",
        ),
        ("EVAL \"return 1\" x", "-ERR value is not an integer or out of range"),
        ("EVAL \"return 1\" -1", "-ERR Number of keys can't be negative"),
        ("EVAL \"return 1\" 1", "-ERR Number of keys can't be greater than number of args"),
        ("EVAL \"return redis.pcall('MULTI')\" 0", "-ERR This Redis command is not allowed from script"),
        ("EVAL \"return redis.pcall('GET')\" 0", "-ERR Wrong number of args calling Redis command from script"),
        ("EVAL \"return redis.pcall('NO')\" 0", "-ERR Unknown Redis command called from script"),
        ("EVAL \"return redis.pcall('BLPOP', 'none', 0)\" 0", "nil"),
        (
            "EVAL \"return redis.pcall('XREAD', 'COUNT', 1, 'BLOCK', 0, 'STREAMS', 's', 0)\" 0",
            "nil",
        ),
        ("EVAL \"return redis.call('WAITAOF', 0, 1, 0)\" 0", "[:0, :0]"),
        ("EVAL \"return redis.call('XREAD', 'STREAMS', 'block', 0)\" 0", "nil"),
        ("EVAL \"redis.call('SELECT', 3) return redis.call('SET', 'other', 1)\" 0", "+OK"),
        ("EXISTS other", ":0"),
        ("EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0", ":1"),
        ("EVALSHA E0E1F9FABFC9D4800C877A703B823AC0578FF8DB 0", ":1"),
        ("EVALSHA ffffffffffffffffffffffffffffffffffffffff 0", "-NOSCRIPT No matching script. Please use EVAL."),
        ("EVALSHA short 0", "-NOSCRIPT No matching script. Please use EVAL."),
        ("SCRIPT LOAD \"return 1\"", "\"e0e1f9fabfc9d4800c877a703b823ac0578ff8db\""),
        ("SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db x", "[:1, :0]"),
        ("SCRIPT SHOW E0E1F9FABFC9D4800C877A703B823AC0578FF8DB", "\"return 1\""),
        ("SCRIPT SHOW short", "-NOSCRIPT No matching script."),
        ("SCRIPT SHOW ffffffffffffffffffffffffffffffffffffffff", "-NOSCRIPT No matching script."),
        ("SCRIPT DEBUG NO", "+OK"),
        ("SCRIPT DEBUG NO LUA", "+OK"),
        ("SCRIPT DEBUG NO x", "-ERR No scripting engine found with name 'x' to enable debug"),
        ("SCRIPT DEBUG NO lua x", "-ERR syntax error"),
        ("SCRIPT FLUSH NOW", "-ERR SCRIPT FLUSH only support SYNC|ASYNC option"),
        ("SCRIPT FLUSH ASYNC", "+OK"),
        ("SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db", "[:0]"),
        ("SCRIPT KILL", "-NOTBUSY No scripts in execution right now."),
        ("EVAL_RO \"return redis.pcall('SET', 'k', 'x')\" 0", "-ERR Write commands are not allowed from read-only scripts."),
        ("GET k", "\"v\""),
        ("SADD set b c a 10 9", ":5"),
        ("EVAL \"return redis.call('SORT', 'set', 'BY', '_')\" 0", "[\"10\", \"9\", \"a\", \"b\", \"c\"]"),
    ]);
}

#[test]
fn a_script_changes_what_its_caller_watches() {
    let mut fixture = Fixture::new();
    fixture.check_all(&[
        ("WATCH k", "+OK"),
        ("EVAL \"return redis.call('SET', 'k', 1)\" 0", "+OK"),
        ("MULTI", "+OK"),
        ("PING", "+QUEUED"),
        ("EXEC", "nil"),
        ("WATCH k", "+OK"),
        ("EVAL \"return redis.call('GET', 'k')\" 0", "\"1\""),
        ("MULTI", "+OK"),
        ("EVAL \"redis.call('INCR', KEYS[1]) return redis.call('INCR', KEYS[1])\" 1 k", "+QUEUED"),
        ("GET k", "+QUEUED"),
        ("EXEC", "[:3, \"3\"]"),
    ]);
}

#[test]
fn others_see_commands_and_messages_in_order() {
    let mut fixture = Fixture::new();
    let monitor = fixture.connect();
    fixture.run_as(monitor, "MONITOR");
    fixture.run("EVAL \"return redis.call('SET', 'k', 1)\" 0");
    let lines = fixture.received(monitor);
    assert_eq!(lines.len(), 2);
    assert!(lines[0].contains("\"EVAL\"") && lines[1].ends_with("[0 lua] \"SET\" \"k\" \"1\""), "{lines:?}");
    fixture.run("HELLO 3");
    fixture.run("SUBSCRIBE news");
    fixture.check(
        "EVAL \"redis.call('PUBLISH', 'news', 'x') return 1\" 0",
        ":1 ; >[\"message\", \"news\", \"x\"]",
    );
    let waiting = fixture.connect();
    fixture.run_as(waiting, "BLPOP list 0");
    fixture.check("EVAL \"redis.call('RPUSH', 'list', 1, 2) return redis.call('LLEN', 'list')\" 0", ":2");
    assert_eq!(fixture.received(waiting), ["[\"list\", \"1\"]"]);
}

#[test]
fn errors_are_counted_once() {
    let mut fixture = Fixture::new();
    fixture.run("EVAL \"return redis.call('GET')\" 0");
    fixture.run("EVAL \"return redis.pcall('LPOP')\" 0");
    fixture.run("EVAL \"error('x')\" 0");
    let info = fixture.text("INFO everything");
    for line in [
        "errorstat_ERR:count=3",
        "rejected_calls=0,failed_calls=3",
        "cmdstat_get:calls=0,usec=0,usec_per_call=0.00,rejected_calls=1",
    ] {
        assert!(info.contains(line), "{line} in {info}");
    }
    assert!(info.contains("number_of_cached_scripts:3\r\n"));
}

/// Creates a server that suspends scripts after a short time.
fn with_short_time_limit() -> Fixture {
    let mut fixture = Fixture::with_configuration(&[("busy-reply-threshold", "50")]);
    fixture.host.stopwatch_step_us = 1000;
    fixture
}

#[test]
fn a_script_that_takes_long_can_be_killed() {
    let busy = "-BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.";
    let mut fixture = with_short_time_limit();
    let other = fixture.connect();
    fixture.check("EVAL \"while true do end\" 0", "");
    assert!(fixture.host.has_logged("Slow script detected"));
    fixture.check_as(other, "GET k", busy);
    fixture.check_as(other, "SHUTDOWN", busy);
    fixture.check_as(other, "MULTI", "+OK");
    fixture.check_as(other, "DISCARD", "+OK");
    fixture.advance_ms(100);
    fixture.check_as(other, "GET k", busy);
    fixture.check_as(other, "FUNCTION STATS", busy);
    fixture.check_as(other, "FUNCTION KILL", busy);
    fixture.check_as(other, "SCRIPT KILL", "+OK");
    fixture.advance_ms(1);
    let reply = fixture.received(fixture.first()).join("");
    assert!(reply.starts_with("-ERR Script killed by user with SCRIPT KILL. script: "), "{reply}");
    fixture.check_as(other, "GET k", "nil");
    fixture.check("PING", "+PONG");
}

#[test]
fn a_slow_script_that_has_written_ends_by_itself() {
    let mut fixture = with_short_time_limit();
    let other = fixture.connect();
    let script =
        "redis.call('SET', 'k', 'half') for _ = 1, 3e7 do end redis.call('SET', 'k', 'whole') return 'done'";
    for line in ["MULTI", &format!("EVAL \"{script}\" 0"), "GET k", &format!("EVAL \"{script}\" 0")] {
        fixture.run(line);
    }
    fixture.check("EXEC", "");
    fixture.check_start_as(other, "SCRIPT KILL", "-UNKILLABLE");
    for _ in 0..10_000 {
        fixture.advance_ms(10);
        if fixture.run_as(other, "GET k") == "\"whole\"" {
            break;
        }
    }
    assert_eq!(fixture.received(fixture.first()), ["[\"done\", \"whole\", \"done\"]"]);
}

#[test]
fn the_caller_of_a_slow_script_may_disconnect() {
    let mut fixture = with_short_time_limit();
    let caller = fixture.connect();
    fixture.run_as(caller, "EVAL \"for _ = 1, 3e7 do end redis.call('SET', 'k', 1)\" 0");
    fixture.disconnect(caller);
    let next = fixture.connect();
    assert_eq!(next, caller, "the place is used again");
    for _ in 0..10_000 {
        fixture.advance_ms(10);
        if fixture.run("GET k") == "\"1\"" {
            break;
        }
    }
    fixture.check_as(next, "GET k", "\"1\"");
}

#[test]
fn functions_are_loaded_called_and_moved() {
    let mut fixture = Fixture::new();
    let first = fixture.first();
    fixture.send_as(first, &["FUNCTION", "LOAD", LIBRARY]);
    assert_eq!(fixture.received(first), ["\"shop\""]);
    fixture.send_as(first, &["FUNCTION", "LOAD", LIBRARY]);
    assert_eq!(fixture.received(first), ["-ERR Library 'shop' already exists"]);
    fixture.send_as(first, &["FUNCTION", "LOAD", "REPLACE", LIBRARY]);
    assert_eq!(fixture.received(first), ["\"shop\""]);
    fixture.check_all(&[
        ("FCALL put 1 k v", "+OK"),
        ("FCALL_RO GET 1 k", "\"v\""),
        ("FCALL_RO put 1 k v", "-ERR Can not execute a script with write flag using *_ro command."),
        ("FCALL none 0", "-ERR Function not found"),
        ("FCALL put x", "-ERR Bad number of keys provided"),
        ("FUNCTION DELETE none", "-ERR Library not found"),
        ("FUNCTION STATS", "[\"running_script\", nil, \"engines\", [\"LUA\", [\"libraries_count\", :1, \"functions_count\", :2]]]"),
        (
            "FUNCTION LIST LIBRARYNAME SH*",
            "[[\"library_name\", \"shop\", \"engine\", \"LUA\", \"functions\", [[\"name\", \"put\", \"description\", nil, \
             \"flags\", []], [\"name\", \"get\", \"description\", \"reads\", \"flags\", [+no-writes]]]]]",
        ),
    ]);
    fixture.send_as(first, &["FUNCTION", "DUMP"]);
    let payload = fixture.values(first).pop().and_then(|value| value.as_bytes().map(<[u8]>::to_vec)).unwrap();
    let restore = |fixture: &mut Fixture, policy: &[u8]| {
        fixture.send_as(first, &[b"FUNCTION".as_slice(), b"RESTORE", &payload, policy]);
        fixture.received(first).join("")
    };
    assert_eq!(restore(&mut fixture, b"APPEND"), "-ERR Library shop already exists");
    assert_eq!(restore(&mut fixture, b"REPLACE"), "+OK");
    fixture.check("FUNCTION FLUSH", "+OK");
    fixture.check("FCALL get 1 k", "-ERR Function not found");
    assert_eq!(restore(&mut fixture, b"FLUSH"), "+OK");
    fixture.check("FCALL get 1 k", "\"v\"");
}

#[test]
fn broken_libraries_change_nothing() {
    let mut fixture = Fixture::new();
    let first = fixture.first();
    let mut load = |code: &str| {
        fixture.send_as(first, &["FUNCTION", "LOAD", code]);
        fixture.received(first).join("")
    };
    for (code, reply) in [
        ("return 1", "-ERR Missing library metadata"),
        ("#!lua name=x", "-ERR Invalid library metadata"),
        ("#!lua\n", "-ERR Library name was not given"),
        ("#!js name=x\n", "-ERR Engine 'js' not found"),
        (
            "#!lua name=a-b\n",
            "-ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
        ),
        ("#!lua name=x\nreturn 1", "-ERR No functions registered"),
        ("#!lua name=x\nx x", "-ERR Error compiling function: user_function:2: '=' expected near 'x'"),
        (
            "#!lua name=x\nredis.call('PING')",
            "-ERR Error registering functions: user_function:2: Script attempted to access nonexistent global variable 'call'",
        ),
    ] {
        assert_eq!(load(code), reply, "{code}");
    }
    fixture.check("FUNCTION LIST", "[]");
    fixture.host.stopwatch_step_us = 100_000;
    fixture.send_as(first, &["FUNCTION", "LOAD", "#!lua name=x\nwhile true do end"]);
    assert_eq!(fixture.received(first), ["-ERR Error registering functions: FUNCTION LOAD timeout"]);
}

#[test]
fn declared_flags_are_respected() {
    let mut fixture =
        Fixture::with_configuration(&[("maxmemory", "1000000"), ("maxmemory-policy", "noeviction")]);
    fixture.host.facts.used_memory_bytes = 2_000_000;
    let first = fixture.first();
    let mut eval = |script: &str| {
        fixture.send_as(first, &["EVAL", script, "1", "k"]);
        fixture.received(first).join("")
    };
    let oom = "-OOM command not allowed when used memory > 'maxmemory'.";
    assert_eq!(eval("return redis.call('GET', KEYS[1])"), "nil");
    assert!(eval("return redis.call('SET', KEYS[1], 1)").starts_with(oom));
    assert_eq!(eval("#!lua\nreturn 1"), oom);
    assert_eq!(eval("#!lua flags=no-writes\nreturn 1"), ":1");
    assert_eq!(eval("#!lua flags=allow-oom\nreturn redis.call('SET', KEYS[1], 1)"), "+OK");
}

#[test]
fn a_snapshot_can_hold_functions_alone() {
    let mut fixture = Fixture::new();
    let first = fixture.first();
    fixture.run("SET k v");
    fixture.send_as(first, &["FUNCTION", "LOAD", LIBRARY]);
    fixture.received(first);
    for (filter, has_functions) in [("functions", true), ("\"\"", false)] {
        let tool = fixture.connect();
        fixture.check_as(tool, &format!("REPLCONF rdb-only 1 rdb-filter-only {filter}"), "+OK");
        fixture.send_as(tool, &["SYNC"]);
        let bytes = fixture.node.base.core_mut().output_mut(tool).unwrap().to_vec();
        let start = bytes.iter().position(|&byte| byte == b'\n').unwrap() + 1;
        assert_eq!(bytes[..start], *format!("${}\r\n", bytes.len() - start).as_bytes());
        let mut reader = shoal_formats::rdb::RdbReader::new(true);
        reader.feed(&bytes[start..]);
        let mut functions = 0;
        let mut keys = 0;
        while let Some(event) = reader.next().unwrap() {
            match event {
                shoal_formats::rdb::RdbEvent::Function(_) => functions += 1,
                shoal_formats::rdb::RdbEvent::Entry(_) => keys += 1,
                _ => {}
            }
        }
        assert!(reader.is_done());
        assert_eq!((functions, keys), (usize::from(has_functions), 0), "{filter}");
    }
    fixture.check_start("REPLCONF rdb-filter-only keys", "-ERR Unsupported rdb-filter-only option: keys");
}

#[test]
fn transactions_on_a_replica_may_hold_scripts_that_read() {
    let mut fixture = Fixture::with_configuration(&[("replicaof", "127.0.0.1 1")]);
    for line in ["MULTI", "EVAL \"return 1\" 0", "PUBLISH a b"] {
        fixture.run(line);
    }
    fixture.check("EXEC", "[:1, :0]");
}

/// Other clients can use WATCH while a script is suspended.
#[test]
fn a_slow_script_changes_what_others_watch() {
    let mut fixture = with_short_time_limit();
    let other = fixture.connect();
    fixture.check("EVAL \"for _ = 1, 3e7 do end redis.call('SET', 'k', 1)\" 0", "");
    fixture.check_as(other, "WATCH k", "+OK");
    for _ in 0..10_000 {
        fixture.advance_ms(10);
        if fixture.run("GET k") == "\"1\"" {
            break;
        }
    }
    fixture.check_as(other, "MULTI", "+OK");
    fixture.check_as(other, "GET k", "+QUEUED");
    fixture.check_as(other, "EXEC", "nil");
}

#[test]
fn commands_are_not_charged_for_the_time_between_them() {
    let mut fixture = Fixture::new();
    fixture.host.stopwatch_step_us = 1000;
    fixture.check("EVAL \"for _ = 1, 1e6 do end redis.call('EXISTS', 'k') for _ = 1, 1e6 do end redis.call('TTL', 'k')\" 0", "nil");
    let info = fixture.run("INFO commandstats");
    for line in ["cmdstat_exists:calls=1,usec=1000,", "cmdstat_ttl:calls=1,usec=1000,"] {
        assert!(info.contains(line), "{line} in {info}");
    }
}

#[test]
fn a_reused_session_has_the_state_of_its_new_caller() {
    let mut scripts = super::Scripts::default();
    let now = crate::testing::TestHost::default().clock;
    let mut caller = shoal_server_core::Session::new(1, Default::default(), now);
    for (database, is_asking) in [(3, true), (0, false)] {
        caller.database = database;
        caller.is_asking = is_asking;
        let session = scripts.take_session(now, &caller);
        assert_eq!((session.database, session.is_asking), (database, is_asking));
        scripts.keep_session(session);
    }
}
