//! The servers that Shoal is compared with, and where they come from.

use crate::{Outcome, conda, tools};
use std::path::PathBuf;

/// The program of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The program under test.
    Shoal,
    /// Redis 7.0, from Debian.
    Redis,
    /// Redis 7.2, from conda-forge. Shoal follows this version.
    Redis72,
    /// Redis 8.8, from conda-forge.
    Redis8,
    /// Valkey 9.1, from conda-forge.
    Valkey,
}

impl Kind {
    /// The peers from conda-forge.
    pub const OF_CONDA: [Self; 3] = [Self::Redis72, Self::Redis8, Self::Valkey];

    /// The package of conda-forge with this server. It contains a program of the same name.
    pub fn package(self) -> Option<conda::Package> {
        let (name, version) = match self {
            Self::Shoal | Self::Redis => return None,
            Self::Redis72 => ("redis-server", "7.2.11"),
            Self::Redis8 => ("redis-server", "8.8.0"),
            Self::Valkey => ("valkey-server", "9.1.0"),
        };
        Some(conda::Package { name, version })
    }

    /// Returns the path of a peer's server. Installs a package of conda-forge into the build directory if it is missing.
    ///
    /// # Errors
    /// The peer cannot be installed, or this is Shoal, whose path only the caller knows.
    pub fn peer_program(self) -> Outcome<PathBuf> {
        match (self, self.package()) {
            (_, Some(package)) => package.program(),
            (Self::Shoal, _) => Err("Shoal is not a peer".to_owned()),
            _ => tools::require(&["redis-server"]).map(|()| "redis-server".into()),
        }
    }
}
