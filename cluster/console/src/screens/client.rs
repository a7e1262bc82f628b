//! Finds a node on this machine, and asks it.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout, timeout_at};
use umbel_cluster::observe::Observer;
use umbel_cluster::observe::schema::{Answer, Request};
use umbel_cluster::observe::text::{clean, clean_within, quoted};

use crate::screens::ledger::Ledger;
use crate::screens::screen::Screen;
use crate::screens::views;

const ANSWER_WITHIN: Duration = Duration::from_secs(4);
const CHANGE_WITHIN: Duration = Duration::from_secs(40);

/// Time that further nodes get to name themselves once one has. A paused node never does.
const OTHERS_WITHIN: Duration = Duration::from_millis(150);

/// The early end of a tool.
#[derive(Debug)]
pub(crate) struct Stop {
    /// The exit status.
    pub(crate) status: u8,
    /// The reason and the advice. It is empty if there is nothing to say.
    pub(crate) message: String,
}

impl Stop {
    pub(crate) const NO_NODE: u8 = 4;

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self { status: 2, message: message.into() }
    }

    pub(crate) fn silent(status: u8) -> Self {
        Self { status, message: String::new() }
    }

    pub(crate) fn refused(why: &str) -> Self {
        Self::usage(clean_within(why, 2048))
    }
}

impl From<io::Error> for Stop {
    fn from(why: io::Error) -> Self {
        match why.kind() {
            ErrorKind::BrokenPipe => Self::silent(141),
            _ => Self::usage(format!("could not use standard input or output: {why}")),
        }
    }
}

/// A way to ask one cluster. If its node ends, it asks another local node of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Client(Way, Option<watch::Receiver<Ledger>>);

#[derive(Clone, Debug)]
enum Way {
    Here(Arc<Observer>),
    Socket(PathBuf),
    Found { directories: Vec<PathBuf>, nodes: Vec<Found>, current: Arc<Mutex<PathBuf>> },
}

#[derive(Clone, Debug)]
struct Found {
    socket: PathBuf,
    cluster: String,
    node: String,
}

impl Client {
    /// Returns a client for an observer in this process.
    #[must_use]
    pub(crate) fn of(observer: Arc<Observer>) -> Self {
        Self(Way::Here(observer), None)
    }

    /// Adds the accounts of the demo to the overview of the dashboards.
    #[must_use]
    pub(crate) fn with_ledger(self, ledger: watch::Receiver<Ledger>) -> Self {
        Self(self.0, Some(ledger))
    }

    /// Returns the screen of a dashboard for an answer.
    pub(crate) fn screen(&self, request: &Request, answer: &Answer) -> Screen {
        let mut screen = views::screen(request, answer);
        if let Some(ledger) = self.1.as_ref().filter(|_| request.get == "cluster") {
            ledger.borrow().add_to(&mut screen, &answer.data);
        }
        screen
    }

    pub(crate) fn at(socket: PathBuf) -> Self {
        Self(Way::Socket(socket), None)
    }

    /// Finds the only cluster on this machine. It prefers the node of the request.
    pub(crate) async fn find(directories: Vec<PathBuf>, request: &Request) -> Result<Self, Stop> {
        // A change must not go to another cluster only because that one has answered first.
        let patience = if request.change.is_empty() { OTHERS_WITHIN } else { ANSWER_WITHIN };
        let (mut nodes, node) = (search(&directories, patience).await?, request.node.as_str());
        if nodes.iter().any(|it| it.node == node) {
            nodes.retain(|it| it.node == node);
        }
        let first = &nodes[0];
        if nodes[1..].iter().any(|it| it.cluster != first.cluster || it.node == first.node) {
            let mut message =
                "several clusters run on this machine; add one of these options:".to_owned();
            for Found { socket, cluster, node } in &nodes {
                message += &format!(
                    "\n  --socket {}    # {node} of {cluster}",
                    quoted(&socket.to_string_lossy())
                );
            }
            return Err(Stop::usage(message));
        }
        let current = Arc::new(Mutex::new(first.socket.clone()));
        Ok(Self(Way::Found { directories, nodes, current }, None))
    }

    /// Returns the nodes on this machine that the answering node does not know.
    pub(crate) fn strangers(&self, answer: &Answer) -> Vec<&str> {
        let Way::Found { nodes, .. } = &self.0 else { return Vec::new() };
        let names = nodes.iter().map(|it| it.node.as_str());
        names.filter(|name| answer.data.members.iter().all(|it| it.node != *name)).collect()
    }

