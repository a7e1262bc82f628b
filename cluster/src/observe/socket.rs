//! The local socket of a node. Only its own user and root can use it.

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, geteuid, test_kill_process};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::observe::observer::Observer;

const CONNECTIONS_MAX: usize = 64;
const REQUEST_BYTES_MAX: u64 = 128 << 10;

/// Time in which a client must send a request, or read an answer.
const IDLE_MAX: Duration = Duration::from_secs(10);

/// Opens a socket in the first directory that allows it.
pub(crate) fn open(directories: &[PathBuf]) -> Option<(UnixListener, PathBuf)> {
    let mut error = "there is no directory for it".to_owned();
    for directory in directories {
        match open_in(directory) {
            Ok(opened) => return Some(opened),
            Err(why) => error = format!("{}: {why}", directory.display()),
        }
    }
    tracing::warn!(target: "umbel", "this node has no socket for `umbel status`: {error}; set UMBEL_RUN_DIR to a private directory with a short path");
    None
}

fn open_in(directory: &Path) -> io::Result<(UnixListener, PathBuf)> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let found = fs::metadata(directory)?;
    if found.uid() != geteuid().as_raw() || found.mode() & 0o002 != 0 {
        return Err(io::Error::other(
            "the directory belongs to another user, or all can write to it",
        ));
    }
    for entry in fs::read_dir(directory)?.flatten() {
        if is_abandoned(&entry).unwrap_or(false) {
            let _ = fs::remove_file(entry.path());
        }
    }
    for number in 0..10_000 {
        let path = directory.join(format!("{}-{number}.sock", std::process::id()));
        match UnixListener::bind(&path) {
            Err(why) if why.kind() == ErrorKind::AddrInUse => {}
            Err(why) => return Err(why),
            Ok(listener) => {
                fs::set_permissions(&path, Permissions::from_mode(0o600))?;
                return Ok((listener, path));
            }
        }
    }
    Err(ErrorKind::AddrInUse.into())
}

/// Returns whether a file is the socket of a node that was killed.
fn is_abandoned(entry: &fs::DirEntry) -> Option<bool> {
    let name = entry.file_name().into_string().ok()?;
    let process: u32 = name.strip_suffix(".sock")?.split_once('-')?.0.parse().ok()?;
    // In a container, each start has the process id 1.
    let has_ended =
        process == 1 || test_kill_process(Pid::from_raw(process.try_into().ok()?)?).is_err();
    // Polled once, because a blocking connect could wait for a process that is paused.
    let refuses =
        || futures_util::FutureExt::now_or_never(UnixStream::connect(entry.path()))?.err();
    Some(
        has_ended
            && entry.file_type().ok()?.is_socket()
            && refuses()?.kind() == ErrorKind::ConnectionRefused,
    )
}

pub(crate) async fn serve(listener: UnixListener, observer: Arc<Observer>) {
    let (mut connections, mut refused) = (JoinSet::new(), 0_usize);
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The process may be out of file descriptors.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        while connections.try_join_next().is_some() {}
        let user = stream.peer_cred().ok().map(|peer| peer.uid());
        let refusal = match user.filter(|user| [0, geteuid().as_raw()].contains(user)) {
            None => r#"{"v":1,"kind":"error","error":"this node belongs to another user"}"#,
            Some(_) if connections.len() >= CONNECTIONS_MAX => {
                r#"{"v":1,"kind":"error","error":"the node has too many connections; try again in 10 s"}"#
            }
            Some(user) => {
                let own = observer.clone();
                let talk = async move { drop(converse(stream, &own, user).await) };
                connections.spawn(observer.task(Box::pin(talk)));
                continue;
            }
        };
        let _ = stream.into_std().and_then(|mut stream| {
            io::Write::write_all(&mut stream, format!("{refusal}\n").as_bytes())
        });
        // Refuse a flood in rare bursts, so that it delays few of the node's messages.
        refused += 1;
        if refused.is_multiple_of(CONNECTIONS_MAX) {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

async fn converse(stream: UnixStream, observer: &Observer, user: u32) -> io::Result<()> {
    let (mut stream, operator) = (BufReader::new(stream), format!("user {user}"));
    loop {
        let mut line = Vec::new();
        let bytes =
            timeout(IDLE_MAX, (&mut stream).take(REQUEST_BYTES_MAX).read_until(b'\n', &mut line))
                .await?? as u64;
        let answer = match bytes {
            0 => return Ok(()),
            REQUEST_BYTES_MAX => observer.error_line("a request has at most 128 KiB"),
            _ => observer.answer(line.trim_ascii(), &operator).await,
        };
        timeout(IDLE_MAX, stream.write_all(format!("{answer}\n").as_bytes())).await??;
        if bytes == REQUEST_BYTES_MAX {
            return Ok(());
        }
    }
}
