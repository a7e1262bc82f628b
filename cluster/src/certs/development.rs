//! The development authority, which is created on first use in the user's state directory.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::protocol::{ClusterName, NodeName};

use super::files;
use super::{AUTHORITY_FILE, Authority, CertsError, Credentials, IssueOptions, Overwrite};

/// Name of the cluster that all nodes with a development certificate belong to.
const DEVELOPMENT: &str = "dev";

/// Lifetime of a development certificate. After that time, the node must be restarted, or other
/// nodes refuse it.
const DEVELOPMENT_LASTS: Duration = Duration::from_secs(30 * 24 * 60 * 60);

impl Credentials {
    /// Issues credentials for a node of the cluster `dev` by the [development
    /// authority](Authority::development). They are valid for 30 days and exist only in memory: the
    /// next start issues new ones.
    ///
    /// # Errors
    /// Returns the errors of [`Authority::development`] and [`Authority::issue`].
    pub fn development(node: &NodeName) -> Result<Self, CertsError> {
        let options = IssueOptions::new().valid_for(DEVELOPMENT_LASTS);
        Authority::development()?.issue(node, &options)
    }
}

impl Authority {
    /// Returns this user's development authority for the cluster `dev`. It is stored in the
    /// directory `dev` of [`state_directory`] and created on first use, even if several processes
    /// start at the same time.
    ///
    /// Every user who can read its key can act as any node of the cluster, so use it on your own
    /// machine only. [`Credentials::development`] issues certificates from it.
    ///
    /// # Errors
    /// Returns [`CertsError::Development`], which names the file, if the authority cannot be loaded
    /// or created.
    pub fn development() -> Result<Self, CertsError> {
        let cluster = ClusterName::new(DEVELOPMENT).expect("a name of three letters is allowed");
        let directory = state_directory()?.join(DEVELOPMENT);
        Self::load_or_create(&directory, cluster)
            .map_err(|why| CertsError::Development { directory, source: Box::new(why) })
    }

    /// Loads the authority from `directory`. If the directory does not exist or is empty, creates
    /// an authority and saves it there. Several processes that call this at the same time get the
    /// same authority.
    ///
    /// # Errors
    /// Returns the errors of [`load`](Self::load) and [`save`](Self::save), and
    /// [`CertsError::OtherCluster`] if the existing authority is not for `cluster`.
    pub fn load_or_create(
        directory: impl AsRef<Path>,
        cluster: ClusterName,
    ) -> Result<Self, CertsError> {
        let directory = directory.as_ref();
        if !directory.join(AUTHORITY_FILE).exists() {
            Self::create_in(directory, cluster.clone())?;
        }
        let authority = Self::load(directory)?;
        if authority.cluster() != &cluster {
            return Err(CertsError::OtherCluster {
                directory: directory.to_owned(),
                found: authority.cluster().clone(),
                wanted: cluster,
            });
        }
        Ok(authority)
    }

    /// Creates an authority in `directory`, unless another process does so first.
    ///
    /// The files are written to a temporary directory next to it, which is then renamed. Renaming
    /// fails if the target directory is not empty. No process therefore sees a key without its
    /// certificate.
    fn create_in(directory: &Path, cluster: ClusterName) -> Result<(), CertsError> {
        if let Some(parent) = directory.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            files::make_directory(parent)?;
        }
        let draft = files::temporary_name(directory)?;
        let taken = Self::create(cluster)?.save(&draft, Overwrite::Refuse).and_then(|()| {
            fs::rename(&draft, directory)
                .map_err(|source| CertsError::Write { file: directory.to_owned(), source })
        });
        if taken.is_err() {
            let _ = fs::remove_dir_all(&draft);
        }
        // If another process was first, its authority serves as well.
        if directory.join(AUTHORITY_FILE).exists() { Ok(()) } else { taken }
    }
}

/// Returns the directory for files that outlive a process. This is the first of `$UMBEL_STATE_DIR`,
/// `$XDG_STATE_HOME/umbel`, `$HOME/.local/state/umbel` (XDG Base Directory Specification 0.8) and
/// Windows' `%LOCALAPPDATA%\umbel` whose variable is set. The directory is not created.
///
/// # Errors
/// Returns [`CertsError::NoStateDirectory`] if none of these variables is set.
pub fn state_directory() -> Result<PathBuf, CertsError> {
    state_directory_in(|name| std::env::var_os(name)).ok_or(CertsError::NoStateDirectory)
}

fn state_directory_in(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    let set = |name| variable(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    if let Some(directory) = set("UMBEL_STATE_DIR") {
        return Some(directory);
    }
    // The specification requires a relative path to be ignored.
    match set("XDG_STATE_HOME").filter(|directory| directory.is_absolute()) {
        Some(directory) => Some(directory.join("umbel")),
        None => set("HOME")
            .map(|home| home.join(".local/state/umbel"))
            .or_else(|| Some(set("LOCALAPPDATA")?.join("umbel"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(variables: &[(&str, &str)]) -> Option<PathBuf> {
        state_directory_in(|wanted| {
            let found = variables.iter().find(|(name, _)| *name == wanted);
            found.map(|(_, value)| OsString::from(value))
        })
    }

    #[test]
    fn the_most_specific_variable_determines_the_state_directory() {
        let all = [("UMBEL_STATE_DIR", "/u"), ("XDG_STATE_HOME", "/x"), ("HOME", "/h")];
        assert_eq!(directory(&all), Some("/u".into()));
        assert_eq!(directory(&all[1..]), Some("/x/umbel".into()));
        assert_eq!(directory(&all[2..]), Some("/h/.local/state/umbel".into()));
        assert_eq!(directory(&[]), None);
    }

    #[test]
    fn windows_needs_no_home() {
        assert_eq!(directory(&[("LOCALAPPDATA", "/l")]), Some("/l/umbel".into()));
    }

    #[test]
    fn empty_variables_and_a_relative_xdg_directory_are_ignored() {
        let set = [("UMBEL_STATE_DIR", ""), ("XDG_STATE_HOME", "x"), ("HOME", "/h")];
        assert_eq!(directory(&set), Some("/h/.local/state/umbel".into()));
    }
}
