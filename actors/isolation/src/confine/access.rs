//! The files of the host that a worker can reach, and the rules of Landlock.

use std::path::{Path, PathBuf};
use std::{fs, io};

use landlock::{
    ABI, Access, AccessFs, Ruleset, RulesetAttr, RulesetCreatedAttr, RulesetError, RulesetStatus,
    Scope, path_beneath_rules,
};

use crate::confine::keeper::Order;
use crate::confine::{Role, sys};

const SYSTEM: [&str; 5] = ["usr", "bin", "sbin", "lib", "lib64"];

/// The paths in `/etc` that installed programs need.
///
/// The settings of pip, npm, git and Maven are left out, because they often hold credentials.
#[rustfmt::skip]
const SETTINGS: &[&str] = &[
    "R", "alternatives", "bash.bashrc", "chromium", "chromium.d", "debian_version", "fonts",
    "inputrc", "ld.so.cache", "magic", "matplotlibrc", "maven/logging", "maven/m2.conf",
    "mime.types", "os-release", "protocols", "services", "ssl/certs", "ssl/openssl.cnf", "terminfo",
];

/// The beginnings of further such names, which end with a version.
const VERSIONED_SETTINGS: [&str; 3] = ["ImageMagick-", "java-", "python3"];

pub(crate) const DEVICES: [&str; 5] =
    ["/dev/null", "/dev/zero", "/dev/full", "/dev/random", "/dev/urandom"];

/// Returns the parts of a root directory that programs need, as relative paths. Some may not exist.
pub(crate) fn system_paths(root: &Path) -> Vec<PathBuf> {
    let mut versioned: Vec<_> = (fs::read_dir(root.join("etc")).into_iter().flatten().flatten())
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| VERSIONED_SETTINGS.iter().any(|start| name.starts_with(start)))
        .collect();
    versioned.sort();
    let settings = SETTINGS.iter().copied().chain(versioned.iter().map(String::as_str));
    let settings = settings.map(|name| Path::new("etc").join(name));
    SYSTEM.into_iter().map(PathBuf::from).chain(settings).collect()
}

/// Restricts the worker's files by Landlock. From Linux 6.12 on, this confines its signals as well.
pub(crate) fn restrict(order: &Order) -> io::Result<()> {
    if !needs_rules(order.namespaces, order.spec.role, sys::landlock_version()?) {
        return Ok(());
    }
    match apply_rules(order).map_err(io::Error::other)? {
        RulesetStatus::NotEnforced => Err(io::Error::other("the kernel does not enforce it")),
        _ => Ok(()),
    }
}

/// Returns whether Landlock applies. Its version 1 refuses to move a file between directories.
///
/// A program with namespaces does without that version, because its mounts permit no more than the rules.
fn needs_rules(namespaces: bool, role: Role, landlock: u32) -> bool {
    landlock > 1 || !namespaces || role != Role::Program
}

fn apply_rules(order: &Order) -> Result<RulesetStatus, RulesetError> {
    let (read, all) = (AccessFs::from_read(ABI::V6), AccessFs::from_all(ABI::V6));
    let write = AccessFs::ReadFile | AccessFs::WriteFile | AccessFs::Truncate;
    let mut rules =
        Ruleset::default().handle_access(all)?.scope(Scope::from_all(ABI::V6))?.create()?;
    if order.spec.role == Role::Program && order.namespaces {
        rules = rules
            .add_rules(path_beneath_rules(["/"], read))?
            .add_rules(path_beneath_rules(
                ["/dev", "/proc", "/run/umbel"],
                write | AccessFs::MakeReg,
            ))?
            .add_rules(path_beneath_rules(["/dev/pts", "/dev/tty"], AccessFs::IoctlDev))?
            .add_rules(path_beneath_rules(["/tmp"], all))?;
    } else if order.spec.role == Role::Program {
        let root = Path::new("/");
        let system = system_paths(root).into_iter().map(|name| root.join(name));
        let more =
            order.spec.readable.iter().map(|(path, _)| path).filter(|path| path.parent().is_some());
        rules = rules
            .add_rules(path_beneath_rules(system, read))?
            .add_rules(path_beneath_rules(more, read))?
            .add_rules(path_beneath_rules(DEVICES, write))?
            .add_rules(path_beneath_rules([&order.directory], all))?;
    }
    Ok(rules.restrict_self()?.ruleset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_program_with_namespaces_does_without_the_first_version_of_landlock() {
        assert!(!needs_rules(true, Role::Program, 1));
        assert!(needs_rules(true, Role::Program, 2));
        assert!(needs_rules(false, Role::Program, 1));
        assert!(needs_rules(true, Role::Engine, 1));
    }
}
