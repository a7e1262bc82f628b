//! The one reader of PEM files, in the format of RFC 7468.

use std::error::Error;
use std::fmt;
use std::path::Path;

use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};

use crate::secret::decode_text;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// The beginning of a PEM file that was encoded in Base64 once more, as in a secret of Kubernetes.
const BEGIN_IN_BASE64: &str = "LS0tLS1CRUdJTi";

const LINE_BYTES: usize = 64;

/// The certificates, private keys and revocation lists of a PEM file.
///
/// A file often passes through an editor, a variable or another format. So it may have a byte-order
/// mark or indentation, and its line breaks may be missing or written as `\n`.
#[derive(Clone)]
pub struct Pem {
    /// The sections that can be used, as RFC 7468 writes them.
    text: String,
    /// The content of each section, also of those that cannot be used.
    contents: Vec<Content>,
}

impl Pem {
    /// Reads the bytes of a file. Text between its sections is ignored, and so is a section whose
    /// first line begins with `#`.
    ///
    /// # Errors
    /// Returns an error if the file has another format, or if a section is damaged.
    pub fn parse(bytes: &[u8]) -> Result<Self, PemError> {
        // A sequence of ASN.1 with a length of more than 127 bytes.
        if matches!(bytes, [0x30, 0x81..=0x83, ..]) {
            return Err(PemError::Der);
        }
        // Only ASCII has a meaning, in whichever encoding the comments are.
        let ascii = bytes.iter().filter(|byte| matches!(byte, 1..=127));
        let text: String = ascii.map(|byte| char::from(*byte)).collect();
        if text.trim_start().starts_with(BEGIN_IN_BASE64) {
            return Err(PemError::Base64);
        }
        let mut pem = Self { text: String::new(), contents: Vec::new() };
        let mut line = 1;
        let mut is_comment = false;
        for (index, piece) in text.split(BEGIN).enumerate() {
            if index > 0 && !is_comment {
                pem.add_section(piece, line)?;
            }
            line += piece.matches('\n').count();
            if index == 0 || piece.contains(['\n', '\r']) {
                let line_start = piece.rsplit(['\n', '\r']).next().unwrap_or_default();
                is_comment = line_start.trim_start().starts_with('#');
            }
        }
        if pem.contents.is_empty() {
            decode_text(bytes).map_err(PemError::Encoding)?;
        }
        Ok(pem)
    }

    /// Adds the section whose label is at the beginning of `piece`.
    fn add_section(&mut self, piece: &str, line: usize) -> Result<(), PemError> {
        let (label, rest) = piece.split_once(DASHES).ok_or(PemError::CutShort { line })?;
        let end = format!("-----END {label}{DASHES}");
        let (body, _) = rest.split_once(&end).ok_or(PemError::CutShort { line })?;
        let content = Content::of(label, body);
        self.contents.push(content);
        if !matches!(content, Content::Certificate | Content::PrivateKey | Content::RevocationList)
        {
            return Ok(());
        }
        let section = format!("{BEGIN}{label}{DASHES}\n{}{end}\n", lines_of(body));
        match <(_, Vec<u8>)>::from_pem_slice(section.as_bytes()) {
            Ok((_, der)) if !der.is_empty() => self.text.push_str(&section),
            // The library's error would quote the file.
            _ => return Err(PemError::Damaged { line }),
        }
        Ok(())
    }

    /// Checks that `path` names a file, and is not the content of one. An error about that file would
    /// show the content.
    ///
    /// # Errors
    /// Returns [`PemError::NoPath`] if `path` has a part of a PEM file, or looks like one and names no file or folder.
    pub fn check_path(path: &Path) -> Result<(), PemError> {
        let text = path.to_string_lossy();
        let is_base64 = |it: char| it.is_ascii_alphanumeric() || "+/= ".contains(it);
        let leads_somewhere = || path.ancestors().any(|it| it.parent().is_some() && it.exists());
        let is_body = text.len() >= LINE_BYTES && text.chars().all(is_base64);
        // Damage can leave nothing of a section's first line but some of its dashes.
        let is_remnant = (is_body || text.contains("---")) && !leads_somewhere();
        let marks = ["--BEGIN", "--END", "PRIVATE KEY", BEGIN_IN_BASE64, "\n"];
        let is_content = is_remnant || marks.iter().any(|mark| text.contains(mark));
        if is_content { Err(PemError::NoPath) } else { Ok(()) }
    }

