//! The settings of the real processes that the simulator starts.

#![allow(unsafe_code, reason = "std has no other way to make a call between the fork and the exec")]

use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Signal, set_parent_process_death_signal};

/// Sends the process a signal when the calling thread ends, so that it does not outlive a test that is killed.
pub(crate) fn end_with_this_thread(command: &mut Command, signal: Signal) {
    // SAFETY: the closure makes one system call, and does not allocate.
    unsafe { command.pre_exec(move || Ok(set_parent_process_death_signal(Some(signal))?)) };
}

/// Gives the process the same addresses at each start, from which some hashers draw their keys. A container may refuse that.
pub(crate) fn fix_addresses(command: &mut Command) {
    // SAFETY: the closure makes one system call, and does not allocate.
    unsafe {
        command.pre_exec(|| {
            libc::personality(libc::ADDR_NO_RANDOMIZE as _);
            Ok(())
        })
    };
}
