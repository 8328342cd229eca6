//! Cases of FT.AGGREGATE, its expressions and its cursors.

use super::{World, assert_fits, cases};
use crate::Kind::Aggregate;
use crate::cursors::CURSORS_PER_INDEX_MAX;
use crate::limits::{EXPRESSION_DEPTH_MAX, EXPRESSION_MAX_BYTES, PROPERTY_USES_MAX};

const EXPRESSIONS: &str = r"1 + 2*3^2 - 7 % 4 -> 16
    2^3^2 / -4 -> -128
    10-2-3 -> 5
    1/3 -> 0.333333333333
    637387878524969984 * 10 -> 6373878785249699840
    1 || 0 && 0 -> 1
    !(@n == '8') || @t < 'a' -> 0
    @n > $low -> 1
    case(exists(@s), 'a' * 2, 'none') -> none
    @s && 1 -> 0
    floor(log2(@n)) + ceil(sqrt(2)) + abs(-1) + log(exp(1)) -> 7
    sqrt('a') -> nan
    upper(substr(@t, -5, -1)) -> SHOE
    strlen(substr(@t, -100, 1)) + '' + (@t == 0) -> 0
    lower(1) -> nil
    contains(@t, 'e') + startswith(@t, 'gr') + strlen(@t) -> 15
    format('%s%% %s', to_number('1.50'), to_str(NULL)) -> 1.5% (null)
    split('a, b,,c ') -> [a b c]
    split('a ，甲！', '，') == split('a,甲！') -> 1
    (0/0 > 1) + (1 <= 0/0) -> 0
    year(parsetime('23-05', '%y-%m')) -> 2023
    year(parsetime('01/02/69', '%m/%d/%y')) -> 1969
    year(parsetime('68', '%y')) -> 2068
    year(parsetime('1968', '%C%y')) -> 1968
    parsetime('1970-W02', '%G-W%V') -> 345600
    parsetime('1970-003', '%Y-%j') -> 172800
    parsetime('2023-366', '%Y-%j') -> nil
    parsetime('1970 02:00+01', '%Y %R%z') -> 3600
    parsetime('Friday 2 January 1970', '%a %d %b %Y') -> 86400
    parsetime('1970 00:00:60', '%Y %T') -> 60
    matched_terms() -> [green]
    timefmt(1700000000) -> 2023-11-14T22:13:20Z
    timefmt(month(1700000000), '%F %T') -> 2023-11-01 00:00:00
    parsetime('2023-11-14', '%Y-%m-%d') == day(1700000000) -> 1
    format('%s %s %s', year(-0.5), day(-1), dayofmonth(-86401)) -> 1969 -86400 30
    minute(3725) + hour(3725) -> 7320
    format('%s %s %s %s %s', year(0), monthofyear(0), dayofyear(0), dayofmonth(0), dayofweek(0)) -> 1970 0 0 1 4
    geodistance('0,0', 1, 0) -> 111226.3";

#[test]
fn steps() {
    World::shop().check(
        Aggregate,
        "* -> [:4 [] [] [] []]
        * LIMIT 0 0 -> [:4]
        hat LOAD * APPLY @other+1 AS x -> [:1 [other 1 x 2 t hat v ab]]
        * LOAD 4 @__key s AS name LIMIT 0 1 -> [:4 [__key d name Bee]]
        * SORTBY 2 @s DESC MAX 2 -> [:4 [s bee] [s ant]]
        * SORTBY 3 @g @n ASC LIMIT 1 2 -> [:4 [g x n 10] [g y n 3]]
        * APPLY @n*2 AS n FILTER @n>6 -> [:2 [n 20] [n 16]]
        * SORTBY 1 @n FILTER @n>3 LIMIT 0 2 -> [:2 [n 8] [n 10]]
        hat APPLY @n+1 AS x -> [:1 []]
        hat ADDSCORES SCORER DOCSCORE -> [:1 [__score 1]]
        '*=>[KNN 2 @v $x AS far]' LOAD 1 far FILTER @far>0 PARAMS 2 x aa -> [:1 [far 1]]
        * GROUPBY 1 @g REDUCE COUNT 0 AS c -> [:3 [g x c 2] [g y c 1] [g nil c 1]]
        * GROUPBY 1 @g REDUCE COUNT 0 AS c GROUPBY 0 REDUCE MAX 1 @c -> [:1 [__generated_aliasmaxc 2]]
        shoes APPLY 'split(@t,\" \")' AS w GROUPBY 1 @w -> [:3 [w green] [w red] [w shoes]]
        * SORTBY 1 @n GROUPBY 0 REDUCE FIRST_VALUE 1 @n AS x -> [:1 [x 3]]
        * GROUPBY 1 @g LOAD 1 t -> -..LOAD cannot be applied..
        * GROUPBY 1 @g FILTER @n -> -SEARCH_PROP_NOT_FOUND..
        * GROUPBY 1 g -> -..Did you mean `@g`?
        * SORTBY 1 @n SORTBY 1 @n -> -..Multiple SORTBY..
        * FILTER @t<2 -> -..Could not convert value to a number
        * APPLY @t*2 AS x -> -..Could not convert value to a number
        * APPLY '1 +' AS x -> -SEARCH_EXPR Syntax error at offset 3..
        * APPLY abs() AS x -> -..expects 1 arguments, but got 0",
    );
}

