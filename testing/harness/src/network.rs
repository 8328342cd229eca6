//! A network namespace for one test. It needs the rights of root, so the name of the test ends with `_as_root`.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use crate::{Port, outside};
use std::process::{Command, Stdio};

/// A network namespace with one link to the outside. After [`Self::cut`], packets are dropped in both directions without an
/// error.
pub struct Network {
    pub name: String,
    outside_device: String,
    /// The address of this side of the link.
    pub outside: String,
    pub inside: String,
    /// Its number makes the names and addresses unique on this machine.
    _port: Port,
}

impl Network {
    pub fn create() -> Self {
        let port = Port::take();
        let tag = port.number();
        let (high, low) = (tag / 250, tag % 250);
        let network = Self {
            name: format!("shoal-test-{tag}"),
            outside_device: format!("shoal{tag}"),
            outside: format!("10.{}.{low}.1", 10 + high),
            inside: format!("10.{}.{low}.2", 10 + high),
            _port: port,
        };
        let Self { name, outside_device, outside, inside, .. } = &network;
        run(&format!("ip netns add {name}"));
        run(&format!("ip link add {outside_device} type veth peer name inner netns {name}"));
        run(&format!("ip addr add {outside}/30 dev {outside_device}"));
        run(&format!("ip -n {name} addr add {inside}/30 dev inner"));
        run(&format!("ip link set {outside_device} up"));
        run(&format!("ip -n {name} link set inner up"));
        run(&format!("ip -n {name} link set lo up"));
        network
    }

    /// Redirects the packets of both sides to a hardware address that does not exist.
    pub fn cut(&self) {
        let absent = "lladdr 02:00:00:00:00:99 nud permanent";
        run(&format!("ip neigh replace {} {absent} dev {}", self.inside, self.outside_device));
        run(&format!("ip -n {} neigh replace {} {absent} dev inner", self.name, self.outside));
    }

    pub fn heal(&self) {
        run(&format!("ip neigh del {} dev {}", self.inside, self.outside_device));
        run(&format!("ip -n {} neigh del {} dev inner", self.name, self.outside));
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let _ = Command::new("ip").args(["link", "del", &self.outside_device]).stderr(Stdio::null()).status();
        let _ = Command::new("ip").args(["netns", "del", &self.name]).stderr(Stdio::null()).status();
    }
}

fn run(words: &str) {
    let mut words_of = words.split(' ');
    let output = Command::new(outside(words_of.next().unwrap())).args(words_of).output().unwrap();
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
}
