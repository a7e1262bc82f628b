//! PEM files that are written atomically, with the right permissions.

use std::fmt::Display;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use umbel_config::secret::{Pem, PemError};

use super::CertsError;
use crate::tls::provider;

/// Maximum size of a file to read: a hundred times that of a certificate chain.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Behaviour when a file already exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Overwrite {
    /// Returns an error and leaves the file unchanged.
    #[default]
    Refuse,
    /// Replaces the file.
    Replace,
}

/// Readers of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Secrecy {
    Public,
    Private,
}

/// The contents of a PEM file, with its path for error messages.
pub(super) struct PemFile {
    pub(super) path: PathBuf,
    pub(super) pem: Pem,
    /// Warning about a key that was accepted although all users can read it. The caller logs it
    /// when it starts to use the key, because a node reads its files again every minute.
    pub(super) warning: Option<String>,
}

impl PemFile {
    pub(super) fn read(path: &Path, secrecy: Secrecy) -> Result<Self, CertsError> {
        Pem::check_path(path).map_err(|why| unusable(Path::new("the value for a file"), &why))?;
        let read = |source| CertsError::Read { file: path.to_owned(), source };
        let file = File::open(path).map_err(read)?;
        let metadata = file.metadata().map_err(read)?;
        if metadata.is_dir() {
            return Err(read(io::ErrorKind::IsADirectory.into()));
        }
        let mut bytes = Vec::new();
        file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(read)?;
        if bytes.is_empty() {
            return Err(unusable(path, &"it is empty"));
        }
        if bytes.len() as u64 > FILE_BYTES_MAX {
            return Err(unusable(path, &"it is larger than 1 MiB"));
        }
        Self::parse(path, &bytes)?.admitted(secrecy, &metadata)
    }

    /// Reads bytes that come from `origin`, which errors name.
    pub(super) fn parse(origin: impl AsRef<Path>, bytes: &[u8]) -> Result<Self, CertsError> {
        let path = origin.as_ref();
        let pem = Pem::parse(bytes).map_err(|why| unusable(path, &why))?;
        Ok(Self { path: path.to_owned(), pem, warning: None })
    }

    /// Checks a private key's file: first its contents, and then its permissions.
    ///
    /// The order matters if the file holds a certificate by mistake. Its permissions are then right
    /// for a certificate, and need not be reported.
    fn admitted(mut self, secrecy: Secrecy, metadata: &fs::Metadata) -> Result<Self, CertsError> {
        if secrecy == Secrecy::Private {
            let lacks_key = matches!(self.pem.private_key(), Err(PemError::Missing { .. }));
            if lacks_key && self.pem.certificates().is_ok() {
                return Err(self.misplaced("a certificate", "a private key"));
            }
            self.warning = refuse_exposed_key(&self.path, metadata, || is_read_only(&self.path))?;
        }
        Ok(self)
    }

    /// Returns the certificates in the file, in order. There is at least one.
    pub(super) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, CertsError> {
        self.pem.certificates().map_err(|why| match self.pem.private_key() {
            Ok(_) => self.misplaced("a private key", "a certificate"),
            Err(_) => unusable(&self.path, &why),
        })
    }

    pub(super) fn private_key(&self) -> Result<PrivateKeyDer<'static>, CertsError> {
        self.pem.private_key().map_err(|why| unusable(&self.path, &why))
    }

    /// Returns the file as clean PEM.
    pub(super) fn text(&self) -> String {
        self.pem.text().to_owned()
    }

    pub(super) fn misplaced(&self, found: &'static str, wanted: &'static str) -> CertsError {
        CertsError::Misplaced { file: self.path.clone(), found, wanted }
    }

    pub(super) fn unusable(&self, reason: &str) -> CertsError {
        unusable(&self.path, &reason)
    }
}

fn unusable(file: &Path, reason: &dyn Display) -> CertsError {
    CertsError::Unusable { file: file.to_owned(), reason: reason.to_string() }
}

