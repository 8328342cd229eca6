//! Runs scripts with a small test server. The expected replies come from Redis 7.2.

mod corrections;

use crate::{Command, Environment, Interpreter, Invocation, Progress, Server, Turn};
use shoal_protocol::{OutputBuffer, Reply, Request};

/// An interpreter with a small server.
pub(crate) struct Fixture {
    pub interpreter: Interpreter,
    pub server: SmallServer,
}

#[derive(Default)]
pub(crate) struct SmallServer {
    /// The lines from `redis.log`.
    pub log: Vec<String>,
    /// The number of pauses after which the server ends a script. 0 means never.
    pub pauses_max: usize,
    pauses: usize,
    /// Whether every call and pause makes the script wait.
    pub is_slow: bool,
    /// Whether the script has just waited. The next `pause` then does not wait again.
    has_waited: bool,
}

impl Fixture {
    pub fn new() -> Self {
        let interpreter = Interpreter::new(Environment::Scripts, "7.2.4").unwrap();
        Self { interpreter, server: SmallServer::default() }
    }

    /// Runs a script and returns its reply in RESP2.
    pub fn run(&mut self, source: &str) -> String {
        self.run_with(source.as_bytes(), &[], &[], false)
    }

    pub fn run_with(&mut self, source: &[u8], keys: &[&[u8]], arguments: &[&[u8]], is_resp3: bool) -> String {
        String::from_utf8_lossy(&self.run_bytes(source, keys, arguments, is_resp3)).into_owned()
    }

    /// Same as `run_with`, but returns the reply as bytes. An error of the compiler is returned unchanged.
    pub fn run_bytes(
        &mut self,
        source: &[u8],
        keys: &[&[u8]],
        arguments: &[&[u8]],
        is_resp3: bool,
    ) -> Vec<u8> {
        let compiled = match self.interpreter.compile(source, c"@user_script") {
            Ok(compiled) => compiled,
            Err(message) => return message,
        };
        let invocation =
            Invocation { keys: keys.iter().copied(), arguments: arguments.iter().copied(), is_resp3 };
        self.interpreter.begin(&compiled, invocation);
        self.server.pauses = 0;
        while self.interpreter.run(&mut self.server) == Progress::Waits {}
        let mut reply = OutputBuffer::new();
        self.interpreter.finish(|| "hash".to_owned(), &mut reply);
        self.interpreter.release(compiled);
        reply.to_vec()
    }
}

/// The commands are `echo WORD`, `words WORD …` and `reply TYPE`.
/// `reply` returns an example of the given type.
impl Server for SmallServer {
    fn call(&mut self, command: &mut Command) -> Turn {
        let mut writer = Reply::new(&mut command.reply, command.is_resp3);
        let words = command.request.as_request();
        match words.argument(0) {
            b"echo" => writer.bulk(words.argument(1)),
            b"words" => {
                writer.array(words.len() - 1);
                words.iter().skip(1).for_each(|word| writer.bulk(word));
            }
            b"drops" => {
                self.log.push(command.drops_reply.to_string());
                writer.ok();
            }
            b"panic" => std::panic::resume_unwind(Box::new(())),
            b"reply" => reply_of_type(&mut writer, words.argument(1)),
            _ => writer.error(&"ERR Unknown Redis command called from script".into()),
        }
        self.has_waited = self.is_slow;
        if self.is_slow { Turn::Wait } else { Turn::Continue }
    }

    fn may_run(&mut self, request: &Request<'_>) -> Option<bool> {
        request.argument(0).eq_ignore_ascii_case(b"echo").then_some(true)
    }

    fn log(&mut self, level: u8, text: &[u8]) {
        self.log.push(format!("{level} {}", String::from_utf8_lossy(text)));
    }

    fn clock_seconds(&mut self) -> f64 {
        1.5
    }

    fn pause(&mut self) -> Turn {
        if self.is_slow && !std::mem::replace(&mut self.has_waited, true) {
            return Turn::Wait;
        }
        self.has_waited = false;
        self.pauses += 1;
        let is_over = self.pauses > self.pauses_max && self.pauses_max > 0;
        if is_over { Turn::Stop("ERR stopped") } else { Turn::Continue }
    }
}

