//! The real directories of a run.

use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::ambient::real;

/// The real directories of a run. They are created at their first use, and removed when this is dropped.
#[derive(Default)]
pub(crate) struct Directories(Option<TempDir>);

impl Directories {
    /// Returns the directory of a machine, or else the one that all share.
    pub(crate) fn of(&mut self, machine: Option<usize>) -> PathBuf {
        let failed = "the directory for temporary files is not writable";
        let root = self
            .0
            .get_or_insert_with(|| real(|| TempDir::with_prefix("umbel-sim-")).expect(failed));
        let path = root.path().join(machine.map_or("shared".into(), |it| format!("m{it}")));
        fs::create_dir_all(&path).expect(failed);
        path
    }

    /// Copies the files of a folder into the directory that all machines share.
    pub(crate) fn share(&mut self, folder: &Path) {
        let shared = self.of(None);
        let copy = |entry: io::Result<DirEntry>| {
            let entry = entry?;
            fs::copy(entry.path(), shared.join(entry.file_name())).map(drop)
        };
        let copied = fs::read_dir(folder).and_then(|mut entries| entries.try_for_each(copy));
        copied.expect("the directory for temporary files is writable");
    }

    /// Removes the name of the run's directory from a text, because it differs between two runs of a seed.
    pub(crate) fn hide(&self, text: &str) -> String {
        let root = self.0.as_ref().and_then(|it| it.path().to_str());
        root.map_or(text.to_owned(), |root| text.replace(root, "…"))
    }

    pub(crate) fn erase(&mut self, machine: usize) {
        if self.0.is_some() {
            fs::remove_dir_all(self.of(Some(machine))).expect("a machine's files can be removed");
        }
    }
}
