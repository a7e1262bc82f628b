//! Readable contents of certificates and revocation lists.

use std::path::Path;
use std::time::Duration;

use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, UnixTime};
use x509_parser::extensions::GeneralName;

use super::files::{PemFile, Secrecy};
use super::{CertifiedName, CertsError, Validity};
use crate::protocol::Identity;

/// The contents of a certificate, for display. Reading them does not verify the certificate; nodes
/// do that for each connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateView {
    /// The owner's name, in X.509 notation.
    pub subject: String,
    /// The issuer's name, in X.509 notation.
    pub issuer: String,
    /// The serial number, in hexadecimal.
    pub serial: String,
    /// The node that the certificate belongs to. `None` for an authority and for certificates that
    /// name no node.
    pub node: Option<Identity>,
    /// The URIs in its subject alternative names.
    pub uris: Vec<String>,
    /// True if the certificate can sign other certificates.
    pub is_authority: bool,
    /// The dates between which the certificate is accepted.
    pub validity: Validity,
}

impl CertificateView {
    /// Reads all certificates in a PEM file, in order.
    ///
    /// # Errors
    /// Returns a [`CertsError`] that names the file if it cannot be read, is not PEM or contains no
    /// certificate.
    pub fn read(file: impl AsRef<Path>) -> Result<Vec<Self>, CertsError> {
        let file = PemFile::read(file.as_ref(), Secrecy::Public)?;
        let view = |certificate: &CertificateDer<'_>| {
            Self::of(certificate).ok_or_else(|| file.unusable("it is not an X.509 certificate"))
        };
        file.certificates()?.iter().map(view).collect()
    }

    pub(crate) fn of(der: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        let names = certificate.subject_alternative_name().ok().flatten();
        let uris = names.iter().flat_map(|names| &names.value.general_names);
        let uris = uris.filter_map(|name| match name {
            GeneralName::URI(uri) => Some((*uri).to_owned()),
            _ => None,
        });
        Some(Self {
            subject: certificate.subject().to_string(),
            issuer: certificate.issuer().to_string(),
            serial: certificate.raw_serial_as_string(),
            node: CertifiedName::of(der).ok().map(|name| name.identity),
            uris: uris.collect(),
            is_authority: certificate.is_ca(),
            validity: Validity::of(der)?,
        })
    }
}

/// The contents of a revocation list, for display.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RevocationListView {
    /// The name of the authority that signed the list, in X.509 notation.
    pub issuer: String,
    /// The time of issue.
    pub issued_at: UnixTime,
    /// The time by which the authority will publish the next list, if specified.
    pub next_at: Option<UnixTime>,
    /// The serial numbers of the revoked certificates, in hexadecimal.
    pub serials: Vec<String>,
}

impl RevocationListView {
    /// Reads all revocation lists in a PEM file, in order. There may be none.
    ///
    /// # Errors
    /// Returns a [`CertsError`] that names the file if it cannot be read, is not PEM or contains a
    /// malformed list.
    pub fn read(file: impl AsRef<Path>) -> Result<Vec<Self>, CertsError> {
        let file = PemFile::read(file.as_ref(), Secrecy::Public)?;
        let view = |list: &CertificateRevocationListDer<'_>| {
            Self::of(list).ok_or_else(|| file.unusable("one of its revocation lists is malformed"))
        };
        file.pem.revocation_lists().iter().map(view).collect()
    }

    pub(super) fn of(der: &CertificateRevocationListDer<'_>) -> Option<Self> {
        let (_, list) = x509_parser::parse_x509_crl(der.as_ref()).ok()?;
        let time = |seconds: i64| {
            let seconds = u64::try_from(seconds).ok()?;
            Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
        };
        Some(Self {
            issuer: list.issuer().to_string(),
            issued_at: time(list.last_update().timestamp())?,
            next_at: list.next_update().and_then(|next| time(next.timestamp())),
            serials: list
                .iter_revoked_certificates()
                .map(|revoked| revoked.raw_serial_as_string())
                .collect(),
        })
    }
}
