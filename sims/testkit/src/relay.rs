//! A relay on loopback in front of a PostgreSQL server, whose connections can go silent.
//!
//! A silent connection passes no data, and neither side learns that the other one has closed it.
//! A vanished machine and a failover look like that.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use url::Url;

/// The moment at which a connection goes silent.
#[derive(Clone, Copy, Debug)]
pub enum Moment {
    /// The server does not get the request that contains this text.
    Before(&'static str),
    /// The server gets the request that contains this text, and its answer is lost.
    After(&'static str),
}

pub struct Relay {
    /// The URL that leads through the relay.
    pub url: String,
    state: Arc<watch::Sender<State>>,
    _task: JoinSet<()>,
}

#[derive(Default)]
struct State {
    armed: Option<Moment>,
    accepted: usize,
    /// The connections with a lower number are silent.
    silent_below: usize,
    /// Number of silent connections that the client has closed.
    closed: usize,
}

impl Relay {
    /// Starts a relay to the server at a URL, which may name the directory of a socket.
    pub async fn start(url: &str) -> Self {
        let mut url = Url::parse(url).unwrap();
        let mut options: Vec<(String, String)> = url.query_pairs().into_owned().collect();
        let mut take = |name| options.extract_if(.., |it| it.0 == name).last().map(|it| it.1);
        let host = take("host").unwrap_or_else(|| url.host_str().unwrap().to_owned());
        let port = take("port").map_or(url.port().unwrap_or(5432), |it| it.parse().unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        url.set_host(Some("127.0.0.1")).unwrap();
        url.set_port(Some(listener.local_addr().unwrap().port())).unwrap();
        url.query_pairs_mut().clear().extend_pairs(options).append_pair("sslmode", "disable");
        let (state, mut task) = (Arc::new(watch::Sender::new(State::default())), JoinSet::new());
        let shared = state.clone();
        task.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((client, _)) = listener.accept().await {
                let (host, state) = (host.clone(), shared.clone());
                connections.spawn(async move {
                    if host.starts_with('/') {
                        let server = UnixStream::connect(format!("{host}/.s.PGSQL.{port}")).await?;
                        return pass(client, server, &state).await;
                    }
                    let server = TcpStream::connect((host, port)).await?;
                    server.set_nodelay(true)?;
                    pass(client, server, &state).await
                });
            }
        });
        Self { url: url.into(), state, _task: task }
    }

    /// Silences the next connection that reaches a moment. The future completes when one has.
    pub fn silence_at(&self, moment: Moment) -> impl Future<Output = ()> {
        self.state.send_modify(|it| it.armed = Some(moment));
        async { drop(self.state.subscribe().wait_for(|it| it.armed.is_none()).await) }
    }

    /// Silences all connections that are open. New ones work.
    pub fn silence_all(&self) {
        self.state.send_modify(|it| it.silent_below = it.accepted);
    }

    /// Waits until the client has closed this number of silent connections.
    pub async fn closed(&self, count: usize) {
        drop(self.state.subscribe().wait_for(|it| it.closed >= count).await);
    }
}

async fn pass(
    mut client: TcpStream,
    mut server: impl AsyncRead + AsyncWrite + Unpin,
    state: &watch::Sender<State>,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let mut number = 0;
    state.send_modify(|it| (number, it.accepted) = (it.accepted, it.accepted + 1));
    let (mut up, mut down) = (vec![0; 1 << 16], vec![0; 1 << 16]);
    let is_silent = || number < state.borrow().silent_below;
    loop {
        tokio::select! {
            read = client.read(&mut up) => {
                let request = &up[..read?];
                if is_silent() {
                    break;
                }
                let mut reached = None;
                state.send_modify(|it| reached = it.armed.take_if(|it| it.is_in(request)));
                match reached {
                    None if request.is_empty() => return Ok(()),
                    Some(Moment::Before(_)) => {}
                    None | Some(Moment::After(_)) => server.write_all(request).await?,
                }
                if reached.is_some() {
                    break;
                }
            }
            read = server.read(&mut down) => match read? {
                _ if is_silent() => break,
                0 => return Ok(()),
                bytes => client.write_all(&down[..bytes]).await?,
            }
        }
    }
    while client.read(&mut up).await.is_ok_and(|bytes| bytes > 0) {}
    state.send_modify(|it| it.closed += 1);
    std::future::pending().await
}

impl Moment {
    fn is_in(self, request: &[u8]) -> bool {
        let (Self::Before(text) | Self::After(text)) = self;
        request.windows(text.len()).any(|it| it == text.as_bytes())
    }
}
