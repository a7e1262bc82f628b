//! A certificate authority for clusters that have no other one.

use std::fmt;
use std::path::Path;
use std::time::Duration;

use rcgen::string::Ia5String;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SanType, SerialNumber,
};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::time_provider::{DefaultTimeProvider, TimeProvider};
use time::OffsetDateTime;
use x509_parser::extensions::GeneralName;

use super::files::{self, PemFile, Secrecy};
use super::{AUTHORITY_FILE, CertsError, Credentials, Overwrite, Validity};
use crate::protocol::{ClusterName, Identity, NodeName};
use crate::tls::provider;

const AUTHORITY_KEY_FILE: &str = "ca-key.pem";

/// Lifetime of an authority. Replacing it requires manual work on all nodes, so it is long.
const AUTHORITY_LASTS: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Time by which certificates are backdated, for nodes whose clocks are slow.
const BACKDATED: Duration = Duration::from_secs(5 * 60);

/// A certificate authority for the nodes of one cluster.
///
/// The keys of the authority and of its nodes are ECDSA keys on the curve P-256. They are fast to
/// create and verify. Unlike Ed25519, every TLS library, hardware module and company authority
/// supports them, so a cluster can move to another authority without new rules.
///
/// The authority's certificate allows it to sign only certificates and revocation lists. The
/// certificates that it issues cannot sign others.
pub struct Authority {
    cluster: ClusterName,
    validity: Validity,
    certificate_pem: String,
    key_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

/// Options for issuing a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IssueOptions {
    /// Lifetime of the certificate. It never exceeds that of the authority. The default is 90 days,
    /// which public authorities use for certificates that are renewed automatically.
    pub valid_for: Duration,
    /// Time of issue. Default: the current time. The certificate is valid from five minutes before
    /// that.
    pub issued_at: Option<UnixTime>,
}

impl Default for IssueOptions {
    fn default() -> Self {
        Self { valid_for: Duration::from_secs(90 * 24 * 60 * 60), issued_at: None }
    }
}

impl IssueOptions {
    /// Returns the default options.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets [`valid_for`](Self::valid_for).
    #[must_use]
    pub fn valid_for(mut self, duration: Duration) -> Self {
        self.valid_for = duration;
        self
    }

    /// Sets [`issued_at`](Self::issued_at).
    #[must_use]
    pub fn issued_at(mut self, time: UnixTime) -> Self {
        self.issued_at = Some(time);
        self
    }
}

impl Authority {
    /// Creates a new authority for `cluster`, valid for ten years. It exists only in memory until
    /// [`save`](Self::save) is called.
    ///
    /// # Errors
    /// Returns [`CertsError::Making`] if there is no entropy.
    pub fn create(cluster: ClusterName) -> Result<Self, CertsError> {
        let validity = Validity::starting(now()?, AUTHORITY_LASTS)?;
        Self::certified_by(cluster, validity, |params, key| Ok(params.self_signed(key)?.pem()))
    }

