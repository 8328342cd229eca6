//! The failures of a handshake for which a client can give advice.

use rustls::{AlertDescription, CertificateError, Error};
use std::io;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The server's certificate is trusted, but names another host.
    WrongName,
    /// The server demands a certificate, and the client has none.
    CertificateRequired,
    /// The certificate of the other side has expired, or is not valid yet.
    Outdated,
    /// This program does not trust the certificate of the other side for another reason.
    Untrusted,
    /// The other side does not accept the certificate of this program.
    OwnCertificate,
    /// TLS has failed for a reason that does not concern certificates.
    Other,
}

impl Refusal {
    /// Finds it in an error of a [`TlsStream`](crate::TlsStream).
    pub fn of(error: &io::Error) -> Option<Self> {
        match error.get_ref()?.downcast_ref()? {
            Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => Some(Self::WrongName),
            Error::AlertReceived(AlertDescription::CertificateRequired) => Some(Self::CertificateRequired),
            Error::InvalidCertificate(
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. },
            ) => Some(Self::Outdated),
            Error::InvalidCertificate(_) => Some(Self::Untrusted),
            Error::AlertReceived(
                AlertDescription::UnknownCA
                | AlertDescription::BadCertificate
                | AlertDescription::CertificateExpired
                | AlertDescription::CertificateRevoked
                | AlertDescription::CertificateUnknown
                | AlertDescription::UnsupportedCertificate
                | AlertDescription::DecryptError,
            ) => Some(Self::OwnCertificate),
            _ => Some(Self::Other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_kind_of_an_error_counts() {
        let of = |error: Error| Refusal::of(&io::Error::new(io::ErrorKind::InvalidData, error));
        assert_eq!(of(CertificateError::NotValidForName.into()), Some(Refusal::WrongName));
        assert_eq!(of(CertificateError::UnknownIssuer.into()), Some(Refusal::Untrusted));
        assert_eq!(of(CertificateError::Expired.into()), Some(Refusal::Outdated));
        assert_eq!(Refusal::of(&io::Error::other("CertificateRequired")), None);
    }
}
