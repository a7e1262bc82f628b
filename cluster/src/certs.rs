//! A node's credentials: its certificate, private key and trusted authorities.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, ServerName, UnixTime};
use rustls::server::VerifierBuilderError;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;

use crate::protocol::Identity;
use crate::tls::{PeerVerifier, provider};

mod authority;
mod development;
mod error;
mod expiry;
mod files;
mod ledger;
mod name;
mod revocation;
pub(crate) mod secret;
mod view;

pub use authority::{Authority, IssueOptions};
pub use development::state_directory;
pub use error::CertsError;
pub(crate) use expiry::warn_before_expiry;
pub use files::Overwrite;
use files::{PemFile, Secrecy};
pub use ledger::{IssuedCertificate, Ledger};
pub(crate) use name::CertifiedName;
pub use revocation::ListDates;
pub use rustls;
pub use view::{CertificateView, RevocationListView};

/// Name of the file with the certificates of the trusted authorities.
pub(crate) const AUTHORITY_FILE: &str = "ca.pem";

/// A node's certificate, its private key and the authorities that it trusts.
///
/// Loading credentials checks that they are complete and consistent: the key matches the
/// certificate, the certificate names exactly one node, and one of the authorities has issued it
/// for both ends of a connection. The current date is not checked here, but by each peer: see
/// [`validity`](Self::validity).
#[derive(Clone)]
pub struct Credentials {
    name: CertifiedName,
    validity: Validity,
    certificate_pem: String,
    key_pem: String,
    key_warning: Option<String>,
    authorities_pem: String,
    certified_key: Arc<CertifiedKey>,
    authorities: Arc<RootCertStore>,
    revocation_lists: Vec<CertificateRevocationListDer<'static>>,
    list_dates: ListDates,
    verifier: Arc<PeerVerifier>,
}

impl Credentials {
    /// Loads credentials from three PEM files:
    ///
    /// - `certificate`: the node's certificate, followed by any intermediate ones
    /// - `key`: its private key, in PKCS#8, SEC1 or PKCS#1 format
    /// - `authorities`: the certificate of the trusted authority, or of several while the cluster
    ///   moves from one authority to another
    ///
    /// # Errors
    /// Returns a [`CertsError`] that names the file if it cannot be read, is not PEM or is empty.
    /// Also returns an error if other users can read the key, if the key does not match the
    /// certificate, or if the certificate names no node or was not issued by these authorities.
    pub fn load(
        certificate: impl AsRef<Path>,
        key: impl AsRef<Path>,
        authorities: impl AsRef<Path>,
    ) -> Result<Self, CertsError> {
        Self::read(
            PemFile::read(certificate.as_ref(), Secrecy::Public)?,
            PemFile::read(key.as_ref(), Secrecy::Private)?,
            PemFile::read(authorities.as_ref(), Secrecy::Public)?,
        )
    }

    fn read(certificate: PemFile, key: PemFile, trusted: PemFile) -> Result<Self, CertsError> {
        let chain = certificate.certificates()?;
        let name = CertifiedName::of(&chain[0]).map_err(|reason| {
            if is_authority(&chain[0]) {
                return certificate.misplaced("an authority's certificate", "a node's");
            }
            CertsError::NoIdentity { file: certificate.path.clone(), reason: reason.to_string() }
        })?;
        let validity = Validity::of(&chain[0])
            .ok_or_else(|| certificate.unusable("it is not an X.509 certificate"))?;

        let signing = provider()
            .key_provider
            .load_private_key(key.private_key()?)
            .map_err(|error| key.unusable(&format!("the private key cannot be used ({error})")))?;
        let certified_key = Arc::new(CertifiedKey::new(chain, signing));
        if certified_key.keys_match().is_err() {
            return Err(CertsError::KeyMismatch { certificate: certificate.path, key: key.path });
        }

        let mut authorities = RootCertStore::empty();
        let trusted_certificates = trusted.certificates()?;
        let has_authority = trusted_certificates.iter().any(is_authority);
        for authority in trusted_certificates {
            authorities.add(authority).map_err(|error| {
                trusted.unusable(&format!(
                    "one of its certificates does not belong to an authority ({error})"
                ))
            })?;
        }
        let authorities = Arc::new(authorities);
        let verifier = Self::verifier_of(&name, &authorities, Vec::new(), ListDates::default())
            .map_err(|error| trusted.unusable(&error.to_string()))?;

        let credentials = Self {
            name,
            validity,
            certificate_pem: certificate.text(),
            key_pem: key.text(),
            key_warning: key.warning,
            authorities_pem: trusted.text(),
            certified_key,
            authorities,
            revocation_lists: Vec::new(),
            list_dates: ListDates::default(),
            verifier: Arc::new(verifier),
        };
        credentials.verify_own_certificate().map_err(|reason| {
            if !has_authority {
                let (found, wanted) = ("a node's certificate", "an authority's");
                return CertsError::Misplaced { file: trusted.path, found, wanted };
            }
            CertsError::NotAccepted {
                certificate: certificate.path,
                authorities: trusted.path,
                reason: reason.to_string(),
            }
        })?;
        Ok(credentials)
    }