    /// Creates an intermediate authority, which has one certificate from each of the roots.
    pub(super) fn create_below(
        roots: &[CertifiedIssuer<'static, KeyPair>],
        cluster: ClusterName,
        at: UnixTime,
        lasts: Duration,
    ) -> Result<Self, CertsError> {
        Self::certified_by(cluster, Validity::starting(at, lasts)?, |params, key| {
            roots.iter().map(|root| Ok(params.signed_by(key, root)?.pem())).collect()
        })
    }

    /// Creates an authority with a new key. `certify` returns its certificates as PEM.
    fn certified_by(
        cluster: ClusterName,
        validity: Validity,
        certify: impl FnOnce(&CertificateParams, &KeyPair) -> Result<String, rcgen::Error>,
    ) -> Result<Self, CertsError> {
        let key = new_key()?;
        let mut params = params(validity)?;
        // Give each authority a unique name, even within a cluster. Otherwise a verifier would
        // confuse two of them, and report a bad signature instead of an unknown authority.
        let mut random = [0; 4];
        fill(&mut random)?;
        let name = format!("umbel authority of {cluster}, {:08x}", u32::from_be_bytes(random));
        params.distinguished_name.push(DnType::CommonName, name);
        // This name tells `load` the cluster. It names no node, so no node can use this
        // certificate.
        params.subject_alt_names = vec![uri(&format!("umbel://{cluster}"))?];
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate_pem = certify(&params, &key).map_err(creation_error)?;
        let key_pem = key.serialize_pem();
        Ok(Self { cluster, validity, certificate_pem, key_pem, issuer: Issuer::new(params, key) })
    }

    /// Loads the authority from `ca.pem` and `ca-key.pem` in `directory`.
    ///
    /// # Errors
    /// Returns a [`CertsError`] that names the file if it cannot be read or was not created by
    /// [`create`](Self::create). Also returns an error if other users can read the key, or if it
    /// does not match the certificate.
    pub fn load(directory: impl AsRef<Path>) -> Result<Self, CertsError> {
        let directory = directory.as_ref();
        let certificate = PemFile::read(&directory.join(AUTHORITY_FILE), Secrecy::Public)?;
        let key = PemFile::read(&directory.join(AUTHORITY_KEY_FILE), Secrecy::Private)?;
        files::refuse_exposed_directory(directory)?;
        if let Some(warning) = &key.warning {
            tracing::warn!(target: "umbel", "{warning}");
        }

        let chain = certificate.certificates()?;
        let (cluster, public_key) =
            cluster_of(&chain[0]).map_err(|reason| certificate.unusable(reason))?;
        let validity =
            Validity::of(&chain[0]).ok_or_else(|| certificate.unusable("its dates are invalid"))?;
        let pair = KeyPair::try_from(&key.private_key()?).map_err(|error| {
            key.unusable(&format!("it contains no readable private key ({error})"))
        })?;
        if pair.subject_public_key_info() != public_key {
            return Err(CertsError::KeyMismatch { certificate: certificate.path, key: key.path });
        }
        let issuer = Issuer::from_ca_cert_der(&chain[0], pair)
            .map_err(|error| certificate.unusable(&error.to_string()))?;
        let (certificate_pem, key_pem) = (certificate.text(), key.text());
        Ok(Self { cluster, validity, certificate_pem, key_pem, issuer })
    }

    /// Writes the authority to `directory`, as `ca.pem` and `ca-key.pem`. Creates the directory if
    /// necessary. Only its owner can access a new directory and the key. If several processes save
    /// to the same directory at once, only one succeeds.
    ///
    /// # Errors
    /// Returns [`CertsError::Exists`] if one of the files exists and `overwrite` is
    /// [`Overwrite::Refuse`]; nothing was changed. Returns [`CertsError::Write`] if writing fails.
    pub fn save(
        &self,
        directory: impl AsRef<Path>,
        overwrite: Overwrite,
    ) -> Result<(), CertsError> {
        let directory = directory.as_ref();
        files::make_directory(directory)?;
        let certificate = directory.join(AUTHORITY_FILE);
        if overwrite == Overwrite::Refuse && certificate.exists() {
            return Err(CertsError::Exists { file: certificate });
        }
        // Write the key first: only the process that succeeds may write the certificate.
        let key = directory.join(AUTHORITY_KEY_FILE);
        files::write(&key, &self.key_pem, Secrecy::Private, overwrite)?;
        files::write(&certificate, &self.certificate_pem, Secrecy::Public, overwrite)
    }

    /// Creates a key and a certificate for `node`, for both incoming and outgoing connections.
    ///
    /// # Errors
    /// Returns [`CertsError::AuthorityNotValid`] if the authority has expired,
    /// [`CertsError::Dates`] if the options contain impossible dates, and [`CertsError::Making`] if
    /// there is no entropy.
    pub fn issue(
        &self,
        node: &NodeName,
        options: &IssueOptions,
    ) -> Result<Credentials, CertsError> {
        let issued_at = match options.issued_at {
            Some(time) => time,
            None => now()?,
        };
        let mut validity = Validity::starting(issued_at, options.valid_for)?;
        validity.not_after = validity.not_after.min(self.validity.not_after);
        if validity.not_after < issued_at {
            return Err(CertsError::AuthorityNotValid(self.cluster.clone()));
        }
        let identity = Identity::new(self.cluster.clone(), node.clone());
        let key = new_key()?;
        let mut params = params(validity)?;
        params.distinguished_name.push(DnType::CommonName, node.as_str());
        params.subject_alt_names = vec![uri(&identity.to_uri())?];
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.use_authority_key_identifier_extension = true;
        let certificate = params.signed_by(&key, &self.issuer).map_err(creation_error)?;

        let issued =
            |text: &str| PemFile::parse(format!("(just issued to {node})"), text.as_bytes());
        Credentials::read(
            issued(&certificate.pem())?,
            issued(&key.serialize_pem())?,
            issued(&self.certificate_pem)?,
        )
    }

    pub(super) fn issuer(&self) -> &Issuer<'static, KeyPair> {
        &self.issuer
    }

