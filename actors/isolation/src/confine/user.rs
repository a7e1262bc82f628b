//! The user as which a worker runs.

use std::{fs, io};

use rustix::process::{self, DumpableBehavior, Gid, Uid};
use rustix::thread::{self, CapabilitySet, CapabilitySets};

const NOBODY: u32 = 65_534;
/// The first of the user ids for workers of root. It is above the ranges that systemd gives to containers.
const FIRST_USER: u32 = 1_900_000_000;

/// The capabilities with which root gives a worker another user, kills it, and measures and removes its files.
const CAPABILITIES: CapabilitySet = CapabilitySet::CHOWN
    .union(CapabilitySet::SETUID)
    .union(CapabilitySet::SETGID)
    .union(CapabilitySet::KILL)
    .union(CapabilitySet::DAC_OVERRIDE)
    .union(CapabilitySet::FOWNER);

/// The user of a worker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct User {
    pub(crate) was_root: bool,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
}

impl User {
    /// Chooses the user. Root gives each worker its own, because many kernel limits are per user.
    pub(crate) fn choose() -> Self {
        let (uid, gid) = (process::geteuid().as_raw(), process::getegid().as_raw());
        if uid != 0 {
            return Self { was_root: false, uid, gid };
        }
        let has_all =
            fs::read_to_string("/proc/self/uid_map").is_ok_and(|map| map.contains("4294967295"));
        let uid = if has_all { FIRST_USER + std::process::id() } else { NOBODY };
        Self { was_root: true, uid, gid: uid }
    }

    /// Returns the user of a container or virtual machine.
    pub(crate) fn guest() -> Self {
        Self { uid: NOBODY, gid: NOBODY, ..Self::choose() }
    }

    /// Returns whether no other process or file of the host has this user.
    pub(crate) fn is_unique(self) -> bool {
        self.was_root && self.uid != NOBODY
    }

    /// Fails if the keeper could not start, limit and remove a worker of this user.
    pub(crate) fn check_capabilities(self) -> io::Result<()> {
        let held = thread::capabilities(None)?.effective;
        let lacking = CAPABILITIES.difference(held).iter_names().map(|(name, _)| name);
        let lacking = lacking.collect::<Vec<_>>().join(", ");
        if !self.was_root || lacking.is_empty() {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "root lacks the capabilities {lacking}: add them, or run as an ordinary user"
        )))
    }

    pub(crate) fn map(self) -> io::Result<()> {
        fs::write("/proc/self/setgroups", "deny")?;
        fs::write("/proc/self/uid_map", format!("{0} {0} 1", self.uid))?;
        fs::write("/proc/self/gid_map", format!("{0} {0} 1", self.gid))
    }

    pub(crate) fn drop_privileges(self) -> io::Result<()> {
        if self.was_root {
            let (uid, gid) = (Uid::from_raw(self.uid), Gid::from_raw(self.gid));
            thread::set_thread_groups(&[])?;
            thread::set_thread_res_gid(gid, gid, gid)?;
            thread::set_thread_res_uid(uid, uid, uid)?;
        }
        let none = CapabilitySet::empty();
        thread::set_capabilities(
            None,
            CapabilitySets { effective: none, permitted: none, inheritable: none },
        )?;
        thread::set_no_new_privs(true)?;
        // Programs of the same user must not open this process's memory or descriptors.
        Ok(process::set_dumpable_behavior(DumpableBehavior::NotDumpable)?)
    }
}
