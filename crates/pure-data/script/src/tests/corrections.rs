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

/// A leading space makes Lua use `strtod`.
#[test]
fn texts_have_the_number_of_strtod() {
    let script =
        "local texts = {'', '-', '.', '-.5', '5.', '-0', '-0.0', '1.2.3', '0x10', '1e3', '1 ', '1-', '--1'}
        for i = 1, 5000 do
            local digits = ''
            for j = 0, i % 19 do digits = digits .. math.random(0, 9) end
            local point = math.random(0, #digits)
            texts[#texts + 1] = digits
            texts[#texts + 1] = ('-'):rep(i % 2) .. digits:sub(1, point) .. '.' .. digits:sub(point + 1)
        end
        local function show(number) return number and ('%.17g'):format(number) end
        for _, text in ipairs(texts) do
            if show(tonumber(text)) ~= show(tonumber(' ' .. text)) then return text end
        end
        return tonumber('0') == 0 and tonumber('zero') == nil and '1.5' + 5.5";
    assert_eq!(Fixture::new().run(script), ":7\r\n");
}

/// The order of `pairs` and the length of an array with holes depend on the way in which a table has grown.
/// The checksum is that of Redis 8.8.
#[test]
fn tables_grow_as_in_redis() {
    let script = "local seed, sum = 1, 0
        local function draw(n) seed = seed * 16807 % 2147483647 return seed % n end
        for round = 1, 600 do
            local t = round % 7 == 0 and {1, 2, 3} or {}
            for i = 1, draw(70) do
                local kind = round % 3 == 2 and draw(2) or round % 3
                t[kind == 0 and ('key'):rep(draw(12)) .. draw(1000) or #t + 1] = i
                if draw(30) == 0 then t[draw(20)] = nil end
                if draw(30) == 0 then t[next(t) or 0] = nil end
            end
            t[draw(40)] = nil
            for _, value in pairs(t) do sum = (sum * 31 + value) % 1000000007 end
            sum = (sum * 31 + #t) % 1000000007
        end
        return sum";
    assert_eq!(Fixture::new().run(script), ":226471485\r\n");
}

/// A long string gets another hash when it becomes a key. The table of strings grows and shrinks meanwhile.
#[test]
fn a_string_keeps_its_identity_when_it_becomes_a_key() {
    let script = "local function text(i) return ('x'):rep(i % 40 + i % 7 * 250) .. i end
        local texts, keys = {}, {}
        for i = 1, 6000 do
            texts[i] = text(i)
            if keys[texts[i]] then return i end
            if i % 2 == 0 then keys[texts[i]] = i end
        end
        for round = 1, 2 do
            for i = 1, #texts do
                if text(i) ~= texts[i] or keys[text(i)] ~= (i % 2 == 0 and i or nil) then return i end
            end
            for i = 500, 6000 do keys[text(i)], texts[i] = nil, nil end
            collectgarbage()
        end
        return 0";
    assert_eq!(Fixture::new().run(script), ":0\r\n");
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
    fixture.interpreter.limit_memory(crate::MemoryLimit {
        bytes: 8 << 20,
        is_strict,
        ..crate::MemoryLimit::NONE
    });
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
