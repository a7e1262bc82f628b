//! Handles the messages that arrive on control lanes.

use tokio::time::Instant;
use umbel_actors::__private::deadlock;

use super::Turn;
use crate::lane::{ControlMessage, ControlSender, LaneHost};
use crate::protocol::{Control, LinkEnd, LinkId, PeersInput, Reason, RegistryInput, ReplicaError};
use crate::{observation, presence};

impl Turn<'_> {
    pub(super) fn control(&mut self, id: LinkId, message: ControlMessage) {
        // Ignore messages that were read before the link was closed.
        let Some(link) = self.links.up.get_mut(&id) else { return };
        link.heard_at = Instant::now();
        let from = link.peer.id.clone();
        let context = &self.shell.context;
        let message = match message {
            ControlMessage::Core(message) => message,
            ControlMessage::Subscriptions(announcement) => {
                return self.stepped(id, context.interests.received(&from, announcement));
            }
            ControlMessage::Packet(extension, packet)
                if extension.as_str() == observation::EXTENSION =>
            {
                context.observer_packet(&from, &packet);
                return self.stepped(id, Ok(()));
            }
            ControlMessage::Packet(extension, packet)
                if extension.as_str() == presence::EXTENSION =>
            {
                return match context.rooms.heard(&from, &packet) {
                    Ok(()) => self.stepped(id, Ok(())),
                    Err(why) => {
                        self.step(PeersInput::LinkDown { link: id, why: LinkEnd::Violation(why) })
                    }
                };
            }
            ControlMessage::Packet(extension, packet) => {
                self.links.extensions.heard(&from, &extension, packet);
                return self.stepped(id, Ok(()));
            }
            ControlMessage::Holding => {
                link.peer.stalls.lock().explain();
                return self.stepped(id, Ok(()));
            }
            ControlMessage::Blocked(waits) => {
                deadlock::receive(&context.system, from.name.as_str(), waits);
                return self.stepped(id, Ok(()));
            }
            ControlMessage::Sent(sent) => {
                link.lane_checks.reported(sent);
                return self.stepped(id, Ok(()));
            }
        };
        let stepped = match message {
            Control::Ping { token } => {
                link.pinged_by_peer(token);
                if context.held_credit.is_held(from.name.as_str()) {
                    ControlSender::send_to_all([&link.control], &ControlMessage::Holding);
                }
                Ok(())
            }
            Control::Pong { token } => {
                link.ponged(token);
                link.control.ponged(token);
                context.interests.ponged(&from, token);
                Ok(())
            }
            Control::Swim(packet) => return self.step(PeersInput::Swim { link: id, packet }),
            Control::Renew(lane) => {
                self.renewal_due(id, lane);
                Ok(())
            }
            Control::Parting(why) => {
                let why = LinkEnd::Parted(Box::new(why));
                return self.step(PeersInput::LinkDown { link: id, why });
            }
            Control::Goodbye => return self.step(PeersInput::Goodbye { link: id }),
            Control::Registry(message) => {
                context.registry(RegistryInput::Received { from, message })
            }
            Control::Watch { actor, token } => {
                link.watch(context.actor(actor), token, &self.own);
                Ok(())
            }
            Control::Unwatch { token } => {
                link.unwatch(token);
                Ok(())
            }
            Control::Ended { token, why } => {
                link.ended(token, why);
                Ok(())
            }
        };
        self.stepped(id, stepped);
    }

    /// Reports a control message as a sign of life, or closes the link if the message was invalid.
    fn stepped(&mut self, id: LinkId, stepped: Result<(), ReplicaError>) {
        match stepped {
            Ok(()) => self.step(PeersInput::Heard { link: id }),
            Err(why) => {
                let why = LinkEnd::Violation(Reason::cut(why.to_string()));
                self.step(PeersInput::LinkDown { link: id, why });
            }
        }
    }
}
