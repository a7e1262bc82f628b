//! An actor that subscribes to a topic.

use serde::{Deserialize, Serialize};
use umbel_actors::ractor::ActorCell;
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Message, Reply};

use super::Recorder;
use crate::mutant::Mutant;
use crate::observation::Observation;

/// The topic of all talkers.
pub(super) const NEWS: &str = "news";

/// The published message.
#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote)]
pub(super) struct News {
    pub(super) publisher: String,
    pub(super) number: u64,
}

/// The messages of a listener.
#[derive(Message)]
pub(super) enum Hear {
    News(News),
    /// Answer when all earlier messages have been received.
    Rest(Reply<()>),
}

/// An actor that subscribes to a topic.
pub(super) struct Listener {
    pub(super) subscription: String,
    pub(super) recorder: Recorder,
    pub(super) mutant: Option<Mutant>,
}

/// The state of a listener. Its `Drop` always panics, which must not harm anything else.
pub(super) struct Guard {
    /// The listener, if [`Mutant::Uncontained`] ends its parent.
    uncontained: Option<ActorCell>,
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(parent) = self.uncontained.as_ref().and_then(ActorCell::try_get_supervisor) {
            parent.kill();
        }
        // This is a panic without its output on the screen.
        std::panic::resume_unwind(Box::new("dropped on purpose"));
    }
}

impl Actor for Listener {
    type Msg = Hear;
    type State = Guard;
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<Hear>, (): ()) -> Result<Guard, ActorProcessingErr> {
        let uncontained = (self.mutant == Some(Mutant::Uncontained)).then(|| myself.get_cell());
        Ok(Guard { uncontained })
    }

    async fn handle(
        &self,
        _: ActorRef<Hear>,
        hear: Hear,
        _: &mut Guard,
    ) -> Result<(), ActorProcessingErr> {
        match hear {
            Hear::News(News { publisher, number }) => {
                let subscription = self.subscription.clone();
                self.recorder.record(Observation::Heard { subscription, publisher, number });
            }
            Hear::Rest(reply) => reply.send(()),
        }
        Ok(())
    }
}
