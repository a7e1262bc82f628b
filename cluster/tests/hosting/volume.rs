//! A volume with certificates, laid out and updated as Kubernetes does it.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use tempfile::TempDir;
use umbel::cluster::{Authority, Credentials, IssueOptions};
use umbel::hosting::CertificateFiles;

pub(crate) fn authority() -> Authority {
    Authority::create("shop".parse().unwrap()).unwrap()
}

pub(crate) fn issue(authority: &Authority, name: &str) -> Credentials {
    authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap()
}

pub(crate) struct Volume(TempDir);

impl Volume {
    pub(crate) fn new(credentials: &Credentials, revoked: &str) -> Self {
        let volume = Self(TempDir::new().unwrap());
        volume.update(credentials, revoked);
        for name in ["tls.crt", "tls.key", "ca.crt", "revoked.pem"] {
            symlink(Path::new("..data").join(name), volume.path(name)).unwrap();
        }
        volume
    }

    /// Writes a new directory, and swaps the link `..data` to it.
    pub(crate) fn update(&self, credentials: &Credentials, revoked: &str) {
        let directory = TempDir::with_prefix_in("..", &self.0).unwrap().keep();
        for (name, text) in [
            ("tls.crt", credentials.certificate_pem()),
            ("tls.key", credentials.key_pem()),
            ("ca.crt", credentials.authorities_pem()),
            ("revoked.pem", revoked),
        ] {
            fs::write(directory.join(name), text).unwrap();
            fs::set_permissions(directory.join(name), PermissionsExt::from_mode(0o440)).unwrap();
        }
        symlink(directory, self.path("..data_tmp")).unwrap();
        fs::rename(self.path("..data_tmp"), self.path("..data")).unwrap();
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn files(&self) -> CertificateFiles {
        CertificateFiles::in_directory(&self.0)
    }
}
