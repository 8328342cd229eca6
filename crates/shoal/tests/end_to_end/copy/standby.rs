//! A standby in another site. `SHOAL_COPY_CUTS` sets the number of times that the first site is lost.

use super::load::sum;
use super::{Copy, Forwarded, SOURCE_LINES, call, now_ms, refuse, size};
use crate::support::cluster::NODE_LINES;
use crate::support::{
    Certificates, Cluster, Daemon, LATER, Network, SHOAL, Server, Setup, directory, outside, wait_for,
};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::Command;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// The time that bytes need from one site to the other.
const DELAY: Duration = Duration::from_millis(40);
const ACCOUNTS: usize = 50;
/// Moves an amount between the first two keys, and notes its time in the third.
const TRANSFER: &str = "redis.call('DECRBY', KEYS[1], 5) redis.call('INCRBY', KEYS[2], 5) \
    local time = redis.call('TIME') redis.call('SET', KEYS[3], time[1] * 1000 + math.floor(time[2] / 1000))";

/// Passes the connections of a local port to the same port in the namespace, with the delay. The threads end with the tests.
fn relay(port: u16, network: &Network) {
    let (listener, inside) = (
        TcpListener::bind(("127.0.0.1", port)).unwrap(),
        format!("{}:{port}", network.inside).parse().unwrap(),
    );
    let pass = |mut from: TcpStream, mut to: TcpStream| {
        let (sender, receiver) = mpsc::sync_channel::<(Instant, Vec<u8>)>(1024);
        std::thread::spawn(move || {
            to.set_nodelay(true).unwrap();
            _ = receiver.iter().try_for_each(|(at, bytes)| {
                std::thread::sleep(DELAY.saturating_sub(at.elapsed()));
                to.write_all(&bytes)
            });
            _ = to.shutdown(Shutdown::Both);
        });
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer)
            && sender.send((Instant::now(), buffer[..count].to_vec())).is_ok()
        {}
    };
    std::thread::spawn(move || {
        for near in listener.incoming().flatten() {
            std::thread::spawn(move || {
                let Ok(far) = TcpStream::connect_timeout(&inside, LATER) else { return };
                let back = (far.try_clone().unwrap(), near.try_clone().unwrap());
                std::thread::spawn(move || pass(back.0, back.1));
                pass(near, far);
            });
        }
    });
}

#[test]
#[ignore = "needs network namespaces"]
fn an_opened_standby_has_whole_transfers_as_root() {
    let (network, scratch) = (Network::create(), directory().unwrap());
    let enter = [outside("ip"), "netns", "exec", &network.name];
    let (setups, ports) =
        Forwarded::setups(3, &format!("{NODE_LINES}\n{SOURCE_LINES}\nbind 0.0.0.0\nprotected-mode no"));
    let mut first =
        Cluster { nodes: setups.into_iter().map(|setup| setup.through(&enter).prepare()).collect() };
    for node in &mut first.nodes {
        relay(node.port(), &network);
        node.start();
    }
    first.join(3);
    let standby = Forwarded::start(4, 0, "save \"\"");
    let account = "account:__rand_int__";
    let mut load = Command::new(enter[0]);
    load.args(&enter[1..]).args([
        SHOAL,
        "benchmark",
        "-q",
        "-c",
        "4",
        "-n",
        "1000000000",
        "-r",
        &ACCOUNTS.to_string(),
    ]);
    load.args([
        "-p",
        &ports[0].number().to_string(),
        "EVAL",
        TRANSFER,
        "3",
        account,
        account,
        "clock:__rand_int__",
    ]);
    let _load = Daemon::spawn(&mut load, &scratch.path().join("load")).unwrap();
    let read = |name| {
        standby.call(&format!(
            "MGET{}",
            String::from_iter((0..ACCOUNTS).map(|number| format!(" {name}:{number:012}")))
        ))
    };
    for cut in 0..size("SHOAL_COPY_CUTS", 2) {
        let mut copy = Copy::follow(&format!("{} {}", first.nodes[0].address(), standby.address()));
        let cut_ms = now_ms() + 500 + now_ms() % 997;
        copy.wait_for("the time of the cut", || {
            assert_eq!(sum(&read("account")), 0, "a reader sees a part of a transfer");
            now_ms() >= cut_ms
        });
        network.cut();
        let cut_ms = now_ms();
        let text = copy.order(&format!("open {}", standby.address()));
        let newest_ms = read("clock").lines().filter_map(|line| line.parse::<u64>().ok()).max().unwrap();
        eprintln!("cut {cut}: the standby lacks {} ms. {}", cut_ms - newest_ms, text.replace('\n', " "));
        assert!(read("account").lines().any(|line| line != "0") && sum(&read("account")) == 0, "{text}");
        copy.wait_for_end(0);
        assert_eq!([copy.snapshots().to_string(), standby.call("FLUSHALL")], ["1", "OK"], "{}", copy.log());
        network.heal();
        copy.order(&format!("reset {}", standby.address()));
    }
}

