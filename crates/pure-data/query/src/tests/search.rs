//! Cases of FT.SEARCH.

use super::World;
use crate::Kind::Search;

#[test]
fn options() {
    World::shop().check(
        Search,
        "hat -> [:1 a [t hat v ab other 1]]
        red NOCONTENT -> [:2 c d]
        * LIMIT 0 0 -> [:4]
        * SORTBY n RETURN 0 -> [:4 c b d a]
        * SORTBY n DESC NOCONTENT LIMIT 1 5 -> [:4 b c a]
        * SORTBY t NOCONTENT -> [:4 b a c d]
        green SORTBY n WITHSORTKEYS -> [:1 b #8 [n 8.0 t green shoes g x v ac]]
        shoes SORTBY s WITHSORTKEYS RETURN 2 g s -> [:2 d $bee [s Bee g x] b nil [g x]]
        green RETURN 5 n AS price none @t -> [:1 b [price 8]]
        'red shoes' WITHPAYLOADS -> [:1 d secret [t red shoes g x s Bee n 10 v ad]]
        red WITHSCORES NOCONTENT SCORER BM25STD.NORM -> [:2 c 1 d 0.7..]
        hat WITHSCORES EXPLAINSCORE NOCONTENT -> [:1 a [.. [+..]]]
        shoes NOCONTENT FILTER n 0 9 -> [:1 b]
        shoes NOCONTENT INKEYS 1 d -> [:1 d]
        shoe VERBATIM -> [:0]
        ant INFIELDS 1 t -> [:0]
        * LIMIT 1 0 -> -SEARCH_LIMIT_OVER The `offset`..
        * LIMIT 0 1000001 -> -SEARCH_LIMIT_OVER LIMIT exceeds maximum of 1000000
        * SORTBY other -> -SEARCH_PROP_NOT_FOUND Property `other` not loaded nor in schema
        * EXPLAINSCORE -> -..WITHSCORES
        * RETURN 2 t -> -SEARCH_PARSE_ARGS Bad arguments for RETURN: ..
        * PARAMS 4 a 1 a 2 -> -..Duplicate parameter `a`
        * DIALECT 5 -> -..DIALECT requires..
        * what -> -SEARCH_ARG_UNRECOGNIZED Unknown argument `what` at position 1 for <main>",
    );
}

#[test]
fn vectors() {
    World::shop().check(
        Search,
        "'*=>[KNN 1 @v $x]' PARAMS 2 x ab -> [:1 a [__v_score 0 t hat v ab other 1]]
        '*=>[KNN 2 @v $x AS far]' PARAMS 2 x aa SORTBY far RETURN 2 v far -> [:2 c [far 0 v aa] a [far 1 v ab]]
        '*=>[KNN 2 @v $x AS far]' PARAMS 2 x aa SORTBY far LIMIT 1 5 NOCONTENT -> [:2 a]
        '*=>[KNN 4 @v $x]' PARAMS 2 x aa SCORER DOCSCORE NOCONTENT LIMIT 0 2 -> [:4 c a]
        '*=>[KNN 4 @v $x]' PARAMS 2 x ab NOCONTENT LIMIT 0 1 -> [:4 a]
        '*=>[KNN 3 @v $x]' PARAMS 2 x aa SORTBY n DESC NOCONTENT -> [:3 b c a]
        '@v:[VECTOR_RANGE 4 $x]=>{$YIELD_DISTANCE_AS: far}' PARAMS 2 x aa SORTBY far DESC LIMIT 0 1 RETURN 1 far -> [:3 b [far 4]]",
    );
}

#[test]
fn json() {
    let mut world = World::new(
        "ON JSON SCHEMA $.t AS t TEXT $.n AS n NUMERIC",
        &[r#"JSON.SET a $ '{"t":"red","n":2,"l":[1.5,true,null]}'"#],
    );
    world.check(
        Search,
        "red SORTBY n -> [:1 a [n 2 $ {'t':'red','n':2,'l':[1.5,true,null]}]]
        red RETURN 7 t $.l[*] $.l[1] AS yes $.none l -> [:1 a [t red $.l[*] 1.5 yes 1]]
        red RETURN 2 t $.l[*] DIALECT 3 -> [:1 a [t ['red'] $.l[*] [1.5,true,null]]]
        red DIALECT 4 -> [:1 a [$ [{..}]]]
        red FORMAT EXPAND -> -..RESP3",
    );
    world.is_resp3 = true;
    world.check(
        Search,
        "red RETURN 1 n WITHSCORES SCORER DOCSCORE -> {+attributes [] +format +STRING +results [{+id a +score ,1 +extra_attributes {n 2} +values []}] +total_results :1 +warning []}
        red FORMAT EXPAND -> ..+EXPAND..{$ [{t red n :2 l [,1.5 #true nil]}]}..",
    );
}

#[test]
fn highlights_and_summaries() {
    let writes = ["HSET a t 'One two Kings, three four five six king seven eight.' u 'King IV' w 'x y z'"];
    World::new("SCHEMA t TEXT u TEXT w TEXT", &writes).check(
        Search,
        "king HIGHLIGHT FIELDS 1 u -> [:1 a [t One two Kings, .. u <b>King</b> IV w x y z]]
        king RETURN 3 u AS name HIGHLIGHT TAGS ( ) -> [:1 a [name (King) IV]]
        king SUMMARIZE LEN 3 SEPARATOR | HIGHLIGHT TAGS ( ) -> [:1 a [t two (Kings), three|six (king) seven| u (King) | w x y z]]
        king SUMMARIZE FIELDS 2 t w FRAGS 1 LEN 2 SEPARATOR | -> [:1 a [t Kings| u King IV w x y]]
        king HIGHLIGHT FIELDS 1 none -> -..not in schema",
    );
    World::new("NOHL SCHEMA t TEXT", &[]).check(Search, "king SUMMARIZE -> -..Cannot use highlight..");
}

#[test]
fn a_text_in_another_encoding_is_marked() {
    World::new("SCHEMA t TEXT", &[r#"HSET a t "caf\xe9 needle""#])
        .check(Search, "needle HIGHLIGHT TAGS ( ) -> [:1 a [t caf.. (needle)]]");
}

#[test]
fn json_texts_are_marked_in_all_dialects() {
    let mut world =
        World::new("ON JSON SCHEMA $.t AS t TEXT", &[r#"JSON.SET a $ '{"t":"old\nking \u0001"}'"#]);
    world.check(
        Search,
        r#"king RETURN 1 t HIGHLIGHT TAGS ( '"' DIALECT 3 -> [:1 a [t ['old\\n(king\\' \\u0001']]]"#,
    );
    world.is_resp3 = true;
    world.check(Search, "king RETURN 1 t HIGHLIGHT TAGS ( ) FORMAT EXPAND -> ..{t [old..(king)..]}..");
}

#[test]
fn the_words_of_a_phrase_are_marked_everywhere_as_in_redis() {
    World::new("SCHEMA t TEXT u TEXT", &["HSET a t 'y z' u 'x y'"])
        .check(Search, r#"'"x y"' HIGHLIGHT TAGS ( ) -> [:1 a [t (y) z u (x) (y)]]"#);
}

#[test]
fn marks_use_the_language_of_the_document() {
    let world = World::new(
        "LANGUAGE_FIELD l SCHEMA t TEXT",
        &["HSET a t Kinder l german", "HSET b t 'kinder kinds'"],
    );
    world.check(Search, "kind RETURN 1 t HIGHLIGHT TAGS ( ) -> [:2 a [t (Kinder)] b [t kinder (kinds)]]");
    world.check(crate::Kind::Aggregate, "kind APPLY matched_terms() AS m -> [:2 [m [kinder]] [m [kinds]]]");
    World::new("SCHEMA t TEXT", &["HSET a t walking"])
        .check(Search, "walk LANGUAGE german HIGHLIGHT TAGS ( ) -> [:1 a [t (walking)]]");
}
