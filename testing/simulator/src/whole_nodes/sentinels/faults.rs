//! The faults of a run.

use super::copies::OWN;
use super::process::GROUP;
use super::world::World;
use shoal_sentinel::{Input, Request};

impl World {
    pub fn fault(&mut self) {
        let now_ms = self.nodes.now_ms;
        let node = self.rng.index(self.stranger());
        let sentinel = self.rng.index(self.processes.len());
        let longest_ms = if self.rng.chance(1, 2) { 1500 } else { 15_000 };
        let down_ms = 100 + self.rng.below(longest_ms);
        match self.rng.index(16) {
            0..=3 => self.crash_node(node, down_ms),
            12 => self.lose_file(node, down_ms),
            13 => {
                let other = self.rng.index(self.stranger());
                self.exchange(node, other, down_ms);
            }
            14 => self.let_stranger_in(node, down_ms),
            15 => (0..self.stranger()).for_each(|node| self.crash_node(node, down_ms)),
            4 | 5 if self.processes[sentinel].machine.is_some() => {
                let returns_at_ms = now_ms + 200 + self.rng.below(12_000);
                self.report.add("sentinel crashes", 1);
                self.processes[sentinel].crash(returns_at_ms);
                self.record(&format!("Sentinel {sentinel} crashes until {returns_at_ms}"));
            }
            6 | 7 => {
                let until_ms = now_ms + 500 + self.rng.below(5000);
                self.processes[sentinel].still_until_ms = until_ms;
                self.record(&format!("Sentinel {sentinel} stands still until {until_ms}"));
            }
            9 if self.processes[sentinel].machine.is_some() => {
                self.last_ticket += 1;
                let request = Request::Failover { group: GROUP.to_owned() };
                self.processes[sentinel].deliver(Input::Request { ticket: self.last_ticket, request });
                self.record(&format!("an operator asks Sentinel {sentinel} for a failover"));
            }
            8 => {
                let shift_s = self.rng.below(7200).cast_signed() - 3600;
                self.processes[sentinel].clock_shift_us = shift_s * 1_000_000;
                self.record(&format!("the clock of Sentinel {sentinel} jumps by {shift_s} s"));
            }
            _ => self.part(),
        }
    }

    /// Whether the data survive without a node.
    fn has_other_copy(&self, index: usize) -> bool {
        self.nodes.members.iter().enumerate().any(|(other, node)| other != index && node.has_in_file(OWN))
    }

    fn crash_node(&mut self, index: usize, down_ms: u64) {
        let saves = self.rng.chance(1, 2);
        if self.has_other_copy(index) || self.nodes.members[index].save() {
            self.stop_node(index, down_ms, saves);
        }
    }

    pub fn lose_file(&mut self, index: usize, down_ms: u64) {
        if !self.has_other_copy(index) {
            return;
        }
        self.stop_node(index, down_ms, false);
        self.nodes.members[index].lose_file();
        self.report.add("lost files", 1);
        self.record(&format!("node {index} loses its file"));
    }

    pub fn exchange(&mut self, one: usize, other: usize, down_ms: u64) {
        let Ok([first, second]) = self.nodes.members.get_disjoint_mut([one, other]) else { return };
        if !first.save() || !second.save() {
            return;
        }
        std::mem::swap(&mut first.port, &mut second.port);
        self.stop_node(one, down_ms, true);
        self.stop_node(other, down_ms, true);
        self.report.add("moves", 1);
        self.record(&format!("nodes {one} and {other} exchange their addresses"));
    }

    /// Stops a node. The stranger has its address until it returns.
    pub fn let_stranger_in(&mut self, index: usize, down_ms: u64) {
        let stranger = self.stranger();
        if self.displaced.is_some() {
            return;
        }
        self.crash_node(index, down_ms);
        if self.nodes.members[index].fixture.is_some() {
            return;
        }
        self.displaced = Some(index);
        self.nodes.members[stranger].port = self.nodes.members[index].port;
        self.nodes.members[stranger].returns_at_ms = self.nodes.now_ms + self.rng.below(down_ms.min(3000));
        self.report.add("moves", 1);
        self.record(&format!("the stranger gets the address of node {index}"));
    }

    /// A node that starts again has the role that it had, as after CONFIG REWRITE.
    pub fn stop_node(&mut self, index: usize, down_ms: u64, saves: bool) {
        let returns_at_ms = self.nodes.now_ms + down_ms;
        let member = &mut self.nodes.members[index];
        let Some(facts) = member.facts() else { return };
        member.primary = facts.primary_port;
        if saves {
            member.shut_down(returns_at_ms);
        } else {
            member.crash(returns_at_ms);
        }
        self.report.add("node crashes", 1);
        self.record(&format!("node {index} stops until {returns_at_ms}, saved: {saves}"));
    }

    /// Cuts one place off from some of the others.
    fn part(&mut self) {
        let count = self.nodes.members.len() + self.processes.len();
        let one = self.rng.index(count);
        let until_ms = self.nodes.now_ms + 500 + self.rng.below(15_000);
        let share = 1 + self.rng.below(4);
        let others: Vec<usize> =
            (0..count).filter(|&other| other != one && self.rng.chance(share, 4)).collect();
        for &other in &others {
            self.nodes.partitions.separate(one, other, until_ms);
        }
        self.record(&format!("{one} cannot reach {others:?} until {until_ms}"));
    }
}
