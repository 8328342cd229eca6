//! TLS between nodes that know the same secret, without certificates.
//!
//! ```text
//!  secret ── PBKDF2 ── HKDF ─┬─▶ an Ed25519 key, which both sides show as a raw public key (RFC 7250)
//!                            └─▶ an id, by which they agree on one of their secrets
//! ```

use crate::stream::Session;
use aws_lc_rs::signature::Ed25519KeyPair;
use aws_lc_rs::{hkdf, pbkdf2};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption, UnbufferedClientConnection};
use rustls::crypto::aws_lc_rs::{default_provider, sign::any_eddsa_type};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{AlwaysResolvesServerRawPublicKeys, NoServerSessionStorage, UnbufferedServerConnection};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig,
    SignatureScheme,
};
use std::net::Ipv4Addr;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The rounds make guesses expensive. More of them would delay CONFIG SET noticeably.
const ROUNDS: NonZeroU32 = NonZeroU32::new(20_000).unwrap();
/// The nodes have nothing in common but the secret, so the salt is fixed.
const SALT: &[u8] = b"shoal cluster-secret 1";
/// The time in which the other nodes get the same change, before links with a removed secret end.
const GRACE: Duration = Duration::from_secs(5);
/// The time after a change at which busy links end too.
const BUSY_LIMIT: Duration = Duration::from_secs(10);

pub type SecretId = u64;

/// The protocol inside a link. The handshake names it, so messages of the bus cannot be passed off as
/// commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    Bus,
    Commands,
}

/// The decision about an open link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Stays,
    EndsWhenIdle,
    Ends,
}

/// When other nodes must have the secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    Never,
    /// Unless a known node of the cluster lacks it.
    UnlessMixed,
    Always,
}

impl Demand {
    /// Whether the secret is required. `is_mixed` says that a node of the cluster may lack it.
    pub fn applies(self, is_mixed: bool) -> bool {
        match self {
            Self::Never => false,
            Self::UnlessMixed => !is_mixed,
            Self::Always => true,
        }
    }
}

/// The secrets of a node, the preferred one first.
#[derive(Debug)]
pub struct Secrets {
    keys: Vec<Arc<Key>>,
    demand: Demand,
    is_required: bool,
    since: Instant,
}

impl Secrets {
    /// Derives the keys that the `earlier` secrets lack.
    ///
    /// # Errors
    /// The library has refused a key.
    pub fn new(texts: &[&[u8]], demand: Demand, earlier: Option<&Self>) -> Result<Self, String> {
        let key = |text: &&[u8]| match earlier
            .and_then(|earlier| earlier.keys.iter().find(|key| key.text == *text))
        {
            Some(known) => Ok(Arc::clone(known)),
            None => Key::derive(text).map(Arc::new).ok_or("No key can be derived from cluster-secret"),
        };
        Ok(Self {
            keys: texts.iter().map(key).collect::<Result<_, _>>()?,
            demand,
            is_required: demand.applies(false),
            since: Instant::now(),
        })
    }

    /// The same secrets, for a cluster with or without nodes that lack them.
    pub(crate) fn with_mixed(&self, is_mixed: bool) -> Self {
        let is_required = self.demand.applies(is_mixed);
        Self { keys: self.keys.clone(), demand: self.demand, is_required, since: Instant::now() }
    }

    pub fn demand(&self) -> Demand {
        self.demand
    }

