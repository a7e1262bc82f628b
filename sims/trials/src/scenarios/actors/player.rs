//! A supervised actor that every node can find.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_actors::{Actor, ActorProcessingErr, ActorRef, Message, Myself, Reply};

use super::Recorder;
use crate::mutant::Mutant;
use crate::observation::Observation;

/// The name under which players are registered.
pub(crate) const PLAYER: &str = "player";

/// The number of players on each node.
pub(crate) const PLAYERS: usize = 2;

/// Time for which an ended incarnation keeps running with [`Mutant::Lingers`].
const LINGERS: Duration = Duration::from_secs(30);

/// Interval of a player's own timer.
const TICKS_EVERY: Duration = Duration::from_millis(250);

/// The messages of a player.
#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
pub(crate) enum Part {
    /// The next numbered message of a sender, with the name that the sender uses for this player.
    Line { from: String, to: String, number: u64, ballast: String },
    /// Answer with the same text.
    Echo(String, Reply<String>),
    /// Answer with the same text after a delay.
    Muse(String, u64, Reply<String>),
    /// Do not answer.
    Forget(Reply<String>),
    /// Fail, with the name of this incarnation as the reason.
    Fall,
    /// Do nothing.
    Wait,
    /// The timer of this incarnation has fired.
    Tick(String),
    /// Answer with the name of this incarnation, and fail.
    LastWords(Reply<String>),
}

/// A supervised actor that every node can find.
pub(super) struct Player {
    pub(super) name: String,
    /// The incarnation of its supervisor.
    pub(super) supervisor: String,
    pub(super) billing: Arc<Billing>,
    pub(super) recorder: Recorder,
    pub(super) mutant: Option<Mutant>,
}

/// The names of incarnations on one node.
#[derive(Debug)]
pub(super) struct Billing {
    node: String,
    houses: AtomicU64,
    casts: AtomicU64,
    nights: AtomicU64,
}

impl Billing {
    pub(super) fn new(node: String) -> Self {
        let none = AtomicU64::default;
        Self { node, houses: none(), casts: none(), nights: none() }
    }

    /// Returns the name of a new incarnation of the root.
    pub(super) fn next_house(&self) -> String {
        format!("{}/house#{}", self.node, self.houses.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the name of a new incarnation of the players' supervisor.
    pub(super) fn next_cast(&self) -> String {
        self.cast(self.casts.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the number of incarnations of the players' supervisor so far.
    pub(super) fn casts(&self) -> u64 {
        self.casts.load(Ordering::Relaxed)
    }

    /// Returns the name of an incarnation of the players' supervisor, by its number from 0.
    pub(super) fn cast(&self, number: u64) -> String {
        format!("{}/cast#{number}", self.node)
    }

    fn next_night(&self, player: &str) -> String {
        format!("{}/{player}#{}", self.node, self.nights.fetch_add(1, Ordering::Relaxed))
    }
}

/// Returns the number in the name of a player's incarnation. Later ones have higher numbers.
pub(super) fn number_of(incarnation: &str) -> Option<u64> {
    incarnation.rsplit_once('#')?.1.parse().ok()
}

/// An incarnation of a player. Its end is recorded when it is dropped.
pub(super) struct Life {
    mark: Arc<Mark>,
    /// The previous text, which [`Mutant::MixedAnswers`] answers instead.
    before: String,
    /// The asks that [`Mutant::NoDeadlines`] never answers.
    kept: Vec<Reply<String>>,
}

/// Records the end of an incarnation when its last part is dropped.
struct Mark {
    actor: String,
    recorder: Recorder,
}

impl Drop for Mark {
    fn drop(&mut self) {
        self.recorder.record(Observation::Died { actor: self.actor.clone() });
    }
}

impl Actor for Player {
    type Msg = Part;
    type State = Life;
    type Arguments = ();

    async fn pre_start(&self, myself: ActorRef<Part>, (): ()) -> Result<Life, ActorProcessingErr> {
        let actor = self.billing.next_night(&self.name);
        let (child, supervisor) = (self.name.clone(), self.supervisor.clone());
        self.recorder.record(Observation::Lives { actor: actor.clone(), child, supervisor });
        let (system, own, life) = (myself.system(), myself.address(), actor.clone());
        let start_timer = move || {
            system.send_interval(TICKS_EVERY, &own, move || Part::Tick(life.clone()));
        };
        if self.mutant == Some(Mutant::KeepsTimers) {
            // A timer that is started outside the start hook does not belong to this incarnation.
            tokio::spawn(async move { start_timer() });
        } else {
            start_timer();
        }
        let mark = Arc::new(Mark { actor, recorder: self.recorder.clone() });
        if self.mutant == Some(Mutant::Lingers) {
            let mark = mark.clone();
            tokio::spawn(async move {
                tokio::time::sleep(LINGERS).await;
                drop(mark);
            });
        }
        Ok(Life { mark, before: String::new(), kept: Vec::new() })
    }

    async fn handle(
        &self,
        _: ActorRef<Part>,
        part: Part,
        life: &mut Life,
    ) -> Result<(), ActorProcessingErr> {
        match part {
            Part::Line { from, to, number, ballast: _ } => {
                let life = life.mark.actor.clone();
                self.recorder.record(Observation::Received { from, to, number, life });
            }
            Part::Echo(text, reply) if self.mutant == Some(Mutant::MixedAnswers) => {
                reply.send(std::mem::replace(&mut life.before, text));
            }
            Part::Echo(text, reply) => reply.send(text),
            Part::Muse(text, millis, reply) => {
                tokio::time::sleep(Duration::from_millis(millis)).await;
                reply.send(text);
            }
            Part::Forget(reply) if self.mutant == Some(Mutant::NoDeadlines) => {
                life.kept.push(reply);
            }
            Part::Forget(reply) => drop(reply),
            Part::Wait => {}
            Part::Tick(of) if of == life.mark.actor => {}
            Part::Tick(actor) => {
                // A part of that incarnation is still alive.
                let (child, supervisor) = (self.name.clone(), self.supervisor.clone());
                self.recorder.record(Observation::Lives { actor, child, supervisor });
            }
            Part::Fall => return Err(life.mark.actor.clone().into()),
            Part::LastWords(reply) => {
                reply.send(life.mark.actor.clone());
                return Err(life.mark.actor.clone().into());
            }
        }
        Ok(())
    }
}
