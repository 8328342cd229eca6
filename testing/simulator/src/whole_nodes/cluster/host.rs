//! The cluster as the [`Host`] of the executor that runs, as in `crates/shells/transport/src/host.rs`.
//!
//! CLUSTER commands and MIGRATE make the executor wait. All other actors run meanwhile, so a fault can hit in the middle of a
//! command. If the process ends there, its executor finishes the turn without any effect.

use super::{Cluster, Process};
use crate::whole_nodes::bus::BusEvent;
use crate::whole_nodes::caller::Broken;
use crate::whole_nodes::executor::NodeHost;
use crate::whole_nodes::files::Files;
use crate::whole_nodes::network::{Actor, Network, Socket, node_at};
use crate::whole_nodes::sabotage::Sabotage;
use shoal_cluster::{ClusterCommand, Input, MachineMessage, NodeMessage};
use shoal_node::{
    AppendOnlyFiles, ClusterAnswer, ClusterBus, Configuration, CoreHost, Host, LogLevel, Remote,
    RemoteFailure, RemoteReplies, RemoteRequest, SnapshotFile, Snapshots, Spool,
};
use shoal_sentinel::SentinelHost;
use shoal_server_core::AclHost;
use shoal_state_machine::Now;
use std::net::IpAddr;

/// The time limit of a CLUSTER command.
const COMMAND_DEADLINE_US: u64 = 5_000_000;

impl Cluster {
    /// The process of the running executor, unless it has ended.
    fn process_and_network(&mut self) -> Option<(&mut Process, &mut Network)> {
        let (node, life) = self.running;
        let member = Some(&mut self.members[node]).filter(|member| member.life == life)?;
        Some((member.process.as_mut()?, &mut self.network))
    }

    /// Blocks the running executor until `poll` returns a value. Returns `None` at the deadline, or if the process ends.
    fn block<T>(
        &mut self,
        deadline_us: u64,
        mut poll: impl FnMut(&mut Process, &mut Network) -> Option<T>,
    ) -> Option<T> {
        let result = self.run_until(u64::MAX, |cluster| {
            let actor = Actor::Executor(cluster.running.0);
            let Some((process, network)) = cluster.process_and_network() else { return Some(None) };
            if process.executor_sleeps_until_us > network.now_us() {
                return None;
            }
            let value = poll(process, network);
            if value.is_none() && network.now_us() < deadline_us {
                network.wake(actor, deadline_us);
                return None;
            }
            Some(value)
        });
        result.flatten()
    }

    fn send_to_bus(&mut self, input: Input) {
        if let Some((Process { bus: Some(bus), .. }, network)) = self.process_and_network() {
            bus.send(network, input);
        }
    }
}

impl NodeHost for Cluster {
    fn node(&self) -> usize {
        self.running.0
    }

    fn network(&mut self) -> &mut Network {
        &mut self.network
    }

    fn files(&mut self) -> &mut Files {
        let (node, life) = self.running;
        let member = &mut self.members[node];
        if member.life == life { &mut member.files } else { &mut self.discarded_files }
    }

    fn sabotage(&self) -> Sabotage {
        self.settings.sabotage
    }

    fn count(&mut self, name: &str) {
        self.journal.count(name, 1);
    }

    fn is_crowded(&self) -> bool {
        self.members[self.node()].crowded_until_us > self.network.now_us()
    }

    fn accept(&mut self) -> Option<Socket> {
        let actor = Actor::Executor(self.node());
        self.process_and_network()?.1.accept(actor)
    }

    fn connect(&mut self, target: usize) -> Option<Socket> {
        let actor = Actor::Executor(self.node());
        Some(self.process_and_network()?.1.connect(actor, Actor::Executor(target)))
    }
}

impl CoreHost for Cluster {
    fn stopwatch_us(&mut self) -> u64 {
        self.network.now_us()
    }

    fn now(&mut self) -> Now {
        // The executor has waited for its disk since it has last read the clock.
        let waited_us = std::mem::take(&mut self.files().owed_us);
        if waited_us > 0 {
            self.block(self.network.now_us() + waited_us, |_, _| None::<()>);
        }
        self.network.now(self.node())
    }

    fn log(&mut self, _: LogLevel, text: &str) {
        if self.process_and_network().is_some() {
            self.takeovers.extend(text.starts_with("+selected-slave").then_some(0));
            self.journal.record_line(self.network.now_us(), self.running.0, text);
        }
    }
}

impl Host for Cluster {
    fn used_memory_bytes(&mut self) -> u64 {
        self.used_memory_of(self.node())
    }

    fn received_snapshot(&mut self) -> &mut dyn SnapshotFile {
        self.files()
    }

    fn snapshots(&mut self) -> &mut dyn Snapshots {
        self.files()
    }

    fn spool(&mut self) -> &mut dyn Spool {
        &mut self.files().host.spool
    }

