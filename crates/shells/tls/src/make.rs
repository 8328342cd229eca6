//! Makes certificates for servers on one machine.

use crate::{Identity, Settings, Trust};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyPair, KeyUsagePurpose, date_time_ymd,
};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

/// For how long the certificates are valid.
const YEARS: u64 = 10;
const YEAR_S: u64 = 365 * 24 * 3600;

/// The files that [`make_certificates`] writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MadeFiles {
    /// The certificate of the CA, which clients need.
    pub ca: PathBuf,
    /// The certificate and the key for servers, nodes and clients.
    pub certificate: PathBuf,
    pub key: PathBuf,
}

impl MadeFiles {
    /// The files in a directory, whether they exist or not.
    pub fn within(directory: &Path) -> Self {
        Self {
            ca: directory.join("ca.crt"),
            certificate: directory.join("server.crt"),
            key: directory.join("server.key"),
        }
    }

    /// The directives of a server that uses these files, with their values.
    pub fn directives(&self) -> [(&'static str, String); 3] {
        [("tls-ca-cert-file", &self.ca), ("tls-cert-file", &self.certificate), ("tls-key-file", &self.key)]
            .map(|(name, path)| (name, path.to_string_lossy().into_owned()))
    }

    /// The settings of a client that uses these files.
    pub fn client_settings(&self) -> Settings {
        let [file, certificate_file, key_file] = self.directives().map(|(_, path)| path);
        let client = Some(Identity { certificate_file, key_file, key_password: String::new() });
        Settings { client, trust: Trust::Files { file, directory: String::new() }, ..Settings::default() }
    }
}

/// Makes a new CA and one certificate for these host names. The key of the CA is not kept.
///
/// # Errors
/// A file cannot be written.
pub fn make_certificates(directory: &Path, owner: &str, hosts: &[String]) -> io::Result<MadeFiles> {
    let files = MadeFiles::within(directory);
    let ca_key = KeyPair::generate().map_err(io::Error::other)?;
    let mut ca = parameters(&format!("{owner} authority"), &[])?;
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let ca_certificate = ca.self_signed(&ca_key).map_err(io::Error::other)?;
    let key = KeyPair::generate().map_err(io::Error::other)?;
    let mut server = parameters(owner, hosts)?;
    server.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    // Strict clients, such as Python 3.13, refuse a certificate without this extension.
    server.use_authority_key_identifier_extension = true;
    let issuer = Issuer::new(ca, ca_key);
    let certificate = server.signed_by(&key, &issuer).map_err(io::Error::other)?;
    write(&files.ca, 0o644, &ca_certificate.pem())?;
    write(&files.certificate, 0o644, &certificate.pem())?;
    write(&files.key, 0o600, &key.serialize_pem())?;
    Ok(files)
}

fn parameters(owner: &str, hosts: &[String]) -> io::Result<CertificateParams> {
    let mut parameters = CertificateParams::new(hosts).map_err(io::Error::other)?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::CommonName, owner);
    let now_s = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let year = |seconds: u64| 1970 + i32::try_from(seconds / YEAR_S).unwrap_or(0);
    parameters.not_before = date_time_ymd(year(now_s) - 1, 1, 1);
    parameters.not_after = date_time_ymd(year(now_s + YEARS * YEAR_S), 1, 1);
    Ok(parameters)
}

fn write(path: &Path, mode: u32, text: &str) -> io::Result<()> {
    // An existing file would keep its mode.
    let _ = std::fs::remove_file(path);
    let mut options = std::fs::OpenOptions::new();
    options.write(true).create_new(true).mode(mode).open(path)?.write_all(text.as_bytes())
}
