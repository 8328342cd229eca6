//! The certificates of a local cluster with `--tls`.

use std::fs;

use shoal_tls::{MadeFiles, Trust};

use crate::connection;
use crate::directory::DataDirectory;
use crate::error::{OrFail, Outcome};

/// The directory of the certificates, if the nodes use TLS.
pub(super) const TLS_DIRECTORY: &str = "shoal.tls";

/// Makes certificates for the nodes of a new cluster and for its clients.
pub(super) fn make(directory: &DataDirectory) -> Outcome {
    let path = directory.path(TLS_DIRECTORY);
    let hosts = ["localhost".to_owned(), "127.0.0.1".to_owned()];
    let made = fs::create_dir_all(&path).and_then(|()| shoal_tls::make_certificates(&path, "shoal", &hosts));
    made.map(drop).or_fail(format!("cannot make certificates in {directory}"))
}

/// The certificates of a cluster with TLS.
pub(super) fn find(directory: &DataDirectory) -> Option<MadeFiles> {
    Some(MadeFiles::within(&directory.path(TLS_DIRECTORY))).filter(|files| files.ca.exists())
}

/// The options for clients of a cluster with TLS, with a leading space.
pub(super) fn client_options(directory: &DataDirectory) -> String {
    let Some(_) = find(directory) else { return String::new() };
    format!(" --tls --cacert {directory}/{TLS_DIRECTORY}/ca.crt")
}

/// Uses TLS for the connections of this program, if the nodes do.
pub(super) fn trust(directory: &DataDirectory) -> Outcome {
    let Some(files) = find(directory) else { return Ok(()) };
    let file = files.ca.to_string_lossy().into_owned();
    connection::use_tls(None, Trust::Files { file, directory: String::new() })
}
