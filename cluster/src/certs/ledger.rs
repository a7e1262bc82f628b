//! A record of the certificates that an authority has issued.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustls::pki_types::UnixTime;

use super::{CertificateView, CertsError, Credentials};
use crate::protocol::NodeName;

/// First line of the file: the format and its version.
const FORMAT: &str = "umbel-issued 1\n";

/// Maximum size of a ledger to read: about 200,000 certificates.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// A record of the certificates that an authority has issued. With it, a certificate can be revoked
/// by its node's name, even if the node's machine is lost.
///
/// The record is the text file `issued.txt` next to the authority's key. Each line contains the
/// serial number in hexadecimal, the node's name, and the last second in which the certificate is
/// valid, as a Unix time.
///
/// ```
/// use umbel::cluster::{Authority, IssueOptions, Ledger};
///
/// # let directory = std::env::temp_dir().join(format!("ledger-{}", std::process::id()));
/// # std::fs::create_dir(&directory)?;
/// let authority = Authority::create("shop".parse()?)?;
/// let ledger = Ledger::in_directory(&directory);
/// let credentials = authority.issue(&"a".parse()?, &IssueOptions::new())?;
/// ledger.record(&credentials)?;
/// assert_eq!(ledger.read()?[0].node.as_str(), "a");
/// # std::fs::remove_dir_all(directory)?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Ledger {
    file: PathBuf,
}

/// A certificate in a [`Ledger`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct IssuedCertificate {
    /// The serial number, in hexadecimal.
    pub serial: String,
    /// The node that it was issued to.
    pub node: NodeName,
    /// The last second in which it is valid.
    pub until: UnixTime,
}

impl Ledger {
    /// Returns the ledger of the authority in `directory`. The first record creates its file.
    #[must_use]
    pub fn in_directory(directory: impl AsRef<Path>) -> Self {
        Self { file: directory.as_ref().join("issued.txt") }
    }

    /// Adds the certificate of `credentials`. Call this before you hand out the certificate: an
    /// unused record does no harm, but an unrecorded certificate cannot be revoked by name.
    ///
    /// # Errors
    /// Returns [`CertsError::Write`] or [`CertsError::Unusable`], which name the file. Nothing was
    /// added.
    pub fn record(&self, credentials: &Credentials) -> Result<(), CertsError> {
        let view = CertificateView::of(&credentials.certified_key().cert[0]);
        let serial = view.map(|view| view.serial.replace(':', "")).unwrap_or_default();
        let (node, until) = (&credentials.identity().node, credentials.validity().not_after);
        let entry = format!("{serial} {node} {}\n", until.as_secs());
        let write = || -> io::Result<Result<(), CertsError>> {
            let mut options = OpenOptions::new();
            let mut file =
                options.read(true).write(true).create(true).truncate(false).open(&self.file)?;
            file.lock()?;
            let text = match self.text(&mut file) {
                Ok(text) => text,
                Err(why) => return Ok(Err(why)),
            };
            // Continue after the last complete line. A process that died while writing a partial
            // one never handed out that certificate.
            file.set_len(text.len() as u64)?;
            file.seek(SeekFrom::End(0))?;
            let head = if text.is_empty() { FORMAT } else { "" };
            file.write_all(format!("{head}{entry}").as_bytes())?;
            file.sync_all()?;
            Ok(Ok(()))
        };
        write().map_err(|source| CertsError::Write { file: self.file.clone(), source })?
    }

    /// Returns all certificates in the order in which they were issued. Returns none if the file
    /// does not exist yet.
    ///
    /// # Errors
    /// Returns [`CertsError::Read`] or [`CertsError::Unusable`], which name the file and the line.
    pub fn read(&self) -> Result<Vec<IssuedCertificate>, CertsError> {
        let mut file = match File::open(&self.file) {
            Ok(file) => file,
            Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(source) => return Err(CertsError::Read { file: self.file.clone(), source }),
        };
        let text = self.text(&mut file)?;
        let entries = text.lines().enumerate().skip(1);
        entries
            .map(|(index, line)| {
                entry(line).ok_or_else(|| {
                    self.unusable(format!(
                        "line {} does not contain a serial number, a node and a date",
                        index + 1
                    ))
                })
            })
            .collect()
    }

    /// Reads all complete lines.
    fn text(&self, file: &mut File) -> Result<String, CertsError> {
        let mut text = String::new();
        file.take(FILE_BYTES_MAX + 1)
            .read_to_string(&mut text)
            .map_err(|source| CertsError::Read { file: self.file.clone(), source })?;
        if text.len() as u64 > FILE_BYTES_MAX {
            return Err(
                self.unusable("it is larger than 16 MiB; move it to another directory".into())
            );
        }
        text.truncate(text.rfind('\n').map_or(0, |end| end + 1));
        if !text.is_empty() && !text.starts_with(FORMAT) {
            return Err(self.unusable(format!("it does not begin with {:?}", FORMAT.trim_end())));
        }
        Ok(text)
    }

    fn unusable(&self, reason: String) -> CertsError {
        CertsError::Unusable { file: self.file.clone(), reason }
    }
}

fn entry(line: &str) -> Option<IssuedCertificate> {
    let mut words = line.split_ascii_whitespace();
    let (serial, node, until) = (words.next()?, words.next()?, words.next()?);
    let until = Duration::from_secs(until.parse().ok()?);
    Some(IssuedCertificate {
        serial: serial.to_owned(),
        node: NodeName::new(node).ok()?,
        until: UnixTime::since_unix_epoch(until),
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::{Authority, IssueOptions};
    use super::*;

    /// A file of format 1, which must stay readable.
    const FIXTURE: &str = "umbel-issued 1\n4a0b a 1797561035\n51ff b 1797561099\n";

    fn ledger(text: &str) -> (tempfile::TempDir, Ledger) {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("issued.txt"), text).unwrap();
        let ledger = Ledger::in_directory(directory.path());
        (directory, ledger)
    }

    #[test]
    fn format_1_stays_readable_and_a_partial_last_line_is_replaced() {
        let (_directory, ledger) = ledger(&format!("{FIXTURE}77"));
        let read = ledger.read().unwrap();
        let (serial, until) = (&read[1].serial, read[1].until.as_secs());
        assert_eq!((read.len(), read[1].node.as_str()), (2, "b"));
        assert_eq!((serial.as_str(), until), ("51ff", 1_797_561_099));

        let authority = Authority::create("shop".parse().unwrap()).unwrap();
        let issued = authority.issue(&"c".parse().unwrap(), &IssueOptions::new()).unwrap();
        ledger.record(&issued).unwrap();
        let again = ledger.read().unwrap();
        assert_eq!(again[..2], read);
        assert_eq!(again[2].node.as_str(), "c");
    }

    #[test]
    fn a_file_in_another_format_is_refused() {
        for (text, said) in [
            ("shopping\n", "it does not begin with \"umbel-issued 1\""),
            (
                "umbel-issued 1\nmilk\n",
                "line 2 does not contain a serial number, a node and a date",
            ),
        ] {
            let (_directory, ledger) = ledger(text);
            let why = ledger.read().unwrap_err().to_string();
            assert!(why.contains(said), "{why}");
        }
    }
}
