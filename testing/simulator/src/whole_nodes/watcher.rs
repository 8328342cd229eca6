//! A Sentinel: the real [`SentinelServer`] on the simulated network. It listens on the same port as the nodes.

use super::executor::{NodeHost, TURN_US, wake_after_write};
use super::plan::Settings;
use super::sockets::{Sockets, Wired, Wiring};
use crate::addresses::address;
use crate::world::PORT;
use shoal_config::Config;
use shoal_node::{ClientService, ShutdownRequest};
use shoal_protocol::OwnedRequest;
use shoal_sentinel::{
    Action, Address, ConnectionId, GroupSettings, GroupState, RefusalPolicy, Sentinel, SentinelHost,
    SentinelServer, State,
};
use shoal_server_core::{Committed, Identity, Io, ServerIdentity, run_turn};
use shoal_state_machine::{Now, Rng};
use std::sync::Arc;

/// The name of the group.
pub(super) const GROUP: &str = "group";
/// The command that shortens the intervals of a Sentinel, so that a run needs less virtual time.
const SHORT_INTERVALS: &str = "SENTINEL DEBUG info-period 1000 publish-period 500 tilt-period 1000";
const SAVE_MAX_US: u64 = 8000;

pub(super) struct Watcher {
    server: SentinelServer,
    shell: Shell,
}

struct Shell {
    sockets: Sockets<ConnectionId>,
    /// The version and the state that are being saved, and the time at which they are on the disk.
    save: Option<(u64, Arc<State>, u64)>,
    /// Whether the next turn must begin with [`SHORT_INTERVALS`].
    shortens_intervals: bool,
    has_stopped: bool,
}

struct Turn<'a, H> {
    shell: &'a mut Shell,
    host: &'a mut H,
}

/// Returns the first configuration of each Sentinel. The Sentinels know each other and all nodes.
pub(super) fn ready_states(settings: &Settings, rng: &mut Rng) -> Vec<State> {
    let address_of = |node| Address::new(&*address(node), PORT);
    let ids =
        settings.sentinels().map(|node| (rng.hex_id().map(char::from).iter().collect(), address_of(node)));
    let ids: Vec<(String, Address)> = ids.collect();
    let group_settings = GroupSettings {
        quorum: 2,
        down_after_ms: 1000,
        failover_timeout_ms: 3000,
        down_on_refusal: if rng.chance(2, 3) { RefusalPolicy::Yes } else { RefusalPolicy::No },
        ..GroupSettings::default()
    };
    let state = |id: &String| {
        let group = GroupState {
            settings: group_settings.clone(),
            master: address_of(0),
            replicas: (1..settings.nodes()).map(address_of).collect(),
            sentinels: ids.iter().filter(|(other, _)| other != id).cloned().collect(),
            ..GroupState::default()
        };
        let settings = shoal_sentinel::Settings { id: id.clone(), port: PORT, ..Default::default() };
        State { settings, epoch: 0, groups: [(GROUP.to_owned(), group)].into() }
    };
    ids.iter().map(|(id, _)| state(id)).collect()
}

impl Watcher {
    pub fn new(state: State, shortens_intervals: bool, now: Now, rng: &mut Rng) -> Result<Self, String> {
        let config = Config { protected_mode: false, ..Config::default() };
        let identity = ServerIdentity { run_id: state.settings.id.clone(), ..ServerIdentity::default() };
        let shell = Shell { sockets: Sockets::new(), save: None, shortens_intervals, has_stopped: false };
        Ok(Self { server: SentinelServer::new(now, config, identity, state, rng.next_u64())?, shell })
    }

    pub fn sentinel(&self) -> &Sentinel {
        self.server.sentinel()
    }

    /// Handles SIGTERM.
    pub fn terminate(&mut self) {
        self.server.begin_shutdown(ShutdownRequest::default());
    }

    pub fn has_stopped(&self) -> bool {
        self.shell.has_stopped
    }

    /// Runs one turn. Returns the time at which the next one must begin, even without input.
    pub fn turn(&mut self, host: &mut impl NodeHost) -> Option<u64> {
        let (now, server) = (host.now(), &mut self.server);
        if std::mem::take(&mut self.shell.shortens_intervals)
            && let Ok(handle) = server.core_mut().connect(now, Identity::default())
        {
            let request = OwnedRequest::new(&SHORT_INTERVALS.split(' ').collect::<Vec<_>>());
            server.execute(now, host, handle, request.as_request());
            server.disconnected(now, host, handle);
        }
        self.shell.sockets.has_more = false;
        let turn = run_turn(server, &mut Turn { shell: &mut self.shell, host });
        let soon_us = now.monotonic.0 + TURN_US;
        if turn.has_more { Some(soon_us) } else { turn.wake_at.map(|at| at.0.max(soon_us)) }
    }
}

impl Wired for SentinelServer {
    fn host_of<H: NodeHost>(host: &mut H) -> &mut Self::Host {
        host
    }
}

impl<H: NodeHost> Io<SentinelServer> for Turn<'_, H> {
    fn host(&mut self) -> &mut (dyn SentinelHost + 'static) {
        self.host
    }

    fn receive(&mut self, server: &mut SentinelServer) {
        let now = self.host.now();
        if let Some((version, state, _)) =
            self.shell.save.take_if(|(.., ends_us)| *ends_us <= now.monotonic.0)
        {
            self.host.files().sentinel = Some(state);
            server.saved(now, self.host, version, Ok(()));
        }
        self.wiring().receive(server);
    }

    fn perform(&mut self, _: &mut SentinelServer, action: Action) {
        match action {
            Action::Resume(handle) => self.shell.sockets.resume(handle),
            Action::Connect { connection, address } => self.wiring().open(connection, &address.host),
            Action::Disconnect(connection) => self.wiring().drop_links(|link| link == connection),
            Action::Save { version, state, .. } => {
                let ends_us = wake_after_write(self.host, SAVE_MAX_US);
                self.shell.save = Some((version, state, ends_us));
            }
            Action::Shutdown | Action::Crash => self.shell.has_stopped = true,
            Action::Resolve { .. } | Action::RunScript { .. } | Action::KillScript { .. } => {}
        }
    }

    fn transfer(&mut self, _: &mut SentinelServer) {}

    fn send(&mut self, server: &mut SentinelServer, _: &Committed) {
        self.wiring().send(server);
    }

    fn has_more(&self, _: &SentinelServer) -> bool {
        self.shell.sockets.has_more
    }
}

impl<H: NodeHost> Turn<'_, H> {
    fn wiring(&mut self) -> Wiring<'_, SentinelServer, H> {
        Wiring { sockets: &mut self.shell.sockets, host: self.host }
    }
}
