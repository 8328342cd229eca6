//! Certificates and keys in PEM files.

use crate::cas::{CertificateAuthorities, CertificateAuthority};
use crate::certificate::{parse, without_trust_settings};
use crate::{Identity, libcrypto};
use pkcs8::{EncryptedPrivateKeyInfoRef, SecretDocument};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer, UnixTime};
use rustls::sign::{CertifiedKey, SigningKey};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const KEY_BEGIN: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
const KEY_END: &str = "-----END ENCRYPTED PRIVATE KEY-----";
/// The endings of files that were put aside.
const RETIRED_ENDINGS: [&str; 9] =
    ["~", ".bak", ".backup", ".old", ".orig", ".disabled", ".revoked", ".dpkg-old", ".rpmsave"];

/// Reads a certificate with its chain, and the key that belongs to it. Both can be in one file.
///
/// # Errors
/// The text to show.
pub(crate) fn read_identity(
    identity: &Identity,
    cas: &CertificateAuthorities,
) -> Result<CertifiedKey, String> {
    let Identity { certificate_file, key_file, key_password } = identity;
    let fail = |reason: String| format!("Failed to load certificate: {certificate_file}: {reason}");
    let chain = read(certificate_file).and_then(|text| certificates(&text)).map_err(fail)?;
    let mut chain: Vec<_> = chain.iter().filter_map(without_trust_settings).collect();
    cas.complete(&mut chain, UnixTime::now());
    let fail = |reason: String| format!("Failed to load private key: {key_file}: {reason}");
    let key = read(key_file).and_then(|text| key(&text, key_password)).map_err(fail)?;
    let is_pair = chain.first().and_then(parse).is_some_and(|certificate| {
        key.public_key().is_none_or(|public_key| public_key.as_ref() == certificate.public_key().raw)
    });
    if !is_pair {
        return Err(fail(format!("it does not belong to the certificate in {certificate_file}")));
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Reads the certificates of CAs from a file and from a directory.
///
/// # Errors
/// The text to show.
pub(crate) fn read_authorities(
    file: &str,
    directory: &str,
    warnings: &mut Vec<String>,
) -> Result<Vec<CertificateAuthority>, String> {
    let fail = |path: &str, reason: String| {
        format!("Failed to configure CA certificate(s) file/directory: {path}: {reason}")
    };
    let mut found = Vec::new();
    if !file.is_empty() {
        found = cas_in(file, warnings).map_err(|reason| fail(file, reason))?;
    }
    if directory.is_empty() {
        return Ok(found);
    }
    let entries =
        std::fs::read_dir(directory).map_err(|error| fail(directory, unreadable(directory, &error)))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort_by_key(|path| (!is_hashed(path), path.clone()));
    // OpenSSL finds only the names that `openssl rehash` makes.
    // A directory without them would be useless for it.
    let has_hashes = paths.first().is_some_and(|path| is_hashed(path));
    for path in paths.iter().filter(|path| path.is_file()) {
        let name = path.to_string_lossy();
        // The directory can have other files, such as keys.
        let mut new = cas_in(&name, warnings).unwrap_or_default();
        new.retain(|new| found.iter().all(|old| old.der != new.der));
        let is_retired = if has_hashes {
            !is_hashed(path)
        } else {
            RETIRED_ENDINGS.iter().any(|ending| name.ends_with(ending))
        };
        if !is_retired {
            found.extend(new);
        } else if !new.is_empty() {
            warnings.push(format!("{name} is not trusted. To trust it, give it the ending .crt and run `openssl rehash {directory}`"));
        }
    }
    if found.is_empty() {
        return Err(fail(directory, "it has no certificate, or needs `openssl rehash`".to_owned()));
    }
    Ok(found)
}

/// Whether a file has a name like `5ed36f99.0`.
fn is_hashed(path: &Path) -> bool {
    path.file_name().and_then(|name| name.to_str()?.split_once('.')).is_some_and(|(hash, number)| {
        hash.len() == 8 && u32::from_str_radix(hash, 16).is_ok() && number.parse::<u32>().is_ok()
    })
}

fn cas_in(path: &str, warnings: &mut Vec<String>) -> Result<Vec<CertificateAuthority>, String> {
    let text = read(path)?;
    if text.contains("-----BEGIN X509 CRL") {
        warnings.push(format!("The list of revoked certificates in {path} has no effect"));
    }
    Ok(certificates(&text)?.iter().filter_map(|der| CertificateAuthority::new(path, der)).collect())
}

/// Returns the text of a file, without byte order marks and without spaces at the ends of lines.
fn read(path: &str) -> Result<String, String> {
    let bytes = std::fs::read(path).map_err(|error| unreadable(path, &error))?;
    if bytes.windows(6).any(|part| part == b"-\0-\0-\0") {
        return Err("the file is UTF-16: save it as UTF-8".to_owned());
    }
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.lines().flat_map(|line| [line.trim_start_matches('\u{feff}').trim_end(), "\n"]).collect())
}

/// Names the working directory for a relative path, because the directive `dir` changes it.
fn unreadable(path: &str, error: &std::io::Error) -> String {
    let reason = match error.kind() {
        std::io::ErrorKind::NotFound => "No such file or directory".to_owned(),
        std::io::ErrorKind::PermissionDenied => "Permission denied".to_owned(),
        _ => error.to_string(),
    };
    match std::env::current_dir() {
        Ok(directory) if Path::new(path).is_relative() => {
            format!("{reason} (the path is relative to {})", directory.display())
        }
        _ => reason,
    }
}

fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let text =
        text.replace("TRUSTED CERTIFICATE-", "CERTIFICATE-").replace("X509 CERTIFICATE-", "CERTIFICATE-");
    let certificates: Result<Vec<_>, _> =
        sections(&text, "CERTIFICATE").map(CertificateDer::from_pem_slice).collect();
    let certificates = certificates.map_err(|error| error.to_string())?;
    if certificates.is_empty() {
        return Err("the file has no certificate in PEM format. Convert DER with `openssl x509 -inform DER -in FILE`, \
                    and PKCS #12 with `openssl pkcs12 -nokeys -in FILE`".to_owned());
    }
    if !certificates.iter().all(|certificate| parse(certificate).is_some()) {
        return Err("a certificate is damaged".to_owned());
    }
    Ok(certificates)
}

