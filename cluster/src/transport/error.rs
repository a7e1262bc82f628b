//! The errors that can occur before two nodes exchange their first message.

use std::error::Error;
use std::{fmt, io};

use rustls::{AlertDescription, CertificateError};
use thiserror::Error;
use umbel_derive::DebugAsDisplay;

use crate::protocol::EndpointError;

/// The error of a failed connection or listener.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The transport cannot listen on the address.
    #[error("could not listen on {address}: {source}")]
    Listen {
        /// The requested address.
        address: String,
        /// The error from the system.
        source: io::Error,
    },
    /// A connection could not be accepted. The listener still works: wait a moment and accept
    /// again.
    #[error("could not accept a connection on {address}: {source}")]
    Accept {
        /// The listener's address.
        address: String,
        /// The error from the system.
        source: io::Error,
    },
    /// Nothing answers at the address.
    #[error("could not reach {address}: {source}")]
    Unreachable {
        /// The address that was dialled.
        address: String,
        /// The error from the system.
        source: io::Error,
    },
    /// This node refused the peer's certificate, and sent the reason to the peer.
    #[error("refused the certificate of {address}: {fault}{}", in_brackets(.detail))]
    CertificateRefused {
        /// The peer's address.
        address: String,
        /// The fault in its certificate.
        fault: CertificateFault,
        /// The names or dates in question, or an empty string.
        detail: String,
    },
    /// The peer refused this node's certificate, and sent the reason.
    #[error("{address} refused our certificate: {fault}")]
    RefusedByPeer {
        /// The peer's address.
        address: String,
        /// The fault that the peer found in this node's certificate.
        fault: CertificateFault,
    },
    /// The peer does not support TLS 1.3, does not use TLS at all, or violates its protocol.
    #[error("no TLS with {address}: {source}")]
    Tls {
        /// The peer's address.
        address: String,
        /// The error from the TLS library.
        source: rustls::Error,
    },
    /// The connection failed, or the peer closed it.
    #[error("lost the connection to {address}: {}", break_text(source))]
    Lost {
        /// The peer's address.
        address: String,
        /// The error from the system.
        source: io::Error,
    },
}

/// The reason why an address can never be dialled.
#[derive(Clone, DebugAsDisplay, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AddressError {
    /// The address does not have the form of an endpoint.
    #[error(transparent)]
    Endpoint(#[from] EndpointError),
    /// The address has no host. Only a listening address may omit it.
    #[error("it has no host: write host:port, as in \"node-2.example.org:7401\"")]
    NoHost,
    /// The address does not end in a port.
    #[error("it has no port: write host:port, as in \"node-2.example.org:7401\"")]
    NoPort,
    /// The port is 0, which means "any free port" and is only valid for listening.
    #[error("port 0 cannot be dialled: write the port that the other node listens on")]
    PortZero,
    /// The address is an IPv6 address without a port or without complete brackets.
    #[error("an IPv6 address must be in brackets and have a port: write [::1]:7401")]
    Brackets,
    /// The part before the port is not a host: it contains a scheme or a path, or names several
    /// hosts.
    #[error(
        "it is not one host and its port: write host:port, as in \"node-2.example.org:7401\", \
         without a scheme or a path, and each node by itself"
    )]
    NotAHost,
}

impl TransportError {
    /// Converts an error of a connection's stream. With TLS, some refusals are only reported at the
    /// first read.
    #[must_use]
    pub fn from_io(address: &str, error: io::Error) -> Self {
        match tls_error(&error).cloned() {
            Some(tls) => Self::from_tls(address, tls),
            None => Self::Lost { address: address.to_owned(), source: error },
        }
    }

    pub(crate) fn from_tls(address: &str, error: rustls::Error) -> Self {
        let address = address.to_owned();
        match error {
            rustls::Error::InvalidCertificate(error) => {
                let (fault, detail) = CertificateFault::found(&error);
                Self::CertificateRefused { address, fault, detail }
            }
            rustls::Error::NoCertificatesPresented => Self::CertificateRefused {
                address,
                fault: CertificateFault::Missing,
                detail: String::new(),
            },
            rustls::Error::AlertReceived(alert) => match CertificateFault::alerted(alert) {
                Some(fault) => Self::RefusedByPeer { address, fault },
                None => Self::Tls { address, source: error },
            },
            error => Self::Tls { address, source: error },
        }
    }

    /// Returns the fault in a certificate of either end, or `None` if certificates were not the
    /// cause.
    #[must_use]
    pub fn fault(&self) -> Option<CertificateFault> {
        match self {
            Self::CertificateRefused { fault, .. } | Self::RefusedByPeer { fault, .. } => {
                Some(*fault)
            }
            _ => None,
        }
    }
}

/// Describes why a stream failed, for operators.
pub(crate) fn break_text(why: &io::Error) -> String {
    // The message of this rustls error contains a link to the rustls documentation.
    if why.kind() == io::ErrorKind::UnexpectedEof {
        return "the other node closed the connection without a reason".to_owned();
    }
    why.to_string()
}

