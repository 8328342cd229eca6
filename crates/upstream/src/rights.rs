//! Ends the waiting of clients that lose a right. Their servers know only the user of the connection.

use crate::links::{Expected, Task};
use crate::upstream::Upstream;
use shoal_protocol::{ErrorReply, OutputBuffer, Reply};
use shoal_server_core::{ClientCore, Handle};
use shoal_state_machine::Now;

impl Upstream {
    /// Checks the commands that wait for data again, if a user has changed.
    #[inline]
    pub fn end_forbidden_waits(&mut self, core: &mut ClientCore, now: Now) {
        if std::mem::replace(&mut self.users_version, core.users.version()) == core.users.version() {
            return;
        }
        for client in (0..self.clients.len() as u32).map(Handle) {
            if let Some(error) = self.find_denial(core, now, client)
                && let Some(expected) = self.take_wait(core, client)
            {
                let mut output = OutputBuffer::new();
                Reply::new(&mut output, false).error(&error);
                self.refuse(core, &expected, &output.to_vec());
            }
        }
    }

    fn find_denial(&self, core: &mut ClientCore, now: Now, client: Handle) -> Option<ErrorReply> {
        let wait = self.client(client)?.wait.as_ref().filter(|_| self.owes_replies(client))?;
        let request = wait.request.as_request();
        let command = core.names.find(&request).ok()?;
        let session = core.clients.take(client)?;
        let checked = core.check_rights(now, &session, command, &request);
        core.clients.put_back(client, session);
        checked.err()
    }

    /// Takes a waiting command back. Its server forgets it when the connection ends.
    fn take_wait(&mut self, core: &mut ClientCore, client: Handle) -> Option<Expected> {
        if let Some(expected) = self.holds.of(client).last().map(|held| held.expected) {
            self.holds.forget(client);
            return Some(expected);
        }
        let is_meant = |expected: &&Expected| {
            expected.task == Task::Waiting && expected.to.is_some_and(|to| to.client == client)
        };
        let mut links = self.links.iter().enumerate();
        let (index, expected) =
            links.find_map(|(index, link)| Some((index, *link.requests().iter().find(is_meant)?)))?;
        self.drop_link(core, index);
        self.sent_ended(core, &expected.to?);
        Some(expected)
    }
}
