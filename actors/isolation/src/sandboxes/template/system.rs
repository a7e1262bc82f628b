//! The files and the environment that a template gives to its sandboxes.

use std::collections::{BTreeMap, VecDeque};
use std::os::unix::fs::FileTypeExt;
use std::path::{Component, Path, PathBuf};

use crate::confine::Spec;

use super::image::Bundle;
use crate::sandboxes::error::require;
use crate::sandboxes::{Resources, SandboxError, Template};

/// The directories that each sandbox has of its own.
const OWN: [&str; 6] = ["/.umbel", "/dev", "/proc", "/run/umbel", "/sys", "/tmp"];

/// The number of entries below one shared path among which a socket is sought.
const SEARCHED_ENTRIES_MAX: usize = 10_000;

impl Template {
    pub(super) fn check_paths(&self) -> Result<(), SandboxError> {
        require(
            self.root.as_ref().is_none_or(|root| root.is_absolute()),
            "root must be an absolute path",
        )?;
        require(
            self.image.as_ref().is_none_or(|image| image.is_absolute()),
            "image must be the absolute path of a directory that `umoci unpack` has written",
        )?;
        require(self.root.is_none() || self.image.is_none(), "set root or image, but not both")?;
        require(self.readable.len() <= 100, "readable must have at most 100 entries")?;
        self.readable.iter().try_for_each(|path| {
            require(
                path.is_absolute() && path.components().all(|part| part != Component::ParentDir),
                format_args!("readable: {path:?} must be an absolute path without .."),
            )?;
            let overlaps = |own: &str| path.starts_with(own) || Path::new(own).starts_with(path);
            require(
                !OWN.into_iter().chain(["/etc/hosts"]).any(overlaps),
                format_args!(
                    "readable: {path:?} overlaps with files that a sandbox has of its own: \
                     name paths outside /etc/hosts, {}",
                    OWN.join(", ")
                ),
            )
        })
    }

    /// Logs each shared path that has a Unix socket, because a read-only mount still allows connections.
    pub(super) fn warn_of_sockets(&self, name: &str) {
        for path in &self.readable {
            if let Some(socket) = find_socket(path, SEARCHED_ENTRIES_MAX) {
                tracing::warn!(
                    template = name, socket = %socket.display(),
                    "`readable` shares a Unix socket, to which sandboxes may connect; unless that is intended, \
                     share paths without it"
                );
            }
        }
    }

    /// Adds the template's files to the description of a process. Returns the environment of its commands.
    pub(crate) fn furnish(
        &self,
        spec: &mut Spec,
    ) -> Result<BTreeMap<String, String>, SandboxError> {
        if let Some(root) = &self.root {
            spec.root = resolve("root", root)?;
        }
        let mut of_image = BTreeMap::new();
        if let Some(image) = &self.image {
            let Bundle { root, env } = Bundle::open(image)?;
            (spec.root, spec.has_whole_root, of_image) = (root, true, env);
        }
        for path in &self.readable {
            spec.readable.push((resolve("readable", path)?, path.clone()));
        }
        let defaults = [
            ("HOSTNAME", spec.hostname.clone()),
            // `/usr` is read-only, so pip cannot break it, and installs into the home directory.
            ("PIP_BREAK_SYSTEM_PACKAGES", "1".into()),
            ("NPM_CONFIG_PREFIX", "~/.local".into()),
            // Libraries such as numpy would start a thread for each of the host's cores.
            ("OMP_NUM_THREADS", threads(self.resources).to_string()),
        ];
        let defaults = defaults.into_iter().map(|(name, value)| (name.into(), value));
        Ok(defaults.chain(of_image).chain(self.env.clone()).collect())
    }
}

/// Returns a Unix socket at or below a path. Searches upper directories first, and follows no links in them.
fn find_socket(path: &Path, mut entries_left: usize) -> Option<PathBuf> {
    let mut queue = VecDeque::from([(path.to_owned(), path.metadata().ok()?.file_type())]);
    while let Some((path, kind)) = queue.pop_front() {
        if kind.is_socket() {
            return Some(path);
        }
        if kind.is_dir()
            && entries_left > 0
            && let Ok(entries) = path.read_dir()
        {
            for entry in entries.map_while(Result::ok).take(entries_left) {
                entries_left -= 1;
                if let Ok(kind) = entry.file_type() {
                    queue.push_back((entry.path(), kind));
                }
            }
        }
    }
    None
}

fn resolve(field: &str, path: &Path) -> Result<PathBuf, SandboxError> {
    path.canonicalize()
        .map_err(|why| SandboxError::Invalid(format!("{field} {}: {why}", path.display())))
}

/// Returns the size of a library's thread pool. It leaves most of the processes for other uses.
fn threads(resources: Resources) -> u32 {
    (resources.cpu.ceil() as u32).min(resources.processes / 4).max(1)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::os::unix::net::UnixListener;

    use super::find_socket;

    #[test]
    fn a_shared_socket_is_found_unless_it_is_beyond_the_limit_or_behind_a_link() {
        let shared = tempfile::tempdir().unwrap();
        std::fs::create_dir(shared.path().join("run")).unwrap();
        let socket = shared.path().join("run/socket");
        let _listener = UnixListener::bind(&socket).unwrap();
        assert_eq!(find_socket(&socket, 0).as_ref(), Some(&socket));
        assert_eq!(find_socket(shared.path(), 2), Some(socket));
        assert_eq!(find_socket(shared.path(), 1), None);

        let other = tempfile::tempdir().unwrap();
        symlink(shared.path(), other.path().join("link")).unwrap();
        assert_eq!(find_socket(other.path(), 10), None);
    }
}