    /// Verifies this node's own certificate as a peer would do, at a time within its validity.
    fn verify_own_certificate(&self) -> Result<(), rustls::Error> {
        let (certificate, intermediates) =
            self.certified_key.cert.split_first().expect("a PemFile has at least one certificate");
        let began = |certificate| Validity::of(certificate).map(|dates| dates.not_before);
        let valid_at = self.certified_key.cert.iter().filter_map(began).max();
        let valid_at = valid_at.unwrap_or(self.validity.not_before);
        let name = ServerName::try_from("node").expect("the host name is valid");
        self.verifier.verify_server_cert(certificate, intermediates, &name, &[], valid_at)?;
        self.verifier.verify_client_cert(certificate, intermediates, valid_at)?;
        Ok(())
    }

    /// Replaces the revocation lists by those in the PEM file `file`. Connections to peers whose
    /// certificate is on a list are refused.
    ///
    /// The file needs one list for each authority that issues certificates to nodes. If the list of
    /// an authority is missing, all its nodes are refused.
    ///
    /// A higher authority, which only issues certificates to other authorities, needs no list. If
    /// it has one, the authorities on that list are refused, together with all certificates that
    /// they issued.
    ///
    /// [`with_list_dates`](Self::with_list_dates) decides whether a list expires.
    ///
    /// # Errors
    /// Returns a [`CertsError`] that names the file if it contains no revocation list or cannot be
    /// read.
    pub fn with_revocation_lists(mut self, file: impl AsRef<Path>) -> Result<Self, CertsError> {
        let file = PemFile::read(file.as_ref(), Secrecy::Public)?;
        let lists = file.pem.revocation_lists();
        if lists.is_empty() {
            return Err(file.unusable("it contains no revocation list"));
        }
        let dates = self.list_dates;
        let verifier = Self::verifier_of(&self.name, &self.authorities, lists.clone(), dates)
            .map_err(|error| file.unusable(&error.to_string()))?;
        self.revocation_lists = lists;
        self.verifier = Arc::new(verifier);
        Ok(self)
    }

    /// Sets whether revocation lists expire. This applies to the current lists and to those set
    /// later.
    #[must_use]
    pub fn with_list_dates(mut self, dates: ListDates) -> Self {
        let lists = self.revocation_lists.clone();
        let verifier = Self::verifier_of(&self.name, &self.authorities, lists, dates)
            .expect("these authorities and lists were accepted before");
        self.list_dates = dates;
        self.verifier = Arc::new(verifier);
        self
    }

    fn verifier_of(
        name: &CertifiedName,
        authorities: &Arc<RootCertStore>,
        lists: Vec<CertificateRevocationListDer<'static>>,
        dates: ListDates,
    ) -> Result<PeerVerifier, VerifierBuilderError> {
        PeerVerifier::new(name.clone(), Arc::clone(authorities), lists, dates)
    }

    /// Writes the credentials to `directory`, as `<node>.pem`, `<node>-key.pem` and `ca.pem`.
    /// Creates the directory if necessary. Only its owner can access a new directory and the key.
    ///
    /// Each file is written atomically, so that a reader never sees a partial one. The key is
    /// written before the certificate. A reader in between finds a key that does not match, and can
    /// try again.
    ///
    /// # Errors
    /// Returns [`CertsError::Exists`] if one of the files exists and `overwrite` is
    /// [`Overwrite::Refuse`]. An existing `ca.pem` of another authority is never overwritten.
    /// Returns [`CertsError::Write`] if writing fails.
    pub fn save(
        &self,
        directory: impl AsRef<Path>,
        overwrite: Overwrite,
    ) -> Result<(), CertsError> {
        let (directory, node) = (directory.as_ref(), &self.name.identity.node);
        if node.as_str() == "ca" || node.as_str().ends_with("-key") {
            return Err(CertsError::ReservedName(node.clone()));
        }
        files::make_directory(directory)?;
        let authority = directory.join(AUTHORITY_FILE);
        match files::write(&authority, &self.authorities_pem, Secrecy::Public, Overwrite::Refuse) {
            Err(CertsError::Exists { .. })
                if PemFile::read(&authority, Secrecy::Public)?.text() == self.authorities_pem => {}
            written => written?,
        }
        let key = directory.join(format!("{node}-key.pem"));
        files::write(&key, &self.key_pem, Secrecy::Private, overwrite)?;
        let certificate = directory.join(format!("{node}.pem"));
        files::write(&certificate, &self.certificate_pem, Secrecy::Public, overwrite)
    }

