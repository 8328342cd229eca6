//! LATENCY.

use crate::testing::Fixture;

#[test]
fn delays_are_noted() {
    let mut fixture = Fixture::new();
    fixture.check("DEBUG SLEEP 0.5", "+OK");
    fixture.check("LATENCY LATEST", "[]");
    assert!(fixture.text("LATENCY DOCTOR").contains("is off"));
    fixture.check("CONFIG SET latency-monitor-threshold 10", "+OK");
    assert!(fixture.text("LATENCY DOCTOR").contains("No delay"));
    fixture.check_all(&[
        ("DEBUG SLEEP 0.6", "+OK"),
        ("DEBUG SLEEP 0.009", "+OK"),
        ("DEBUG SLEEP 1", "+OK"),
        ("LATENCY LATEST", "[[\"command\", :1700000002, :1000, :1000]]"),
        ("LATENCY HISTORY Command", "[[:1700000001, :600], [:1700000002, :1000]]"),
        ("LATENCY HISTORY other", "[]"),
        ("LATENCY GRAPH other", "-ERR No samples available for event 'other'"),
    ]);
    assert!(fixture.text("LATENCY DOCTOR").contains("1. command: 2 delays, 800 ms on average, 1000 ms at"));
    let graph = fixture.text("LATENCY GRAPH command");
    assert!(graph.starts_with("command - high 1000 ms, low 600 ms (all time high 1000 ms)\n---"), "{graph}");
    assert!(graph.ends_with("-\n o\n |\n |\n_|\n\n10\nss\n"), "{graph}");
    fixture.check_all(&[("LATENCY RESET other command", ":1"), ("LATENCY LATEST", "[]")]);
}

#[test]
fn histograms() {
    let mut fixture = Fixture::new();
    fixture.check_all(&[
        ("DEBUG SLEEP 0.00004", "+OK"),
        ("LATENCY HISTOGRAM debug get nosuch", "[\"debug\", [\"calls\", :1, \"histogram_usec\", [:66, :1]]]"),
        ("CLIENT ID", ":1"),
        ("LATENCY HISTOGRAM client", "[\"client|id\", [\"calls\", :1, \"histogram_usec\", [:1, :1]]]"),
        ("LATENCY HISTOGRAM client|id", "[\"client|id\", [\"calls\", :1, \"histogram_usec\", [:1, :1]]]"),
        ("LATENCY HISTOGRAM client|list", "[]"),
    ]);
    assert!(fixture.run("LATENCY HISTOGRAM").contains("\"latency|histogram\""));
}