fn reply_of_type(writer: &mut Reply<'_>, kind: &[u8]) {
    match kind {
        b"ok" => writer.ok(),
        b"integer" => writer.integer(-12),
        b"null" => writer.null(),
        b"null array" => writer.null_array(),
        b"double" => writer.double(1.5),
        b"boolean" => writer.boolean(true),
        b"big" => writer.big_number(b"12345678901234567890"),
        b"verbatim" => writer.verbatim("txt", b"hello"),
        b"map" => {
            writer.map(1);
            writer.bulk(b"field");
            writer.integer(1);
        }
        _ => {
            writer.set(1);
            writer.bulk(b"member");
        }
    }
}

fn check(cases: &[(&str, &str)]) {
    let mut fixture = Fixture::new();
    for (source, expected) in cases {
        assert_eq!(fixture.run(source), *expected, "{source}");
    }
}

/// The simulator ends a node with a panic, for example if a script reads a damaged cold value.
#[test]
fn an_interpreter_can_be_dropped_after_a_panic_of_its_server() {
    let mut fixture = Fixture::new();
    let run = std::panic::AssertUnwindSafe(|| fixture.run("redis.call('panic')"));
    assert!(std::panic::catch_unwind(run).is_err());
    drop(fixture);
}

#[test]
fn results_become_replies() {
    check(&[
        ("return 1.9", ":1\r\n"),
        ("return -1.9", ":-1\r\n"),
        ("return 'a\\0b'", "$3\r\na\0b\r\n"),
        ("return true", ":1\r\n"),
        ("return false", "$-1\r\n"),
        ("return", "$-1\r\n"),
        (
            "return print",
            "-ERR user_script:1: Script attempted to access nonexistent global variable 'print' script: hash, on @user_script:1.\r\n",
        ),
        ("return {1, 'two', {3}, nil, 5}", "*3\r\n:1\r\n$3\r\ntwo\r\n*1\r\n:3\r\n"),
        ("return {ok='fine\\r\\n'}", "+fine  \r\n"),
        ("return {err='MY error'}", "-MY error\r\n"),
        ("return {double=3.25}", "$4\r\n3.25\r\n"),
        ("return {map={a=1}}", "*2\r\n$1\r\na\r\n:1\r\n"),
        ("return {set={a=true}}", "*1\r\n$1\r\na\r\n"),
        ("return {err='MY a\\0b'}", "-MY a\r\n"),
        ("return {ok='a\\0b'}", "+a\r\n"),
        ("return redis.error_reply(' 7 ')", "- 7 \r\n"),
        ("return {big_number='123'}", "$3\r\n123\r\n"),
        ("return {big_number='1\\r\\n2'}", "$4\r\n1  2\r\n"),
        ("return {verbatim_string={format='txt', string='hi'}}", "$2\r\nhi\r\n"),
        (
            "return {0/0, 1e300, 2^63}",
            "*3\r\n:-9223372036854775808\r\n:-9223372036854775808\r\n:-9223372036854775808\r\n",
        ),
    ]);
}

#[test]
fn the_format_of_a_text_may_be_any_bytes() {
    let source = br"return {verbatim_string={format='\255\254', string='hi'}}";
    let reply = Fixture::new().run_bytes(source, &[], &[], true);
    assert_eq!(reply, b"=6\r\n\xff\xfe :hi\r\n");
}

#[test]
fn replies_become_values_in_both_protocols() {
    let describe = "local function text(value)\n\
        if type(value) ~= 'table' then return tostring(value) end\n\
        local parts = {}\n\
        for key, part in pairs(value) do parts[#parts + 1] = tostring(key) .. '=' .. text(part) end\n\
        table.sort(parts)\n\
        return '{' .. table.concat(parts, ',') .. '}' end\n\
        redis.setresp(tonumber(ARGV[2]))\n\
        return text(redis.call('reply', ARGV[1]))";
    let cases = [
        ("ok", "{ok=OK}", "{ok=OK}"),
        ("integer", "-12", "-12"),
        ("null", "false", "nil"),
        ("null array", "false", "nil"),
        ("double", "1.5", "{double=1.5}"),
        ("boolean", "1", "true"),
        ("big", "12345678901234567890", "{big_number=12345678901234567890}"),
        ("verbatim", "hello", "{verbatim_string={format=txt,string=hello}}"),
        ("map", "{1=field,2=1}", "{map={field=1}}"),
        ("set", "{1=member}", "{set={member=true}}"),
    ];
    let mut fixture = Fixture::new();
    for (kind, resp2, resp3) in cases {
        for (version, expected) in [("2", resp2), ("3", resp3)] {
            let arguments = [kind.as_bytes(), version.as_bytes()];
            let reply = fixture.run_with(describe.as_bytes(), &[], &arguments, false);
            assert_eq!(reply, format!("${}\r\n{expected}\r\n", expected.len()), "{kind} in RESP{version}");
        }
    }
}

