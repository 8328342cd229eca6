//! A gap in the results is an error, or a warning if the settings allow it.

use super::{World, assert_fits};
use crate::Kind::{Aggregate, Hybrid, Search};
use crate::Need;
use shoal_index::Budget;

#[test]
fn unfinished_scans_and_cut_expansions() {
    let mut world = World::new("SCHEMA t TEXT", &["HSET a t 'abc abd abe'"]);
    world.is_resp3 = true;
    world.settings.max_expansions = 2;
    world.check(Search, "ab* -> -..search-max-prefix-expansions..");
    world.condition.scanned = Some(0.25);
    world.check(Search, "* -> -..still being built (25 %)..");
    world.settings.allows_partial = true;
    world.check(
        Search,
        "ab* -> ..:1 +warning [+Max prefix expansions limit was reached +The index is still..",
    );
}

#[test]
fn timeouts() {
    let mut world = World::shop();
    let plan = world.plan(Search, "* TIMEOUT 3", true).unwrap();
    assert_eq!(plan.timeout_ms(), 3);
    let usual = format!("* TIMEOUT {}", world.settings.timeout_ms);
    for (line, expected) in [(usual.as_str(), true), ("* TIMEOUT 0", false), ("*", false)] {
        assert_eq!(world.plan(Search, line, true).unwrap().has_own_timeout(), expected, "{line}");
    }
    assert_fits(
        &world.task(plan.question().unwrap()).unwrap().time_out().unwrap_err().to_string(),
        "..search-timeout..",
    );
    world.is_resp3 = true;
    world.settings.allows_partial = true;
    for total in [0, 4] {
        let mut plan = world.plan(Search, "*", true).unwrap();
        let mut task = world.task(plan.question().unwrap()).unwrap();
        if total > 0 {
            assert_eq!(task.compute(&world.whole, &mut Budget::unlimited()).unwrap(), Need::Documents);
        }
        task.time_out().unwrap();
        plan.take(vec![world.complete(task, &world.whole, 1).unwrap()]).unwrap();
        let expected = format!("..:{total} +warning [+Timeout limit was reached]}}");
        assert_fits(&world.show(|reply| plan.finish(0, reply)), &expected);
    }
}

#[test]
fn hybrid_warns_of_its_own_timeout() {
    let world = World::shop();
    for (options, expected) in [
        ("TIMEOUT 1", "..+warnings [+Timeout limit was reached (SEARCH)].."),
        ("TIMEOUT 1 WITHCURSOR", "-SEARCH_TIMEOUT.."),
        ("", "-SEARCH_TIMEOUT.."),
    ] {
        let reply = world.show(|reply| {
            let mut plan = world.plan(Hybrid, &format!("SEARCH red VSIM @v aa {options}"), true)?;
            let mut task = world.task(plan.question().unwrap())?;
            task.time_out()?;
            plan.take(vec![world.complete(task, &world.whole, 1)?])?;
            plan.finish(0, reply)
        });
        assert_fits(&reply, expected);
    }
}

#[test]
fn only_kept_rows_count_for_the_memory() {
    let mut world = World::new("SCHEMA t TAG", &[]);
    (0..100).for_each(|number| world.write(&format!("HSET {number} t {number:0200}"), number % 3));
    world.settings.memory_max_bytes = 8000;
    world.check(
        Aggregate,
        "* LOAD * -> -..more than 8000 bytes..
        * GROUPBY 0 REDUCE TOLIST 1 @t -> -..more than 8000 bytes..
        * SORTBY 2 @t DESC MAX 1 -> [:100 [t ..099]]
        * FILTER @t==5 -> [:1 [t ..05]]
        * GROUPBY 0 REDUCE SUM 1 @t AS x -> [:1 [x 4950]]",
    );
    let doubling = r#"APPLY 'format("%s%s",@t,@t)' AS t "#.repeat(60);
    world.check(Aggregate, &format!("* LIMIT 0 1 {doubling} -> -..more than 8000 bytes.."));
}

#[test]
fn expired_fields_are_hidden() {
    let mut world = World::shop();
    world.write("HPEXPIRE a 10 FIELDS 1 other", 0);
    world.store.now_ms += 11;
    world.check(Search, "hat -> [:1 a [t hat v ab]]\n hat RETURN 1 other -> [:1 a []]");
}

#[test]
fn a_cursor_continues_after_a_timeout_in_its_loading() {
    let mut world = World::new("SCHEMA t TAG", &[]);
    (0..1002).for_each(|number| world.write(&format!("HSET {number} t {number}"), 0));
    world.settings.allows_partial = true;
    let mut plan = world.plan(Aggregate, "* LOAD 1 t WITHCURSOR", true).unwrap();
    let mut task = world.task(plan.question().unwrap()).unwrap();
    assert_eq!(task.compute(&world.whole, &mut Budget::unlimited()).unwrap(), Need::Documents);
    task.time_out().unwrap();
    plan.take(vec![world.complete(task, &world.whole, 1).unwrap()]).unwrap();
    let first = world.show(|reply| plan.finish(0, reply));
    assert_fits(&first, "[[:1002 [t 0] .. [t 999]] :..");
    let id = first.rsplit(':').next().unwrap().trim_end_matches(']').parse().unwrap();
    let second = world.show(|reply| {
        let mut plan = world.cursors.read(b"index", id, None, 0, reply)?.unwrap();
        assert_eq!(world.cursors.expire(u64::MAX), 0, "a cursor is not idle while its read waits");
        plan.take(vec![world.complete(world.task(plan.question().unwrap())?, &world.whole, 1)?])?;
        plan.finish(0, reply)
    });
    assert_eq!(second, "[[:1002 [t 1000] [t 1001]] :0]");
}