    fn aof_files(&mut self) -> &mut dyn AppendOnlyFiles {
        self.files()
    }

    fn cluster_bus(&mut self) -> &mut dyn ClusterBus {
        self
    }

    fn configuration(&mut self) -> &mut dyn Configuration {
        self.files()
    }

    fn remote(&mut self) -> &mut dyn Remote {
        self
    }

    fn process(&mut self) -> &mut dyn shoal_node::Process {
        self.files().host.facts.used_memory_bytes = self.used_memory_bytes();
        &mut self.files().host
    }
}

impl AclHost for Cluster {
    fn read_file(&mut self, path: &str) -> Result<Option<Vec<u8>>, String> {
        self.configuration().read(path)
    }

    fn replace_file(&mut self, path: &str, content: &[u8]) -> Result<(), String> {
        self.configuration().write(path, content)
    }

    fn fill_random(&mut self, bytes: &mut [u8]) -> Result<(), String> {
        self.process().fill_random(bytes)
    }
}

impl SentinelHost for Cluster {
    fn is_executable(&self, _: &str) -> bool {
        false
    }

    fn cpu_times_us(&mut self) -> [[u64; 3]; 2] {
        [[0; 3]; 2]
    }

    fn local_time(&self, unix_s: u64) -> String {
        unix_s.to_string()
    }

    fn set_log_level(&mut self, _: LogLevel) {}
}

impl ClusterBus for Cluster {
    fn begin_command(&mut self, command: ClusterCommand) -> u64 {
        let Some((process, network)) = self.process_and_network() else { return 0 };
        process.last_ticket += 1;
        process.command_deadline_us = network.now_us() + COMMAND_DEADLINE_US;
        let ticket = process.last_ticket;
        self.send_to_bus(Input::Command { ticket, command });
        ticket
    }

    fn wait(&mut self, ticket: u64) -> ClusterAnswer {
        let sabotage = self.sabotage();
        let deadline_us = self.process_and_network().map_or(0, |(process, _)| process.command_deadline_us);
        let answer = self.block(deadline_us, |process, network| {
            std::iter::from_fn(|| process.bus.as_mut()?.next_event(network.now_us())).find_map(|event| {
                match event {
                    BusEvent::ToNode(message) => {
                        Some(ClusterAnswer::First(Box::new(sabotage.change(message))))
                    }
                    BusEvent::Reply(answered, result) => {
                        (answered == ticket).then_some(ClusterAnswer::Done(result))
                    }
                }
            })
        });
        answer.unwrap_or(ClusterAnswer::Done(Err(shoal_cluster::CommandError::NoAnswer)))
    }

    fn next_message(&mut self) -> Option<MachineMessage> {
        let sabotage = self.sabotage();
        let (process, network) = self.process_and_network()?;
        std::iter::from_fn(|| process.bus.as_mut()?.next_event(network.now_us())).find_map(
            |event| match event {
                BusEvent::ToNode(message) => Some(sabotage.change(message)),
                BusEvent::Reply(..) => None,
            },
        )
    }

    fn notify(&mut self, message: NodeMessage) {
        self.send_to_bus(Input::FromNode(message));
    }

    fn set_working(&mut self, is_working: bool) {
        if let Some((process, _)) = self.process_and_network() {
            process.is_in_command = is_working;
        }
    }
}

impl Remote for Cluster {
    fn is_looking_up(&mut self, _: &str, _: u16, _: u64) -> bool {
        false
    }

    fn addresses(&mut self, host: &str) -> Option<Vec<IpAddr>> {
        Some(self.names.answer(self.node(), host))
    }

    fn open(&mut self, host: &str, _: u16, _: u64) -> Result<bool, String> {
        let ((process, network), target) = self.process_and_network().zip(node_at(host)).ok_or("no route")?;
        Ok(process.remote.open(network, target))
    }

    fn exchange(&mut self, exchange: RemoteRequest<'_>) -> RemoteReplies {
        let target = node_at(exchange.host).unwrap_or(usize::MAX);
        if let Some((process, network)) = self.process_and_network() {
            process.remote.send_bytes(network, target, exchange.requests.to_vec());
        }
        let mut result = RemoteReplies::default();
        while result.replies.len() < exchange.reply_count && result.failure.is_none() {
            let deadline_us = self.network.now_us() + exchange.timeout_ms * 1000;
            match self
                .block(deadline_us, |process, network| process.remote.receive(network, target).transpose())
            {
                Some(Ok(reply)) => result.replies.push(reply),
                Some(Err(Broken)) => {
                    result.failure = Some(RemoteFailure { was_writing: false, is_timeout: false });
                }
                None => result.failure = Some(RemoteFailure { was_writing: false, is_timeout: true }),
            }
        }
        result
    }

    fn close(&mut self, host: &str, _: u16) {
        if let Some(((process, network), target)) = self.process_and_network().zip(node_at(host)) {
            process.remote.close(network, target);
        }
    }
}
