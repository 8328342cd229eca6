//! The trusted CAs, and the check of a certificate against them.
//!
//! AWS-LC decides, with the rules of OpenSSL. webpki only names the reason of a refusal: it knows only the
//! forms of the public web, and ignores several limits. Both see only the CAs that are valid at that
//! moment.

use crate::certificate::{self, CertificateFacts, Purpose};
use crate::libcrypto::{self, Certificate, INTERMEDIATES_MAX};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, DistinguishedName, Error, RootCertStore};
use std::ops::RangeInclusive;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct CertificateAuthority {
    pub der: CertificateDer<'static>,
    facts: CertificateFacts,
    name: String,
    issuer: String,
    anchor: Option<TrustAnchor<'static>>,
    parsed: Option<Certificate>,
    valid_unix_s: RangeInclusive<i64>,
    purposes: Vec<Purpose>,
    is_root: bool,
    may_sign: bool,
    /// The key is short, or the signature of another CA is weak.
    is_weak: bool,
}

impl CertificateAuthority {
    /// `bytes` is a certificate, perhaps followed by the trust settings of OpenSSL.
    pub fn new(file: &str, bytes: &CertificateDer<'_>) -> Option<Self> {
        let der = certificate::without_trust_settings(bytes)?;
        let fields = certificate::parse(bytes)?;
        let mut purposes = vec![Purpose::Server, Purpose::Client];
        purposes.retain(|&purpose| der.len() == bytes.len() || libcrypto::is_trusted_for(bytes, purpose));
        purposes.retain(|&purpose| certificate::allows(&fields, purpose));
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates([der.clone()]);
        let parsed = Certificate::parse(&der);
        let is_root = fields.subject() == fields.issuer();
        let is_weak = certificate::has_short_curve(&fields)
            || parsed.as_ref().is_some_and(|own| own.has_short_key() || !is_root && own.has_weak_signature());
        Some(Self {
            facts: CertificateFacts::read(file, &der)?,
            name: fields.subject().to_string(),
            issuer: fields.issuer().to_string(),
            anchor: store.roots.pop(),
            may_sign: !certificate::is_proxy(&der)
                && (parsed.as_ref().map_or(fields.is_ca(), Certificate::is_ca)
                    || certificate::is_old_ca(&fields)),
            parsed,
            valid_unix_s: fields.validity().not_before.timestamp()..=fields.validity().not_after.timestamp(),
            purposes,
            is_root,
            is_weak,
            der,
        })
    }

    fn has_signed(&self, other: Option<&Certificate>) -> bool {
        self.parsed.as_ref().zip(other).is_some_and(|(own, other)| own.has_signed(other))
    }
}

#[derive(Debug)]
pub(crate) struct CertificateAuthorities {
    all: Vec<CertificateAuthority>,
    /// For each CA, the positions of the others that have signed it.
    signers: Vec<Vec<usize>>,
    provider: Arc<CryptoProvider>,
}

impl CertificateAuthorities {
    pub fn new(all: Vec<CertificateAuthority>) -> Self {
        Self {
            signers: all.iter().map(|signed| signers_of(signed, &all)).collect(),
            all,
            provider: Arc::new(aws_lc_rs::default_provider()),
        }
    }

    pub fn facts(&self) -> impl Iterator<Item = &CertificateFacts> {
        self.all.iter().map(|ca| &ca.facts)
    }

    /// The names from which clients choose their certificate.
    pub fn subjects(&self) -> Vec<DistinguishedName> {
        roots(self.all.iter()).subjects()
    }

    /// Names the certificates that do not act as CAs now.
    pub fn warnings(&self, now: UnixTime) -> impl Iterator<Item = String> {
        self.all.iter().zip(&self.signers).filter_map(move |(ca, signers)| {
            let origin = format!("{} in {}", ca.name, ca.facts.file);
            if !ca.valid_unix_s.contains(&unix_s(now)) {
                return Some(format!("The CA {origin} has expired or is not valid yet. It is not trusted"));
            }
            if ca.is_weak {
                return Some(format!(
                    "The CA {origin} has a short key, or a signature with MD5 or SHA-1. It is not trusted"
                ));
            }
            (!ca.may_sign && signers.is_empty()).then(|| {
                format!(
                    "{origin} lacks CA:TRUE or keyCertSign. Other certificates that it has signed are refused"
                )
            })
        })
    }

