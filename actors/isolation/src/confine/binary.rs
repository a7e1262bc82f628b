//! The application's binary, as a container or virtual machine needs it.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{env, io};

use crate::confine::error::At;
use crate::confine::sys;

const RUNNING: &str = "/proc/self/exe";

/// The files with which the running program can start again in another root directory.
#[derive(Clone, Debug)]
pub(crate) struct Binary {
    /// The program's file, or a copy of it if an upgrade has replaced that file.
    pub(crate) file: PathBuf,
    /// Its dynamic loader, unless it is linked statically.
    pub(crate) loader: Option<PathBuf>,
    /// The shared libraries that it has loaded, the loader included.
    pub(crate) libraries: Vec<PathBuf>,
}

impl Binary {
    /// Finds the files. A copy goes into `directory`, once.
    pub(crate) fn find(directory: &Path) -> io::Result<Self> {
        let identity = |path: &Path| path.metadata().map(|found| (found.dev(), found.ino()));
        let running = identity(Path::new(RUNNING))?;
        let file = match env::current_exe() {
            Ok(path) if identity(&path).is_ok_and(|found| found == running) => path,
            _ => copy(directory).at("cannot keep a copy of the replaced program")?,
        };
        let libraries = sys::shared_libraries();
        let loader = libraries.iter().find(|library| library.is_loader);
        Ok(Self {
            file,
            loader: loader.map(|library| library.path.clone()),
            libraries: libraries.into_iter().map(|library| library.path).collect(),
        })
    }
}

/// Copies the running program. The kernel can still read a removed file, but cannot mount it.
fn copy(directory: &Path) -> io::Result<PathBuf> {
    let path = directory.join("binary");
    if !path.exists() {
        let mut original = File::open(RUNNING)?;
        let (found, mut copy) = (original.metadata()?, tempfile::NamedTempFile::new_in(directory)?);
        io::copy(&mut original, copy.as_file_mut())?;
        fs::set_permissions(&copy, found.permissions())?;
        // A container is not restored if the time of one of its files has changed.
        copy.as_file().set_modified(found.modified()?)?;
        // The file is closed first, because the kernel does not execute one that is open for writing.
        match copy.into_temp_path().persist_noclobber(&path) {
            Err(why) if why.error.kind() != io::ErrorKind::AlreadyExists => return Err(why.error),
            _ => {}
        }
    }
    Ok(path)
}