/// The text from each section with this label on.
/// The parser would stop at the headers of an encrypted key in the same file.
fn sections<'a>(text: &'a str, label: &str) -> impl Iterator<Item = &'a [u8]> {
    let begin = format!("-----BEGIN {label}-----");
    let lines = std::iter::once(0).chain(text.match_indices(['\n', '\r']).map(|(at, _)| at + 1));
    lines.map(|at| &text[at..]).filter(move |rest| rest.starts_with(&begin)).map(str::as_bytes)
}

fn key(text: &str, password: &str) -> Result<Arc<dyn SigningKey>, String> {
    if !text.contains("PRIVATE KEY-----") {
        return Err("the file has no private key in PEM format. Convert DER with `openssl pkey -inform DER -in FILE`, \
                    and PKCS #12 with `openssl pkcs12 -nocerts -in FILE`".to_owned());
    }
    let key = libcrypto::read_key(text.as_bytes(), password).or_else(|| decrypt_key(text, password));
    let key = key.map(|key| PrivatePkcs8KeyDer::from(key).into());
    let is_encrypted = text.contains(KEY_BEGIN) || text.contains(",ENCRYPTED");
    let reason = match key.or_else(|| PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()) {
        Some(key) => match any_supported_type(&key) {
            Ok(key) => return Ok(key),
            Err(_) => {
                "the key must be RSA with 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519. Make one with \
                       `openssl genpkey -algorithm RSA`, and get a certificate for it"
            }
        },
        None if !is_encrypted => {
            "the key is damaged, or of an unknown kind. Check it with `openssl pkey -in FILE`"
        }
        None if password.is_empty() => "the key needs a password",
        None => {
            "the key has a rare cipher (convert it with `openssl pkey -aes256 -in FILE`), or the password is wrong"
        }
    };
    Err(reason.to_owned())
}

/// Decrypts keys whose password went through scrypt or SHA-512, which AWS-LC does not read.
fn decrypt_key(text: &str, password: &str) -> Option<Vec<u8>> {
    let text = &text[text.find(KEY_BEGIN)?..];
    let (_, document) = SecretDocument::from_pem(&text[..text.find(KEY_END)? + KEY_END.len()]).ok()?;
    let key = EncryptedPrivateKeyInfoRef::try_from(document.as_bytes()).ok()?.decrypt(password).ok()?;
    Some(key.as_bytes().to_vec())
}
