//! Later releases only add fields. `fields/` has the names in INFO, in the metrics and in the JSON of the tools, for each release.
//!
//! A list has groups of names. The line before a group names their sources in brackets. To make the list of a new release, run
//! this test with `SHOAL_WRITE_FIELDS=FILE`.

use super::{Programs, connect};
use crate::support::{LATER, SHOAL, field};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

const RELEASES: [(&str, &str); 6] = [
    ("32bddf6", include_str!("fields/32bddf6.txt")),
    ("7a0db68", include_str!("fields/7a0db68.txt")),
    ("c478660", include_str!("fields/c478660.txt")),
    ("49e4863", include_str!("fields/49e4863.txt")),
    ("0.3.0", include_str!("fields/0.3.0.txt")),
    // This list includes all fields of 0.4.0.
    ("0.5.0", include_str!("fields/0.5.0.txt")),
];
/// The tests of the manager compare its output with this schema.
const SCHEMA: &str = include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/manager-schema.json"));
/// These names exist for each command or error that has occurred.
const FAMILIES: [&str; 3] = ["cmdstat_", "errorstat_", "latency_percentiles_usec_"];

/// Pairs of a source, such as `info:replica`, and a name.
type Fields = BTreeSet<(String, String)>;

#[test]
fn the_fields_of_earlier_releases_exist_at_every_port() {
    let programs = Programs::start();
    let mut missing = Vec::new();
    // Some fields appear only after the first periodic work.
    let _ = shoal_client::wait_for("all fields", LATER, || {
        let found = observe(&programs);
        if let Some(path) = std::env::var_os("SHOAL_WRITE_FIELDS") {
            std::fs::write(path, list_of(&found)).unwrap();
        }
        let lost = |(release, list)| {
            Vec::from_iter(read_list(list).difference(&found).map(|pair| (release, pair.clone())))
        };
        missing = RELEASES.into_iter().flat_map(lost).collect();
        missing.is_empty()
    });
    assert_eq!(missing, []);

    let info = connect(programs.proxy.port()).text(&["INFO", "server"]);
    assert_eq!(field(&info, "tcp_port"), Some(programs.proxy.port().to_string()));
    assert_eq!(field(&info, "process_id"), Some(programs.proxy.process_id().to_string()));
    assert_eq!(field(&info, "run_id").unwrap().len(), 40);
}

fn observe(programs: &Programs) -> Fields {
    let mut fields = Fields::new();
    let mut add = |source: String, names: Vec<String>| {
        fields.extend(names.into_iter().map(|name| (source.clone(), name)));
    };
    for (index, (kind, port)) in programs.ports().into_iter().enumerate() {
        let mut client = connect(port);
        client.text(&["NOSUCH"]);
        add(format!("info:{kind}"), names_in_info(&client.text(&["INFO", "everything"])));
        if let Some(port) = programs.metrics.get(index) {
            add(format!("metrics:{kind}"), names_in_metrics(port.number()));
        }
        let address = format!("127.0.0.1:{port}");
        // A proxy and a Sentinel have no keys of their own to report.
        if !matches!(kind, "proxy" | "sentinel") {
            add(format!("status:{kind}"), names_in_output(&["status", &address, "--json"]));
        }
        for verb in ["check", "info"].into_iter().filter(|_| matches!(kind, "primary" | "replica")) {
            add(
                format!("cluster-{verb}:{kind}"),
                names_in_output(&["cli", "--cluster", verb, &address, "--json"]),
            );
        }
    }
    add("statistics:proxy".to_owned(), names_in_statistics(&programs.proxy.statistics()));
    add("schema".to_owned(), names_in_schema());
    fields
}

