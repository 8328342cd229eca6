//! Applies the shared settings that other nodes have changed.

use crate::clients::NOBODY;
use crate::commands::apply_directives;
use crate::context::NodeContext;
use crate::host::Host;
use crate::node::Node;
use shoal_protocol::CommandId;
use shoal_server_core::{Identity, Session};
use shoal_state_machine::Now;

impl Node {
    #[cold]
    pub(super) fn apply_shared_settings(&mut self, now: Now, host: &mut dyn Host) {
        let Some(shared) = &mut self.cluster.shared else { return };
        if self.base.is_script_running() {
            return;
        }
        // Some directives cannot change during a load.
        let directives = if self.base.is_loading() { Vec::new() } else { shared.take_directives() };
        if !directives.is_empty() {
            let session = &mut Session::new(0, Identity::default(), now);
            let command = CommandId::ConfigSet.row();
            let dispatch = Self::dispatch;
            apply_directives(
                &mut NodeContext { node: self, session, handle: NOBODY, host, now, command, dispatch },
                directives,
            );
        }
        if let Some(shared) = &mut self.cluster.shared {
            shared.advance(&mut self.base.below(now, host));
        }
    }
}
