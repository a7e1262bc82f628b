//! The files that their owner may not read. The init process has no privileges, so it unlocks them for an archive.
//!
//! A list of modes has an entry for each such file: the mode in octal, a space, the path below the
//! home, and a null byte. A directory precedes its content.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// Maximum size of a list. Further files stay locked, and fail the hibernation.
pub(crate) const LIST_BYTES_MAX: usize = 4 << 20;

/// Lets the owner read all files below `home`, and returns the list of their earlier modes.
pub(super) fn unlock(home: &Path) -> Vec<u8> {
    let (mut list, mut unvisited) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(relative) = unvisited.pop() {
        let path = home.join(&relative);
        let Ok(found) = path.symlink_metadata() else { continue };
        let mode = found.permissions().mode() & 0o7777;
        let needed = if found.is_dir() { 0o500 } else { 0o400 };
        if mode & needed != needed && (found.is_dir() || found.is_file()) {
            let entry =
                [format!("{mode:o} ").as_bytes(), relative.as_os_str().as_bytes(), b"\0"].concat();
            if list.len() + entry.len() <= LIST_BYTES_MAX && set_mode(&path, mode | needed) {
                list.extend(entry);
            }
        }
        if found.is_dir() {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            unvisited.extend(entries.map(|entry| relative.join(entry.file_name())));
        }
    }
    list
}

/// Gives the files of a list their modes again. Skips those that no longer exist.
pub(super) fn relock(home: &Path, list: &[u8]) {
    for (mode, relative) in list.rsplit(|byte| *byte == 0).filter_map(parse) {
        let path = home.join(relative);
        if path.starts_with(home) {
            set_mode(&path, mode);
        }
    }
}

fn parse(entry: &[u8]) -> Option<(u32, &OsStr)> {
    let mut parts = entry.splitn(2, |byte| *byte == b' ');
    let mode = u32::from_str_radix(str::from_utf8(parts.next()?).ok()?, 8).ok()?;
    Some((mode, OsStr::from_bytes(parts.next()?)))
}

/// Changes a mode, unless the path has a link. With reduced isolation, that could lead to a file of the host.
fn set_mode(path: &Path, mode: u32) -> bool {
    path.canonicalize().is_ok_and(|real| real == path)
        && fs::set_permissions(path, Permissions::from_mode(mode)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_changes_no_mode_outside_the_home() {
        let base = tempfile::tempdir().unwrap();
        let [home, outside] =
            ["home", "file"].map(|it| base.path().canonicalize().unwrap().join(it));
        fs::create_dir(&home).unwrap();
        fs::write(&outside, "").unwrap();
        fs::write(home.join("a b"), "").unwrap();
        std::os::unix::fs::symlink("..", home.join("up")).unwrap();
        let absolute = format!("0 {}", outside.display());
        let list = ["0 up/file", "0 ../file", &absolute, "nonsense", "200 a b"].join("\0");
        relock(&home, list.as_bytes());
        assert_ne!(outside.metadata().unwrap().permissions().mode() & 0o777, 0);
        assert_eq!(unlock(&home), b"200 a b\0");
    }
}
