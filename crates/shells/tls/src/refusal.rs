//! The failures of a handshake for which a client can give advice.

use rustls::{AlertDescription, CertificateError, Error};
use std::io;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The server's certificate is trusted, but names another host.
    WrongName,
    /// The server demands a certificate, and the client has none.
    CertificateRequired,
}

impl Refusal {
    /// Finds it in an error of a [`TlsStream`](crate::TlsStream).
    pub fn of(error: &io::Error) -> Option<Self> {
        match error.get_ref()?.downcast_ref()? {
            Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            ) => Some(Self::WrongName),
            Error::AlertReceived(AlertDescription::CertificateRequired) => Some(Self::CertificateRequired),
            _ => None,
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
        assert_eq!(of(CertificateError::UnknownIssuer.into()), None);
        assert_eq!(Refusal::of(&io::Error::other("CertificateRequired")), None);
    }
}