#[test]
fn a_site_that_returns_saves_its_lost_writes() {
    let (first, second) = (Forwarded::start(2, 0, ""), Forwarded::start(3, 0, ""));
    first.call("MSET a 1 b 1");
    let mut copy = Copy::follow(&format!("{} {}", first.address(), second.address()));
    let status = Command::new(SHOAL).args(["status", &second.address()]).output().unwrap();
    assert!(crate::support::driver::text(&status).contains("with a lag of"));
    copy.daemon.kill();
    first.call("MSET a 2 b 2; RPUSH list lost");
    refuse(&format!("open {}", second.address()), "still works");
    assert!(copy.order(&format!("open {} --force", second.address())).contains("It has all writes of"));
    second.call("SET c 3");

    let (arguments, saved) = (format!("{} {}", second.address(), first.address()), directory().unwrap());
    refuse(&format!("{arguments} --follow"), "--save-to");
    let mut copy = Copy::follow(&format!("{arguments} --save-to {}", saved.path().display()));
    assert_eq!(first.call("MGET a b c list"), "1\n1\n3\n");
    let lost = std::fs::read_to_string(saved.path().join("lost-writes.txt")).unwrap();
    assert!(lost.contains(r#""RPUSH" "list" "lost""#) && lost.contains(r#""a" "2""#), "{lost}");
    let other = Server::shoal("");
    assert!(
        Command::new(SHOAL)
            .arg("restore")
            .arg(saved.path().join("backup"))
            .arg(other.address())
            .output()
            .unwrap()
            .status
            .success()
    );
    assert_eq!(call(&other, "MGET a b"), "2\n2");

    copy.restart(|| drop(second.call("MSET a 4 b 4")));
    copy.order(&format!("switch {} --reverse", first.address()));
    first.call("MSET a 5 b 5");
    wait_for("the second site is the standby again", LATER, || second.call("MGET a b") == "5\n5");
    assert_eq!(copy.snapshots(), 1, "{}", copy.log());

    // Both sites have been a destination now.
    copy.daemon.kill();
    copy.order(&format!("open {} --force", second.address()));
    first.call("SET a 6");
    refuse(
        &format!("{} {} --save-to {}", first.address(), second.address(), saved.path().display()),
        "clients may use it",
    );
    copy.restart(|| {});
    copy.wait_until_whole();
    assert!(saved.path().join("lost-writes-2.txt").exists() && first.call("GET a") == "5");
}

#[test]
fn a_site_that_has_restarted_leaves_no_empty_list_of_lost_writes() {
    let (mut first, second, saved) = (Server::shoal(SOURCE_LINES), Server::shoal(""), directory().unwrap());
    call(&first, "SET a 1");
    let mut copy = Copy::follow(&format!("{} {}", first.address(), second.address()));
    copy.daemon.kill();
    call(&first, "SET a 2; SAVE");
    first.kill();
    copy.order(&format!("open {} --force", second.address()));
    first.start();
    let copy = Copy::follow(&format!(
        "{} {} --save-to {}",
        second.address(),
        first.address(),
        saved.path().display()
    ));
    let log = copy.log();
    assert!(log.contains("cannot be listed") && log.contains("before a restart"), "{log}");
    assert!(!saved.path().join("lost-writes.txt").exists() && saved.path().join("backup").exists());
}

#[test]
fn an_empty_site_has_nothing_to_save() {
    let (active, empty, saved) = (Server::shoal(SOURCE_LINES), Server::shoal(""), directory().unwrap());
    let copy = Copy::follow(&format!(
        "{} {} --save-to {}",
        active.address(),
        empty.address(),
        saved.path().display()
    ));
    assert!(copy.log().contains("has no keys, so --save-to saves nothing"), "{}", copy.log());
}

#[test]
fn a_standby_waits_while_its_source_is_filled_again() {
    let sites = [(); 3].map(|()| Server::shoal(SOURCE_LINES));
    let pair = |index: usize| format!("{} {}", sites[index].address(), sites[index + 1].address());
    call(&sites[0], "SET a 1");
    let mut first = Copy::follow(&pair(0));
    first.daemon.kill();
    first.order(&format!("reset {}", sites[1].address()));
    let second = Copy::spawn(&pair(1));
    second.wait_for_line("does not have all keys yet");
    first.restart(|| {});
    second.wait_for("the key", || call(&sites[2], "GET a") == "1");
}

#[test]
fn a_cluster_that_is_down_does_not_keep_its_standby_closed() {
    let (mut first, second) = (Forwarded::start(3, 0, ""), Server::shoal(""));
    let copy = Copy::follow(&format!("{} {}", first.address(), second.address()));
    first.cluster.nodes[1..].iter_mut().for_each(Server::kill);
    first.cluster.wait_for_state(0, "fail");
    copy.order(&format!("open {}", second.address()));
}

#[test]
fn a_source_with_tls_that_works_keeps_its_standby_closed() {
    let certificates = Certificates::new("standby");
    let (first, second) = (Setup::shoal().tls(&certificates).start(), Server::shoal(""));
    let tls = certificates.options().join(" ").replace("--", "--source-");
    Copy::follow(&format!("127.0.0.1:{} {} {tls}", first.tls_port(), second.address())).daemon.kill();
    refuse(&format!("open {}", second.address()), "still works");
}