#[test]
fn reducers() {
    let world = World::shop();
    let table = "SUM 1 @n -> 21 | nan
        AVG 1 n -> 7 | nan
        MIN 1 @n -> 3 | inf
        MAX 1 @n -> 10 | -inf
        STDDEV 1 @n -> 3.60555127546 | 0
        QUANTILE 2 @n 0.5 -> 8 | nan
        COUNT_DISTINCTISH 1 @g -> 2 | 0
        TOLIST 1 @g -> [x y] | []
        FIRST_VALUE 4 @n BY @t DESC -> 10 | nil
        RANDOM_SAMPLE 2 @n 2 -> [.. ..] | []
        COLLECT 4 FIELDS 1 @g DISTINCT -> [[g x] [g y] []] | [[]]
        COLLECT 11 FIELDS 1 @g DISTINCT SORTBY 2 @n DESC LIMIT 1 1 -> [[g y]] | []
        COLLECT 10 FIELDS 2 @n @s SORTBY 1 @n LIMIT 1 2 -> [[n 8] [n 10 s bee]] | []";
    for (reducer, expected) in cases(table) {
        for (query, value) in ["*", "hat"].into_iter().zip(expected.split(" | ")) {
            world.check(Aggregate, &format!("{query} GROUPBY 0 REDUCE {reducer} AS x -> [:1 [x {value}]]"));
        }
    }
}

