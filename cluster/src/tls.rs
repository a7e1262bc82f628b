//! Mutual TLS 1.3 that authenticates nodes of one cluster by their certificates.

use std::sync::Arc;

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature,
};
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, DnsName, ServerName, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, VerifierBuilderError};
use rustls::sign::SingleCertAndKey;
use rustls::time_provider::TimeProvider;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, OtherError,
    PeerIncompatible, RootCertStore, ServerConfig, SignatureScheme, version,
};

use crate::certs::{CertifiedName, Credentials, ListDates};
use crate::transport::CertificateFault;

/// The TLS configurations for one set of credentials. They are created at each rotation and used by
/// each handshake.
#[derive(Debug)]
pub(crate) struct TlsConfigs {
    pub(crate) server: Arc<ServerConfig>,
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) credentials: Credentials,
}

impl TlsConfigs {
    pub(crate) fn new(credentials: &Credentials, clock: Arc<dyn TimeProvider>) -> Self {
        if let Some(warning) = credentials.key_warning() {
            tracing::warn!(target: "umbel", "{warning}");
        }
        if let Some(authority) = credentials.foreign_authority() {
            tracing::warn!(
                target: "umbel", %authority,
                "an authority of another trust domain can issue any node's name; trust only the bundle of \
                 this node's domain"
            );
        }
        let verifier = credentials.verifier();
        let ours = Arc::new(SingleCertAndKey::from(credentials.certified_key()));

        let mut server = ServerConfig::builder_with_details(provider(), Arc::clone(&clock))
            .with_protocol_versions(&[&version::TLS13])
            .expect("aws-lc-rs has cipher suites for TLS 1.3")
            .with_client_cert_verifier(Arc::clone(&verifier) as _)
            .with_cert_resolver(Arc::clone(&ours) as _);
        // A resumed session would skip the check of the peer's certificate and could outlive it.
        // Also, if the dialling side never reads the tickets, closing the connection becomes a
        // reset.
        server.send_tls13_tickets = 0;
        server.session_storage = Arc::new(NoServerSessionStorage {});

        let mut client = ClientConfig::builder_with_details(provider(), clock)
            .with_protocol_versions(&[&version::TLS13])
            .expect("aws-lc-rs has cipher suites for TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(ours);
        client.resumption = Resumption::disabled();
        // Nodes are identified by their URI. A host name in plain text would only help
        // eavesdroppers.
        client.enable_sni = false;

        let credentials = credentials.clone();
        Self { server: Arc::new(server), client: Arc::new(client), credentials }
    }

    /// Checks whether a peer that presented `chain` would be accepted at this time.
    pub(crate) fn judge(
        &self,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateFault> {
        let (certificate, intermediates) = chain.split_first().ok_or(CertificateFault::Missing)?;
        let judged =
            self.credentials.verifier().verify_client_cert(certificate, intermediates, now);
        match judged {
            Ok(_) => Ok(()),
            Err(Error::InvalidCertificate(why)) => Err(CertificateFault::found(&why).0),
            Err(_) => Err(CertificateFault::Malformed),
        }
    }
}

/// Returns the cryptography provider. It is always passed explicitly, because rustls panics if it
/// must choose a default and two providers are compiled in.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Accepts only the nodes of one cluster, both as clients and as servers.
///
/// A certificate must be issued by an authority of the cluster, be valid now, allow the use, not be
/// revoked, and name exactly one node of this cluster. Host names are ignored, because nodes move
/// to other hosts, and so that any authority can issue certificates without one.
#[derive(Debug)]
pub(crate) struct PeerVerifier {
    /// The name in this node's own certificate.
    ours: CertifiedName,
    authorities: Arc<RootCertStore>,
    clients: Arc<dyn ClientCertVerifier>,
    /// Rejects chains that contain a revoked authority. `None` without revocation lists.
    chains: Option<Arc<dyn ClientCertVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl PeerVerifier {
    /// Creates a verifier.
    ///
    /// # Errors
    /// Returns an error if there is no authority, or if a revocation list cannot be parsed.
    pub(crate) fn new(
        ours: CertifiedName,
        authorities: Arc<RootCertStore>,
        revocation_lists: Vec<CertificateRevocationListDer<'static>>,
        dates: ListDates,
    ) -> Result<Self, VerifierBuilderError> {
        let provider = provider();
        let algorithms = provider.signature_verification_algorithms;
        let verifier = || {
            let verifier = rustls::server::WebPkiClientVerifier::builder_with_provider(
                Arc::clone(&authorities),
                Arc::clone(&provider),
            );
            let verifier =
                verifier.clear_root_hint_subjects().with_crls(revocation_lists.iter().cloned());
            match dates {
                ListDates::Enforced => verifier.enforce_revocation_expiration(),
                ListDates::Ignored => verifier,
            }
        };
        let clients = verifier().only_check_end_entity_revocation().build()?;
        // A root authority rarely publishes a list, so the status of an intermediate authority may
        // be unknown.
        let chains = verifier().allow_unknown_revocation_status();
        let chains = (!revocation_lists.is_empty()).then(|| chains.build()).transpose()?;
        Ok(Self { ours, authorities, clients, chains, algorithms })
    }

    fn check_client(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Some(chains) = self.chains.as_ref().filter(|_| !intermediates.is_empty()) {
            chains.verify_client_cert(end_entity, intermediates, now)?;
        }
        self.clients.verify_client_cert(end_entity, intermediates, now)
    }

    fn check_cluster(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let name = CertifiedName::of(certificate).map_err(|fault| {
            Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(fault))))
        })?;
        if name.is_of_the_cluster_of(&self.ours) {
            return Ok(());
        }
        // This error and the one above use different alerts, so the peer learns which one occurred.
        let expected = DnsName::try_from(self.ours.identity.cluster.as_str().to_owned())
            .unwrap_or_else(|_| DnsName::try_from("cluster").expect("a host name"));
        Err(Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            expected: ServerName::DnsName(expected),
            presented: vec![name.uri],
        }))
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.authorities,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        // The function above does not check revocation. A node is also a client, so use the client
        // verifier if there are revocation lists. The server verifier of rustls would require a
        // host name.
        if self.chains.is_some() {
            self.check_client(end_entity, intermediates, now)?;
        }
        self.check_cluster(end_entity)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.clients.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.check_client(end_entity, intermediates, now)?;
        self.check_cluster(end_entity)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(Error::PeerIncompatible(PeerIncompatible::Tls12NotOfferedOrEnabled))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.clients.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.clients.supported_verify_schemes()
    }
}
