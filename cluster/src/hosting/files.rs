//! The files from which a node reads its credentials.

use std::path::{Path, PathBuf};
use std::time::Duration;

use umbel_actors::{Clock, WallClock};

use crate::hosting::error::HostError;
use crate::{CertsError, Credentials, ListDates};

/// The files with a node's certificate, its key, its authorities and its revocation lists.
///
/// Each read opens the files by their paths and compares their contents. It therefore also notices
/// the symbolic link that Kubernetes swaps when it updates a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct CertificateFiles {
    certificate: PathBuf,
    key: PathBuf,
    authorities: PathBuf,
    revoked: Option<PathBuf>,
    /// True while the file `revoked` is skipped, because it has not appeared yet.
    awaits_lists: bool,
    list_dates: ListDates,
    pub(crate) interval: Duration,
}

impl CertificateFiles {
    /// Names the three PEM files that [`Credentials::load`] takes.
    pub fn new(
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        authorities: impl Into<PathBuf>,
    ) -> Self {
        Self {
            certificate: certificate.into(),
            key: key.into(),
            authorities: authorities.into(),
            revoked: None,
            awaits_lists: false,
            list_dates: ListDates::default(),
            interval: Duration::from_secs(60),
        }
    }

    /// Names `tls.crt`, `tls.key` and `ca.crt` in a directory, as cert-manager writes them.
    pub fn in_directory(directory: impl AsRef<Path>) -> Self {
        let file = |name| directory.as_ref().join(name);
        Self::new(file("tls.crt"), file("tls.key"), file("ca.crt"))
    }

    /// Sets the file with the revocation lists, which must then exist. Default: none, so a peer is
    /// accepted until its certificate expires.
    pub fn revocation_lists(self, file: impl Into<PathBuf>) -> Self {
        Self { revoked: Some(file.into()), awaits_lists: false, ..self }
    }

    /// Sets a file with revocation lists that does not exist yet. A watch reads it once it appears.
    /// From then on it must exist, so that its loss admits no revoked peer.
    #[doc(hidden)]
    pub fn later_revocation_lists(self, file: impl Into<PathBuf>) -> Self {
        Self { revoked: Some(file.into()), awaits_lists: true, ..self }
    }

    /// Stops skipping the file with the revocation lists if it has appeared.
    pub(crate) fn look_for_lists(&mut self) {
        if self.awaits_lists
            && self.revoked.as_ref().is_some_and(|it| it.symlink_metadata().is_ok())
        {
            self.awaits_lists = false;
        }
    }

    /// Sets whether revocation lists expire. Default: [`ListDates::Ignored`].
    pub fn list_dates(self, list_dates: ListDates) -> Self {
        Self { list_dates, ..self }
    }

    /// Sets the interval at which a running node reads the files again. Zero means only on request.
    /// Default: 60 s.
    pub fn reread_every(self, interval: Duration) -> Self {
        Self { interval, ..self }
    }

    /// Reads the files.
    ///
    /// # Errors
    /// Returns [`HostError::Certs`] if a file cannot be used, and [`HostError::NotValidNow`] if peers
    /// would refuse the certificate for its dates.
    pub fn load(&self) -> Result<Credentials, HostError> {
        let read = || Credentials::load(&self.certificate, &self.key, &self.authorities);
        let credentials = match read() {
            // The volume may have been updated between the reads of the certificate and the key.
            Err(CertsError::KeyMismatch { .. }) => read()?,
            credentials => credentials?,
        };
        let mut credentials = credentials.with_list_dates(self.list_dates);
        if let Some(revoked) = &self.revoked
            && !self.awaits_lists
        {
            credentials = credentials.with_revocation_lists(revoked)?;
        }
        let (validity, now) = (credentials.validity(), WallClock.now().as_secs());
        if !(validity.not_before.as_secs()..=validity.not_after.as_secs()).contains(&now) {
            return Err(HostError::NotValidNow { file: self.certificate.clone(), validity });
        }
        Ok(credentials)
    }
}