#[test]
fn commands_receive_their_arguments() {
    check(&[
        (
            "return redis.call('words', 1, 0.5, 1e20, -0.0, 2^53, '007')",
            "*6\r\n$1\r\n1\r\n$3\r\n0.5\r\n$5\r\n1e+20\r\n$1\r\n0\r\n$16\r\n9007199254740992\r\n$3\r\n007\r\n",
        ),
        (
            "return redis.call()",
            "-ERR Please specify at least one argument for this redis lib call script: hash, on @user_script:1.\r\n",
        ),
        (
            "return redis.pcall('words', {})",
            "-ERR Lua redis lib command arguments must be strings or integers\r\n",
        ),
        ("return redis.pcall('nothing')", "-ERR Unknown Redis command called from script\r\n"),
        (
            "return {pcall(redis.call, 'nothing')}",
            "*2\r\n$-1\r\n$44\r\nERR Unknown Redis command called from script\r\n",
        ),
        (
            "return select(2, pcall(redis.call, 'nothing'))",
            "$44\r\nERR Unknown Redis command called from script\r\n",
        ),
        ("return server.call('echo', 'x')", "$1\r\nx\r\n"),
    ]);
    let mut fixture = Fixture::new();
    let reply = fixture.run_with(b"return {KEYS[1], ARGV[1], #KEYS, #ARGV}", &[b"k"], &[b"a", b"b"], false);
    assert_eq!(reply, "*4\r\n$1\r\nk\r\n$1\r\na\r\n:1\r\n:2\r\n");
}

#[test]
fn errors_contain_their_position() {
    let at = |line: u32| format!(" script: hash, on @user_script:{line}.\r\n");
    let cases = [
        ("error('deep')", format!("-ERR user_script:1: deep{}", at(1))),
        ("\nlocal function f() error('deep') end\nf()", format!("-ERR user_script:2: deep{}", at(2))),
        ("error({err='MY own'})", format!("-MY own{}", at(1))),
        ("error({})", "-ERR unknown error".to_owned() + &at(1)),
        ("error()", format!("-ERR nil{}", at(1))),
        (
            "local x = nil\nreturn x.y",
            format!("-ERR user_script:2: attempt to index local 'x' (a nil value){}", at(2)),
        ),
        ("redis.sha1hex()", format!("-ERR wrong number of arguments{}", at(1))),
        ("x x", "user_script:1: '=' expected near 'x'".to_owned()),
    ];
    let mut fixture = Fixture::new();
    for (source, expected) in cases {
        assert_eq!(fixture.run(source), expected, "{source}");
    }
}