/// A value such as `keys=1,expires=0` adds the names `db0.keys` and `db0.expires`.
fn names_in_info(info: &str) -> Vec<String> {
    let mut names = Vec::new();
    for (name, value) in info.lines().filter_map(|line| line.split_once(':')) {
        let name = FAMILIES.into_iter().find(|start| name.starts_with(start)).unwrap_or(name);
        let parts = value.split(',').filter_map(|part| part.split_once('='));
        // The steps of histograms are numbers.
        let parts =
            parts.filter(|(part, _)| part.starts_with(char::is_alphabetic) && !part.starts_with("slowlog_"));
        names.extend(parts.map(|(part, _)| format!("{name}.{part}")).chain([name.to_owned()]));
    }
    names
}

/// A label adds the name `metric.label`.
fn names_in_metrics(port: u16) -> Vec<String> {
    let (mut stream, mut page) = (TcpStream::connect(("127.0.0.1", port)).unwrap(), String::new());
    stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    stream.read_to_string(&mut page).unwrap();
    let mut names = Vec::new();
    for line in page.split_once("\r\n\r\n").unwrap().1.lines().filter(|line| !line.starts_with('#')) {
        let (name, labels) = line.split_once(['{', ' ']).unwrap();
        let labels = labels.split("\",").filter_map(|label| label.split_once("=\""));
        // The counters for single types of messages depend on the history of the cluster.
        if !name.contains("cluster_stats_messages_") {
            names.extend(labels.map(|(label, _)| format!("{name}.{label}")).chain([name.to_owned()]));
        }
    }
    names
}

fn names_in_output(arguments: &[&str]) -> Vec<String> {
    let output = Command::new(SHOAL).args(arguments).output().unwrap();
    let mut names = Vec::new();
    add_paths(&serde_json::from_slice(&output.stdout).unwrap_or_default(), "", &mut names);
    names
}

/// The name of the server has its port, so its fields are listed without that name.
fn names_in_statistics(statistics: &Json) -> Vec<String> {
    let mut names = Vec::new();
    add_paths(statistics, "", &mut names);
    let without_server = |name: &String| {
        Vec::from_iter(name.split('.').filter(|part| !part.starts_with(char::is_numeric))).join(".")
    };
    names.iter().map(without_server).collect()
}

fn names_in_schema() -> Vec<String> {
    let mut names = Vec::new();
    add_paths(&serde_json::from_str::<Json>(SCHEMA).unwrap()["$defs"], "", &mut names);
    let is_field = |name: &&String| name.rsplit('.').nth(1) == Some("properties");
    names.iter().filter(is_field).map(|name| name.replace(".properties", "")).collect()
}

/// The elements of an array have the path of the array.
fn add_paths(value: &Json, start: &str, names: &mut Vec<String>) {
    value.as_array().into_iter().flatten().for_each(|element| add_paths(element, start, names));
    for (name, value) in value.as_object().into_iter().flatten() {
        names.push(format!("{start}{name}"));
        add_paths(value, &format!("{start}{name}."), names);
    }
}

fn read_list(text: &str) -> Fields {
    let (mut fields, mut sources) = (Fields::new(), "");
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        match line.strip_prefix('[') {
            Some(title) => sources = title.trim_end_matches(']'),
            None => {
                fields.extend(line.split_whitespace().flat_map(|name| {
                    sources.split(' ').map(move |source| (source.to_owned(), name.to_owned()))
                }));
            }
        }
    }
    assert!(fields.len() > 100);
    fields
}

fn list_of(fields: &Fields) -> String {
    const NAMES_PER_LINE: usize = 4;
    let (mut sources, mut groups) = (BTreeMap::<_, Vec<&str>>::new(), BTreeMap::<_, Vec<&str>>::new());
    fields.iter().for_each(|(source, name)| sources.entry(name).or_default().push(source));
    sources.into_iter().for_each(|(name, sources)| groups.entry(sources.join(" ")).or_default().push(name));
    let lines = groups.into_iter().flat_map(|(sources, names)| {
        [vec![format!("\n[{sources}]")], names.chunks(NAMES_PER_LINE).map(|names| names.join(" ")).collect()]
            .concat()
    });
    lines.map(|line| line + "\n").collect()
}