    /// The secret that new links use.
    pub fn preferred(&self) -> Option<SecretId> {
        self.ids().next()
    }

    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Whether nodes without a secret are refused.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// Judges a link that was opened with this secret, or without any.
    pub fn judge(&self, id: Option<SecretId>) -> Verdict {
        let is_valid = id.map_or(!self.is_required(), |id| self.find(id).is_some());
        if is_valid || id.is_some() && self.since.elapsed() < GRACE {
            Verdict::Stays
        } else if self.since.elapsed() < BUSY_LIMIT {
            Verdict::EndsWhenIdle
        } else {
            Verdict::Ends
        }
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = SecretId> {
        self.keys.iter().map(|key| key.id)
    }

    pub(crate) fn find(&self, id: SecretId) -> Option<&Key> {
        self.keys.iter().find(|key| key.id == id).map(Arc::as_ref)
    }

    /// Claims the id of another secret, as a reader of the network could.
    #[cfg(test)]
    pub(crate) fn with_id_of(mut self, other: &Self) -> Self {
        Arc::get_mut(&mut self.keys[0]).expect("the key is new").id = other.keys[0].id;
        self
    }
}

pub(crate) struct Key {
    pub id: SecretId,
    text: Vec<u8>,
    client: ClientConfig,
    server: ServerConfig,
}

impl std::fmt::Debug for Key {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Key").finish_non_exhaustive()
    }
}

impl Key {
    pub fn begin(&self, traffic: Traffic, is_server: bool) -> Result<Session, Error> {
        let protocols = vec![match traffic {
            Traffic::Bus => b"shoal-bus".to_vec(),
            Traffic::Commands => b"shoal-commands".to_vec(),
        }];
        if is_server {
            let mut config = self.server.clone();
            config.alpn_protocols = protocols;
            return UnbufferedServerConnection::new(config.into()).map(Session::from);
        }
        let mut config = self.client.clone();
        config.alpn_protocols = protocols;
        UnbufferedClientConnection::new(config.into(), Ipv4Addr::UNSPECIFIED.into()).map(Session::from)
    }

    fn derive(text: &[u8]) -> Option<Self> {
        let mut root = [0; 32];
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, ROUNDS, SALT, text, &mut root);
        let expand = |label: &[u8]| {
            let mut bytes = [0; 32];
            hkdf::Prk::new_less_safe(hkdf::HKDF_SHA256, &root)
                .expand(&[label], hkdf::HKDF_SHA256)
                .ok()?
                .fill(&mut bytes)
                .ok()?;
            Some(bytes)
        };
        let private = Ed25519KeyPair::from_seed_unchecked(&expand(b"key")?).ok()?.to_pkcs8v1().ok()?;
        let private = any_eddsa_type(&private.as_ref().into()).ok()?;
        let public = private.public_key()?.into_owned();
        let own = Arc::new(CertifiedKey::new(vec![public.to_vec().into()], private));
        let provider = Arc::new(default_provider());
        // The library gathers entropy at its first use. This would stop the bus during its first handshake.
        provider.secure_random.fill(&mut [0]).ok()?;
        let verifier = Arc::new(SameKey { public, algorithms: provider.signature_verification_algorithms });
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[&TLS13])
            .ok()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::<SameKey>::clone(&verifier))
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(Arc::clone(&own))));
        client.resumption = Resumption::disabled();
        let mut server = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .ok()?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(own)));
        server.session_storage = Arc::new(NoServerSessionStorage {});
        server.send_tls13_tickets = 0;
        let id = SecretId::from_be_bytes(*expand(b"id")?.first_chunk()?);
        Some(Self { id, text: text.to_vec(), client, server })
    }
}

/// Accepts only the own key on the other side.
#[derive(Debug)]
struct SameKey {
    public: SubjectPublicKeyInfoDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl SameKey {
    fn check(&self, shown: &[u8]) -> Result<(), Error> {
        if *shown == *self.public { Ok(()) } else { Err(CertificateError::UnknownIssuer.into()) }
    }
}

/// The methods that both traits of rustls have.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(CertificateError::BadSignature.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            _: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature_with_raw_key(message, &self.public, signed, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            vec![SignatureScheme::ED25519]
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for SameKey {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check(shown).map(|()| ServerCertVerified::assertion())
    }

    signature_methods!();
}

impl ClientCertVerifier for SameKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check(shown).map(|()| ClientCertVerified::assertion())
    }

    signature_methods!();
}