/// Writes a file atomically: writes and syncs a temporary file, and then gives it its final name.
pub(super) fn write(
    path: &Path,
    text: &str,
    secrecy: Secrecy,
    overwrite: Overwrite,
) -> Result<(), CertsError> {
    let failed = |source| CertsError::Write { file: path.to_owned(), source };
    let draft = temporary_name(path)?;
    let named = write_draft(&draft, text, secrecy).and_then(|()| match overwrite {
        Overwrite::Replace => fs::rename(&draft, path),
        Overwrite::Refuse => take_name(&draft, path, |draft, path| fs::hard_link(draft, path)),
    });
    // The temporary name still exists unless the file was renamed.
    let _ = fs::remove_file(&draft);
    match named {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            Err(CertsError::Exists { file: path.to_owned() })
        }
        Err(error) => Err(failed(error)),
        Ok(()) => {
            if secrecy == Secrecy::Private
                && let Some(warning) = exposure_warning(path)
            {
                tracing::warn!(target: "umbel", "{warning}");
            }
            Ok(())
        }
    }
}

/// Returns a warning if a key that was just written will be refused when it is read.
///
/// FAT and some shared folders give all files the mode of their mount. Writing there is no error,
/// because the key may be on its way to another machine.
fn exposure_warning(key: &Path) -> Option<String> {
    let metadata = fs::metadata(key).ok()?;
    refuse_exposed_key(key, &metadata, || false).err()?;
    Some(format!(
        "the private key {} is open to others and will be refused there, because its file system \
         ignores permissions; move it and run chmod 600, or mount with umask=077",
        key.display()
    ))
}

/// Gives the temporary file its final name unless that exists. `link` creates a hard link, which
/// does both in one step.
///
/// FAT and some shared folders have no hard links. There, an empty file reserves the name first. A
/// reader may see it for a moment.
fn take_name(
    draft: &Path,
    path: &Path,
    link: impl FnOnce(&Path, &Path) -> io::Result<()>,
) -> io::Result<()> {
    match link(draft, path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
            OpenOptions::new().write(true).create_new(true).open(path)?;
            fs::rename(draft, path).inspect_err(|_| {
                let _ = fs::remove_file(path);
            })
        }
        linked => linked,
    }
}

fn write_draft(draft: &Path, text: &str, secrecy: Secrecy) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    {
        use std::os::unix::fs::OpenOptionsExt;
        options.mode(if secrecy == Secrecy::Private { 0o600 } else { 0o644 });
    }
    #[cfg(not(unix))]
    let _ = secrecy;
    let mut file = options.open(draft)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

/// Returns an unused name in the same directory as `path`.
pub(super) fn temporary_name(path: &Path) -> Result<PathBuf, CertsError> {
    let mut random = [0; 8];
    provider()
        .secure_random
        .fill(&mut random)
        .map_err(|_| CertsError::Making("no entropy".into()))?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Ok(path.with_file_name(format!(".{name}-{:016x}", u64::from_be_bytes(random))))
}

/// Creates a directory and its missing parents, accessible only to their owner. An existing
/// directory is not changed.
pub(super) fn make_directory(path: &Path) -> Result<(), CertsError> {
    let mut builder = DirBuilder::new();
    builder.recursive(true);
    #[cfg(unix)]
    {
        use std::os::unix::fs::DirBuilderExt;
        builder.mode(0o700);
    }
    builder.create(path).map_err(|source| CertsError::Write { file: path.to_owned(), source })
}

/// Refuses a key that users other than its owner and the owner's group can read.
///
/// There is one exception. Kubernetes mounts a secret read-only and, unless its volume sets
/// `defaultMode`, readable by all. Its mode cannot be changed from inside the pod, and only
/// processes in the pod can see the file. Such a key is accepted, and a warning returned.
#[cfg(unix)]
fn refuse_exposed_key(
    path: &Path,
    metadata: &fs::Metadata,
    is_read_only: impl FnOnce() -> bool,
) -> Result<Option<String>, CertsError> {
    use std::os::unix::fs::PermissionsExt;
    let mode = metadata.permissions().mode() & 0o777;
    if mode & 0o037 == 0 {
        return Ok(None);
    }
    if mode & 0o022 == 0 && is_read_only() {
        return Ok(Some(format!(
            "all users can read the private key {} (mode {mode:o}); for a \
             secret volume of Kubernetes, set defaultMode: 0440, and fsGroup if the user is not root",
            path.display()
        )));
    }
    Err(CertsError::KeyExposed { file: path.to_owned(), mode })
}

