//! Creates random Lua programs for EVAL from values, calculations, library functions and commands. Many of them fail, and
//! the texts of the errors must be equal, too.

use super::{Generator, decimal};

/// The beginning of every program. `text` shows only the type of a table, because its address differs between the servers.
const PRELUDE: &str = "local a, b, t = 1, 'x', {1, 'two', 3.5}\n\
    local function text(v) local k = type(v) \
    return (k == 'string' or k == 'number' or k == 'boolean') and tostring(v) or k end\n";
/// How deep expressions are nested.
const DEPTH_MAX: u64 = 3;
const STATEMENTS_MAX: u64 = 5;

const WORDS: &[&str] = &[
    "''",
    "'a'",
    "'abc'",
    "'10'",
    "' 7 '",
    "'0x1f'",
    "'a\\0b'",
    "'\\255\\254'",
    "'é'",
    "b",
    "KEYS[1]",
    "ARGV[1]",
    "ARGV[2]",
];
const NUMBERS: &[&str] = &[
    "0",
    "1",
    "2",
    "3",
    "-1",
    "7",
    "255",
    "0.5",
    "-2.5",
    "1024",
    "65536",
    "2147483647",
    "4294967296",
    "1e15",
    "a",
    "a",
];
/// Patterns of expressions by type. `<N>` is replaced by a number, `<S>` by a text, `<T>` by a table, `<X>` by any value.
const OF_NUMBERS: &[&str] = &[
    "(<N> + <N>)",
    "(<N> - <N>)",
    "(<N> * <N>)",
    "(<N> % 7)",
    "-(<N>)",
    "#(<S>)",
    "#(<T>)",
    "math.floor(<N>)",
    "math.abs(<N>)",
    "math.max(<N>, <N>)",
    "math.min(<N>, <N>)",
    "string.len(<S>)",
    "(tonumber(<S>) or 5)",
    "select('#', <X>, <X>)",
    "(string.find(<S>, 'a') or 0)",
    "bit.tobit(<N>)",
    "bit.bnot(<N>)",
    "bit.bswap(<N>)",
    "bit.band(<N>, <N>)",
    "bit.bor(<N>, <N>)",
    "bit.bxor(<N>, <N>)",
    "bit.lshift(<N>, <N>)",
    "bit.rshift(<N>, <N>)",
    "bit.arshift(<N>, <N>)",
    "bit.rol(<N>, <N>)",
    "bit.ror(<N>, <N>)",
    "struct.size(<L>)",
    "(struct.unpack('<i4', struct.pack('<i4', <N>)))",
    "(<N> < <N> and 1 or 2)",
];
const OF_TEXTS: &[&str] = &[
    "(<S> .. <S>)",
    "text(<N>)",
    "type(<X>)",
    "string.upper(<S>)",
    "string.reverse(<S>)",
    "string.sub(<S>, <N>)",
    "string.rep(<S>, 2)",
    "string.format('%s|%5.2f', <S>, <N>)",
    "string.format('%q', <S>)",
    "table.concat({<S>, <N>}, '-')",
    "cjson.encode(<X>)",
    "cmsgpack.pack(<X>, <X>)",
    "struct.pack(<L>, <N>, <N>)",
    "struct.pack('>s', <S>)",
    "redis.sha1hex(<S>)",
    "bit.tohex(<N>)",
    "bit.tohex(<N>, -4)",
    "(string.gsub(<S>, '%w', '%0%0'))",
    "text(<X>)",
];
const OF_TABLES: &[&str] = &[
    "{<X>, <X>}",
    "{a = <X>}",
    "{ok = <S>}",
    "{err = <S>}",
    "{double = <N>}",
    "{map = {a = <X>}}",
    "{set = {a = true}}",
    "{big_number = <S>}",
    "cjson.decode('<D>')",
    "cjson.decode(cjson.encode(<T>))",
    "{cmsgpack.unpack(cmsgpack.pack(<X>, <X>))}",
    "{struct.unpack('>d', struct.pack('>d', <N>))}",
    "redis.error_reply(<S>)",
    "redis.status_reply(<S>)",
    "redis.pcall(<C>)",
];
const OF_ANYTHING: &[&str] = &[
    "nil",
    "true",
    "false",
    "cjson.null",
    "x",
    "(<X> == <X>)",
    "not <X>",
    "redis.call(<C>)",
    "redis.call(<C>)",
];
const DOCUMENTS: &[&str] = &[
    "[]",
    "{}",
    "[1,2.5,-3e2]",
    "{\"a\":[true,false,null]}",
    "\"\\\\u00e9\\\\n\"",
    "[1,",
    "{\"a\"}",
    "nul",
    "1e400",
    " 12 ",
    "[[[1]]]",
    "{\"a\":{\"b\":\"c\"}}",
];
const LAYOUTS: &[&str] =
    &["'b'", "'>I2'", "'<i4'", "'hh'", "'!4bi'", "'s'", "'c3'", "'>d'", "'xB'", "'q'", "'i9'"];
