//! The check that the TCP sockets of a container permit a checkpoint.

use std::path::PathBuf;
use std::{fs, io};

/// The state of a listening socket in `/proc/net/tcp`.
const LISTENING: &str = "0A";

/// Refuses a connection, which the checkpoint could cut, and a listener that epoll may watch.
///
/// gVisor dies if it saves a TCP socket that epoll watches, and does not show which ones these are.
/// So a listener is refused if its process has any epoll.
pub(super) fn check() -> io::Result<()> {
    let tables = ["tcp", "tcp6"].map(|name| fs::read_to_string(format!("/proc/net/{name}")));
    let mut listeners = Vec::new();
    for line in tables.iter().flatten().flat_map(|table| table.lines().skip(1)) {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, _, _, LISTENING, _, _, _, _, _, inode, ..] => {
                listeners.push(PathBuf::from(format!("socket:[{inode}]")));
            }
            _ => return Err(refusal("a process has an open TCP connection")),
        }
    }
    // The init process closes its own epoll before the checkpoint.
    let is_other = |name: &str| name.parse().is_ok_and(|pid: u32| pid != std::process::id());
    for process in fs::read_dir("/proc")?.flatten() {
        if !listeners.is_empty() && process.file_name().to_str().is_some_and(is_other) {
            let descriptors =
                fs::read_dir(process.path().join("fd")).into_iter().flatten().flatten();
            let open: Vec<_> = descriptors.flat_map(|it| fs::read_link(it.path())).collect();
            if open.iter().any(|file| file == "anon_inode:[eventpoll]")
                && open.iter().any(|file| listeners.contains(file))
            {
                return Err(refusal("a server with epoll has an open TCP socket"));
            }
        }
    }
    Ok(())
}

fn refusal(cause: &str) -> io::Error {
    io::Error::other(format!("{cause}: close it, or keep only the files"))
}