/// Returns whether the file is on a read-only file system.
#[cfg(target_os = "linux")]
fn is_read_only(path: &Path) -> bool {
    use rustix::fs::{StatVfsMountFlags, statvfs};
    statvfs(path).is_ok_and(|system| system.f_flag.contains(StatVfsMountFlags::RDONLY))
}

#[cfg(not(target_os = "linux"))]
fn is_read_only(_: &Path) -> bool {
    false
}

#[cfg(not(unix))]
fn refuse_exposed_key(
    _: &Path,
    _: &fs::Metadata,
    _: impl FnOnce() -> bool,
) -> Result<Option<String>, CertsError> {
    Ok(None)
}

/// Refuses a directory in which other users could replace the files.
#[cfg(unix)]
pub(super) fn refuse_exposed_directory(directory: &Path) -> Result<(), CertsError> {
    use std::os::unix::fs::PermissionsExt;
    let metadata = fs::metadata(directory)
        .map_err(|source| CertsError::Read { file: directory.to_owned(), source })?;
    let mode = metadata.permissions().mode() & 0o777;
    if mode & 0o022 == 0 {
        return Ok(());
    }
    Err(CertsError::DirectoryExposed { directory: directory.to_owned(), mode })
}

#[cfg(not(unix))]
pub(super) fn refuse_exposed_directory(_: &Path) -> Result<(), CertsError> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_hard_links_only_the_first_file_gets_the_name() {
        let directory = tempfile::tempdir().unwrap();
        let [first, second, name] =
            ["first", "second", "name"].map(|name| directory.path().join(name));
        fs::write(&first, "1").unwrap();
        fs::write(&second, "2").unwrap();
        let no_links = |_: &Path, _: &Path| Err(io::ErrorKind::Unsupported.into());
        take_name(&first, &name, no_links).unwrap();
        let taken = take_name(&second, &name, no_links).unwrap_err();
        assert_eq!(taken.kind(), io::ErrorKind::AlreadyExists);
        assert_eq!(fs::read_to_string(&name).unwrap(), "1");
    }

    #[cfg(unix)]
    #[test]
    fn a_key_with_the_mode_of_a_fat_mount_is_read_or_refused_with_advice_that_works_there() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let (directory, key) = (directory.path(), directory.path().join("key.pem"));
        write(&key, "key", Secrecy::Private, Overwrite::Refuse).unwrap();
        let mount_with_umask = |umask: u32| {
            for path in [directory, &key] {
                fs::set_permissions(path, fs::Permissions::from_mode(0o777 & !umask)).unwrap();
            }
            [
                exposure_warning(&key),
                PemFile::read(&key, Secrecy::Private).err().map(|why| why.to_string()),
                refuse_exposed_directory(directory).err().map(|why| why.to_string()),
            ]
        };
        for advice in mount_with_umask(0).map(Option::unwrap) {
            assert!(advice.contains("mount with umask=077"), "{advice}");
        }
        assert_eq!(mount_with_umask(0o077), [None, None, None]);
    }

    #[cfg(unix)]
    #[test]
    fn a_key_that_all_users_can_read_is_accepted_only_on_a_read_only_file_system() {
        use std::os::unix::fs::PermissionsExt;
        let file = tempfile::NamedTempFile::new().unwrap();
        let judge = |mode, read_only| {
            file.as_file().set_permissions(fs::Permissions::from_mode(mode)).unwrap();
            refuse_exposed_key(file.path(), &file.as_file().metadata().unwrap(), || read_only)
        };
        for (mode, read_only) in [(0o644, false), (0o666, true), (0o642, true)] {
            assert!(judge(mode, read_only).is_err(), "{mode:o}");
        }
        for (mode, read_only, warns) in
            [(0o600, false, false), (0o440, true, false), (0o644, true, true)]
        {
            assert_eq!(judge(mode, read_only).unwrap().is_some(), warns, "{mode:o}");
        }
    }
}