    /// Adds the intermediate certificates that the other side may lack, as OpenSSL does.
    pub fn complete(&self, chain: &mut Vec<CertificateDer<'static>>, now: UnixTime) {
        while let Some(last) = chain.last().and_then(|last| Certificate::parse(last))
            && let Some(signer) = self.all.iter().find(|ca| {
                !ca.is_root
                    && ca.valid_unix_s.contains(&unix_s(now))
                    && !chain.contains(&ca.der)
                    && ca.has_signed(Some(&last))
            })
        {
            chain.push(signer.der.clone());
        }
    }

    pub fn verify(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        purpose: Purpose,
        now: UnixTime,
    ) -> Result<(), Error> {
        // A path goes up to a topmost CA, because its constraints apply to those below it.
        let mut topmost = Vec::new();
        let mut lower = Vec::new();
        for (index, ca) in self.all.iter().enumerate() {
            let is_usable = if ca.der == *own { ca.is_root } else { ca.may_sign };
            if is_usable && self.is_trusted(index, purpose, now, INTERMEDIATES_MAX) {
                let list = if self.signers[index].is_empty() { &mut topmost } else { &mut lower };
                list.push(ca);
            }
        }
        if has_path(own, intermediates, &topmost, lower, purpose, now) {
            return Ok(());
        }
        if certificate::is_unusual(own) {
            return Err(CertificateError::UnknownIssuer.into());
        }
        let roots = roots(topmost.iter().copied());
        let result = match purpose {
            Purpose::Server => ParsedCertificate::try_from(own).and_then(|own| {
                let algorithms = self.provider.signature_verification_algorithms.all;
                rustls::client::verify_server_cert_signed_by_trust_anchor(&own, &roots, &[], now, algorithms)
            }),
            Purpose::Client => {
                WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&self.provider))
                    .build()
                    .map_err(|_| CertificateError::UnknownIssuer.into())
                    .and_then(|verifier| verifier.verify_client_cert(own, &[], now).map(|_| ()))
            }
        };
        result.and(Err(CertificateError::InvalidPurpose.into()))
    }

    /// A CA also loses its trust together with the configured ones above it.
    fn is_trusted(&self, index: usize, purpose: Purpose, now: UnixTime, depth: usize) -> bool {
        let ca = &self.all[index];
        let signers = &self.signers[index];
        ca.valid_unix_s.contains(&unix_s(now))
            && !ca.is_weak
            && ca.purposes.contains(&purpose)
            && (signers.is_empty()
                || depth == 0
                || signers.iter().any(|&signer| self.is_trusted(signer, purpose, now, depth - 1)))
    }
}

/// The positions of the CAs above `signed`. AWS-LC does not confirm the signature of an unfit one, so
/// its name decides. Otherwise `signed` would become a topmost CA, and keep its trust.
fn signers_of(signed: &CertificateAuthority, all: &[CertificateAuthority]) -> Vec<usize> {
    if signed.is_root {
        return Vec::new();
    }
    let positions = |is_signer: &dyn Fn(&CertificateAuthority) -> bool| -> Vec<usize> {
        (0..all.len()).filter(|&index| is_signer(&all[index])).collect()
    };
    let confirmed = positions(&|other| other.has_signed(signed.parsed.as_ref()));
    if !confirmed.is_empty() {
        return confirmed;
    }
    positions(&|other| other.name == signed.issuer && (other.is_weak || !other.may_sign))
}

fn has_path(
    own: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    topmost: &[&CertificateAuthority],
    mut lower: Vec<&CertificateAuthority>,
    purpose: Purpose,
    now: UnixTime,
) -> bool {
    let parse = |der: &CertificateDer<'_>| {
        let parsed = Certificate::parse(der)?;
        if certificate::is_proxy(der) { None } else { Some(parsed) }
    };
    let Some(own) = parse(own) else { return false };
    let others: Vec<_> = intermediates.iter().filter_map(parse).collect();
    // Authorities can have the same name, and AWS-LC would try only one of them.
    lower.sort_by_cached_key(|ca| !ca.has_signed(Some(&own)));
    let lower: Vec<_> = lower.iter().filter_map(|ca| ca.parsed.as_ref()).collect();
    topmost.iter().any(|ca| {
        ca.parsed
            .as_ref()
            .and_then(|top| own.path_to(top, &lower, &others, purpose, unix_s(now)))
            .is_some_and(|path| !path.is_weak)
    })
}

fn roots<'a>(cas: impl Iterator<Item = &'a CertificateAuthority>) -> RootCertStore {
    cas.filter_map(|ca| ca.anchor.clone()).collect()
}

fn unix_s(time: UnixTime) -> i64 {
    time.as_secs().cast_signed()
}
