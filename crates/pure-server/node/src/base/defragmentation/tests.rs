//! Tests of the beginning, the pace and the end of defragmentation.

use crate::testing::Fixture;

const MIB: u64 = 1 << 20;

/// A node with keys. Its allocator wants to move every block.
fn node(used_mib: u64, active_mib: u64) -> Fixture {
    let mut fixture = Fixture::new();
    (0..2000).for_each(|number| drop(fixture.run(&format!("SET key:{number} value"))));
    fixture.host.stopwatch_step_us = 300;
    set_memory(&mut fixture, used_mib, active_mib);
    fixture.advance_ms(1000);
    fixture
}

fn set_memory(fixture: &mut Fixture, used_mib: u64, active_mib: u64) {
    fixture.host.facts.used_memory_bytes = used_mib * MIB;
    fixture.host.facts.allocator_active_bytes = active_mib * MIB;
}

fn field(fixture: &mut Fixture, name: &str) -> u64 {
    let info = fixture.text("INFO");
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok()).unwrap()
}

#[test]
fn the_effort_follows_the_waste() {
    for (used_mib, active_mib, percent) in
        [(50, 149, 0), (2000, 2190, 0), (1000, 1100, 1), (1000, 1550, 13), (100, 900, 25)]
    {
        let mut fixture = node(used_mib, active_mib);
        assert_eq!(field(&mut fixture, "active_defrag_running"), percent, "{used_mib} of {active_mib} MiB");
        assert_eq!(field(&mut fixture, "active_defrag_hits") > 0, percent > 0);
    }
}

#[test]
fn waste_beyond_maxmemory_gets_the_largest_effort() {
    let mut fixture = node(1000, 1100);
    fixture.run("CONFIG SET maxmemory 1050mb active-defrag-cycle-max 40");
    fixture.advance_ms(100);
    assert_eq!(field(&mut fixture, "active_defrag_running"), 40);
}

#[test]
fn writers_pay_for_pages_beyond_maxmemory() {
    for (active_mib, limit, with_writers, without) in
        [(1020, 90, 0, 0), (1050, 90, 57, 25), (1090, 90, 90, 25), (1090, 0, 25, 25)]
    {
        let mut fixture = node(1000, 1000);
        fixture.run(&format!("CONFIG SET maxmemory 1000mb active-defrag-cycle-overflow {limit}"));
        set_memory(&mut fixture, 1000, active_mib);
        fixture.run("SET key value");
        fixture.advance_ms(10);
        assert_eq!(field(&mut fixture, "active_defrag_running"), with_writers, "{active_mib} MiB");
        fixture.host.stopwatch_step_us = 100_000;
        (0..2).for_each(|_| fixture.advance_ms(100));
        assert!(field(&mut fixture, "active_defrag_running") <= without, "{active_mib} MiB");
    }
}

#[test]
fn a_run_ends_with_the_waste_or_by_the_directive() {
    let mut fixture = node(100, 900);
    // The limit in bytes only keeps a run from beginning.
    set_memory(&mut fixture, 100, 150);
    (0..20).for_each(|_| fixture.advance_ms(100));
    assert!(field(&mut fixture, "active_defrag_running") > 0);
    set_memory(&mut fixture, 100, 105);
    (0..50).for_each(|_| fixture.advance_ms(100));
    assert_eq!(field(&mut fixture, "active_defrag_running"), 0);
    assert!(
        field(&mut fixture, "active_defrag_key_hits") >= 2000
            && field(&mut fixture, "total_active_defrag_time") >= 2000
    );

    let mut fixture = node(100, 900);
    fixture.run("CONFIG SET activedefrag no");
    fixture.advance_ms(100);
    assert_eq!(field(&mut fixture, "active_defrag_running"), 0);
}

#[test]
fn waste_that_no_move_removes_is_left_alone_until_it_grows() {
    let mut fixture = node(100, 900);
    fixture.run("FLUSHALL");
    (0..50).for_each(|_| fixture.advance_ms(100));
    let time_ms = field(&mut fixture, "total_active_defrag_time");
    (0..20).for_each(|_| fixture.advance_ms(100));
    assert_eq!(field(&mut fixture, "total_active_defrag_time"), time_ms);
    set_memory(&mut fixture, 100, 1100);
    fixture.advance_ms(100);
    assert_eq!(field(&mut fixture, "active_defrag_running"), 25);
}