    /// Returns the node that these credentials belong to.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.name.identity
    }

    /// Returns the URI by which the certificate names the node: `umbel://<cluster>/<node>`, or a
    /// SPIFFE ID that ends in `/umbel/<cluster>/node/<node>`.
    ///
    /// The node accepts only peers whose URI differs from this one in the node's name alone.
    #[must_use]
    pub fn uri(&self) -> &str {
        &self.name.uri
    }

    /// Returns the dates between which peers accept the certificate. Replace it well before the
    /// end.
    #[must_use]
    pub fn validity(&self) -> Validity {
        self.validity
    }

    /// Returns the certificate and any intermediate ones as PEM.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    /// Returns the private key as PEM. Keep it secret.
    #[must_use]
    pub fn key_pem(&self) -> &str {
        &self.key_pem
    }

    /// Returns the certificates of the trusted authorities as PEM.
    #[must_use]
    pub fn authorities_pem(&self) -> &str {
        &self.authorities_pem
    }

    /// Returns the dates of the certificate that expires first: the node's or an intermediate one.
    /// Peers refuse the node from then on.
    pub(crate) fn chain_validity(&self) -> Validity {
        let chain = self.certified_key.cert.iter().filter_map(Validity::of);
        chain.min_by_key(|dates| dates.not_after).unwrap_or(self.validity)
    }

    /// Returns the time at which the revocation lists expire, or `None` if they do not.
    pub(crate) fn lists_until(&self) -> Option<UnixTime> {
        match self.list_dates {
            ListDates::Enforced => self.list_validity().map(|dates| dates.not_after),
            ListDates::Ignored => None,
        }
    }

    /// Returns the dates of the revocation list that expires first, whether or not lists expire
    /// here.
    fn list_validity(&self) -> Option<Validity> {
        revocation::dates(&self.revocation_lists)
    }

    /// Returns a warning about the key's file, to be logged when a node starts to use the key.
    pub(crate) fn key_warning(&self) -> Option<&str> {
        self.key_warning.as_deref()
    }

    /// Returns the SPIFFE ID of a trusted authority that belongs to another trust domain than the node.
    pub(crate) fn foreign_authority(&self) -> Option<String> {
        CertificateDer::pem_slice_iter(self.authorities_pem.as_bytes())
            .map_while(Result::ok)
            .find_map(|authority| self.name.foreign_id(&authority))
    }

    pub(crate) fn certified_key(&self) -> Arc<CertifiedKey> {
        Arc::clone(&self.certified_key)
    }

    pub(crate) fn verifier(&self) -> Arc<PeerVerifier> {
        Arc::clone(&self.verifier)
    }
}

/// Compares the certificate, key, authorities and revocation lists.
impl PartialEq for Credentials {
    fn eq(&self, other: &Self) -> bool {
        self.certificate_pem == other.certificate_pem
            && self.key_pem == other.key_pem
            && self.authorities_pem == other.authorities_pem
            && self.revocation_lists == other.revocation_lists
            && self.list_dates == other.list_dates
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("identity", &self.name.identity)
            .field("validity", &self.validity)
            .finish_non_exhaustive()
    }
}

fn is_authority(certificate: &CertificateDer<'_>) -> bool {
    x509_parser::parse_x509_certificate(certificate)
        .is_ok_and(|(_, certificate)| certificate.is_ca())
}

/// The period in which a certificate is valid, including both ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The first second in which it is valid.
    pub not_before: UnixTime,
    /// The last second in which it is valid.
    pub not_after: UnixTime,
}

impl Validity {
    /// Returns `None` if the certificate cannot be parsed or has dates before 1970.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
        let dates = certificate.validity();
        let seconds = |at: i64| {
            let seconds = u64::try_from(at).ok()?;
            Some(UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds)))
        };
        Some(Self {
            not_before: seconds(dates.not_before.timestamp())?,
            not_after: seconds(dates.not_after.timestamp())?,
        })
    }
}
