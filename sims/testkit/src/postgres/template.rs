//! A data directory that all servers of a test program copy, because `initdb` takes eight times as long as a copy.
//!
//! The copies have the same system identifier, as servers that were restored from one backup do.

use std::fs::{self, File};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};

/// Fills the directory `data` from the template, and calls `each` with every new path.
///
/// If these programs have no template yet, `initdb` fills the directory, and a copy becomes the template.
pub(super) fn fill(data: &Path, binaries: &Path, initdb: impl FnOnce(), each: &dyn Fn(&Path)) {
    let template = place(binaries);
    // Tests in other processes use the same template.
    let lock = File::create(template.with_extension("lock")).unwrap();
    lock.lock().unwrap();
    if template.exists() {
        drop(lock);
        return copy(&template, data, each);
    }
    initdb();
    let incomplete = template.with_extension("incomplete");
    copy(data, &incomplete, &|_| ());
    fs::rename(incomplete, template).unwrap();
}

/// Returns a path beside the test program. It changes with the installation, the user and the arguments of `initdb`.
fn place(binaries: &Path) -> PathBuf {
    let installed = fs::metadata(binaries.join("postgres")).unwrap().modified().unwrap();
    let user = rustix::process::geteuid().as_raw();
    let inputs = (binaries, installed, user, include_str!("server.rs"));
    let key = BuildHasherDefault::<DefaultHasher>::new().hash_one(inputs);
    std::env::current_exe().unwrap().with_file_name(format!("postgres-{key:016x}"))
}

fn copy(from: &Path, to: &Path, each: &dyn Fn(&Path)) {
    if from.is_dir() {
        fs::create_dir_all(to).unwrap();
        fs::set_permissions(to, fs::metadata(from).unwrap().permissions()).unwrap();
        for entry in fs::read_dir(from).unwrap() {
            let name = entry.unwrap().file_name();
            copy(&from.join(&name), &to.join(&name), each);
        }
    } else {
        fs::copy(from, to).unwrap();
    }
    each(to);
}
