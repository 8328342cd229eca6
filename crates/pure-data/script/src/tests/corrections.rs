//! The corrections of Lua, and the limit of memory.

use super::Fixture;

#[test]
fn extreme_scripts_get_a_result_or_an_error() {
    for (script, expected) in [
        ("local s = ('a.'):rep(20000) return ('b' .. s):find(s, 1, true)", ":2"),
        ("local s = ('a'):rep(50000) return #s:match(s) + #s:gsub(s, 'b') + #s:gmatch(s)()", ":100001"),
        ("return ('a'):rep(300000):find(('a?'):rep(300000))", "pattern too complex"),
        ("return unpack({}, -2^31, 2^31 - 1)", "too many results"),
        ("return unpack({}, 0, 2^31 - 1)", "too many results"),
        ("return unpack({1, [-2^31] = 7}, -2^31, -2^31)", ":7"),
        ("return unpack({1, [2^31 - 1] = 7}, 2^31 - 1, 2^31 - 1)", ":7"),
        (
            "local s = ('='):rep(2^21) return select(2, loadstring('return [' .. s .. '[]' .. s .. ']'))",
            "invalid long string delimiter",
        ),
        ("local s = ('='):rep(1000) return loadstring('return [' .. s .. '[7]' .. s .. ']')() + 0", ":7"),
        (
            "local n = 0 return select(2, load(function() collectgarbage() n = n + 1 return ({' ', ' ', '?'})[n] end))",
            "(load):1:",
        ),
        (
            "local f = loadstring('return function(' .. ('a,'):rep(190) .. '...) return 7, ... end')() \
          for i = 1, 100 do coroutine.wrap(f)() end return f()",
            ":7",
        ),
        ("return bit.tohex(65535, -2^31)", "0000FFFF"),
        ("return struct.pack('>I2147483648', 10)", "-ERR"),
        ("return redis.error_reply('A\\r\\n+B')", "A  +B"),
        ("return redis.status_reply('A\\r\\n+B')", "A  +B"),
        ("error('A\\r\\n+B')", "A  +B"),
        ("getmetatable('').__index = {}", "readonly table"),
    ] {
        let reply = Fixture::new().run(script);
        assert!(reply.contains(expected), "{script}: {reply}");
    }
}

#[test]
fn numbers_have_the_text_of_sprintf() {
    let script = "for _, n in ipairs({0, -1 / math.huge, 0.5, 1, -1, 1.5, 10, 2^32, 1e14 - 1, 1e14, 2^63, 1 / 0, 0 / 0}) do
            if n .. '' ~= ('%.14g'):format(n) then return n .. '' end
        end
        return 7";
    assert!(Fixture::new().run(script).starts_with(":7"));
}

#[test]
fn one_full_collection_frees_all_garbage() {
    let script = "collectgarbage()
        local before, t = collectgarbage('count'), {}
        for i = 1, 100000 do t[i] = 'text' .. i end
        t[1] = ('x'):rep(2^20) .. 'y'
        t = nil
        collectgarbage()
        return collectgarbage('count') - before < 64";
    assert!(Fixture::new().run(script).starts_with(":1"));
}

/// Keys with the same hash are in a table in the order of their arrival, or in the opposite one.
#[test]
fn each_byte_of_a_string_changes_its_hash() {
    for (before, after) in [(0, 3000), (0, 300), (2001, 3001), (5000, 1)] {
        let script = format!(
            "local t, last, neighbours = {{}}, 0, 0
            for i = 100, 999 do t[('x'):rep({before}) .. i .. ('x'):rep({after})] = i end
            for _, i in pairs(t) do if math.abs(i - last) == 1 then neighbours = neighbours + 1 end last = i end
            return neighbours < 450"
        );
        assert_eq!(Fixture::new().run(&script), ":1\r\n", "{before} {after}");
    }
}

#[test]
#[ignore = "long"]
fn only_reachable_values_count_for_the_limit() {
    check_limit(false);
    check_limit(true);
}

fn check_limit(is_strict: bool) {
    let mut fixture = Fixture::new();
    fixture.interpreter.limit_memory(crate::MemoryLimit { bytes: 8 << 20, is_strict });
    let start = "local s, t = ('x'):rep(10000), {} for i = 1, 700 do t[i] = s .. i end";
    for value in
        ["s .. i", "{s:byte(1, 500)}", "redis.call('words', s, i)[1]:sub(i % 5000)", "cjson.encode({s, i})"]
    {
        for collector in ["", "collectgarbage('stop')"] {
            let script = format!("{start} {collector} for i = 1, 4000 do t[0] = {value} end return #t");
            assert_eq!(fixture.run(&script), ":700\r\n", "{script}");
            assert!(fixture.interpreter.memory_bytes() < 1 << 20);
        }
    }
    for value in [
        "s .. i",
        "i",
        "{}",
        "function() return i end",
        "cmsgpack.pack(s, i)",
        "coroutine.create(function() end)",
    ] {
        let greedy = format!("{start} for i = 1, 1e7 do t[i] = {value} end");
        let reply = fixture.run(&greedy);
        assert!(reply.starts_with("-ERR not enough memory"), "{value}: {reply}");
        assert_eq!(
            fixture.run(&format!("pcall(function() {greedy} end) return #{{1}}")),
            ":1\r\n",
            "{value}"
        );
    }
}

#[test]
fn the_server_learns_whether_a_script_drops_a_reply() {
    let mut fixture = Fixture::new();
    fixture.run(
        "redis.call('drops') local kept = redis.call('drops') pcall(redis.call, 'drops')
         local function last() return redis.call('drops') end last() redis.pcall('drops')",
    );
    assert_eq!(fixture.server.log, ["true", "false", "false", "false", "true"]);
}
