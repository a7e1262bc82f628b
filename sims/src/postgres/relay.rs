//! Moves the bytes between the world's network and the backends, and lets the faults of the store strike them.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use umbel_actors::Clock;

use super::backends::{Backends, Id, Output};
use super::protocol::{NO_ENCRYPTION, asks_for_encryption, first_message};
use super::statements::Statements;
use crate::host::Host;
use crate::network::SimStream;
use crate::store::{Access, Refusal};

const PORT: u16 = 5432;

const CHUNK_BYTES: usize = 64 * 1024;

/// PostgreSQL's limit of a connection's first message.
const FIRST_BYTES_MAX: u32 = 10_000;

/// The interval of the check whether a fault that delays a connection has ended.
const FAULT_INTERVAL: Duration = Duration::from_millis(10);

/// The time after which the server notices a client that is lost without a sign, as the sockets of programs do.
const ORPHANED_AFTER: Duration = Duration::from_secs(15);

/// Maximum time for which a backend is not run. A process outside the world's control may have woken it.
const IDLE_MAX: Duration = Duration::from_secs(1);

/// A connection of a program.
struct Connection<'a> {
    host: &'a Host,
    /// The machine of the program.
    client: usize,
    id: Id,
    /// Notified when the backend has run.
    changed: Arc<Notify>,
    is_read_only: bool,
    statements: Mutex<Statements>,
}

/// The way in which the program sees a connection end.
enum End {
    Closed,
    Reset,
}

/// Serves connections until the server fails.
pub(crate) async fn serve(host: Host) -> io::Result<Infallible> {
    let port = host.listen(PORT);
    let mut incoming = std::pin::pin!(port.incoming());
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            biased;
            Some(ended) = connections.next() => ended?,
            Some(stream) = incoming.next() => connections.push(connect(&host, stream)),
        }
    }
}

async fn connect(host: &Host, mut stream: SimStream) -> io::Result<()> {
    host.shared().store().databases.are_used = true;
    let (Some(client), Ok(body)) = (stream.peer_machine(), read_first(&mut stream).await) else {
        return Ok(());
    };
    let is_read_only =
        host.shared().store().refusal(client, Access::Write) == Some(Refusal::ReadOnly);
    let (id, changed) = with_backends(host, Backends::open)?;
    let connection =
        Connection { host, client, id, changed, is_read_only, statements: Mutex::default() };
    let is_orphaned = stream.is_orphaned();
    let (mut incoming, mut outgoing) = tokio::io::split(stream);
    let session = async {
        let end = tokio::select! {
            biased;
            end = connection.answer(&mut outgoing) => end,
            end = connection.request(first_message(body, is_read_only), &mut incoming) => end?,
            () = async { while !is_orphaned() { sleep(IDLE_MAX).await; } sleep(ORPHANED_AFTER).await } => End::Reset,
        };
        let stream = incoming.unsplit(outgoing);
        match end {
            End::Closed => stream.close(),
            End::Reset => stream.reset(),
        }
        connection.finish().await
    };
    tokio::select! {
        biased;
        ended = session => ended,
        Err(why) = connection.keep_time() => Err(why),
    }
}

/// Returns the body of the first message. It declines encryption, whose bytes would differ in each run.
async fn read_first(stream: &mut SimStream) -> io::Result<Vec<u8>> {
    loop {
        let length = stream.read_u32().await?.checked_sub(4).filter(|it| *it <= FIRST_BYTES_MAX);
        let mut body = vec![0; length.ok_or(io::ErrorKind::InvalidData)? as usize];
        stream.read_exact(&mut body).await?;
        if !asks_for_encryption(&body) {
            return Ok(body);
        }
        stream.write_u8(NO_ENCRYPTION).await?;
    }
}

/// Runs `work` at the time of the server's machine.
fn with_backends<R>(host: &Host, work: impl FnOnce(&mut Backends) -> R) -> R {
    let (now, wall) = (host.now(), host.clock().now());
    let mut store = host.shared().store();
    let backends =
        store.databases.postgres.as_mut().expect("a world with this machine has a server");
    backends.set_time(now, wall);
    work(backends)
}

