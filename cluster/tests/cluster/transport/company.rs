//! A company's certificate authority, which issues any certificate, and peers that misuse them.

use std::fs;
use std::sync::Arc;

use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertificateRevocationListParams,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SanType, SerialNumber, date_time_ymd,
};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use tempfile::TempDir;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use umbel_cluster::{CertsError, Credentials, TransportError};

use super::soon;

pub(super) struct Company {
    certificate: Certificate,
    issuer: Issuer<'static, KeyPair>,
}

/// A certificate and its key.
pub(super) struct Issued {
    pub(super) certificate: Certificate,
    pub(super) key: KeyPair,
}

impl Company {
    pub(super) fn new(name: &str) -> Self {
        Self::with_uris(name, &[])
    }

    /// Creates an authority whose own certificate has these URIs.
    pub(super) fn with_uris(name: &str, uris: &[&str]) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.subject_alt_names =
            uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())).collect();
        params.distinguished_name.push(rcgen::DnType::OrganizationName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.self_signed(&key).unwrap();
        Self { certificate, issuer: Issuer::new(params, key) }
    }

    /// Issues a certificate with these URIs. It is valid for both ends of a connection, unless
    /// `change` modifies that.
    pub(super) fn issue(
        &self,
        uris: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Issued {
        self.issue_by(&self.issuer, uris, change)
    }

    fn issue_by(
        &self,
        issuer: &Issuer<'static, KeyPair>,
        uris: &[&str],
        change: impl FnOnce(&mut CertificateParams),
    ) -> Issued {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        params.subject_alt_names =
            uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap())).collect();
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        change(&mut params);
        Issued { certificate: params.signed_by(&key, issuer).unwrap(), key }
    }

    /// Issues a certificate for `uri` with a node's key, as if the node were an authority. Returns
    /// it with the node's certificate.
    pub(super) fn issue_through(&self, node: Issued, uri: &str) -> (Issued, Certificate) {
        let issuer = Issuer::from_ca_cert_der(node.certificate.der(), node.key).unwrap();
        (self.issue_by(&issuer, &[uri], |_| {}), node.certificate)
    }

    /// Creates an intermediate authority, whose certificate `change` can modify.
    pub(super) fn authority_below(&self, change: impl FnOnce(&mut CertificateParams)) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::default();
        change(&mut params);
        params.distinguished_name.push(rcgen::DnType::OrganizationName, "issuing");
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let certificate = params.signed_by(&key, &self.issuer).unwrap();
        Self { certificate, issuer: Issuer::new(params, key) }
    }

    /// Issues credentials for `uri` by this intermediate authority. They trust `root`, which is
    /// above it.
    pub(super) fn node_below(&self, root: &Company, uri: &str) -> Credentials {
        let issued = self.issue(&[uri], |_| {});
        let chain = issued.certificate.pem() + &self.certificate.pem();
        let directory = TempDir::new().unwrap();
        let [certificate, key, authorities] =
            ["node.pem", "node-key.pem", "ca.pem"].map(|name| directory.path().join(name));
        fs::write(&certificate, chain).unwrap();
        write_private(&key, &issued.key.serialize_pem());
        fs::write(&authorities, root.certificate.pem()).unwrap();
        Credentials::load(certificate, key, authorities).unwrap()
    }

    /// Writes a certificate, its key and the trusted authorities to files, and loads them as
    /// credentials.
    pub(super) fn credentials(
        &self,
        issued: &Issued,
        trusted: &[&Company],
    ) -> Result<Credentials, CertsError> {
        let directory = TempDir::new().unwrap();
        let [certificate, key, authorities] =
            ["node.pem", "node-key.pem", "ca.pem"].map(|name| directory.path().join(name));
        let trusted: String = trusted.iter().map(|company| company.certificate.pem()).collect();
        fs::write(&certificate, issued.certificate.pem()).unwrap();
        write_private(&key, &issued.key.serialize_pem());
        fs::write(&authorities, trusted).unwrap();
        Credentials::load(certificate, key, authorities)
    }

    /// Issues credentials for `uri` that trust only this company.
    pub(super) fn node(&self, uri: &str) -> Credentials {
        self.credentials(&self.issue(&[uri], |_| {}), &[self]).unwrap()
    }

    /// Returns a revocation list as PEM that contains only `serial`.
    pub(super) fn revoking(&self, serial: SerialNumber) -> String {
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2026, 1, 1),
            next_update: date_time_ymd(2096, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: vec![RevokedCertParams {
                serial_number: serial,
                revocation_time: date_time_ymd(2026, 1, 1),
                reason_code: None,
                invalidity_date: None,
            }],
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap().pem().unwrap()
    }
}

pub(super) fn write_private(path: &std::path::Path, text: &str) {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let mut options = fs::OpenOptions::new();
    let mut file = options.write(true).create(true).truncate(true).mode(0o600).open(path).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

/// Dials with the given certificates, or with none, and accepts any server certificate. Returns the
/// first error that it reads.
pub(super) async fn dial_with(
    address: &str,
    chain: Option<(Vec<Certificate>, KeyPair)>,
) -> TransportError {
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyServer));
    let config = match chain {
        Some((chain, key)) => {
            let chain = chain.iter().map(|certificate| certificate.der().clone()).collect();
            let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
        None => builder.with_no_client_auth(),
    };
    let stream = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from("anybody").unwrap();
    let error = match TlsConnector::from(Arc::new(config)).connect(name, stream).await {
        Ok(mut stream) => soon(stream.read(&mut [0; 8])).await.expect_err("the server refuses us"),
        Err(error) => error,
    };
    TransportError::from_io(address, error)
}

#[derive(Debug)]
struct AcceptAnyServer;

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        aws_lc_rs::default_provider().signature_verification_algorithms.supported_schemes()
    }
}

/// Accepts one connection with the certificate `issued`, without requesting one from the peer.
/// Returns the error with which the peer ends the connection.
pub(super) async fn serve_with(
    listener: tokio::net::TcpListener,
    issued: &Issued,
) -> TransportError {
    let key = PrivateKeyDer::try_from(issued.key.serialize_der()).unwrap();
    let config =
        rustls::ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![issued.certificate.der().clone()], key)
            .unwrap();
    let (stream, from) = listener.accept().await.unwrap();
    let error = match tokio_rustls::TlsAcceptor::from(Arc::new(config)).accept(stream).await {
        Ok(mut stream) => soon(stream.read(&mut [0; 8])).await.expect_err("the dialler refuses us"),
        Err(error) => error,
    };
    TransportError::from_io(&from.to_string(), error)
}