/// Many scripts use the same argument tables. No script finds changes of the previous one.
#[test]
fn scripts_may_change_their_arguments() {
    const SHOW: &[u8] = b"local seen = {#KEYS, #ARGV, tostring(getmetatable(KEYS)), tostring(KEYS.x)} \
        for _, words in ipairs({KEYS, ARGV}) do \
            for name, word in pairs(words) do seen[#seen + 1] = name .. '=' .. word end \
        end \
        return table.concat(seen, ' ')";
    let changes = [
        ("return 1", ":1\r\n"),
        ("KEYS.x = 1 KEYS.y = 2 return KEYS.x + KEYS.y", ":3\r\n"),
        ("KEYS[2] = 'new' return #KEYS", ":2\r\n"),
        ("KEYS[1] = nil return #KEYS", ":0\r\n"),
        ("KEYS[1] = nil KEYS[1] = 'again' return KEYS", "*1\r\n$5\r\nagain\r\n"),
        ("rawset(KEYS, 'x', 1) return rawget(KEYS, 'x')", ":1\r\n"),
        ("table.insert(ARGV, 'more') return #ARGV", ":4\r\n"),
        ("table.insert(ARGV, 1, 'more') return ARGV[4]", "$1\r\nd\r\n"),
        ("return table.remove(ARGV, 1)", "$1\r\nb\r\n"),
        ("table.sort(ARGV, function(a, b) return a > b end) return ARGV[1]", "$1\r\nd\r\n"),
        ("setmetatable(KEYS, {__index = {x = 5}}) return KEYS.x", ":5\r\n"),
        ("return rawequal(setmetatable(KEYS, nil), KEYS)", ":1\r\n"),
        ("for number = 1, 9999 do ARGV[number] = 'x' end return #ARGV", ":9999\r\n"),
        ("return select('#', getmetatable(KEYS))", ":1\r\n"),
    ];
    let mut fixture = Fixture::new();
    for (change, expected) in changes {
        let reply = fixture.run_with(change.as_bytes(), &[b"a"], &[b"b", b"c", b"d"], false);
        assert_eq!(reply, expected, "{change}");
        let reply = fixture.run_with(SHOW, &[b"k"], &[b"l", b"m"], false);
        assert_eq!(reply, "$23\r\n1 2 nil nil 1=k 1=l 2=m\r\n", "after {change}");
        let reply = fixture.run_with(SHOW, &[], &[], false);
        assert_eq!(reply, "$11\r\n0 0 nil nil\r\n", "after {change}");
    }
    let many = vec![b"w".as_slice(); 100];
    assert_eq!(fixture.run_with(b"return #KEYS + #ARGV", &many, &many, false), ":200\r\n");
    assert_eq!(fixture.run_with(b"return #KEYS + #ARGV", &many[..1], &[], false), ":1\r\n");
    for (change, problem) in [("KEYS[nil] = 1", "nil"), ("ARGV[0/0] = 1", "NaN")] {
        let reply = fixture.run(change);
        assert!(reply.starts_with(&format!("-ERR user_script:1: table index is {problem}")), "{reply}");
    }
}

#[test]
fn nothing_shared_can_be_changed() {
    let refused = [
        "x = 1",
        "redis = 1",
        "KEYS = 1",
        "_G.x = 1",
        "redis.call = 1",
        "string.new = 1",
        "math.random = nil",
        "rawset(string, 'a', 1)",
        "rawset(_G, 'a', 1)",
        "setmetatable(string, {})",
        "setmetatable(_G, {})",
        "table.insert(redis, 1)",
        "getmetatable('').__index = {}",
        "getmetatable(_G).__index = {}",
        "os.clock = 1",
    ];
    let mut fixture = Fixture::new();
    for source in refused {
        let reply = fixture.run(source);
        assert!(reply.contains("Attempt to modify a readonly table"), "{source}: {reply}");
    }
    // Scripts cannot reach the shared tables either.
    check(&[
        (
            "local found = 0 for name, value in pairs(_G) do if type(value) == 'table' then found = found + 1 end end return found > 8",
            ":1\r\n",
        ),
        (
            "for name, value in pairs(_G) do if type(value) == 'table' and name ~= 'KEYS' and name ~= 'ARGV' and pcall(function() value.x = 1 end) then return name end end",
            "$-1\r\n",
        ),
        ("local _, state = pairs(string) return rawequal(state, string)", ":1\r\n"),
        ("return rawget(string, 'len') == string.len", ":1\r\n"),
        ("return next(redis) ~= nil", ":1\r\n"),
        ("return getmetatable(string) == nil", ":1\r\n"),
        ("return ('x'):rep(3)", "$3\r\nxxx\r\n"),
        ("return type(rawget(_G, 'missing'))", "$3\r\nnil\r\n"),
    ]);
}

#[test]
fn scripts_cannot_leave_the_sandbox() {
    let mut fixture = Fixture::new();
    for range in ["1, 1e7", "0, 2147483647", "-2, 2147483647", "-2147483648, 2147483647", "1, 8001"] {
        let reply = fixture.run(&format!("return unpack({{}}, {range})"));
        assert!(reply.contains("too many results to unpack"), "{range}: {reply}");
    }
    for name in [
        "dofile", "loadfile", "io", "require", "module", "package", "debug", "getfenv", "setfenv",
        "newproxy", "print",
    ] {
        let reply = fixture.run(&format!("return {name}"));
        assert!(reply.contains("nonexistent global variable"), "{name}: {reply}");
    }
    check(&[
        (
            "return select(2, loadstring('\\27Lua'))",
            "$52\r\n[string \"\u{1b}Lua\"]:1: unexpected symbol near 'char(27)'\r\n",
        ),
        ("return loadstring(string.dump(function() return 1 end)) == nil", ":1\r\n"),
        ("return loadstring('return 7')()", ":7\r\n"),
        (
            "local parts = {'return ', '8'} local at = 0 return load(function() at = at + 1 return parts[at] end)()",
            ":8\r\n",
        ),
        ("return load(function() return '\\27' end) == nil", ":1\r\n"),
        ("return select('#', unpack({1, 2, 3}, 2))", ":2\r\n"),
        ("return select('#', unpack({}, 3, 1))", ":0\r\n"),
        ("return pcall(string.find, ('a'):rep(100000), ('a?'):rep(100000))", "$-1\r\n"),
    ]);
}