impl Connection<'_> {
    /// Passes the program's bytes to the backend.
    async fn request(&self, first: Vec<u8>, stream: &mut ReadHalf<SimStream>) -> io::Result<End> {
        let mut chunk = vec![0; CHUNK_BYTES];
        let mut bytes = &first[..];
        while self.pass_faults().await {
            with_backends(self.host, |it| it.send(self.id, bytes))?;
            let Ok(count @ 1..) = stream.read(&mut chunk).await else { return Ok(End::Closed) };
            bytes = &chunk[..count];
            self.report(|it| it.of_request(bytes));
            let writes = std::mem::take(&mut self.statements.lock().writes);
            if writes && !self.pass_point().await {
                break;
            }
        }
        Ok(End::Reset)
    }

    /// Lets an interruption strike the program before its write reaches the server. Returns `false` if its process has ended.
    async fn pass_point(&self) -> bool {
        let shared = self.host.shared();
        let Some(pause) = shared.turns().scheduler.reaches_write(self.client) else { return true };
        let process = shared.network().life_of(self.client);
        sleep(pause + Duration::from_millis(1)).await;
        shared.network().life_of(self.client) == process
    }

    /// Passes the backend's bytes to the program.
    async fn answer(&self, stream: &mut WriteHalf<SimStream>) -> End {
        loop {
            let changed = self.changed.notified();
            let output = self.take_output();
            self.report(|it| it.of_answer(&output.bytes));
            if output.has_committed && self.host.shared().store().loses_commit(self.client) {
                self.note_fault("the answer to a commit is lost");
                return End::Reset;
            }
            if !output.bytes.is_empty() && !self.pass_faults().await {
                return End::Reset;
            }
            // The other direction notices a client that has gone, after its last bytes.
            let _ = stream.write_all(&output.bytes).await;
            if output.has_ended {
                return End::Closed;
            }
            changed.await;
        }
    }

    /// Closes the backend's connection, and waits for its end. It may still run a statement, and commit that.
    async fn finish(&self) -> io::Result<()> {
        with_backends(self.host, |it| it.close(self.id))?;
        while !self.take_output().has_ended {
            self.changed.notified().await;
        }
        with_backends(self.host, |it| it.remove(self.id));
        Ok(())
    }

    /// Runs the backend at each of its timeouts.
    async fn keep_time(&self) -> io::Result<Infallible> {
        loop {
            let deadline = with_backends(self.host, |it| it.deadline(self.id));
            let time =
                deadline.saturating_sub(self.host.now()).clamp(Duration::from_millis(1), IDLE_MAX);
            if timeout(time, self.changed.notified()).await.is_err() {
                with_backends(self.host, |it| it.run(self.id))?;
            }
        }
    }

    fn take_output(&self) -> Output {
        with_backends(self.host, |it| it.take_output(self.id))
    }

    /// Waits as long as the faults of the store delay some bytes. Returns `false` if they end the connection.
    async fn pass_faults(&self) -> bool {
        let began = self.host.now();
        loop {
            let (refusal, extra) = {
                let store = self.host.shared().store();
                (store.refusal(self.client, Access::Write), store.extra_time())
            };
            // Each direction has half of the additional time.
            let left = (began + extra / 2).saturating_sub(self.host.now());
            match refusal {
                Some(Refusal::Cut) => sleep(FAULT_INTERVAL).await,
                Some(Refusal::Down) => break self.note_fault("the server is down"),
                // A failover ends the connections to the former server.
                _ if refusal.is_some() != self.is_read_only => {
                    break self.note_fault("the server has changed its role");
                }
                _ if left.is_zero() => return true,
                _ => sleep(left.min(FAULT_INTERVAL)).await,
            }
        }
        false
    }

    fn note_fault(&self, what: &str) {
        let (client, Id(number)) = (self.client, self.id);
        self.host
            .shared()
            .network()
            .note(format_args!("m{client} store: connection {number} is reset: {what}"));
    }

    /// Adds lines to the report, and names a statement that does not follow the seed.
    fn report(&self, lines: impl FnOnce(&mut Statements) -> Vec<String>) {
        let mut statements = self.statements.lock();
        for line in lines(&mut statements) {
            self.host.shared().turns().statement(self.client, &format!("#{} {line}", self.id.0));
        }
        if let Some(name) = statements.unrepeatable.take() {
            let why = format!("PostgreSQL's {name} depends on real time, so a run may not repeat");
            self.host.shared().turns().history.unrepeatable.get_or_insert(why);
        }
    }
}
