//! Cases for definitions, values, the syntax and the scores.

use super::*;
use crate::{Cell, edit_distance, fuzz_definition, fuzz_graph, fuzz_query};

const DEFINITION: &str = "ON JSON PREFIX 2 a b FILTER @n>1 LANGUAGE German SCORE 0.5 STOPWORDS 1 Der TEMPORARY 9 NOHL \
    SCHEMA $.t AS t TEXT NOSTEM WEIGHT 2 PHONETIC dm:en SORTABLE UNF weight NUMERIC a TAG SEPARATOR | SORTABLE \
    CASESENSITIVE s GEOSHAPE v VECTOR SVS-VAMANA 10 TYPE FLOAT16 DIM 2 DISTANCE_METRIC IP COMPRESSION LVQ8 \
    GRAPH_MAX_DEGREE 40 INDEXMISSING";

const QUERIES: &str = r#"12 <- shoe
    1 <- "red shoes"
    2 <- 'shoe of blue'
    13 <- red shoes | größe
    1 <- @t:red brown
    12 <- @t|u:(brown | blue)
    2 <- -red shoe
    3 <- e\-mail
    3 <- covid-19
    124 <- -covid-19
    <- @u:john.19
    <- the
    <- s*
    12 <- sh* *oe*
    3 <- w'gr?ß?'
    1 <- %%rod%% *oes
    23 <- @u:jon
    2 <- @u:(jon)=>{$phonetic: false}
    1 <- (shoes red)=>{$slop: 0}
    <- (shoes red)=>{$inorder: true;}
    4 <- @t:""
    1 <- @a:{ new york }
    12 <- @a:{New\ York | a\@b\.c}
    2 <- @a:{"a@b.c"} @a:{*\.c} @a:{w'a?b*'}
    1 <- @a:{$p} @n:[$p]
    2 <- @n:[-inf (-$p]
    13 <- @n>=0
    234 <- @n!=1
    34 <- ismissing(@a)
    INDEXMISSING <- ismissing(@n)
    INDEXEMPTY <- @a:{""}
    Unknown field at offset 4 near x <- red @x:y
    Expected a TAG field <- @n:{1}
    No such parameter `q` <- $q
    Invalid attribute <- red=>{$size: 1}
    Syntax error <- @a:(@n:[0 1])
    Syntax error <- @a:{}
    Syntax error <- (red
    Syntax error <- red |"#;

fn shop() -> Index {
    let documents = [
        "t=Red shoes;u=Brown;a=New York, 1;n=1",
        "t=A shoe in blue;u=Jon;a=a@b.c;n=-2.5",
        r"t=GRÖßE e\-mail covid-19;u=John;n=-0",
        "t=",
    ];
    index("SCHEMA t TEXT INDEXEMPTY SORTABLE u TEXT PHONETIC dm:en a TAG INDEXMISSING n NUMERIC", &documents)
}

#[test]
fn definitions_are_checked() {
    assert_eq!(Definition::parse(&words(DEFINITION)).unwrap().fields.len(), 5);
    for (line, expected) in [
        ("ON HASH", "No schema found"),
        ("SCHEMA", "Fields arguments are missing"),
        ("PREFIX 9 a SCHEMA t TEXT", "Bad arguments for PREFIX"),
        ("LANGUAGE klingon SCHEMA t TEXT", "Invalid language"),
        ("LANGUAGE Chinese SCHEMA t TEXT", "Invalid language: Shoal cannot split Chinese text into words"),
        ("SCHEMA t TEXT t TAG", "Duplicate field in schema - t"),
        ("SCHEMA t WORDS", "Invalid field type for field `t`"),
        ("SCHEMA v VECTOR FLAT 4 TYPE INT8 DIM 2", "without specifying DISTANCE_METRIC"),
        ("SCHEMA v VECTOR FLAT 2 M 2", "Bad arguments for algorithm FLAT: M"),
    ] {
        assert!(Definition::parse(&words(line)).unwrap_err().to_string().contains(expected), "{line}");
    }
}

#[test]
fn options_of_other_servers_become_stored_options() {
    for (line, stored) in [
        ("NOSCOREIDX MINSTEMSIZE 4 PUNCTUATION ., NOOFFSETS WITHOFFSETS SCHEMA t TEXT", "SCHEMA t TEXT"),
        ("NOSTOPWORDS NOSTEM SCHEMA t TEXT NOSUFFIXTRIE n TAG", "STOPWORDS 0 SCHEMA t TEXT NOSTEM n TAG"),
        ("LANGUAGE Malay SCHEMA t TEXT", "LANGUAGE indonesian SCHEMA t TEXT"),
        ("LANGUAGE tagalog SCHEMA t TEXT", "SCHEMA t TEXT NOSTEM"),
        (
            "SCHEMA v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2 SORTABLE sortable TAG",
            "SCHEMA v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2 sortable TAG",
        ),
    ] {
        assert_eq!(Definition::parse(&words(line)).unwrap(), Definition::parse(&words(stored)).unwrap());
    }
}

#[test]
fn parameters_can_be_empty_tags_or_parts_of_one() {
    check(&shop(), &options(""), "<- @a:{$p}\n1 <- @a:{$p | 1}\nINDEXEMPTY <- @a:{$p | \"\"}");
    check(&shop(), &options("new"), "1 <- @a:{ $p york }\n<- @a:{$p $p}");
    let later =
        "1 <- @a:{new $p}\n1 <- @a:{none | new $p }\n<- @a:{new $p city}\nNo such parameter <- @a:{new $q}";
    check(&shop(), &options("york"), later);
    check(&shop(), &options("yo"), "1 <- @a:{new $p*}");
    check(
        &index("SCHEMA a TAG", &["a=bora bora", "a=bora"]),
        &options("Bora"),
        "1 <- @a:{$p $p}\n2 <- @a:{$p }",
    );
}

#[test]
fn a_path_needs_no_dot_and_a_vector_needs_elements() {
    let schema = "ON JSON SCHEMA $a AS a TAG $.v AS v VECTOR FLAT 6 TYPE INT8 DIM 1 DISTANCE_METRIC L2";
    let index = index(schema, &[r#"{"a":"x","v":[1]}"#, r#"{"a":"x","v":[]}"#]);
    check(&index, &options(""), "1 <- @a:{x}");
}

#[test]
fn the_dialects_have_their_syntax() {
    check(&shop(), &options("1"), QUERIES);
    check(
        &shop(),
        &QueryOptions::default(),
        r#"<- @t:red brown
           234 <- -red shoe
           1 <- @t:red|jon
           13 <- red shoes | größe
           1 <- größe | "red" shoes
           23 <- ((@n:[0 0])| (@a:{a\@b\.c})) -(@n:[1 1])
           <- @x:red
           Syntax error <- (*)
           Syntax error <- $p"#,
    );
    let numeric_filters = vec![["n", "(0", "inf"].map(Vec::from)];
    check(&shop(), &QueryOptions { numeric_filters, ..options("") }, "1 <- shoe");
    check(&shop(), &QueryOptions { in_keys: Some(vec![b"2".into()]), ..options("") }, "2 <- shoe");
    check(&shop(), &QueryOptions { is_verbatim: true, ..options("") }, "2 <- shoe");
    check(&shop(), &QueryOptions { in_fields: Some(vec!["u".into()]), ..options("") }, "1 <- shoe|brown");
}

#[test]
fn unicode_punctuation_separates_words() {
    let documents = ["t=“Red”\u{a0}shoes—¿qué?", "t=I don’t go, it’s l’homme", "t=東京。大阪 🐍 5€"];
    let index = index("SCHEMA t TEXT", &documents);
    let cases = "1 <- red shoe qué
        1 <- “Red”\u{a0}shoes—¿qué
        1 <- \"red shoes\" — “re*
        2 <- don't don’t don\\’t it’s
        2 <- \"i don’t go\"
        2 <- (i don’t go)=>{$slop: 0}
        2 <- l’h* *on’t don’* %l’home%
        <- do’*
        13 <- -don’t
        3 <- 大阪\u{3000}東京 🐍 5€";
    check(&index, &QueryOptions::default(), cases);
    check(&index, &options("it’s"), &format!("{cases}\n2 <- $p w'l’h?m*' w'*’homme'"));
    let query = parse(&index, "red shoe", &options("")).unwrap();
    assert_eq!(query.marks_in(None, index.definition(), 0, &documents[0][2..]), [3..6, 11..16]);
}

#[test]
fn escaped_punctuation_also_finds_the_words_in_a_row() {
    let documents = [
        r"t=red t\-shirt",
        "t=Red T-Shirt",
        "t=shirt t red",
        r"t=jo@a.org state-of-the-art C:\dir c++ l’an-2",
    ];
    let index = index("SCHEMA t TEXT u TEXT", &documents);
    let cases = r#"12 <- t\-shirt
        12 <- @t:(T\-shirt red)
        <- @u:t\-shirt
        34 <- -t\-shirt
        12 <- "red t\-shirt"
        <- "t\-shirt red"
        12 <- (red t\-shirt)=>{$slop: 0; $inorder: true}
        12 <- t\-sh* *t\-shirt *t\-shi* %t\-shirts%
        2 <- red\ t\-shirt
        4 <- jo\@a\.org state\-of\-the\-art C\:\\dir c\+\+ l’an\-2
        <- \-
        <- of\-the"#;
    check(&index, &QueryOptions::default(), cases);
    check(&index, &options("t-shirt"), &format!("{cases}\n12 <- $p $p*"));
    let query = parse(&index, r"t\-shirt", &QueryOptions { is_verbatim: true, ..options("") }).unwrap();
    assert_eq!(
        query.explain(index.definition()),
        "UNION {\n  t-shirt\n  EXACT {\n    t\n    shirt\n  }\n}\n"
    );
    assert_eq!(query.marks_in(None, index.definition(), 0, r"T-Shirt t\-shirt"), [0..1, 2..7, 8..16]);
    assert!(
        parse(&index, &r"x\-".repeat(70_000), &options("")).is_err_and(|error| error.contains("clauses"))
    );
}

#[test]
fn a_tag_is_found_with_and_without_its_escapes() {
    let index = index("SCHEMA g TAG", &["g=a-b", r"g=a\-b", r"g=domain\bob", "g=$p"]);
    check(&index, &options(r"a\-b"), "12 <- @g:{$p}\n34 <- -@g:{$p}\n12 <- @g:{$p*}");
    check(&index, &options("a-b"), "1 <- @g:{$p}\n3 <- @g:{\"DOMAIN\\bob\"}\n3 <- @g:{domain\\\\bob}");
    check(&index, &QueryOptions { dialect: 1, ..options("a-b") }, "Syntax error <- @g:{$p}");
    check(&index, &QueryOptions::default(), "4 <- @g:{$p}");
}

#[test]
fn a_symbol_does_not_hide_its_neighbour() {
    let index = index("SCHEMA t TEXT", &["t=Nike® 🌱plants 5€", "t=nike ❤\u{fe0f}plants"]);
    check(&index, &options(""), "12 <- nike plants\n1 <- nike®\n1 <- 🌱\n2 <- ❤\u{fe0f}\n1 <- \"5 €\"");
}

#[test]
fn words_in_another_encoding_stay_different() {
    let mut index = index("SCHEMA t TEXT", &[]);
    index.update(&hash_entry(b"1", &[("t", b"\xea\xee\xf2")]), 0, 1);
    check(&index, &options(b"\xea\xee\xf2"), "1 <- $p");
    check(&index, &options(b"\xe4\xee\xec"), "<- $p");
}

#[test]
fn a_minus_excludes_after_any_space_but_not_before_a_number() {
    let index = index("SCHEMA t TEXT", &["t=red shoe -20", "t=red 5"]);
    check(
        &index,
        &options(""),
        "2 <- red\u{3000}-shoe\n2 <- red\u{a0}-shoe\n1 <- red -20\n2 <- red -\\20\n2 <- red -(20)",
    );
}

#[test]
fn a_phrase_is_not_a_gap_between_its_neighbours() {
    let index = index("SCHEMA t TEXT", &["t=best new york hotel", "t=best new york city hotel"]);
    check(
        &index,
        &options(""),
        "1 <- (best \"new york\" hotel)=>{$slop:0}\n12 <- (best \"new york\" hotel)=>{$slop:1}",
    );
}

#[test]
fn a_synonym_of_several_words_is_not_a_gap() {
    let texts = [
        "t=cheap new york hotel",
        "t=cheap nyc hotel",
        "t=cheap new york city hotel",
        "t=cheap old nyc hotel",
    ];
    let synonyms = Synonyms::from_iter(["nyc", "new york"].map(|term| (term.into(), vec![("1".into(), 0)])));
    let index = index("SCHEMA t TEXT", &texts);
    let options = options("");
    for text in ["cheap new york hotel", "cheap nyc hotel", "cheap (\"new york\"|paris|nyc) hotel"] {
        for (slop, expected) in [(0, "12"), (1, "1234")] {
            let text = format!("({text})=>{{$slop:{slop}}}");
            let query = Query::parse(text.as_bytes(), index.definition(), &synonyms, &options).unwrap();
            let found = hits(&index, &query, &Scope::default(), Scores::Local);
            assert_eq!(found.into_keys().collect::<String>(), expected, "{text}");
        }
    }
}

#[test]
fn unions_in_which_only_a_phrase_matches_have_one_reading() {
    let text = format!("({} z)=>{{$slop:0}}", "(\"x y\"|w) ".repeat(40));
    let index = index("SCHEMA t TEXT", &[&format!("t=x y {}z", "q ".repeat(100)), "t=w"]);
    check(&index, &options(""), &format!(" <- {text}"));
}

#[test]
fn an_added_field_can_have_the_name_of_an_option() {
    let names = "noindex SORTABLE unf nostem weight phonetic separator casesensitive indexempty indexmissing withsuffixtrie flat as tag _FIELD";
    for first in
        ["TEXT", "TAG SORTABLE", "NUMERIC", "GEOSHAPE", "VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"]
    {
        let old = crate::Definition::parse(&words(&format!("SCHEMA t {first}"))).unwrap();
        for added in names.split(' ').flat_map(|name| [format!("{name} TAG"), format!("{name} AS x TEXT")]) {
            let new = old.with_fields(&words(&added)).unwrap();
            let written = new.words();
            let written = Vec::from_iter(written.iter().map(Vec::as_slice));
            assert_eq!(crate::Definition::parse(&written).ok().as_ref(), Some(&new), "{first} {added}");
            assert_eq!(old.with_fields(&written[old.words().len()..]).ok(), Some(new), "{first} {added}");
        }
    }
}

#[test]
fn forms_of_a_letter_are_equal() {
    for forms in [
        ["straße", "STRASSE", "STRAẞE"],
        ["café", "cafe\u{301}", "CAFÉ"],
        ["izmir", "İzmir", "i\u{307}zmir"],
        ["οδός", "ΟΔΌΣ", "οδόσ"],
        ["fin", "ﬁn", "FIN"],
    ] {
        let documents = forms.map(|form| format!("t={form};a={form};c={form}"));
        let index = index(
            "SCHEMA t TEXT NOSTEM SORTABLE a TAG c TAG CASESENSITIVE",
            &documents.each_ref().map(String::as_str),
        );
        for (key, form) in (1..).zip(forms) {
            check(&index, &options(form), &format!("123 <- $p $p* @a:{{$p}}\n{key} <- @c:{{$p}}"));
        }
        assert_eq!(index.column(0, 0), Cell::Text(forms[0].as_bytes()));
    }
}

#[test]
fn queries_have_limits() {
    let nested = |depth| format!("{}red{}", "(zz|red ".repeat(depth), ")".repeat(depth));
    check(&shop(), &options(""), &format!("1 <- {}\nnested deeper <- {}", nested(127), nested(128)));
    let index = shop();
    let budget = &mut Budget::unlimited();
    for max_expansions in [1, 2] {
        let query = parse(&index, "sh*", &QueryOptions { max_expansions, ..options("") }).unwrap();
        let searched = index.reader(&Scope::default(), budget).unwrap().search(
            &query,
            Scores::Local,
            budget,
            &mut |_| {},
        );
        assert_eq!(searched.unwrap().has_cut_expansion, max_expansions == 1);
    }
}

#[test]
fn all_work_of_the_parser_has_a_limit() {
    let options = options("x".repeat(1 << 19));
    for (text, expected) in [
        (format!("@t{}:red", "|u".repeat(70_000)), "clauses"),
        ("shoes ".repeat(20_000), "clauses"),
        ("$p $p @a:{$p}".into(), "in parameters exceed"),
    ] {
        assert!(parse(&shop(), &text, &options).is_err_and(|error| error.contains(expected)), "{expected}");
    }
    let spaces = " ".repeat(500_000);
    check(&shop(), &options, &format!("1 <- {}red{spaces}|{spaces}red", "-".repeat(126)));
    check(&shop(), &options, &format!("1 <- {}", "@u:brown @n>0 -@t:brown ".repeat(40)));
}

#[test]
fn long_queries_work_with_many_synonyms() {
    let pairs = (0..20_000).map(|number| (format!("w{number}"), vec![((number / 2).to_string(), 0)]));
    let synonyms = Synonyms::from_iter(pairs);
    let index = index("SCHEMA t TEXT", &["t=w1", "t=w2"]);
    let query = Query::parse(&b"w0 ".repeat(1000), index.definition(), &synonyms, &options("")).unwrap();
    assert_eq!(hits(&index, &query, &Scope::default(), Scores::Local).into_keys().collect::<String>(), "1");
}

#[test]
fn queries_and_fields_are_shown() {
    let index = shop();
    let budget = &mut Budget::unlimited();
    let query = parse(&index, "shoe -@t:\"red\" @n:[0 (9]", &options("")).unwrap();
    let expected = "INTERSECT {\n  UNION {\n    shoe\n    @u:<X(expanded)\n    +shoe(expanded)\n  }\n  NOT{\n    \
                    @t:red\n  }\n  NUMERIC {0.000000 <= @n < 9.000000}\n}\n";
    assert_eq!(query.explain(index.definition()), expected);
    assert_eq!(query.words(), ["shoe", "red"]);
    assert_eq!(query.marks_in(None, index.definition(), 0, "Red Shoes, shoe"), [4..9, 11..15]);
    let reader =
        index.reader(&Scope { skipped_keys: vec![b"2".into()], ..Scope::default() }, budget).unwrap();
    assert_eq!(reader.tag_values(2, budget).unwrap(), [&b"1"[..], b"new york"]);
    assert_eq!(reader.similar_terms("Shoe", 1, budget).unwrap(), [("shoes".into(), 1)]);
    assert_eq!(
        [index.column(0, 0), index.column(3, 1), index.column(3, 3)],
        [Cell::Text(b"red shoes"), Cell::Number(-2.5), Cell::Missing]
    );
    assert_eq!(
        [2, 3, usize::MAX].map(|max| edit_distance("kitten", "sitting", max)),
        [None, Some(3), Some(3)]
    );
}

/// The numbers are those that the tests of redis-py expect for documents of these lengths.
#[test]
fn scores_equal_those_of_redis() {
    let best = |index: &Index, text, scorer: &str| {
        let options = QueryOptions { scorer: Some(scorer.into()), payload: Some(b"c".into()), ..options("") };
        search(index, text, &options).values().map(|hit| hit.0).fold(0.0, f64::max)
    };
    let two =
        index("SCHEMA t TEXT", &["t=the quick 2 3 4 5 6 7", "t=Quick quick 3 4 5 6 7 8 9 10 11 12 13 14"]);
    for (scorer, score) in [
        ("TFIDF", 1.0),
        ("TFIDF.DOCNORM", 1.0 / 7.0),
        ("BM25", 0.22471909420069797),
        ("DISMAX", 2.0),
        ("DOCSCORE", 1.0),
        ("HAMMING", 0.0),
    ] {
        assert_eq!(best(&two, "quick", scorer), score, "{scorer}");
    }
    assert_eq!(format!("{:.2}", best(&two, "quick", "BM25STD")), "0.23");
    let shoes =
        index("SCHEMA t TEXT", &["t=red shoes", "t=b shoes c d", "t=e f", "t=g h", "t=i shoes"].repeat(10));
    assert_eq!(
        format!("{:.12} {}", best(&shoes, "shoes", "BM25"), best(&shoes, "shoes", "TFIDF")),
        "0.657894719299 2"
    );
    assert_eq!(best(&index("SCHEMA t TEXT", &["t=foo baz", "t=foo bar"]), "foo ~bar", "TFIDF"), 3.0);
    let special = index("SCORE_FIELD s PAYLOAD_FIELD p SCHEMA t TEXT WEIGHT 5", &["t=x;s=0.5;p=a"]);
    assert_eq!(["TFIDF", "DOCSCORE", "HAMMING"].map(|scorer| best(&special, "*", scorer)), [0.1, 0.5, 0.5]);
}

#[test]
fn languages_and_synonyms_apply_to_their_documents() {
    let mut index =
        index("LANGUAGE_FIELD l SCHEMA t TEXT", &["t=Kinder baby;l=german", "t=Kinder baby", "t=child"]);
    check(&index, &options(""), "1 <- kind");
    put(&mut index, 1, "t=Kinder baby");
    check(&index, &options(""), "<- kind");
    let synonyms = Synonyms::from_iter(
        [("baby", 2), ("child", 0)].map(|(term, since)| (term.into(), vec![("g".into(), since)])),
    );
    let query = Query::parse(b"child", index.definition(), &synonyms, &options("")).unwrap();
    assert_eq!(hits(&index, &query, &Scope::default(), Scores::Local).into_keys().collect::<String>(), "23");
}

#[test]
fn a_synonym_can_have_several_words() {
    let texts =
        ["t=The Lord of the Rings", "t=lotr book", "t=red t-shirt", "t=red tee", "t=rings of a lord;u=tee"];
    let index = index("SCHEMA t TEXT u TEXT", &texts);
    let terms = [("the lord of the rings", "a"), ("lotr", "a"), ("t-shirt", "b"), ("tee", "b")];
    let synonyms = Synonyms::from_iter(terms.map(|(term, group)| (term.into(), vec![(group.into(), 0)])));
    for (text, expected) in [
        ("lotr", "12"),
        ("lord of the rings", "125"),
        ("lord of the rings book", "2"),
        ("\"lord of the rings\"", "1"),
        ("@t:tee", "34"),
        ("@u:tee", "5"),
        ("red t-shirt", "34"),
        ("red -tee", ""),
    ] {
        let query = Query::parse(text.as_bytes(), index.definition(), &synonyms, &options("")).unwrap();
        let found = hits(&index, &query, &Scope::default(), Scores::Local);
        assert_eq!(found.into_keys().collect::<String>(), expected, "{text}");
    }
}

#[test]
fn json_has_several_values_and_failures() {
    let documents = [
        r#"{"t":["red","shoe"],"a":[true,"x,y"],"n":[1,null,9]}"#,
        r#"{"t":"red shoe","n":null}"#,
        r#"{"n":"1"}"#,
        r#"{"t":{}}"#,
    ];
    let mut index = index("ON JSON SCHEMA $.t AS t TEXT $.a[*] AS a TAG $.n AS n NUMERIC", &documents);
    check(
        &index,
        &options(""),
        "12 <- red shoe\n2 <- 'red shoe'\n1 <- @a:{true} @a:{x\\,y} @n>8 @n<2\n<- @n:[2 8]",
    );
    let facts = |index: &Index| index.reader(&Scope::default(), &mut Budget::unlimited()).unwrap().facts();
    assert_eq!((&facts(&index).failed[0].key[..], facts(&index).field_failures), (&b"4"[..], vec![1, 0, 1]));
    index.extend(index.definition().with_fields(&words("$.u AS u TEXT")).unwrap().into());
    put(&mut index, 3, r#"{"u":"red"}"#);
    index.remove(b"4");
    check(&index, &options(""), "3 <- @u:red");
    assert_eq!((facts(&index).failures, facts(&index).failed_documents), (2, 0));
}

#[test]
fn expired_fields_are_left_out() {
    let fixture =
        Fixture::after(&["HSET 1 t red n bad", "HPEXPIRE 1 5 FIELDS 1 n", "HPEXPIRE 1 9 FIELDS 1 t"]);
    let mut index = index("SCHEMA t TEXT n NUMERIC", &[]);
    for (after_ms, cases) in [(0, "<- *"), (5, "1 <- red"), (9, "1 <- -red")] {
        let now_ms = Fixture::START_MS + after_ms;
        assert_eq!(
            (index.next_due_key(now_ms - 1), index.next_due_key(now_ms).is_some()),
            (None, after_ms > 0)
        );
        fixture.keyspace.database(0).for_each_visible(|entry| _ = index.update(entry, now_ms, 0));
        check(&index, &options(""), cases);
    }
    assert_eq!(index.next_due_key(u64::MAX), None);
}

#[test]
fn shapes_respect_holes_and_borders() {
    let frame = "POLYGON((0 0,9 0,9 9,0 9,0 0), (3 3,6 3,6 6,3 6,3 3))";
    let shapes = [
        "s=POINT(1 1)",
        "s=POINT (4 4)",
        "s=POINT(0 5)",
        "s=POLYGON((0 0,2 0,0 2,0 0))",
        "s=POLYGON((3 3,6 3,6 6,3 6,3 3))",
        "s=POLYGON((1 1,8 1,8 8,1 8,1 1))",
        "s=POLYGON((-99 -1,99 -1,0 99))",
        &format!("s={frame}"),
        "s=POLYGON((1 1))",
    ];
    let cases =
        "148 <- @s:[WITHIN $p]\n78 <- @s:[CONTAINS $p]\n1345678 <- @s:[INTERSECTS $p]\n2 <- @s:[disjoint $p]";
    let mut index = index("SCHEMA s GEOSHAPE FLAT", &shapes);
    check(&index, &options(frame), cases);
    // Now the shapes are rare, so their keys give the candidates.
    (10..60).for_each(|key| put(&mut index, key, "other=1"));
    check(&index, &options(frame), cases);
}

#[test]
fn spherical_edges_are_great_circles() {
    // Each polygon has a point inside, one on its border, and one outside.
    for (ring, points) in [
        ("-40 50,40 50,40 60,-40 60", ["0 65", "40 55", "0 52"]),
        ("170 -9,-170 -9,-170 9,170 9", ["-180 0", "-170 1", "0 0"]),
        ("170 0,170 9,180 9,180 0", ["175 1", "-180 9", "-179 1"]),
        ("0 80,120 80,-120 80", ["33 90", "120 80", "60 81"]),
        ("0 -80,90 -80,0 -90", ["45 -89", "77 -90", "-135 -89"]),
        ("-120 -9,0 -9,120 -9,120 9,0 9,-120 9", ["90 0", "120 0", "180 0"]),
        (
            "13 52,13.000001 52,13 52.000001",
            ["13.0000002 52.0000002", "13 52.0000005", "13.000001 52.000001"],
        ),
    ] {
        let polygon = format!("POLYGON(({ring}))");
        let points = points.map(|point| format!("s=POINT({point})"));
        let mut index = index("SCHEMA s GEOSHAPE", &points.each_ref().map(String::as_str));
        put(&mut index, 4, &format!("s={polygon}"));
        (10..60).for_each(|key| put(&mut index, key, "other=1"));
        check(
            &index,
            &options(polygon),
            "14 <- @s:[WITHIN $p]\n124 <- @s:[INTERSECTS $p]\n3 <- @s:[DISJOINT $p]",
        );
        check(&index, &options(&points[0][2..]), "14 <- @s:[CONTAINS $p]");
    }
    let index = index("SCHEMA s GEOSHAPE", &["s=POLYGON((179 -50,-179 -50,180 50))"]);
    check(&index, &options("POLYGON((-50 -1,-50 1,50 0))"), "1 <- @s:[DISJOINT $p]");
    check(&index, &options("POLYGON((0 0,180 0,9 9))"), "invalid WKT <- @s:[WITHIN $p]");
}

/// The gnomonic projection maps great circles to straight lines, so it keeps all relations.
#[test]
fn spherical_shapes_relate_like_their_projections() {
    for mut rng in seeds(4) {
        let mut triangle = || {
            let size = rng.i32(1..6);
            let corners = [(); 3].map(|()| [(); 2].map(|()| f64::from(rng.i32(-size..=size))));
            let around_pole = |[x, y]: [f64; 2]| [y.atan2(x), 9_f64.atan2(x.hypot(y))].map(f64::to_degrees);
            [corners, corners.map(around_pole)]
                .map(|ring| format!("POLYGON(({}))", ring.map(|[x, y]| format!("{x} {y}")).join(",")))
        };
        let shapes: Vec<_> = (0..40).map(|_| triangle()).collect();
        let mut index = index("SCHEMA f GEOSHAPE FLAT s GEOSHAPE", &[]);
        (0..)
            .zip(&shapes)
            .for_each(|(key, [flat, round])| put(&mut index, key, &format!("f={flat};s={round}")));
        for [flat, round] in &shapes {
            for relation in ["WITHIN", "INTERSECTS"] {
                let find = |field, shape| {
                    let query = parse(&index, &format!("@{field}:[{relation} $p]"), &options(shape)).ok()?;
                    Some(hits(&index, &query, &Scope::default(), Scores::Local))
                };
                assert_eq!(find("f", flat), find("s", round), "{relation} {flat}");
            }
        }
    }
}

#[test]
fn damaged_inputs_cause_no_panic() {
    let mut queries: Vec<_> = QUERIES.lines().map(|line| line.split_once("<- ").unwrap().1).collect();
    queries.extend([
        "(@g:[1 2 3 km])=>[KNN 2 @v $p AS d]",
        "@s:[WITHIN $p]\nPOLYGON((0 0,5 0,0 5),(1 1,2 1,1 2))",
        "$p\nschöne\\ä gnocchi",
    ]);
    for mut rng in seeds(1) {
        for round in 0..600 {
            let mut query = [pick(&mut rng, &queries), pick(&mut rng, &queries)].join(" ").into_bytes();
            let mut definition = words(DEFINITION);
            for _ in 0..round % 3 {
                let at = rng.usize(..query.len());
                let other = rng.usize(..definition.len());
                query[at] = if rng.bool() { rng.u8(..) } else { pick(&mut rng, &query) };
                definition[other] = pick(&mut rng, &definition);
            }
            fuzz_query(&query);
            fuzz_definition(&definition.join(&b' '));
            if round % 30 == 0 {
                fuzz_graph(&(0..round / 10).map(|_| rng.u8(..24)).collect::<Vec<_>>());
            }
        }
    }
}

#[test]
fn places_at_longitude_180_are_found_from_both_sides() {
    let documents = [&["g=180,0", "g=-180,0", "g=179.9,0", "g=-179.9,0"][..], &["g=10,10"; 300]].concat();
    check(
        &index("SCHEMA g GEO", &documents),
        &options(""),
        "1234 <- @g:[179.9 0 80 km]\n1234 <- @g:[180 0 80 km]",
    );
}

#[test]
fn a_large_field_is_read_again_only_after_its_change() {
    let tags = Vec::from_iter((0..3000).map(|number| format!("t{number}")));
    let mut hashes = index("SCHEMA a TAG n NUMERIC", &[]);
    let text = tags.join(",");
    let [first_ns, second_ns] =
        [b"1", b"2"].map(|n| hashes.update(&hash_entry(b"1", &[("a", text.as_bytes()), ("n", n)]), 0, 1));
    assert!(second_ns * 100 < first_ns, "{first_ns} {second_ns}");
    check(&hashes, &options(""), "1 <- @a:{t7} @n:[2]");
    let document = format!(r#"{{"a":{tags:?}}}"#);
    let mut documents = index("ON JSON SCHEMA $.a AS a TAG", &[&document]);
    put(&mut documents, 1, &document.replace("t2000", "other"));
    check(&documents, &options(""), "1 <- @a:{other} -@a:{t2000}");
}

#[test]
fn a_changed_document_gets_new_synonyms_and_keeps_its_place() {
    let synonyms = Synonyms::from_iter(["baby", "child"].map(|term| (term.into(), vec![("g".into(), 5)])));
    // Scans and expired fields pass the stamp 0.
    for stamp in [9, 0] {
        let mut index = index("SCHEMA t TEXT", &["t=baby"; 3]);
        index.renew_stamps_before(5);
        index.update(&hash_entry(b"2", &[("t", b"baby")]), 0, stamp);
        assert_eq!([0, 1, 2].map(|id| index.arrival(id)), [1, 2, 3]);
        let query = Query::parse(b"child", index.definition(), &synonyms, &options("")).unwrap();
        assert!(hits(&index, &query, &Scope::default(), Scores::Local).into_keys().eq(["2"]));
    }
}

#[test]
fn large_polygons_do_not_compare_all_pairs_of_edges() {
    use crate::fields::shape::{Relation, Shape};
    for is_flat in [true, false] {
        let circle = |center: f64, radius: f64| {
            let points = (0..2000).map(|step| (f64::from(step) * 0.18).to_radians().sin_cos());
            let points = points.map(|(x, y)| format!("{} {}", center + radius * x, radius * y));
            Shape::parse(format!("POLYGON(({}))", Vec::from_iter(points).join(",")).as_bytes(), is_flat)
                .unwrap()
        };
        for (center, radius, is_within) in
            [(0.0, 9.0, true), (0.0, 5.0, true), (4.1, 9.0, false), (0.0, 4.0, false)]
        {
            let own = circle(0.0, 5.0);
            let other = circle(center, radius);
            let relates = |relation| own.relates(relation, &other, &mut Budget::of_ns(80_000_000)).unwrap();
            assert_eq!([Relation::Within, Relation::Intersects].map(relates), [is_within, true]);
        }
    }
}