/// Commands with the same ordered replies in 7.0 and 7.2. `<` is replaced by a key, `>` by a value.
const COMMANDS: &[&str] = &[
    "'SET', <, >",
    "'GET', <",
    "'INCR', <",
    "'APPEND', <, >",
    "'STRLEN', <",
    "'DEL', <",
    "'EXISTS', <, <",
    "'TYPE', <",
    "'RPUSH', <, >, >",
    "'LRANGE', <, 0, -1",
    "'LPOP', <",
    "'HSET', <, 'f', >",
    "'HGET', <, 'f'",
    "'ZADD', <, 1, 'a', 2, 'b'",
    "'ZRANGE', <, 0, -1",
    "'ZRANGE', <, 0, -1, 'WITHSCORES'",
    "'GET'",
    "'NOSUCH', <",
    "'MULTI'",
    "'SETRANGE', <, 3, >",
    "'MGET', <, <",
    "'PING'",
    ">",
];
/// More commands for a forwarding node. They name keys of any slot, and another database.
const SPANNING_COMMANDS: &[&str] = &[
    "'RPOPLPUSH', KEYS[1], KEYS[2]",
    "'RENAME', KEYS[2], KEYS[1]",
    "'COPY', KEYS[1], KEYS[2], 'REPLACE'",
    "'MSET', KEYS[1], >, KEYS[2], >",
    "'DEL', KEYS[1], KEYS[2]",
    "'ZUNIONSTORE', <, 2, KEYS[1], KEYS[2]",
    "'KEYS', <",
    "'SELECT', 1",
];
/// Lets a program use both keys, however many of them are declared.
const UNDECLARED_KEYS: &str = "local KEYS = {ARGV[3], ARGV[4]}\n";

impl Generator {
    /// Draws the arguments of EVAL. These are a program, its keys and two arguments.
    pub(super) fn script(&mut self, words: &mut Vec<Vec<u8>>) {
        let mut program = String::new();
        if self.rng.chance(1, 30) {
            program.push_str(&self.one_of(&[
                "#!lua\n",
                "#!lua flags=no-writes\n",
                "#!lua flags=x\n",
                "#!js\n",
            ]));
        }
        program.push_str(PRELUDE);
        if self.choice.is_forwarded {
            program.push_str(UNDECLARED_KEYS);
            for _ in 0..self.rng.below(STATEMENTS_MAX) {
                program.push_str(&format!("t[#t + 1] = text(redis.pcall({}))\n", self.command()));
            }
        }
        for _ in 0..self.rng.below(STATEMENTS_MAX) {
            let statement = self.statement();
            program.push_str(&statement);
            program.push('\n');
        }
        let result = self.expression("X", DEPTH_MAX);
        program.push_str(&format!("return {result}"));
        let keys = [self.key(), self.key()];
        let declared_count =
            if self.choice.is_forwarded { self.rng.index(keys.len() + 1) } else { keys.len() };
        words.extend([program.into_bytes(), decimal(declared_count as i64)]);
        words.extend_from_slice(&keys[..declared_count]);
        words.extend([self.element(), b"12".to_vec()]);
        words.extend(keys.into_iter().filter(|_| self.choice.is_forwarded));
    }

    fn one_of(&mut self, choices: &[&str]) -> String {
        String::from_utf8_lossy(&self.pick(choices)).into_owned()
    }

    fn statement(&mut self) -> String {
        let statement = self.one_of(&[
            "a = <N>",
            "b = <S>",
            // With a table that contains itself, `cmsgpack.pack` of the installed server would run for years.
            "t[#t + 1] = text(<X>)",
            "t.a = text(<X>)",
            "if <X> then a = 2 else b = 'no' end",
            "for i = 1, 3 do t[i] = text(<X>) end",
            "local ok, c = pcall(function() return <X> end) b = text(ok) .. text(c)",
            "redis.call(<C>)",
            "redis.pcall(<C>)",
            "string.x = 1",
            "y = 1",
        ]);
        self.fill(&statement, DEPTH_MAX - 1)
    }

    /// Replaces the placeholders of a pattern with expressions. Some expressions get a wrong type.
    fn fill(&mut self, pattern: &str, depth: u64) -> String {
        let mut filled = String::new();
        let mut rest = pattern;
        let next = |rest: &str| {
            rest.match_indices('<').map(|(at, _)| at).find(|at| rest.get(at + 2..at + 3) == Some(">"))
        };
        while let Some(at) = next(rest) {
            let (before, after) = (&rest[..at], &rest[at + 1..]);
            let kind = if !matches!(&after[..1], "D" | "L") && self.rng.chance(1, 60) {
                self.one_of(&["N", "S", "T", "X"])
            } else {
                after[..1].to_owned()
            };
            filled.push_str(before);
            filled.push_str(&self.expression(&kind, depth));
            rest = &after[2..];
        }
        filled + rest
    }

    fn expression(&mut self, kind: &str, depth: u64) -> String {
        let is_simple = depth == 0 || self.rng.chance(1, 3);
        let pattern = match kind {
            "C" => return self.command(),
            "D" => return self.one_of(DOCUMENTS),
            "L" => return self.one_of(LAYOUTS),
            "N" if is_simple => return self.one_of(NUMBERS),
            "S" if is_simple => return self.one_of(WORDS),
            "T" if is_simple => return self.one_of(&["t", "{}", "KEYS", "ARGV"]),
            "N" => self.one_of(OF_NUMBERS),
            "S" => self.one_of(OF_TEXTS),
            "T" => self.one_of(OF_TABLES),
            _ if depth > 0 && self.rng.chance(1, 4) => self.one_of(OF_ANYTHING),
            _ => self.one_of(&["<N>", "<S>", "<T>"]),
        };
        self.fill(&pattern, depth.saturating_sub(1))
    }

    fn command(&mut self) -> String {
        let spans = self.choice.is_forwarded && self.rng.chance(1, 4);
        let command = self.one_of(if spans { SPANNING_COMMANDS } else { COMMANDS });
        let key = self.one_of(&["KEYS[1]", "KEYS[2]"]);
        // Use only integers and texts, because 7.0 writes other numbers with more digits.
        let value = self.one_of(&["'v'", "1", "12", "'3'", "ARGV[2]", "''", "b", "t[2]"]);
        command.replace('<', &key).replace('>', &value)
    }
}
