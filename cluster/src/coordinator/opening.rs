//! The steps from a dial or a hello to a link that is up.

use std::io::ErrorKind;

use crate::observe::observed::Mismatch;
use crate::protocol::{
    Endpoint, Held, Lane, LinkEnd, LinkId, NodeId, NodeName, PeersInput, Reason, Refusal,
    RegistryInput,
};

use super::bulk::BulkDial;
use super::lane_connection::Side;
use super::link::{Link, Streams};
use super::{Coordinate, Turn};
use crate::greeting::{self, Admitted, DialError, Dialled};
use crate::task::spawn_owned;
use crate::transport::TransportError;

/// A link that was accepted or dialled and is not up yet.
#[derive(Default)]
pub(super) struct Opening {
    pub(super) peer: Option<(NodeId, Option<Endpoint>)>,
    pub(super) control: Option<Admitted>,
    pub(super) data: Option<Admitted>,
    /// A bulk lane that the peer has opened early, because the link is already up on its side.
    pub(super) bulk: Option<Admitted>,
    /// The endpoint that was dialled, if this node dialled the link.
    pub(super) dialled: Option<Endpoint>,
}

impl Turn<'_> {
    pub(super) fn opened(&mut self, link: LinkId) {
        let Some(opening) = self.links.opening.get(&link) else { return };
        if let (Some((peer, listen)), Some(control), Some(data)) =
            (&opening.peer, &opening.control, &opening.data)
        {
            let (peer, listen) = (peer.clone(), listen.clone());
            match self.trust_error(control).or_else(|| self.trust_error(data)) {
                Some(why) => {
                    self.links.opening.remove(&link);
                    self.step(PeersInput::LinkDown { link, why });
                }
                None => self.step(PeersInput::LinkUp { link, peer, listen }),
            }
        }
    }

    pub(super) fn dialled(&mut self, link: LinkId, result: Result<Dialled, DialError>) {
        let expected = self.links.dials.remove(&link).and_then(|(peer, _)| peer);
        if let Some(peer) = &expected
            && let Err(DialError::Transport(TransportError::Unreachable { source, .. })) = &result
            && source.kind() == ErrorKind::ConnectionRefused
        {
            self.links.extensions.dial_refused(peer);
        }
        if let Err(why) = &result {
            *self.shell.context.dial_failure.lock() = Some(why.to_string());
        }
        match result {
            Ok(Dialled { welcome, endpoint, control, data }) => {
                let peer = Some((welcome.node, welcome.listen));
                let (control, data, dialled) = (Some(control), Some(data), Some(endpoint));
                let opening = Opening { peer, control, data, bulk: None, dialled };
                self.links.opening.insert(link, opening);
                self.opened(link);
            }
            Err(DialError::Refused { by, refusal }) => {
                if !is_usual(&refusal) {
                    let why = format!("{by}: {refusal}");
                    let (cause, mismatch) = match refusal {
                        Refusal::Protocol { .. } => ("dial-protocol", Mismatch::Release),
                        _ => ("dial-refused", Mismatch::ByPeer),
                    };
                    self.shell.context.refusals.note_with(cause, Some(mismatch), &why);
                }
                self.step(PeersInput::DialRefused { link, by, refusal });
            }
            Err(why) => {
                match &why {
                    DialError::Transport(transport) if transport.fault().is_some() => {
                        let mismatch = Some(Mismatch::Certificate);
                        self.shell.context.refusals.note_with(
                            "dial-certificate",
                            mismatch,
                            transport,
                        );
                    }
                    _ => self.links.link_errors.dial_failed(expected.as_ref(), &why),
                }
                let reason = Reason::cut(why.to_string());
                self.step(PeersInput::DialFailed { link, reason });
            }
        }
    }

    pub(super) fn dial(
        &mut self,
        link: LinkId,
        endpoint: Endpoint,
        expect: Option<NodeName>,
        held: Held,
    ) {
        let context = self.shell.context.clone();
        let (transport, own) = (self.shell.transport.clone(), self.own.clone());
        let peer = expect.clone();
        let dial = spawn_owned(async move {
            let expect = expect.as_ref();
            let dialled =
                greeting::dial(&*transport, &context, link, &endpoint, expect, &held).await;
            context.simulate_delay("cluster.dial.tell-late").await;
            let _ = own.tell(Coordinate::Dialled(link, dialled)).await;
        });
        self.links.dials.insert(link, (peer, dial));
    }

    pub(super) fn peer_up(&mut self, id: &NodeId, link: LinkId) {
        let opening = self.links.opening.remove(&link);
        let Some(Opening { control: Some(control), data: Some(data), bulk, dialled, .. }) = opening
        else {
            unreachable!("`Peers` reports a link as up only after both its lanes are open");
        };
        let side = if dialled.is_some() { Side::Dialler } else { Side::Acceptor };
        let (control, control_connection) = self.connection(control, side);
        let (data, data_connection) = self.connection(data, side);
        let streams = Streams { control: Box::new(control), data };
        let context = self.shell.context.clone();
        let peer = context.peer(id);
        let thread = self.links.bulk_thread.clone();
        let mut opened = Link::open(link, peer, &context, streams, thread, &self.own);
        opened
            .connections
            .extend([(Lane::Control, control_connection), (Lane::Data, data_connection)]);
        if let Some(endpoint) = &dialled {
            let (context, transport) = (context.clone(), self.shell.transport.clone());
            let (endpoint, peer) = (endpoint.clone(), id.clone());
            opened.open_bulk_when_wanted(
                BulkDial { link, peer, endpoint, context, transport },
                &self.own,
            );
        }
        opened.dialled = dialled;
        context.add_link(id, opened.control.clone());
        self.links.rides.link_up(&mut opened, &context, &self.shell.transport);
        self.links.up.insert(link, opened);
        if let Some(bulk) = bulk {
            self.bulk_opened(link, bulk, None);
        }
        self.schedule_check();
        metrics::gauge!("umbel_links").set(self.links.up.len() as f64);
        tracing::info!(target: "umbel", peer = %id, %link, "linked with another node");
        self.links.extensions.peer_up(id);
        let updated = context.registry(RegistryInput::PeerUp { peer: id.clone() });
        if let Err(why) = updated {
            let why = LinkEnd::Violation(Reason::cut(why.to_string()));
            self.step(PeersInput::LinkDown { link, why });
        }
    }
}

/// Returns whether a refusal is normal and needs no warning.
///
/// This is the case for crossing dials, which may leave one node with a link that the other has
/// already closed, for a node that leaves or returns, for a peer without a rider, and for a node that is among
/// its own seeds.
pub(crate) fn is_usual(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::Crossed
            | Refusal::AlreadyLinked { .. }
            | Refusal::Over(_)
            | Refusal::Renewing
            | Refusal::Leaving
            | Refusal::UnknownLink
            | Refusal::NoRider
            | Refusal::SameNode
    )
}
