//! TLS for a tool that starts its own servers and proxies. Without [`encrypt`], the other functions choose
//! plain connections.

use shoal_tls::{MadeFiles, Tls, make_certificates};
use std::path::Path;
use std::sync::{Arc, OnceLock};

static FILES: OnceLock<MadeFiles> = OnceLock::new();

/// Makes certificates in a directory, and uses them for all connections of this program.
///
/// # Errors
/// The text to show.
pub fn encrypt(directory: &Path) -> Result<(), String> {
    let files = make_certificates(directory, "trial", &[]).map_err(|error| error.to_string())?;
    shoal_client::use_tls(Arc::new(Tls::load(&FILES.get_or_init(|| files).client_settings())?), None);
    Ok(())
}

/// The options of a server that listens on this port.
pub fn server_options(port: u16) -> Vec<String> {
    let Some(files) = FILES.get() else { return vec!["--port".to_owned(), port.to_string()] };
    let options = format!("--port 0 --tls-port {port} --tls-cluster yes --tls-replication yes");
    let files = files.directives().into_iter().flat_map(|(name, path)| [format!("--{name}"), path]);
    options.split(' ').map(str::to_owned).chain(files).collect()
}

/// The options of `shoal cli`.
pub fn client_options() -> Vec<String> {
    let Some(files) = FILES.get() else { return Vec::new() };
    let [ca, certificate, key] = files.directives().map(|(_, path)| path);
    ["--tls", "--cacert", &ca, "--cert", &certificate, "--key", &key].map(str::to_owned).to_vec()
}

/// The lines for a pool in `proxy.toml`.
pub fn pool_lines() -> String {
    let Some(files) = FILES.get() else { return String::new() };
    let files = files.directives().map(|(name, path)| format!("{} = {path:?}\n", name.replace('-', "_")));
    format!("tls = true\nserver_tls = true\n{}", files.concat())
}
