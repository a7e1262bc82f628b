//! TLS certificates for the connection to the collector.

use reqwest::blocking::ClientBuilder;
use reqwest::{Certificate, Identity};
use umbel_config::secret::Pem;

/// The certificates that the environment names. By default the authorities of the operating system
/// are trusted, and the client has no certificate of its own.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    authorities: Vec<Certificate>,
    identity: Option<Identity>,
}

/// Paths of certificate files, each with the name of its environment variable.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct CertificateFiles {
    pub(crate) authorities: Option<(&'static str, String)>,
    pub(crate) key: Option<(&'static str, String)>,
    pub(crate) certificate: Option<(&'static str, String)>,
}

impl CertificateFiles {
    /// Reads the files. An unusable file is skipped, and the reason is added to `ignored`. The
    /// reason never contains the value of the variable, which may be the key itself instead of its
    /// path.
    pub(crate) fn read(&self, ignored: &mut Vec<String>) -> Certificates {
        let mut read = |file: &Option<(&'static str, String)>| {
            let (name, path) = file.as_ref()?;
            let read = std::fs::read(path).map_err(|why| why.to_string());
            let pem = read.and_then(|bytes| Pem::parse(&bytes).map_err(|why| why.to_string()));
            pem.map_err(|why| ignored.push(format!("{name}: {why}"))).ok()
        };
        let (authorities, key, certificate) =
            (read(&self.authorities), read(&self.key), read(&self.certificate));
        let mut refuse = |file: &Option<(&'static str, String)>, why: &str| {
            if let Some((name, _)) = file {
                ignored.push(format!("{name}: {why}"));
            }
        };
        let mut certificates = Certificates::default();
        if let Some(pem) = authorities {
            match Certificate::from_pem_bundle(pem.text().as_bytes()) {
                Ok(found) if !found.is_empty() => certificates.authorities = found,
                _ => refuse(&self.authorities, "expected certificates in PEM"),
            }
        }
        match (key, certificate) {
            (Some(key), Some(certificate)) => {
                match Identity::from_pem([certificate.text(), key.text()].concat().as_bytes()) {
                    Ok(identity) => certificates.identity = Some(identity),
                    Err(_) => refuse(&self.key, "expected a key and a certificate in PEM"),
                }
            }
            (Some(_), None) => refuse(&self.key, "its certificate is missing"),
            (None, Some(_)) => refuse(&self.certificate, "its key is missing"),
            (None, None) => {}
        }
        certificates
    }
}

impl Certificates {
    pub(crate) fn add_to(self, mut builder: ClientBuilder) -> ClientBuilder {
        if !self.authorities.is_empty() {
            builder = builder.tls_certs_only(self.authorities);
        }
        match self.identity {
            Some(identity) => builder.identity(identity),
            None => builder,
        }
    }
}
