//! The subcommands of ACL that use files or random numbers: GENPASS, LOAD and SAVE.

use crate::context::NodeContext;
use crate::host::Host;
use shoal_protocol::{Arguments, CommandId, Outcome};
use shoal_server_core::{AclHost, ConnectionContext, commands};

pub(super) fn run(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    let mut connection = ConnectionContext {
        core: context.node.base.core_mut(),
        session: context.session,
        handle: context.handle,
        now: context.now,
        command: context.command,
    };
    commands::acl_with_host(&mut connection, context.host, arguments)?;
    if let (CommandId::AclSave, Some(shared)) = (context.command.id, &mut context.node.cluster.shared) {
        shared.users_saved(context.node.base.core());
    }
    Ok(())
}

impl AclHost for dyn Host + '_ {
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