fn in_brackets(detail: &str) -> String {
    if detail.is_empty() { String::new() } else { format!(" ({detail})") }
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    let mut cause: Option<&(dyn Error + 'static)> = error.get_ref().map(|inner| inner as _);
    while let Some(error) = cause {
        if let Some(tls) = error.downcast_ref() {
            return Some(tls);
        }
        cause = match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    None
}

/// A fault in a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum CertificateFault {
    /// The certificate has expired.
    Expired,
    /// The certificate is not valid yet.
    NotYetValid,
    /// The certificate has expired or is not valid yet. TLS has one alert for both, so the refused
    /// end cannot distinguish them.
    NotValidNow,
    /// The certificate was not issued by an authority of this cluster.
    ForeignAuthority,
    /// The certificate belongs to a node of another cluster, trust domain or SPIFFE path.
    OtherCluster,
    /// The certificate does not contain exactly one valid name of the form
    /// `umbel://<cluster>/<node>`, nor a SPIFFE ID that ends in `/umbel/<cluster>/node/<node>`.
    NoIdentity,
    /// The peer presented no certificate.
    Missing,
    /// The certificate is on a revocation list.
    Revoked,
    /// No valid revocation list covers the certificate's authority: there is none, or its date has
    /// passed and is enforced. The refused end sees this as [`Self::ForeignAuthority`].
    Unchecked,
    /// The certificate does not allow both server and client authentication, which a node needs.
    WrongPurpose,
    /// The certificate has an invalid signature, or the signature uses an unsupported algorithm.
    BadSignature,
    /// The certificate cannot be parsed, or has unsupported parts.
    Malformed,
}

impl CertificateFault {
    /// Converts the result of this node's own check. Returns the fault and its details.
    pub(crate) fn found(error: &CertificateError) -> (Self, String) {
        use CertificateError as Theirs;
        let fault = match error {
            Theirs::Expired | Theirs::ExpiredContext { .. } => Self::Expired,
            Theirs::NotValidYet | Theirs::NotValidYetContext { .. } => Self::NotYetValid,
            Theirs::UnknownIssuer => Self::ForeignAuthority,
            // The verifier passes the expected name only as "a node of this cluster": see
            // `tls::PeerVerifier`.
            Theirs::NotValidForNameContext { presented, .. } => {
                return (Self::OtherCluster, presented.join(", "));
            }
            Theirs::NotValidForName => Self::OtherCluster,
            Theirs::Other(reason) => return (Self::NoIdentity, reason.to_string()),
            Theirs::Revoked => Self::Revoked,
            Theirs::InvalidPurpose | Theirs::InvalidPurposeContext { .. } => Self::WrongPurpose,
            Theirs::BadSignature
            | Theirs::UnsupportedSignatureAlgorithmContext { .. }
            | Theirs::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => Self::BadSignature,
            Theirs::UnknownRevocationStatus
            | Theirs::ExpiredRevocationList
            | Theirs::ExpiredRevocationListContext { .. } => {
                return (Self::Unchecked, error.to_string());
            }
            _ => return (Self::Malformed, error.to_string()),
        };
        match error {
            Theirs::ExpiredContext { .. } | Theirs::NotValidYetContext { .. } => {
                (fault, error.to_string())
            }
            _ => (fault, String::new()),
        }
    }

    /// Returns the fault that the peer reported with an alert, or `None` for other alerts. This is
    /// the inverse of rustls' `From<CertificateError> for AlertDescription`.
    fn alerted(alert: AlertDescription) -> Option<Self> {
        Some(match alert {
            AlertDescription::CertificateExpired => Self::NotValidNow,
            AlertDescription::UnknownCA => Self::ForeignAuthority,
            AlertDescription::BadCertificate => Self::OtherCluster,
            AlertDescription::CertificateUnknown => Self::NoIdentity,
            AlertDescription::CertificateRequired => Self::Missing,
            AlertDescription::CertificateRevoked => Self::Revoked,
            AlertDescription::UnsupportedCertificate => Self::WrongPurpose,
            AlertDescription::DecryptError => Self::BadSignature,
            _ => return None,
        })
    }
}

impl fmt::Display for CertificateFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "it has expired",
            Self::NotYetValid => "it is not valid yet",
            Self::NotValidNow => {
                "it has expired or is not valid yet; compare its dates with both machines' clocks"
            }
            Self::ForeignAuthority => "it is not from an authority of this cluster",
            Self::OtherCluster => "it belongs to another cluster",
            Self::NoIdentity => {
                "it does not name exactly one node as umbel://<cluster>/<node> or by a SPIFFE ID"
            }
            Self::Missing => "there is none",
            Self::Revoked => "it has been revoked",
            Self::Unchecked => {
                "no valid revocation list covers its authority; get the authority's newest one"
            }
            Self::WrongPurpose => {
                "it must allow both server and client authentication, because a node acts as both"
            }
            Self::BadSignature => "it has an invalid or unsupported signature",
            Self::Malformed => "it cannot be read",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_that_ends_without_a_goodbye_is_reported_without_the_librarys_text() {
        let end = io::Error::new(io::ErrorKind::UnexpectedEof, "no close_notify: see the manual");
        assert_eq!(
            TransportError::from_io("b:7401", end).to_string(),
            "lost the connection to b:7401: the other node closed the connection without a reason"
        );
    }
}
