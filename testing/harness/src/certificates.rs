//! Certificates for tests with TLS.

#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

use shoal_tls::{MadeFiles, Tls, TlsStream, make_certificates};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use tempfile::TempDir;

/// An authority, and one certificate for servers and clients.
pub struct Certificates {
    _directory: TempDir,
    files: MadeFiles,
}

impl Certificates {
    /// Makes certificates with this common name.
    pub fn new(owner: &str) -> Self {
        let directory = TempDir::with_prefix("shoal-test-").unwrap();
        let files = make_certificates(directory.path(), owner, &["localhost".to_owned()]).unwrap();
        Self { _directory: directory, files }
    }

    /// The files of the authority, the certificate and the key.
    pub fn paths(&self) -> [String; 3] {
        let MadeFiles { ca, certificate, key } = &self.files;
        [ca, certificate, key].map(|path| path.to_string_lossy().into_owned())
    }

    /// The lines for the configuration of a server.
    pub fn lines(&self) -> String {
        let [ca, certificate, key] = self.paths();
        format!("tls-ca-cert-file {ca}\ntls-cert-file {certificate}\ntls-key-file {key}")
    }

    /// The options for `redis-cli`.
    pub fn options(&self) -> Vec<String> {
        let [ca, certificate, key] = self.paths();
        let words = ["--tls", "--cacert", &ca, "--cert", &certificate, "--key", &key];
        words.map(str::to_owned).to_vec()
    }

    /// Opens a connection. The server has the same certificates.
    pub fn connect(&self, port: u16) -> TlsStream<TcpStream> {
        let tls = Tls::load(&self.files.client_settings()).unwrap();
        let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
        tls.connect(socket, "").unwrap()
    }
}

/// Sends a request and returns what arrives first.
pub fn ask(stream: &mut (impl Read + Write), request: &str) -> String {
    stream.write_all(format!("{request}\r\n").as_bytes()).unwrap();
    let mut buffer = [0; 1000];
    let count = stream.read(&mut buffer).unwrap();
    String::from_utf8_lossy(&buffer[..count]).into_owned()
}
