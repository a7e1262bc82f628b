//! The message of a sandbox's actor.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use umbel_actors::__private::derive::ractor::message::{BoxedDowncastErr, BoxedMessage};
use umbel_actors::__private::derive::{self, Codec, CrossesNodes, ractor};
use umbel_actors::Message;

use super::lifecycle::Goal;
use super::{Answer, actor};
use crate::sandboxes::access::{Call, Notice, Outcome};
use crate::sandboxes::{Command, Done, SandboxView};

/// It crosses nodes, so a new variant goes just before `Event`.
#[derive(Serialize, Deserialize)]
pub(crate) enum SandboxMessage {
    Reach {
        goal: Goal,
        by: Arc<str>,
        reply: Answer<()>,
    },
    Run {
        command: Command,
        by: Arc<str>,
        reply: Answer<Done>,
    },
    View(Answer<SandboxView>),
    Ping(Answer<()>),
    Call(Call, Arc<str>, Answer<Outcome>),
    Notice(Notice),
    /// Must stay last, because it has no number on the wire.
    #[serde(skip)]
    Event(actor::Event),
}

// The derive cannot keep the fingerprint: it wants both the new and the skipped variants last.
impl Message for SandboxMessage {
    const NAME: &'static str = "SandboxMessage";
    const FINGERPRINT: u32 = 0xdf0f_444f;
    const CODEC: Option<Codec<Self>> = derive::codec::<Self>();
}

impl CrossesNodes for SandboxMessage {}

impl ractor::Message for SandboxMessage {
    fn from_boxed(boxed: BoxedMessage) -> Result<Self, BoxedDowncastErr> {
        derive::unpack(boxed)
    }

    fn box_message(self, to: &ractor::ActorId) -> Result<BoxedMessage, BoxedDowncastErr> {
        derive::pack(self, to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_has_the_name_and_fingerprint_of_its_first_release() {
        #[derive(Message, Serialize, Deserialize)]
        #[message(remote)]
        #[allow(dead_code)]
        enum SandboxMessage {
            Reach {
                goal: Goal,
                by: Arc<str>,
                reply: Answer<()>,
            },
            Run {
                command: Command,
                by: Arc<str>,
                reply: Answer<Done>,
            },
            View(Answer<SandboxView>),
            Ping(Answer<()>),
            #[serde(skip)]
            Event(actor::Event),
        }
        assert_eq!(SandboxMessage::NAME, super::SandboxMessage::NAME);
        assert_eq!(SandboxMessage::FINGERPRINT, super::SandboxMessage::FINGERPRINT);
    }
}