    /// Returns the certificates, in order. There is at least one.
    ///
    /// # Errors
    /// Returns [`PemError::Missing`] if there is none.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, PemError> {
        let certificates = self.all();
        if certificates.is_empty() { Err(self.missing("certificate")) } else { Ok(certificates) }
    }

    /// Returns the first private key.
    ///
    /// # Errors
    /// Returns [`PemError::Encrypted`] if the key needs a password, and [`PemError::Missing`] if
    /// there is none.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, PemError> {
        match self.all().into_iter().next() {
            Some(key) => Ok(key),
            None if self.contents.contains(&Content::EncryptedKey) => Err(PemError::Encrypted),
            None => Err(self.missing("private key")),
        }
    }

    /// Returns the revocation lists, in order. There may be none.
    #[must_use]
    pub fn revocation_lists(&self) -> Vec<CertificateRevocationListDer<'static>> {
        self.all()
    }

    /// Returns the certificates, private keys and revocation lists as a clean PEM file.
    #[must_use]
    pub fn text(&self) -> &str {
        &self.text
    }

    fn all<T: PemObject>(&self) -> Vec<T> {
        // Each section was decoded before it was added.
        T::pem_slice_iter(self.text.as_bytes()).flatten().collect()
    }

    fn missing(&self, wanted: &'static str) -> PemError {
        PemError::Missing { wanted, found: self.contents.first().map(|it| it.name()) }
    }
}

impl fmt::Debug for Pem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Pem").field(&self.contents).finish()
    }
}

/// Returns the Base64 of a section in whole lines, without white space and the escapes of JSON.
fn lines_of(body: &str) -> String {
    let mut body = body.to_owned();
    for (escape, plain) in [(r"\\", r"\"), (r"\r", ""), (r"\n", ""), (r"\/", "/")] {
        body = body.replace(escape, plain);
    }
    let letters: Vec<_> = body.chars().filter(|it| !it.is_whitespace()).collect();
    letters.chunks(LINE_BYTES).flat_map(|line| line.iter().chain(&['\n'])).collect()
}

/// The content of a section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Certificate,
    PrivateKey,
    RevocationList,
    EncryptedKey,
    SshKey,
    PublicKey,
    SigningRequest,
    Other,
}

impl Content {
    fn of(label: &str, body: &str) -> Self {
        match label {
            "CERTIFICATE" => Self::Certificate,
            "ENCRYPTED PRIVATE KEY" => Self::EncryptedKey,
            // The header of RFC 1421.
            "RSA PRIVATE KEY" | "EC PRIVATE KEY" if body.contains("Proc-Type:") => {
                Self::EncryptedKey
            }
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => Self::PrivateKey,
            "X509 CRL" => Self::RevocationList,
            "OPENSSH PRIVATE KEY" => Self::SshKey,
            "PUBLIC KEY" | "RSA PUBLIC KEY" => Self::PublicKey,
            "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => Self::SigningRequest,
            _ => Self::Other,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Certificate => "a certificate",
            Self::PrivateKey => "a private key",
            Self::RevocationList => "a revocation list",
            Self::EncryptedKey => "an encrypted private key",
            Self::SshKey => "a key in the format of OpenSSH",
            Self::PublicKey => "a public key",
            Self::SigningRequest => "a request for a certificate",
            Self::Other => "a section of another kind",
        }
    }
}

/// The reason why a PEM file cannot be used. It repeats no part of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PemError {
    /// The content of a file was given in place of its path.
    NoPath,
    /// The file is binary.
    Der,
    /// The whole file is encoded in Base64.
    Base64,
    /// The file is not text in UTF-8 or UTF-16.
    Encoding(
        /// The cause.
        String,
    ),
    /// A section has no end.
    #[non_exhaustive]
    CutShort {
        /// The line on which the section begins.
        line: usize,
    },
    /// A section is not Base64.
    #[non_exhaustive]
    Damaged {
        /// The line on which the section begins.
        line: usize,
    },
    /// The private key needs a password.
    Encrypted,
    /// The file has no section of the wanted kind.
    #[non_exhaustive]
    Missing {
        /// The wanted kind.
        wanted: &'static str,
        /// The kind of the first section, if there is one.
        found: Option<&'static str>,
    },
}

impl fmt::Display for PemError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoPath => f.write_str(
                "it is the content of a PEM file; write that to a file, and give its path",
            ),
            Self::Der => f.write_str(
                "it is not PEM, but binary, as DER or PKCS#12 is; convert it with openssl",
            ),
            Self::Base64 => {
                f.write_str("it is PEM that was encoded once more; decode it with `base64 -d`")
            }
            Self::Encoding(why) => write!(f, "it is not PEM, because it is not text: {why}"),
            Self::CutShort { line } => write!(
                f,
                "it is cut short: the section that begins on line {line} has no END that matches"
            ),
            Self::Damaged { line } => write!(
                f,
                "the section that begins on line {line} is not Base64; copy the file again"
            ),
            Self::Encrypted => f.write_str(
                "its private key is encrypted; decrypt it with `openssl pkey -in OLD -out NEW`",
            ),
            Self::Missing { wanted, found: Some(found) } => {
                write!(f, "there is no {wanted} in it, but {found}")
            }
            Self::Missing { wanted, found: None } => {
                write!(f, "there is no {wanted} in it, because it has no `-----BEGIN`")
            }
        }
    }
}

impl Error for PemError {}

#[cfg(test)]
mod tests;