    /// Returns the cluster that this authority issues certificates for.
    #[must_use]
    pub fn cluster(&self) -> &ClusterName {
        &self.cluster
    }

    /// Returns the dates between which the authority can issue certificates.
    #[must_use]
    pub fn validity(&self) -> Validity {
        self.validity
    }

    /// Returns the authority's certificate as PEM. Every node of the cluster must trust it.
    #[must_use]
    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }
}

impl fmt::Debug for Authority {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authority")
            .field("cluster", &self.cluster)
            .field("validity", &self.validity)
            .finish_non_exhaustive()
    }
}

impl Validity {
    fn starting(at: UnixTime, lasts: Duration) -> Result<Self, CertsError> {
        let after = at.as_secs().checked_add(lasts.as_secs()).ok_or(CertsError::Dates)?;
        if lasts.as_secs() == 0 {
            return Err(CertsError::Dates);
        }
        let before = at.as_secs().saturating_sub(BACKDATED.as_secs());
        Ok(Self { not_before: at_seconds(before), not_after: at_seconds(after) })
    }
}

fn at_seconds(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds))
}

pub(super) fn now() -> Result<UnixTime, CertsError> {
    DefaultTimeProvider.current_time().ok_or(CertsError::Dates)
}

fn new_key() -> Result<KeyPair, CertsError> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(creation_error)
}

pub(super) fn date(time: UnixTime) -> Result<OffsetDateTime, CertsError> {
    let seconds = i64::try_from(time.as_secs()).map_err(|_| CertsError::Dates)?;
    OffsetDateTime::from_unix_timestamp(seconds).map_err(|_| CertsError::Dates)
}

fn params(validity: Validity) -> Result<CertificateParams, CertsError> {
    let mut params = CertificateParams::default();
    params.not_before = date(validity.not_before)?;
    params.not_after = date(validity.not_after)?;
    params.distinguished_name = rcgen::DistinguishedName::new();
    // 16 random bytes that form a positive number. RFC 5280, 4.1.2.2 allows up to 20 bytes.
    let mut serial = [0; 16];
    fill(&mut serial)?;
    serial[0] = serial[0] & 0x7f | 0x40;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    Ok(params)
}

fn fill(bytes: &mut [u8]) -> Result<(), CertsError> {
    provider().secure_random.fill(bytes).map_err(|_| CertsError::Making("no entropy".into()))
}

fn uri(uri: &str) -> Result<SanType, CertsError> {
    Ok(SanType::URI(Ia5String::try_from(uri).map_err(creation_error)?))
}

pub(super) fn creation_error(error: rcgen::Error) -> CertsError {
    CertsError::Making(error.to_string())
}

/// Returns the cluster and the public key of an authority.
fn cluster_of(certificate: &CertificateDer<'_>) -> Result<(ClusterName, Vec<u8>), &'static str> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate)
        .map_err(|_| "it is not an X.509 certificate")?;
    if !certificate.is_ca() {
        return Err("it is not an authority's certificate");
    }
    let names = certificate.subject_alternative_name().ok().flatten();
    let mut clusters =
        names.iter().flat_map(|names| &names.value.general_names).filter_map(|name| match name {
            GeneralName::URI(uri) => ClusterName::new(uri.strip_prefix("umbel://")?).ok(),
            _ => None,
        });
    let cluster = clusters.next().ok_or("it does not name the cluster that it belongs to")?;
    Ok((cluster, certificate.public_key().raw.to_vec()))
}
