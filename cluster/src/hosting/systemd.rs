//! Notifications for systemd.

/// Sends a state to systemd, if that has started this process.
#[cfg(target_os = "linux")]
pub(crate) fn notify(state: &str) {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let Ok(path) = std::env::var("NOTIFY_SOCKET") else { return };
    let send = || {
        let address = path
            .strip_prefix('@')
            .map_or_else(|| SocketAddr::from_pathname(&path), SocketAddr::from_abstract_name)?;
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        socket.send_to_addr(state.as_bytes(), &address)
    };
    if let Err(why) = send() {
        tracing::debug!(target: "umbel", %why, state, "could not notify systemd");
    }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn notify(_: &str) {}
