//! Credentials that follow from secrets which all nodes of a cluster have.
//!
//! Each secret yields the key of one root authority. A node creates an [`Authority`] of its own, certifies it with
//! each of its roots, and lets it issue the node's certificate. So two nodes accept each other if they have any secret in
//! common. No root certifies another one, because that certificate would admit the holders of a removed secret.
//!
//! `docs/reference/stored-formats.md` has the derivation.

use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair,
    KeyUsagePurpose, PKCS_ED25519,
};
use rustls::crypto::aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256;
use rustls::crypto::tls13::expand;
use rustls::pki_types::{PrivatePkcs8KeyDer, UnixTime};
use thiserror::Error;
use tokio::time::sleep;
use umbel_actors::__private::task;
use umbel_derive::DebugAsDisplay;

use super::authority::creation_error;
use super::files::PemFile;
use super::{Authority, CertsError, Credentials, IssueOptions};
use crate::node::Node;
use crate::protocol::{ClusterName, NodeName};

/// The salt of the derivation, and the beginning of each root's name.
const FORMAT: &str = "umbel-secret 1";

/// The bytes before the seed in an Ed25519 key in PKCS#8 (RFC 8410, section 10.3).
const PKCS8_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// As hexadecimal digits, these are 128 bits. Any client can get a certificate, and test guesses against it.
const SECRET_CHARS_MIN: usize = 32;

/// Each secret adds a certificate to each handshake.
const SECRETS_MAX: usize = 4;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

const LIFETIME: Duration = DAY.saturating_mul(30);

/// Interval at which a node compares the date of its certificate with the wall clock.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// The root authorities that follow from the secrets of a cluster.
pub struct SecretRoots {
    cluster: ClusterName,
    roots: Vec<CertifiedIssuer<'static, KeyPair>>,
}

/// The reason why secrets cannot be used. It repeats no part of them.
#[derive(DebugAsDisplay, Error)]
#[non_exhaustive]
pub enum SecretError {
    /// A secret is empty or short.
    #[error(
        "each secret needs at least {SECRET_CHARS_MIN} random characters: make one with `openssl rand -hex 32`"
    )]
    Short,
    /// A secret has a character that probably belongs to another syntax of lists.
    #[error(
        "a secret has only visible ASCII characters, and no quotes or brackets: separate several by commas, as in OLD,NEW"
    )]
    Character,
    /// The list is too long.
    #[error("there are more than {SECRETS_MAX} secrets: remove those that no node needs")]
    TooMany,
    /// The TLS library has refused a key.
    #[error(transparent)]
    Certs(#[from] CertsError),
}

impl SecretRoots {
    /// Derives a root from each of the comma-separated `secrets`.
    ///
    /// # Errors
    /// Returns a [`SecretError`] if any of the secrets is unusable.
    pub fn derive(cluster: ClusterName, secrets: &str) -> Result<Self, SecretError> {
        let secrets: Vec<_> = secrets.split(',').map(str::trim).collect();
        if secrets.len() > SECRETS_MAX {
            return Err(SecretError::TooMany);
        }
        let is_allowed = |it: u8| it.is_ascii_graphic() && !b"[]\"'".contains(&it);
        let mut roots = Vec::new();
        for secret in secrets {
            if secret.len() < SECRET_CHARS_MIN {
                return Err(SecretError::Short);
            }
            if !secret.bytes().all(is_allowed) {
                return Err(SecretError::Character);
            }
            roots.push(root(&cluster, secret).map_err(creation_error)?);
        }
        Ok(Self { cluster, roots })
    }

    /// Creates a key and a certificate for `node`. `now` is the time since 1970.
    ///
    /// # Errors
    /// Returns the errors of [`Authority::issue`].
    pub fn issue(&self, node: &NodeName, now: Duration) -> Result<Credentials, CertsError> {
        // Each start has a new certificate, which a peer with a slow clock must accept at once.
        let from = UnixTime::since_unix_epoch(now.saturating_sub(DAY));
        let authority = Authority::create_below(&self.roots, self.cluster.clone(), from, LIFETIME)?;
        let issued = authority.issue(node, &IssueOptions::new().issued_at(from))?;
        let file = |text: String| PemFile::parse("(from the secret)", text.as_bytes());
        Credentials::read(
            file(issued.certificate_pem + authority.certificate_pem())?,
            file(issued.key_pem)?,
            file(self.roots.iter().map(CertifiedIssuer::pem).collect())?,
        )
    }

    /// Gives the node new credentials whenever its clock has moved by a day in either direction, until the node stops.
    pub fn keep_renewing(self, node: Node) {
        let mut issued_at = node.system().clock().now();
        task::spawn(Box::pin(async move {
            loop {
                tokio::select! {
                    biased;
                    () = node.system().stopped() => return,
                    () = sleep(CHECK_INTERVAL) => {}
                }
                let now = node.system().clock().now();
                if now.abs_diff(issued_at) < DAY {
                    continue;
                }
                match self.renew(&node, now).await {
                    Ok(()) => issued_at = now,
                    Err(why) => tracing::warn!(target: "umbel", %why, "certificate not renewed"),
                }
            }
        }));
    }

    async fn renew(&self, node: &Node, now: Duration) -> Result<(), CertsError> {
        node.rotate(self.issue(&node.id().name, now)?).await
    }
}

fn root(
    cluster: &ClusterName,
    secret: &str,
) -> Result<CertifiedIssuer<'static, KeyPair>, rcgen::Error> {
    // rustls offers HKDF-SHA-256 only as a part of a cipher suite.
    let suite = TLS13_AES_128_GCM_SHA256.tls13().expect("the suite is one of TLS 1.3");
    let keys = suite.hkdf_provider.extract_from_secret(Some(FORMAT.as_bytes()), secret.as_bytes());
    let seed: [u8; 32] = expand::<_, 32>(&*keys, &[b"key ", cluster.as_str().as_bytes()]);
    let id: [u8; 4] = expand::<_, 4>(&*keys, &[b"id ", cluster.as_str().as_bytes()]);

    let key = PrivatePkcs8KeyDer::from([PKCS8_PREFIX, &seed].concat());
    let key = KeyPair::from_pkcs8_der_and_sign_algo(&key, &PKCS_ED25519)?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    // With one name for all roots, a verifier would report a wrong secret as a bad signature.
    let name = format!("{FORMAT} {:08x}", u32::from_be_bytes(id));
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    CertifiedIssuer::self_signed(params, key)
}

#[cfg(test)]
mod tests;
