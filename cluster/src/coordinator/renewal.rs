//! Replaces the connections of links that are up, and closes links to peers that are no longer
//! trusted.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::lane_connection::{LaneConnection, Lifetime, Side};
use super::{Coordinate, Turn, Verdict};
use crate::greeting::{self, Admitted, DialError};
use crate::protocol::{Control, Held, Hello, Lane, LinkEnd, LinkId, PeersInput, Reason, Refusal};
use crate::task::spawn_owned;
use crate::transport::{CertificateFault, Proof, Renewable};

/// Time over which all connections are replaced after a change of the node's certificate. Spreading
/// them avoids many simultaneous handshakes.
const ROTATION_SPREAD: Duration = Duration::from_secs(2);

/// Maximum time by which a certificate is checked early, together with others. With a timer for
/// each connection, the scans of all links would grow with the square of their number.
const CHECK_EARLY_MAX: Duration = Duration::from_secs(10);

/// Time beyond its maximum age for which a connection waits for a busy peer.
const BUSY_GRACE: Duration = Duration::from_secs(30);

impl Turn<'_> {
    /// Returns how long the peer's certificate is still valid, or what is wrong with it.
    fn check_certificate(&self, proof: Option<&Proof>) -> Result<Duration, CertificateFault> {
        proof.map_or(Ok(Duration::MAX), |proof| self.shell.transport.judge(proof))
    }

    /// Returns the reason if an admitted connection is no longer trusted. The node's authorities or
    /// revocation lists may have changed since its handshake.
    pub(super) fn trust_error(&self, admitted: &Admitted) -> Option<LinkEnd> {
        self.check_certificate(admitted.proof.as_ref()).err().map(untrusted)
    }

    fn lifetime(&self, admitted: &Admitted, side: Side) -> Lifetime {
        let context = &self.shell.context;
        let lasts = self.check_certificate(admitted.proof.as_ref()).unwrap_or(Duration::ZERO);
        let chance = context.system.random();
        let mut lifetime =
            Lifetime::new(Instant::now(), context.config.link_age_max, lasts, side, chance);
        if side == Side::Acceptor {
            // Allow for a replacement that the dialler began in time and that is still on its way.
            lifetime.ends_at += context.config.handshake_deadline;
        }
        // Such a handshake may have presented the old certificate.
        if self.links.rotated_at.is_some_and(|it| admitted.began <= it) {
            lifetime.replace_by(Instant::now() + ROTATION_SPREAD);
        }
        lifetime
    }

    /// Wraps the first connection of a lane. Returns the stream for the lane, and the handle to
    /// replace its connection.
    pub(super) fn connection(&self, admitted: Admitted, side: Side) -> (Renewable, LaneConnection) {
        let lifetime = self.lifetime(&admitted, side);
        LaneConnection::new(admitted, lifetime)
    }

    /// Checks all links, replaces connections that are due, and schedules the next check. With
    /// `afresh`, all certificates are checked now.
    pub(super) fn check_links(&mut self, afresh: bool) {
        let now = Instant::now();
        let (mut ends, mut due) = (Vec::new(), Vec::new());
        let mut links = std::mem::take(&mut self.links.up);
        for (id, link) in &mut links {
            for (lane, connection) in &mut link.connections {
                if afresh || now + CHECK_EARLY_MAX >= connection.lifetime.check_at {
                    match self.check_certificate(connection.proof.as_ref()) {
                        Ok(lasts) => connection.lifetime.checked(now, lasts),
                        Err(fault) => ends.push((*id, untrusted(fault))),
                    }
                }
                // A replacement that has begun has a deadline of its own.
                if now >= connection.lifetime.ends_at && connection.replace_deadline.is_none() {
                    ends.push((*id, LinkEnd::Aged));
                } else if is_stuck(connection, now) {
                    // The lane's tasks make the switch, so it waits for a busy application.
                    if link.lane_checks.take_held_up(*lane) {
                        let config = &self.shell.context.config;
                        let time = config.handshake_deadline.max(config.peers.ping_interval);
                        connection.replace_deadline = Some(now + 2 * time);
                        continue;
                    }
                    let why = Reason::cut("its connection was not replaced in time");
                    ends.push((*id, LinkEnd::Broken(why)));
                } else if now >= connection.lifetime.renew_at {
                    due.push((*id, *lane));
                }
            }
        }
        self.links.up = links;
        for (link, why) in ends {
            if let Some(up) = self.links.up.get(&link) {
                let cause = match why {
                    LinkEnd::Untrusted(_) => "untrusted",
                    LinkEnd::Aged => "aged",
                    _ => "renewal",
                };
                self.shell.context.refusals.note(cause, &format!("{}: {why}", up.peer.id));
            }
            self.step(PeersInput::LinkDown { link, why });
        }
        for (link, lane) in due {
            self.renew(link, lane);
        }
        self.schedule_check();
    }

    /// Sets the timer for the next check.
    pub(super) fn schedule_check(&mut self) {
        if let Some(timer) = self.links.check_timer.take() {
            timer.cancel();
        }
        let connections = self.links.up.values().flat_map(|link| link.connections.values());
        let Some(due) = connections.map(LaneConnection::due).min() else { return };
        let delay = due.saturating_duration_since(Instant::now());
        let timer = self.shell.context.system.send_after(delay, &self.own, Coordinate::Look);
        self.links.check_timer = Some(timer);
    }

    /// Checks all links after the node's credentials were replaced. With `is_other`, all
    /// connections are replaced as well.
    pub(super) fn rotated(&mut self, is_other: bool) {
        if is_other {
            let now = Instant::now();
            self.links.rotated_at = Some(now);
            for connection in
                self.links.up.values_mut().flat_map(|link| link.connections.values_mut())
            {
                let chance = self.shell.context.system.random() % 1000;
                connection.lifetime.replace_by(now + ROTATION_SPREAD / 1000 * chance as u32);
            }
        }
        self.check_links(true);
    }

    /// Starts to replace the connection of a lane. Only the node that dialled it can do so, because
    /// it is known to reach the other. The acceptor sends it a request instead.
    fn renew(&mut self, id: LinkId, lane: Lane) {
        let (context, transport) = (self.shell.context.clone(), self.shell.transport.clone());
        let Some(link) = self.links.up.get_mut(&id) else { return };
        let Some(connection) = link.connections.get_mut(&lane) else { return };
        let now = Instant::now();
        connection.lifetime.postpone(now);
        let Some(endpoint) = link.dialled.clone() else {
            return link.control.send(&Control::Renew(lane));
        };
        if connection.dial.is_some() || !connection.renewal.expect() {
            return;
        }
        connection.replace_deadline = Some(now + 2 * context.config.handshake_deadline);
        let (own, peer) = (self.own.clone(), link.peer.id.clone());
        connection.dial = Some(spawn_owned(async move {
            let (transport, held) = (&*transport, Held { lost: Some(id), over: None });
            let renewed =
                greeting::dial_lane(transport, &context, lane, id, &endpoint, &peer, &held);
            let _ = own.tell(Coordinate::Renewed(id, lane, renewed.await)).await;
        }));
    }

    /// Handles the result of dialling a replacement.
    pub(super) fn renewed(&mut self, id: LinkId, lane: Lane, result: Result<Admitted, DialError>) {
        let result = result.map(|admitted| {
            let lifetime = self.lifetime(&admitted, Side::Dialler);
            (admitted, lifetime)
        });
        let Some(link) = self.links.up.get_mut(&id) else { return };
        let Some(connection) = link.connections.get_mut(&lane) else { return };
        connection.dial = None;
        match result {
            Ok((admitted, lifetime)) => {
                tracing::debug!(target: "umbel", peer = %link.peer.id, %lane, "connection replaced");
                metrics::counter!("umbel_renewals_total").increment(1);
                self.shell.context.renewals.fetch_add(1, Ordering::Relaxed);
                connection.replace(admitted, lifetime);
            }
            Err(why) => {
                connection.renewal.withdraw();
                // This peer has shown its certificate, and its last switch still waits for a busy application.
                let is_busy = matches!(
                    why,
                    DialError::Refused { refusal: Refusal::AlreadyLinked { .. }, .. }
                );
                if !is_busy || Instant::now() >= connection.lifetime.ends_at + BUSY_GRACE {
                    connection.replace_deadline = None;
                }
                let why = format!("{}, {lane} lane: {why}", link.peer.id);
                self.shell.context.refusals.note("renewal", &why);
            }
        }
        self.schedule_check();
    }

    /// Decides about a peer's request to replace the connection of a lane.
    pub(super) fn renewal_requested(&mut self, hello: &Hello) -> Verdict {
        let link = self.links.up.get_mut(&hello.link);
        let link = link.filter(|link| link.peer.id == hello.node && link.dialled.is_none());
        let Some(connection) = link.and_then(|link| link.connections.get_mut(&hello.lane)) else {
            return Verdict::Refused(Refusal::UnknownLink);
        };
        if !connection.renewal.expect() {
            return Verdict::Refused(Refusal::AlreadyLinked { link: hello.link });
        }
        connection.replace_deadline =
            Some(Instant::now() + 2 * self.shell.context.config.handshake_deadline);
        self.schedule_check();
        Verdict::Accepted
    }

    /// Stops waiting for an accepted replacement, so that the peer's next one is not refused.
    pub(super) fn renewal_failed(&self, id: LinkId, lane: Lane) {
        if let Some(connection) = self.links.up.get(&id).and_then(|it| it.connections.get(&lane)) {
            connection.renewal.withdraw();
        }
    }

    /// Switches a lane to the connection that its peer has opened as a replacement.
    pub(super) fn renewal_opened(&mut self, hello: &Hello, admitted: Admitted) {
        let (trust_error, lifetime) =
            (self.trust_error(&admitted), self.lifetime(&admitted, Side::Acceptor));
        if let Some(why) = trust_error {
            return self.step(PeersInput::LinkDown { link: hello.link, why });
        }
        let Some(link) = self.links.up.get_mut(&hello.link) else { return };
        if let Some(connection) = link.connections.get_mut(&hello.lane) {
            connection.replace(admitted, lifetime);
        }
        self.schedule_check();
    }

    /// Handles the peer's request that this node replace a connection.
    pub(super) fn renewal_due(&mut self, id: LinkId, lane: Lane) {
        let link = self.links.up.get(&id).filter(|link| link.dialled.is_some());
        let connection = link.and_then(|link| link.connections.get(&lane));
        if connection.is_some_and(|connection| connection.lifetime.may_be_replaced(Instant::now()))
        {
            self.renew(id, lane);
            self.schedule_check();
        }
    }
}

/// Cancels an expected replacement whose deadline has passed. Returns `true` if it is too late for
/// that, because the lane is stuck between its old and its new connection.
fn is_stuck(connection: &mut LaneConnection, now: Instant) -> bool {
    if connection.replace_deadline.is_none_or(|replace_deadline| now < replace_deadline) {
        return false;
    }
    connection.replace_deadline = None;
    connection.renewal.withdraw();
    !connection.renewal.is_settled()
}

fn untrusted(fault: CertificateFault) -> LinkEnd {
    LinkEnd::Untrusted(Reason::cut(fault.to_string()))
}
