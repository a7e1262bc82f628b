//! The certificates that the tunnel trusts and presents.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{self, CryptoProvider};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::version::{TLS12, TLS13};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use umbel_config::secret::{Pem, PemError};

use crate::password_file::read_bounded;
use crate::url::{Mode, Tls};

pub(super) fn provider() -> CryptoProvider {
    crypto::aws_lc_rs::default_provider()
}

/// Reads the files, and returns the settings of one connection.
pub(super) fn config(tls: &Tls) -> Result<ClientConfig, String> {
    let provider = Arc::new(provider());
    let versions = [(tls.allows_version_1_3, &TLS13), (tls.allows_version_1_2, &TLS12)];
    let versions: Vec<_> = versions.into_iter().filter(|it| it.0).map(|it| it.1).collect();
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(&versions)
        .map_err(|why| why.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(Verifier::new(tls, provider)?));
    let mut config = match &tls.client {
        None => builder.with_no_client_auth(),
        Some(client) => {
            let chain = read("sslcert", &client.certificate, Pem::certificates)?;
            let key = read("sslkey", &client.key, Pem::private_key)?;
            builder.with_client_auth_cert(chain, key).map_err(|why| match why {
                Error::InconsistentKeys(_) => "sslkey does not belong to sslcert".to_owned(),
                why => format!("sslcert or sslkey cannot be used: {why}"),
            })?
        }
    };
    config.enable_sni = tls.has_sni;
    Ok(config)
}

/// Returns a part of the file that an option names. The option can also have the PEM itself.
fn read<T>(
    option: &str,
    value: &str,
    part: impl FnOnce(&Pem) -> Result<T, PemError>,
) -> Result<T, String> {
    let path = Path::new(value);
    let is_path = Pem::check_path(path).is_ok();
    // A key that has lost its first and last line looks like a path.
    let is_shown = is_path && (option != "sslkey" || path.exists());
    let name = if is_shown { format!("{option}={value}") } else { option.to_owned() };
    let bytes = if is_path { read_bounded(path) } else { Ok(value.into()) };
    let bytes = bytes.map_err(|why| format!("{name}: {why}"))?;
    Pem::parse(&bytes).and_then(|pem| part(&pem)).map_err(|why| format!("{name}: {why}"))
}

#[derive(Debug)]
struct Verifier {
    mode: Mode,
    chains: Arc<WebPkiServerVerifier>,
    /// The certificates in `sslrootcert`.
    named: Vec<CertificateDer<'static>>,
}

impl Verifier {
    fn new(tls: &Tls, provider: Arc<CryptoProvider>) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        let mut named = Vec::new();
        match &tls.authorities {
            Some(file) => {
                named = read("sslrootcert", file, Pem::certificates)?;
                roots.add_parsable_certificates(named.iter().cloned());
            }
            None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        }
        let mut lists = Vec::new();
        if let Some(file) = &tls.revocations {
            lists = read("sslcrl", file, |pem| Ok(pem.revocation_lists()))?;
            if lists.is_empty() {
                return Err("sslcrl has no revocation list".into());
            }
        }
        let chains = WebPkiServerVerifier::builder_with_provider(roots.into(), provider)
            .with_crls(lists)
            .enforce_revocation_expiration()
            .build()
            .map_err(|why| format!("sslrootcert or sslcrl cannot be used: {why}"))?;
        Ok(Self { mode: tls.mode, chains, named })
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.mode < Mode::VerifyCa {
            return Ok(ServerCertVerified::assertion());
        }
        match self.chains.verify_server_cert(certificate, intermediates, name, ocsp, now) {
            Ok(_) => {}
            // rustls checks the name after the chain.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => {}
            // `openssl req -x509` marks a server's own certificate as an authority. rustls refuses
            // that after it has checked the dates, and libpq accepts it if the file has it.
            Err(Error::InvalidCertificate(CertificateError::Other(_)))
                if self.named.iter().any(|it| **it == **certificate) => {}
            Err(why) => return Err(why),
        }
        if self.mode == Mode::VerifyFull {
            verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}
