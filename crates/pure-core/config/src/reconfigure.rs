//! The consequences of CONFIG SET: what must be done, beyond storing a value, so that a directive acts.

use crate::directives::Config;

/// The result of a consequence. The error is the reason that the client receives.
pub type Reconfigured = Result<(), String>;

macro_rules! consequences {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// A part of a server that follows the configuration. Each part implements only its own methods.
        ///
        /// A method makes the part agree with the configuration.
        /// To undo a change, it is called with the previous one.
        #[expect(clippy::missing_errors_doc, reason = "see `Reconfigured`")]
        pub trait Reconfigure {
            $($(#[doc = $doc])+
            fn $name(&mut self, _config: &Config) -> Reconfigured {
                Ok(())
            })+
        }

        /// A method of [`Reconfigure`], as the row of a directive names it. Consequences run in this order.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[expect(non_camel_case_types, reason = "a row names the method")]
        pub enum Consequence {
            $($(#[doc = $doc])+ $name,)+
        }

        impl Consequence {
            /// Calls the method.
            ///
            /// # Errors
            /// The part cannot follow the configuration.
            pub fn run(self, part: &mut dyn Reconfigure, config: &Config) -> Reconfigured {
                match self {
                    $(Self::$name => part.$name(config),)+
                }
            }
        }
    };
}

consequences! {
    /// The locks of the data files.
    data_locks,
    /// The method of background snapshots, which the system must support.
    snapshot_method,
    /// The limit of open files.
    file_limit,
    /// The working directory.
    directory,
    /// The certificates for new connections.
    certificates,
    /// The keys of the links between nodes.
    secrets,
    /// All listening sockets.
    addresses,
    /// The listening sockets without TLS.
    tcp_port,
    /// The listening sockets with TLS.
    tls_port,
    /// The directory and the size of the disk tier.
    disk_tier,
    /// Starts or stops the append-only file. This is the last consequence that can fail.
    append_only,
    /// Deletes append-only files that are no longer needed.
    aof_history,
    /// The file that snapshots are written to.
    snapshot_name,
    /// The connections of MIGRATE.
    exchanges,
    /// The connections to other nodes of the cluster.
    bus,
    /// The addresses that CLUSTER SLOTS and CLUSTER SHARDS show.
    cluster_addresses,
    /// The listeners that INFO and the title of the process show.
    shown_listeners,
    /// The password of the user `default`.
    password,
    /// Eviction.
    memory_limit,
    /// The level of the log.
    log_level,
    /// The form of the lines in the log.
    log_format,
    /// The behaviour of the process at a crash.
    crash_reports,
    /// The score for the out-of-memory killer of Linux.
    oom_score,
    /// The effects of SIGINT and SIGTERM.
    stop_options,
}
