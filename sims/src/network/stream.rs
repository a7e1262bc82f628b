//! An end of a simulated connection, as a node sees it.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use umbel_cluster::protocol::Identity;

use super::connection::{Connection, Payload, Read, Written};
use super::{Network, Path, Place, Side, frames};
use crate::chance::Chance;
use crate::shared::Shared;

/// An end of a simulated connection, as a node sees it.
pub(crate) struct SimStream {
    pub(super) shared: Arc<Shared>,
    pub(super) number: u64,
    pub(super) side: Side,
}

impl AsyncRead for SimStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if buf.remaining() == 0 {
            return Poll::Ready(Ok(()));
        }
        let read = self.shared.network().read(self.number, self.side, buf.remaining(), cx.waker());
        match read {
            Read::Bytes(bytes) => {
                buf.put_slice(&bytes);
                Poll::Ready(Ok(()))
            }
            Read::Done => Poll::Ready(Ok(())),
            Read::Pending => Poll::Pending,
            Read::Gone => Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
            Read::Reset => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
        }
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        match self.shared.network().write(self.number, self.side, bytes, cx.waker()) {
            Written::Bytes(count) => Poll::Ready(Ok(count)),
            Written::Pending => Poll::Pending,
            Written::Reset => Poll::Ready(Err(io::ErrorKind::ConnectionReset.into())),
            Written::Broken => Poll::Ready(Err(io::ErrorKind::BrokenPipe.into())),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shared.network().shut_down(self.number, self.side);
        Poll::Ready(Ok(()))
    }
}

impl Drop for SimStream {
    /// If the process has ended, the network knows that already and ignores this call.
    fn drop(&mut self) {
        self.shared.network().drop_stream(self.number, self.side);
    }
}

impl Network {
    pub(super) fn knock(&mut self, from: Place, identity: Identity, address: &str) -> u64 {
        self.sequence += 1;
        let number = self.sequence;
        let to = self.addresses.get(address).copied();
        let dials = self.dials.entry((from.machine, address.to_owned())).or_default();
        *dials += 1;
        let name = [from.machine as u64, to.map_or(u64::MAX, |to| to as u64), *dials];
        let seed = Chance::of(self.seed, &name).next();
        let mut connection = Connection::new(from, identity, address.to_owned(), to, seed);
        if to.is_none() {
            connection.end(Side::Dialler).take(Payload::Refused);
        }
        let path = to.and_then(|to| self.paths.get(&(from.machine, to)));
        if path.is_some_and(Path::is_half_open) {
            connection.kill(self.now);
        }
        self.connections.insert(number, connection);
        self.post(number, Side::Acceptor, Payload::Knock);
        number
    }

    pub(super) fn write(
        &mut self,
        number: u64,
        side: Side,
        bytes: &[u8],
        waker: &Waker,
    ) -> Written {
        let Some(connection) = self.connections.get_mut(&number) else {
            return Written::Broken;
        };
        let written = connection.end(side).write(bytes, waker);
        if let Written::Bytes(count) = written
            && count > 0
        {
            if side == Side::Dialler && connection.lane.is_none() {
                connection.lane = frames::lane_of(bytes);
            }
            self.send(number, side, bytes, count);
        }
        written
    }

    pub(super) fn read(&mut self, number: u64, side: Side, room: usize, waker: &Waker) -> Read {
        let Some(connection) = self.connections.get_mut(&number) else {
            return Read::Reset;
        };
        // A byte stream has no message borders: now and then a read returns only some of the bytes.
        let chance = connection.end(side).chance();
        let room = match self.faulty && chance.one_in(20) {
            true => 1 + chance.below(room.min(64)),
            false => room,
        };
        let (read, acknowledge) = connection.end(side).read(room, waker);
        if acknowledge > 0 {
            self.post(number, side.other(), Payload::Acknowledge(acknowledge));
        }
        read
    }

    pub(super) fn shut_down(&mut self, number: u64, side: Side) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        if connection.end(side).shut_down() {
            self.post(number, side.other(), Payload::Done);
        }
    }

    pub(super) fn drop_stream(&mut self, number: u64, side: Side) {
        let place = self.connections.get_mut(&number).and_then(|one| one.end(side).place);
        let told = place.is_some_and(|place| self.runs(place));
        self.drop_end(number, side, told);
    }

    /// Drops one end. If `told` is set, its kernel notifies the other end.
    pub(super) fn drop_end(&mut self, number: u64, side: Side, told: bool) {
        let Some(connection) = self.connections.get_mut(&number) else { return };
        if connection.end(side).is_dropped() {
            return;
        }
        let was_shut_down = connection.end(side).drop_end();
        if told && !was_shut_down {
            self.post(number, side.other(), Payload::Gone);
        }
        let Some(connection) = self.connections.get_mut(&number) else { return };
        if connection.is_over() {
            self.connections.remove(&number);
        }
    }
}
