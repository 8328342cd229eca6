//! Ends the links that a change of the secrets no longer allows. Their owners open new ones.

use crate::sockets::Sockets;
use shoal_server_core::{ClientService, Close, Handle};
use shoal_tls::Verdict;

const INTERVAL_US: u64 = 500_000;
/// The interval while a link must end at its next idle moment.
const SHORT_INTERVAL_US: u64 = 1000;

impl<L: Copy + Send + 'static> Sockets<L> {
    #[cold]
    pub(crate) fn review_secrets<S: ClientService<Link = L>>(
        &mut self,
        service: &mut S,
        host: &mut S::Host,
        now_us: u64,
    ) {
        self.review_at_us = now_us + INTERVAL_US;
        let Some(secrets) = self.listeners().security().secrets() else { return };
        let mut ending = Vec::new();
        for connection in self.connections.iter().flatten() {
            let Some(link) = connection.link else { continue };
            match secrets.judge(connection.stream.secret()) {
                Verdict::Stays => {}
                Verdict::EndsWhenIdle if service.is_link_busy(link) => {
                    self.review_at_us = now_us + SHORT_INTERVAL_US;
                }
                Verdict::EndsWhenIdle | Verdict::Ends => ending.push(connection.handle),
            }
        }
        ending.into_iter().for_each(|handle| self.close(service, host, handle));
        // Only the side that has opened a link knows when it is idle.
        let accepted = service.core().clients.iter().filter(|(_, session)| {
            session.identity.secret.is_some() && secrets.judge(session.identity.secret) == Verdict::Ends
        });
        for handle in accepted.map(|(handle, _)| handle).collect::<Vec<Handle>>() {
            service.core_mut().close(handle, Close::Now);
        }
    }
}