#[test]
fn a_script_can_be_suspended_anywhere_and_ended() {
    for is_slow in [false, true] {
        let mut fixture = Fixture::new();
        fixture.server.is_slow = is_slow;
        for (source, expected) in [
            (
                "return (('a-b'):gsub('%a', function(letter) return redis.call('echo', letter .. letter) end))",
                "$5\r\naa-bb\r\n",
            ),
            (
                "local wrapped = coroutine.wrap(function() coroutine.yield(redis.call('echo', 'x')) end) return wrapped()",
                "$1\r\nx\r\n",
            ),
            (
                "return setmetatable({}, {__index = function(_, name) return redis.call('echo', name) end}).field",
                "$5\r\nfield\r\n",
            ),
        ] {
            assert_eq!(fixture.run(source), expected, "{source}");
        }
        fixture.server.pauses_max = 3;
        let shared = "local t = {} for i = 1, 60 do t = {t, t} end";
        for source in [
            "while true do end",
            "while true do pcall(function() while true do end end) end",
            "while true do pcall(redis.call, 'echo', 'x') end",
            &format!("{shared} return cjson.encode(t)"),
            &format!("{shared} while true do pcall(cjson.encode, t) end"),
            "local t = {} for i = 1, 15 do t = {t, t, t, t, t, t, t, t} end return cmsgpack.pack(t)",
        ] {
            let reply = fixture.run(source);
            assert!(reply.starts_with("-ERR stopped script: hash"), "{source}: {reply}");
        }
        fixture.server.pauses_max = 0;
        assert_eq!(fixture.run("return 1"), ":1\r\n", "the interpreter still works");
    }
}

#[test]
fn an_interpreter_can_be_dropped_while_its_script_waits() {
    let mut fixture = Fixture::new();
    fixture.server.is_slow = true;
    let compiled =
        fixture.interpreter.compile(b"while true do pcall(redis.call, 'echo') end", c"@s").unwrap();
    let none: [&[u8]; 0] = [];
    let invocation =
        Invocation { keys: none.iter().copied(), arguments: none.iter().copied(), is_resp3: false };
    fixture.interpreter.begin(&compiled, invocation);
    assert_eq!(fixture.interpreter.run(&mut fixture.server), Progress::Waits);
    assert!(fixture.interpreter.is_running());
}

#[test]
fn other_functions_of_redis() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.run("redis.log(redis.LOG_WARNING, 'a', 1, 'b')"), "$-1\r\n");
    assert_eq!(fixture.server.log, ["3 a 1 b"]);
    check(&[
        ("return redis.sha1hex('')", "$40\r\nda39a3ee5e6b4b0d3255bfef95601890afd80709\r\n"),
        ("return redis.error_reply('abc')", "-ERR abc\r\n"),
        ("return redis.error_reply('-MY abc')", "-MY abc\r\n"),
        ("return redis.error_reply({})", "-ERR wrong number or type of arguments\r\n"),
        ("return redis.status_reply('abc')", "+abc\r\n"),
        ("return {redis.REDIS_VERSION, redis.REDIS_VERSION_NUM}", "*2\r\n$5\r\n7.2.4\r\n:459268\r\n"),
        ("return server.SERVER_NAME", "$5\r\nshoal\r\n"),
        ("return redis.acl_check_cmd('echo')", ":1\r\n"),
        ("return redis.replicate_commands()", ":1\r\n"),
        ("return os.clock() > 1", ":1\r\n"),
        ("return tostring(math.random())", "$16\r\n0.39646477363839\r\n"),
        ("math.randomseed(42) return tostring(math.random())", "$16\r\n0.74452500033403\r\n"),
    ]);
}