    /// Returns the node's answer as it is, even if that is a refusal.
    pub(crate) async fn line(&self, request: &Request) -> Result<String, Stop> {
        let ask = async |socket: &Path| {
            exchange(socket, request).await.map_err(|why| unreachable(socket, &why))
        };
        match &self.0 {
            Way::Here(observer) => Ok(observer.ask(&request.to_line()).await.to_string()),
            Way::Socket(socket) => ask(socket).await,
            Way::Found { directories, nodes, current } => {
                let socket = current.lock().await.clone();
                match ask(&socket).await {
                    // A change may have been made, so it is never sent twice.
                    Err(stop) if request.change.is_empty() => {
                        let found = search(directories, OTHERS_WITHIN).await?;
                        let other =
                            found.iter().find(|it| it.cluster == nodes[0].cluster).ok_or(stop)?;
                        current.lock().await.clone_from(&other.socket);
                        ask(&other.socket).await
                    }
                    outcome => outcome,
                }
            }
        }
    }

    /// Returns the answer for a screen. Unlike the JSON, it has a row for each shard only on request.
    pub(crate) async fn ask(&self, request: &Request) -> Result<Answer, Stop> {
        let mut request = request.clone();
        request.folds_shards = ["owned", "why"].contains(&&*request.get) && !request.all;
        let answer = Answer::parse(&Box::pin(self.line(&request)).await?)
            .map_err(|why| Stop::refused(&why))?;
        match &answer.error {
            Some(why) => Err(Stop::refused(why)),
            None => Ok(answer),
        }
    }
}

fn unreachable(socket: &Path, why: &io::Error) -> Stop {
    let advice = match why.kind() {
        ErrorKind::PermissionDenied => "run this command as the node's user, or as root",
        ErrorKind::TimedOut => "its process is paused or overloaded, so ask another node",
        _ if socket.is_file() => "that is a plain file, not a socket",
        _ => "check that the node runs",
    };
    Stop {
        status: Stop::NO_NODE,
        message: format!("no node answers at {}: {why}; {advice}", socket.display()),
    }
}

/// Returns the nodes that answer, at least one, in the order of their sockets.
async fn search(directories: &[PathBuf], patience: Duration) -> Result<Vec<Found>, Stop> {
    let message = "no node of this user runs on this machine; `umbel demo` starts some, and --socket names one elsewhere";
    let (mut stop, mut asked) =
        (Stop { status: Stop::NO_NODE, message: message.to_owned() }, FuturesUnordered::new());
    for directory in directories {
        let entries = std::fs::read_dir(directory).inspect_err(|why| {
            if why.kind() == ErrorKind::PermissionDenied {
                stop = unreachable(directory, why);
            }
        });
        let paths = entries.into_iter().flatten().flatten().map(|entry| entry.path());
        for socket in paths.filter(|path| is_of_a_node(path)) {
            asked.push(async move { (exchange(&socket, &Request::get("node")).await, socket) });
        }
    }
    let (mut found, mut deadline) = (Vec::<Found>::new(), Instant::now() + 2 * ANSWER_WITHIN);
    while let Ok(Some((line, socket))) = timeout_at(deadline, asked.next()).await {
        match line.and_then(|line| Answer::parse(&line).map_err(io::Error::other)) {
            Ok(Answer { error: Some(why), .. }) => stop.message = clean(&why),
            Ok(answer) => {
                deadline = Instant::now() + patience;
                let at = found.partition_point(|other| other.socket < socket);
                found.insert(
                    at,
                    Found { socket, cluster: clean(&answer.cluster), node: clean(&answer.seen_by) },
                );
            }
            // The node was killed, and has left its socket behind.
            Err(why) if why.kind() == ErrorKind::ConnectionRefused => {}
            Err(why) => stop = unreachable(&socket, &why),
        }
    }
    if found.is_empty() { Err(stop) } else { Ok(found) }
}

/// Returns whether a file is named `PID-N.sock`. Sockets of other programs are left alone.
fn is_of_a_node(path: &Path) -> bool {
    let parts =
        path.file_name().and_then(|name| name.to_str()?.strip_suffix(".sock")?.split_once('-'));
    parts.is_some_and(|(process, number)| process.parse::<u32>().and(number.parse::<u32>()).is_ok())
}

async fn exchange(socket: &Path, request: &Request) -> io::Result<String> {
    // These subjects wait for the database.
    let is_quick =
        request.change.is_empty() && !["dead", "keys", "inspect"].contains(&&*request.get);
    let within = if is_quick { ANSWER_WITHIN } else { CHANGE_WITHIN };
    timeout(within, converse(socket, request.to_line() + "\n")).await?
}

#[cfg(unix)]
async fn converse(socket: &Path, request: String) -> io::Result<String> {
    use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

    let (mut stream, mut line) = (tokio::net::UnixStream::connect(socket).await?, String::new());
    // A node that refuses the connection has written its reason before.
    let _ = stream.write_all(request.as_bytes()).await;
    BufReader::new(stream.take(umbel_cluster::observe::schema::ANSWER_BYTES_MAX as u64))
        .read_line(&mut line)
        .await?;
    if line.pop() == Some('\n') { Ok(line) } else { Err(ErrorKind::UnexpectedEof.into()) }
}

#[cfg(not(unix))]
async fn converse(_: &Path, _: String) -> io::Result<String> {
    Err(io::Error::other("nodes have sockets only on Unix"))
}
