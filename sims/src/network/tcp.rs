//! The connections of a program's own sockets. They have no certificates, and the same faults as those of nodes.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::Stream;
use tokio::time::timeout;
use umbel_cluster::protocol::Identity;

use super::connection::Payload;
use super::listener::{Door, SimListener, poll_call};
use super::transport::answer;
use super::{Network, Place, Side, SimStream};
use crate::shared::Shared;

/// Linux's default `ip_local_port_range`.
const EPHEMERAL: Range<u64> = 32_768..61_000;

/// A port on which a program listens, until this is dropped.
pub(crate) struct Port(SimListener);

impl Port {
    pub(crate) fn open(shared: Arc<Shared>, place: Place, address: String) -> Self {
        shared.network().doors.insert(address.clone(), Door::of_socket(place));
        Self(SimListener { shared, place, identity: anonymous(), address })
    }

    /// Accepts the connections to this port.
    pub(crate) fn incoming(&self) -> impl Stream<Item = SimStream> + use<> {
        let (shared, address) = (self.0.shared.clone(), self.0.address.clone());
        futures_util::stream::poll_fn(move |cx| {
            poll_call(&shared, &address, cx).map(|stream| {
                shared.network().post(stream.number, Side::Dialler, Payload::Welcome(anonymous()));
                Some(stream)
            })
        })
    }
}

impl Network {
    pub(crate) fn has_listener(&self, address: &str) -> bool {
        self.doors.contains_key(address)
    }

    pub(crate) fn ephemeral_port(&mut self) -> u16 {
        self.sequence += 1;
        ephemeral(self.sequence)
    }
}

impl SimStream {
    pub(crate) fn dial(shared: Arc<Shared>, from: Place, to: usize, address: &str) -> Self {
        shared.network().addresses.insert(address.to_owned(), to);
        let number = shared.network().knock(from, anonymous(), address);
        Self { shared, number, side: Side::Dialler }
    }

    /// Waits for the answer to [`SimStream::dial`], and repeats the request each second.
    pub(crate) async fn is_accepted(&self) -> bool {
        loop {
            match timeout(Duration::from_secs(1), answer(&self.shared, self.number, self.side))
                .await
            {
                Ok(answer) => return answer.is_ok(),
                Err(_) if self.is_orphaned()() => return false,
                Err(_) => self.shared.network().post(self.number, Side::Acceptor, Payload::Knock),
            }
        }
    }

    /// Returns a check whether the other end or the path is lost for ever, without a sign to this end.
    pub(crate) fn is_orphaned(&self) -> impl Fn() -> bool + use<> {
        let (shared, number, side) = (self.shared.clone(), self.number, self.side);
        move || {
            shared.network().connections.get_mut(&number).is_some_and(|it| {
                !it.end(side).is_gone()
                    && (it.end(side).is_dead() || it.end(side.other()).is_dropped())
            })
        }
    }

    pub(crate) fn peer_machine(&self) -> Option<usize> {
        Some(self.shared.network().connections.get(&self.number)?.way(self.side)?.0)
    }

    pub(crate) fn dialler_port(&self) -> u16 {
        ephemeral(self.number)
    }

    /// Closes this end. The other one reads all that was sent, and then cannot write any more.
    pub(crate) fn close(self) {
        self.shared.network().post(self.number, self.side.other(), Payload::Gone);
    }

    pub(crate) fn reset(self) {
        self.shared.network().post(self.number, self.side.other(), Payload::Reset);
    }
}

fn ephemeral(number: u64) -> u16 {
    (EPHEMERAL.start + number % (EPHEMERAL.end - EPHEMERAL.start)) as u16
}

/// Returns an identity that no node accepts.
fn anonymous() -> Identity {
    Identity::new(
        "tcp".parse().expect("letters are a name"),
        "tcp".parse().expect("letters are a name"),
    )
}
