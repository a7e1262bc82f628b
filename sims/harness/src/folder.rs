//! The files and the certificates of a trial.

use std::io;
use std::path::Path;

use tempfile::TempDir;
use umbel_cluster::{Authority, IssueOptions, Overwrite};

/// A temporary folder, and a certificate authority whose key stays in memory. Dropping it removes the folder.
pub struct Folder {
    directory: TempDir,
    authority: Authority,
}

impl Folder {
    /// Creates the folder of a cluster below `parent`.
    pub fn create(parent: &Path, cluster: &str) -> io::Result<Self> {
        let name = cluster.parse().map_err(io::Error::other)?;
        Ok(Self {
            directory: TempDir::with_prefix_in(format!("umbel-{cluster}-"), parent)?,
            authority: Authority::create(name).map_err(io::Error::other)?,
        })
    }

    /// Returns the path of the folder.
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Issues the credentials of a node, and saves them in a directory.
    pub fn issue(&self, node: &str, directory: &Path) -> io::Result<()> {
        let name = node.parse().map_err(io::Error::other)?;
        let issued = self.authority.issue(&name, &IssueOptions::new()).map_err(io::Error::other)?;
        issued.save(directory, Overwrite::Refuse).map_err(io::Error::other)?;
        Ok(())
    }

    /// Leaves the folder on the disk when this value is dropped.
    pub fn keep(&mut self) {
        self.directory.disable_cleanup(true);
    }
}
