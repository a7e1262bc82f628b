//! The record of a host's resources, by which the next start removes those of a dead application.

use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::confine::cgroup::{self, Cgroup};

const PREFIX: &str = "umbel-host-";
const FILE: &str = "resources";
/// The first line of a record. Each further line is the path of a cgroup.
const HEADER: &str = "umbel-resources 1\n";

/// A directory with a locked list of cgroups. Dropping it removes all of them.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) directory: PathBuf,
    file: File,
    /// The locked directory. systemd-tmpfiles would otherwise delete its files, and images, by their age.
    _pinned: File,
}

impl Record {
    pub(crate) fn create(base: &Path) -> io::Result<Self> {
        fs::create_dir_all(base)?;
        let mut builder = tempfile::Builder::new();
        builder.prefix(PREFIX).rand_bytes(12).permissions(Permissions::from_mode(0o700));
        let directory = builder.tempdir_in(base.canonicalize()?)?.keep();
        // Workers of another user must reach their own directories.
        fs::set_permissions(&directory, Permissions::from_mode(0o711))?;
        let mut file = File::create_new(directory.join(FILE))?;
        file.set_permissions(Permissions::from_mode(0o600))?;
        // The header follows the lock, so a sweep never takes a new record for an abandoned one.
        file.lock()?;
        file.write_all(HEADER.as_bytes())?;
        let pinned = File::open(&directory)?;
        // Some network file systems cannot lock a directory.
        let _ = pinned.try_lock();
        Ok(Self { directory, file, _pinned: pinned })
    }

    /// Records a group below `parent`, and returns it. The caller creates it.
    pub(crate) fn add(&self, parent: &Cgroup) -> io::Result<Cgroup> {
        let group = parent.child(&self.directory.file_name().unwrap_or_default().to_string_lossy());
        for path in group.paths() {
            writeln!(&self.file, "{}", path.display())?;
        }
        Ok(group)
    }
}

impl Drop for Record {
    fn drop(&mut self) {
        remove_recorded(&self.directory);
    }
}

/// Removes the resources of this user's dead applications.
pub(crate) fn sweep(base: &Path) {
    let user = rustix::process::geteuid().as_raw();
    for entry in fs::read_dir(base).into_iter().flatten().flatten() {
        if entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == user)
            && let Ok(file) = File::open(entry.path().join(FILE))
            && file.try_lock().is_ok()
        {
            remove_recorded(&entry.path());
        }
    }
}

fn remove_recorded(directory: &Path) {
    let mut text = String::new();
    let _ = File::open(directory.join(FILE))
        .and_then(|file| file.take(1 << 16).read_to_string(&mut text));
    let Some(groups) = text.strip_prefix(HEADER) else { return };
    let mut groups =
        groups.lines().map(Path::new).filter(|path| path.file_name() == directory.file_name());
    // The record stays as long as one of its groups does.
    if groups.all(cgroup::remove) {
        remove_directory(directory);
    }
}

/// Removes a directory in which untrusted code may have written.
pub(crate) fn remove_directory(path: &Path) {
    if measure(path, u64::MAX).is_some() && (fs::remove_dir_all(path).is_ok() || !path.exists()) {
        return;
    }
    // These programs cope with any depth, and with directories without permissions.
    for (program, arguments) in [("/bin/chmod", ["-R", "u+rwx"]), ("/bin/rm", ["-r", "-f"])] {
        let _ = Command::new(program).args(arguments).arg(path).stderr(Stdio::null()).status();
    }
}

/// Returns the size of a directory, or `None` if it exceeds `bytes_max` or cannot be read in full.
pub(crate) fn measure(directory: &Path, bytes_max: u64) -> Option<u64> {
    let (mut bytes, mut unread) = (0, vec![directory.to_owned()]);
    while let Some(directory) = unread.pop() {
        let entries = match fs::read_dir(directory) {
            // The code has just removed or replaced it.
            Err(why)
                if matches!(why.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) =>
            {
                continue;
            }
            entries => entries.ok()?,
        };
        for entry in entries.flatten() {
            let Ok(found) = entry.metadata() else { continue };
            bytes += (found.blocks() * 512).max(4096);
            if bytes > bytes_max {
                return None;
            }
            if found.is_dir() {
                unread.push(entry.path());
            }
        }
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_removes_only_the_resources_of_an_unlocked_record_of_version_one() {
        let base = tempfile::tempdir().unwrap();
        let [dead, later, bare, group, foreign] =
            ["umbel-host-a", "umbel-host-b", "umbel-host-c", "groups/umbel-host-a", "groups/other"]
                .map(|name| base.path().join(name));
        for path in [&dead, &later, &bare, &group, &foreign] {
            fs::create_dir_all(path).unwrap();
        }
        let fixture = format!("umbel-resources 1\n{}\n{}\n", group.display(), foreign.display());
        fs::write(dead.join("resources"), fixture).unwrap();
        fs::write(later.join("resources"), "umbel-resources 2\n").unwrap();
        let live = Record::create(base.path()).unwrap();
        assert!(File::open(&live.directory).unwrap().try_lock().is_err());
        sweep(base.path());
        assert!(!dead.exists() && !group.exists());
        assert!([&later, &bare, &foreign, &live.directory].iter().all(|path| path.exists()));
    }
}