#[test]
fn stored_numbers_keep_their_digits() {
    let numbers @ [time, id, next_id, max] =
        ["1700000000.123456", "1234567890123456789", "1234567890123456790", "18446744073709551615"];
    let hashes = numbers.map(|number| format!("HSET {number} n {number}"));
    let documents = numbers.map(|number| format!(r#"JSON.SET {number} $ '{{"n":{number}}}'"#));
    for (definition, writes) in [("SCHEMA n NUMERIC", hashes), ("ON JSON SCHEMA $.n AS n NUMERIC", documents)]
    {
        let world = World::new(definition, &writes.each_ref().map(String::as_str));
        let all = format!("[:4 [n {time}] [n {id}] [n {next_id}] [n {max}]]");
        let table = format!(
            "* GROUPBY 1 @n -> {all}
            * LOAD 1 n GROUPBY 1 @n -> {all}
            * SORTBY 1 @n -> {all}
            * APPLY to_str(@n) AS n -> {all}
            * GROUPBY 0 REDUCE TOLIST 1 n AS x -> [:1 [x [{time} {id} {next_id} {max}]]]
            @n<2e18 GROUPBY 0 REDUCE MIN 1 n AS x REDUCE MAX 1 n AS y -> [:1 [x {time} y {next_id}]]
            * FILTER @n=={max} -> [:1 [n {max}]]"
        );
        world.check(Aggregate, &table);
    }
}

#[test]
fn loaded_numbers_equal_those_of_the_index() {
    let world = World::new("SCHEMA n NUMERIC", &["HSET a n ' 5'", "HSET b n 7", "HSET c n ''"]);
    for load in ["", "LOAD 1 n"] {
        world.check(Aggregate, &format!("* {load} GROUPBY 0 REDUCE AVG 1 n AS x -> [:1 [x 6]]"));
    }
}

#[test]
fn steps_keep_their_order() {
    let mut world = World::new("SCHEMA n NUMERIC", &[]);
    (1..=30).for_each(|number| world.write(&format!("HSET {number:02} n {number}"), number % 3));
    world.check(
        Aggregate,
        "* SORTBY 1 @n FILTER @n>20 LIMIT 1 2 -> [:10 [n 22] [n 23]]
        * SORTBY 1 @n FILTER @n>15 -> [:15 [n 16] .. [n 25]]
        * SORTBY 1 @n APPLY -@n AS m FILTER @m<-29 -> [:1 [n 30 m -30]]
        * SORTBY 1 @n MAX 5 FILTER @n>3 LIMIT 0 9 -> [:2 [n 4] [n 5]]
        * SORTBY 1 @n LIMIT 0 3 FILTER @n>2 -> [:1 [n 3]]
        * LIMIT 0 5 FILTER @n>2 LIMIT 1 1 -> [:3 [n 4]]
        * LIMIT 0 3 FILTER @n>1 SORTBY 2 @n DESC -> [:2 [n 3] [n 2]]
        * SORTBY 2 @n DESC LIMIT 0 2 SORTBY 1 @n -> [:30 [n 29] [n 30]]
        * SORTBY 2 @n DESC APPLY @n%2 AS m SORTBY 1 @m MAX 2 -> [:30 [n 30 m 0] [n 28 m 0]]
        * SORTBY 1 @n GROUPBY 0 REDUCE COUNT 0 AS c -> [:1 [c 30]]
        * SORTBY 2 @n DESC GROUPBY 0 REDUCE COUNT 0 AS c REDUCE FIRST_VALUE 1 n AS x -> [:1 [c 30 x 30]]
        * SORTBY 1 @n MAX 4 GROUPBY 0 REDUCE COUNT 0 AS c -> [:1 [c 4]]
        * GROUPBY 1 @n SORTBY 1 @n FILTER @n>28 LIMIT 0 1 -> [:2 [n 29]]
        * SORTBY 1 @n MAX 1 LIMIT 2 2 -> [:30 [n 3] [n 4]]
        * LIMIT 1 2 SORTBY 2 @n DESC -> [:30 [n 29] [n 28]]
        * SORTBY 1 @n LIMIT 0 1 LIMIT 1 1 -> [:30 [n 2]]",
    );
}

#[test]
fn groups_use_all_values_of_a_json_field() {
    let writes = [
        r#"JSON.SET a $ '{"g":["x","y","y"],"n":[1,2,2]}'"#,
        r#"JSON.SET b $ '{"g":["y"],"n":[7]}'"#,
        r#"JSON.SET c $ '{"g":[]}'"#,
    ];
    for tags in ["$.g[*] AS g TAG", "$.g[*] AS g TAG SORTABLE", "$.g AS g TAG"] {
        let world = World::new(&format!("ON JSON SCHEMA {tags} $.n[*] AS n NUMERIC"), &writes);
        for options in ["", "LOAD 2 g n", "LOAD 6 $.g[*] AS g $.n[*] AS n DIALECT 3", "LIMIT 0 9"] {
            let table = format!(
                "* {options} GROUPBY 1 @g REDUCE COUNT 0 AS c -> [:3 [g x c 1] [g y c 2] [g nil c 1]]
                * {options} GROUPBY 0 REDUCE SUM 1 n AS s REDUCE TOLIST 1 n AS l -> [:1 [s 12 l [1 2 7]]]
                @g:{{x}} {options} GROUPBY 0 REDUCE MAX 1 n AS m REDUCE COUNT_DISTINCT 1 g AS c -> [:1 [m 2 c 2]]"
            );
            world.check(Aggregate, &table);
        }
    }
}

#[test]
fn large_integers_keep_their_order() {
    let id = |last: usize| format!("12345678901234567{last:02}");
    let mut world = World::new("SCHEMA n NUMERIC", &["HSET small n 1", "HSET large n 2e18"]);
    for last in [5, 9, 1, 7, 3, 8, 2, 6, 4] {
        world.write(&format!("HSET k{last} n {}", id(last)), last % 3);
    }
    world.check(
        crate::Kind::Search,
        "* SORTBY n NOCONTENT LIMIT 0 3 -> [:11 small k1 k2]
        * SORTBY n DESC NOCONTENT LIMIT 2 2 -> [:11 k8 k7]",
    );
    let [third, fourth] = [3, 4].map(id);
    let table = format!(
        "* SORTBY 1 @n LIMIT 3 1 -> [:11 [n {third}]]
        * FILTER @n=={third} -> [:1 [n {third}]]
        * FILTER @n>$last SORTBY 1 @n MAX 1 PARAMS 2 last {third} -> [:7 [n {fourth}]]
        * FILTER @n==@n+0 LIMIT 0 0 -> [:11]"
    );
    world.check(Aggregate, &table);
}

#[test]
fn null_is_not_a_small_number() {
    let writes = [r#"JSON.SET a $ '{"n":null,"t":null}'"#, r#"JSON.SET b $ '{"n":3,"t":"x"}'"#];
    World::new("ON JSON SCHEMA $.n AS n NUMERIC $.t AS t TAG", &writes).check(
        Aggregate,
        r#"* FILTER @n<10 -> [:1 [n 3]]
        * LOAD 1 n FILTER @n<10 -> [:1 [n 3]]
        * GROUPBY 1 @n FILTER @n<10 -> [:1 [n 3]]
        * LOAD 1 n FILTER @n==NULL -> [:1 [n nil]]
        * LOAD 1 n APPLY @n*2 AS x -> [:2 [n nil] [n 3 x 6]]
        * LOAD 1 n APPLY abs(@n) AS n -> [:2 [n nil] [n 3]]
        * FILTER "startswith(@t,'x')" -> [:1 [t x]]"#,
    );
}

#[test]
fn nan_counts_as_no_number() {
    let averages = "* GROUPBY 1 @g REDUCE AVG 1 n AS x";
    let table = format!(
        "{averages} SORTBY 2 @x DESC -> [:3 [g x x 9] [g y x 3] [g nil x nan]]
        {averages} GROUPBY 0 REDUCE SUM 1 x AS y REDUCE QUANTILE 2 x 1 AS z -> [:1 [y 12 z 9]]"
    );
    World::shop().check(Aggregate, &table);
}

#[test]
fn zones_are_parsed_in_their_usual_forms() {
    let world = World::shop();
    for time in ["01:00Z", "03:00+02:00", "00:00-0100"] {
        world.check(
            Aggregate,
            &format!(r#"hat APPLY "parsetime('1970 {time}','%Y %R%z')" AS x -> [:1 [x 3600]]"#),
        );
    }
}

#[test]
fn quantiles_have_the_nearest_rank() {
    let mut world = World::new("SCHEMA n NUMERIC", &[]);
    (1..=100).for_each(|number| world.write(&format!("HSET {number} n {number}"), number % 3));
    for percent in 1..100 {
        let line = format!("* GROUPBY 0 REDUCE QUANTILE 2 n 0.{percent:02} AS x -> [:1 [x {percent}]]");
        world.check(Aggregate, &line);
    }
}

#[test]
fn load_does_not_change_the_order() {
    let writes = ["HSET a s Bee n ''", "HSET b s ant n 1", "HSET c s Cat n 2"];
    World::new("SCHEMA s TEXT SORTABLE n NUMERIC", &writes).check(
        Aggregate,
        "* LOAD 1 s SORTBY 1 @s -> [:3 [s ant] [s Bee] [s Cat]]
        * LOAD * SORTBY 2 @n DESC MAX 1 -> [:3 [n 2 s Cat]]
        * LOAD 3 n AS s SORTBY 1 @s MAX 1 -> [:3 [s 1]]",
    );
}

#[test]
fn json_paths_need_no_load() {
    let writes = [r#"JSON.SET a $ '{"n":10}'"#, r#"JSON.SET b $ '{"n":9}'"#];
    World::new("ON JSON SCHEMA $.t AS t TAG", &writes).check(
        Aggregate,
        "* SORTBY 1 @$.n -> [:2 [$.n 9] [$.n 10]]
        * LOAD * GROUPBY 0 REDUCE TOLIST 1 @$ AS x -> [:1 [x [{'n':10} {'n':9}]]]
        * SORTBY 1 @n -> -SEARCH_PROP_NOT_FOUND..",
    );
}

#[test]
fn sums_are_exact() {
    let world =
        World::new("SCHEMA n NUMERIC", &["HSET a n 1e30", "HSET b n 1", "HSET c n -1e30", "HSET d n 2"]);
    world.check(
        Aggregate,
        "* GROUPBY 0 REDUCE SUM 1 n AS x -> [:1 [x 3]]
        '@n:[1 2]' APPLY @n+1e15 AS n GROUPBY 0 REDUCE STDDEV 1 n AS x -> [:1 [x 0.707106781187]]",
    );
}

#[test]
fn expressions() {
    let line = |(text, value)| format!("green APPLY \"{text}\" AS x PARAMS 2 low 7 -> [:1 [..x {value}]]\n");
    World::shop().check(Aggregate, &cases(EXPRESSIONS).map(line).collect::<String>());
}

#[test]
fn expressions_have_limits() {
    let world = World::shop();
    let run = |text: String| world.run_on(Aggregate, &format!("hat APPLY {text} AS x"), true);
    let nested = |depth| format!("{}1{}", "abs(".repeat(depth), ")".repeat(depth));
    assert_eq!(run(nested(EXPRESSION_DEPTH_MAX)), "[:1 [x 1]]");
    assert_fits(&run(nested(EXPRESSION_DEPTH_MAX + 1)), "-..Too many levels..");
    let sum = "+0".repeat(EXPRESSION_MAX_BYTES / 2);
    assert_fits(&run(format!("0{sum}")), "-..Too many bytes..");
    assert_fits(&run([&*sum; 5].join(" AS x APPLY ")), "-..bytes in all expressions..");
    assert_fits(&run("+@n".repeat(PROPERTY_USES_MAX)), "-..uses of properties..");
    assert_eq!(run("$c-$a AS x PARAMS 6 c 3 b 2 a 1 APPLY @x".into()), "[:1 [x 2]]");
    assert_eq!(run(sum), "[:1 [x 0]]");
}

#[test]
fn damaged_expressions_do_not_panic() {
    let rng = &mut fastrand::Rng::with_seed(1);
    for (text, _) in cases(EXPRESSIONS) {
        (0..super::random::rounds(10))
            .for_each(|_| crate::fuzz_expression(&super::random::damage(text.as_bytes(), rng)));
    }
}

#[test]
fn cursors() {
    let world = World::shop();
    let open = || world.run_on(Aggregate, "* LOAD 1 @__key WITHCURSOR COUNT 1 MAXIDLE 100.0", false);
    let id_in =
        |reply: String| reply.rsplit(':').next().unwrap().trim_end_matches(']').parse::<u64>().unwrap();
    let read = |id, count, index: &[u8], now_ms| {
        world.show(|reply| world.cursors.read(index, id, count, now_ms, reply).map(drop))
    };
    let id = id_in(open());
    assert_fits(&read(id, None, b"other", 0), "-Cursor not found..");
    assert_eq!(read(id, None, b"index", 100), format!("[[:4 [__key c]] :{id}]"));
    assert_eq!(read(id, Some(2), b"index", 200), format!("[[:4 [__key b] [__key a]] :{id}]"));
    assert_eq!(read(id, None, b"index", 200), "[[:4] :0]");
    assert!(world.cursors.delete(b"index", id).is_err());
    let ids: Vec<_> = (0..CURSORS_PER_INDEX_MAX).map(|_| id_in(open())).collect();
    assert_fits(&open(), "-..Too many cursors..");
    assert!(world.cursors.delete(b"other", ids[0]).is_err());
    assert!(world.cursors.delete(b"index", ids[0]).is_ok());
    assert_fits(&read(ids[1], None, b"index", 101), "-Cursor not found..");
    assert_eq!((world.cursors.expire(100), world.cursors.expire(101)), (0, CURSORS_PER_INDEX_MAX - 1));
    open();
    world.cursors.drop_index(b"index");
    assert_eq!(world.cursors.counts(b"index"), (0, 0));
}
