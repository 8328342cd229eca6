//! The running pools, and their changes when the configuration is read again.

use super::encryption;
use super::worker::{Mailbox, Worker, WorkerRequest};
use shoal_process::certificates::Certificates;
use shoal_process::log_line;
use shoal_proxy::config::{PoolConfig, ProxyConfig};
use shoal_server_core::ServerIdentity;
use shoal_state_machine::Now;
use std::sync::{Arc, Mutex, PoisonError};

/// The way to the threads of each running pool. The statistics use it from another thread.
pub type SharedMailboxes = Arc<Mutex<Vec<Vec<Mailbox>>>>;

/// A pool with the configuration that it uses.
struct Pool {
    config: PoolConfig,
    certificates: Certificates,
    workers: Vec<Worker>,
}

impl Pool {
    fn start(config: PoolConfig, identity: &ServerIdentity) -> Result<Self, String> {
        let certificates = Certificates::with(encryption::settings(&config))
            .map_err(|reason| format!("Cannot start pool {}: {reason}", config.name))?;
        let workers = Worker::start_all(&config, identity, &certificates.security())?;
        Ok(Self { config, certificates, workers })
    }

    /// Whether a new configuration can replace this one while clients are connected.
    fn can_become(&self, new: &PoolConfig) -> bool {
        let fixed = |config: &PoolConfig| {
            (config.name.clone(), config.listen.clone(), config.threads, config.tls.clients)
        };
        fixed(&self.config) == fixed(new)
    }

    /// Uses a new configuration, and loads the certificates again, because their files may have changed too.
    fn configure(&mut self, new: PoolConfig) {
        if let Err(reason) = self.certificates.replace(encryption::settings(&new)) {
            log_line!(Warning, "Pool {} keeps its certificates and its configuration: {reason}", new.name);
            return;
        }
        if new.tls.clients || new.tls.servers {
            log_line!(Notice, "Pool {} has loaded its certificates again", new.name);
        }
        if self.config == new {
            return;
        }
        let log = |config: &PoolConfig| config.predixy.as_ref().map(|own| own.log.clone());
        if self.config.backlog != new.backlog || log(&self.config) != log(&new) {
            log_line!(Warning, "Pool {}: a new backlog and new settings of the log need a restart", new.name);
        }
        log_line!(Notice, "Pool {} has a new configuration", new.name);
        for worker in &self.workers {
            worker.mailbox().send(WorkerRequest::Configure(Box::new(new.clone())));
        }
        self.config = new;
    }
}

pub struct Pools {
    pools: Vec<Pool>,
    mailboxes: SharedMailboxes,
    identity: ServerIdentity,
}

impl Pools {
    /// Starts all pools, or none if one of them cannot start.
    pub fn start(config: ProxyConfig, identity: ServerIdentity) -> Result<Self, String> {
        let pools = config.pools.into_iter().map(|pool| Pool::start(pool, &identity));
        let pools = pools.collect::<Result<Vec<Pool>, String>>()?;
        let running = Self { pools, mailboxes: SharedMailboxes::default(), identity };
        running.share_mailboxes();
        Ok(running)
    }

    pub fn mailboxes(&self) -> SharedMailboxes {
        Arc::clone(&self.mailboxes)
    }

    /// Uses a new configuration. Clients of pools that keep their name, address and threads stay connected.
    pub fn apply(&mut self, config: ProxyConfig) {
        let stays = |pool: &Pool| config.pools.iter().any(|new| pool.can_become(new));
        let (staying, leaving): (Vec<Pool>, Vec<Pool>) =
            std::mem::take(&mut self.pools).into_iter().partition(stays);
        self.pools = staying;
        // The address of a pool that ends may belong to a new one.
        for pool in leaving {
            log_line!(
                Notice,
                "Pool {} ends, because its name, its address, its number of threads or its encryption has changed",
                pool.config.name
            );
            Worker::stop_all(pool.workers);
        }
        for new in config.pools {
            match self.pools.iter_mut().find(|pool| pool.config.name == new.name) {
                Some(pool) => pool.configure(new),
                None => match Pool::start(new, &self.identity) {
                    Ok(pool) => self.pools.push(pool),
                    Err(reason) => log_line!(Warning, "{reason}"),
                },
            }
        }
        self.share_mailboxes();
    }

    /// Warns of certificates that expire soon.
    pub fn check_certificates(&mut self, now: Now) {
        self.pools.iter_mut().for_each(|pool| pool.certificates.tick(now));
    }

    pub fn stop(self) {
        Worker::stop_all(self.pools.into_iter().flat_map(|pool| pool.workers).collect());
    }

    fn share_mailboxes(&self) {
        let mailboxes =
            self.pools.iter().map(|pool| pool.workers.iter().map(Worker::mailbox).collect()).collect();
        *self.mailboxes.lock().unwrap_or_else(PoisonError::into_inner) = mailboxes;
    }
}
