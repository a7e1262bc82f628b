//! Keeps the players of all nodes busy.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};
use umbel_actors::{Address, AskError, Exit};
use umbel_cluster::{ClusterForwarding, ClusterTopic, Instance, Node, Query};

use super::listener::{Hear, Listener, NEWS, News};
use super::player::{PLAYER, Part, number_of};
use super::{Calm, CastError, Recorder, Staging};
use crate::mutant::Mutant;
use crate::observation::{Conclusion, Observation};

/// The longest pause between two actions.
const PAUSE_MILLIS: u64 = 200;

/// Maximum time to wait for credit before a message is given up.
const TELL_WITHIN: Duration = Duration::from_secs(2);

/// Maximum number of open asks.
const QUESTIONS_MAX: usize = 32;

/// The average number of messages per large one. Messages above 128 KiB use a lane of their own.
const LARGE_ONE_IN: u64 = 100;
const LARGE_BYTES_MAX: u64 = 256 << 10;

/// Number of messages in a flood, unless the mailbox is full earlier.
const FLOOD: u32 = 1000;

/// Number of tasks that each ask leaves behind with [`Mutant::LeakedTasks`].
const LEAK: usize = 10;

/// Sends messages and asks, publishes, subscribes, and makes players fail, until the system ends.
pub(super) async fn talk(node: Node, recorder: Recorder, staging: Staging) {
    let system = node.system().clone();
    let stopped = system.stopped();
    let talking = async {
        if let Ok(mut talker) = Talker::new(node, recorder, staging) {
            loop {
                talker.act().await;
            }
        }
    };
    tokio::select! {
        biased;
        () = stopped => {}
        () = talking => {}
    }
}

struct Talker {
    node: Node,
    /// The incarnation of the node, which is the talker's name.
    name: String,
    recorder: Recorder,
    calm: Calm,
    topic: ClusterTopic<News>,
    /// The last number sent to each player, by the names of its node and the player.
    told: BTreeMap<String, u64>,
    published: u64,
    asked: u64,
    subscriptions: u64,
    listening: Option<(String, Address<Hear>, ClusterForwarding)>,
    mutant: Option<Mutant>,
    /// The subscription that [`Mutant::HearsOn`] keeps alive.
    hears_on: Option<(Address<Hear>, ClusterForwarding)>,
    questions: tokio::task::JoinSet<()>,
}

impl Talker {
    fn new(node: Node, recorder: Recorder, staging: Staging) -> Result<Self, CastError> {
        let topic = node.topic::<News>(NEWS)?;
        let name = format!("{}/talker", node.id());
        let questions = tokio::task::JoinSet::new();
        let (told, published, asked, subscriptions, listening) = (BTreeMap::new(), 0, 0, 0, None);
        Ok(Self {
            node,
            name,
            recorder,
            calm: staging.calm,
            topic,
            told,
            published,
            asked,
            subscriptions,
            listening,
            mutant: staging.mutant,
            hears_on: None,
            questions,
        })
    }

    fn below(&self, bound: u64) -> u64 {
        self.node.system().random() % bound
    }

    async fn act(&mut self) {
        tokio::time::sleep(Duration::from_millis(1 + self.below(PAUSE_MILLIS))).await;
        while self.questions.try_join_next().is_some() {}
        match self.below(20) {
            0..8 => self.tell().await,
            8..13 => self.ask(),
            13..16 => self.publish().await,
            16..18 if !self.calm.is_on() => self.listen_or_rest().await,
            18 if !self.calm.is_on() && self.below(2) == 0 => self.watch_and_fell(),
            18 if !self.calm.is_on() => self.fell(),
            19 => self.flood(),
            _ => {}
        }
    }

    /// Returns a random player of any node.
    fn player(&self) -> Option<Instance<Part>> {
        let query = Query::name(PLAYER);
        let picks_absent = self.mutant == Some(Mutant::PicksAbsent);
        let query = if picks_absent { query.whatever_health() } else { query };
        let mut players = self.node.discover::<Part>(query);
        // A restart is short, so a random choice would seldom meet one.
        if picks_absent && players.iter().any(|player| player.address.is_restarting()) {
            players.retain(|player| player.address.is_restarting());
        }
        let count = players.len() as u64;
        (count > 0).then(|| players.swap_remove(self.below(count) as usize))
    }

    async fn tell(&mut self) {
        let Some(player) = self.player() else { return };
        let to = format!("{}/{}", player.node.name, player.metadata["name"]);
        for _ in 0..=self.below(5) {
            let (from, to, ballast) = (self.name.clone(), to.clone(), self.ballast());
            let number = self.told.entry(to.clone()).or_default();
            *number += 1;
            let number = *number;
            let line = Part::Line { from: from.clone(), to: to.clone(), number, ballast };
            self.recorder.record(Observation::Sent { from, to, number });
            // After the timeout, the message is given up.
            let _ = tokio::time::timeout(TELL_WITHIN, player.address.tell(line)).await;
        }
    }

    /// Returns a text that makes some messages so large that they use another lane.
    fn ballast(&self) -> String {
        let bytes = if self.below(LARGE_ONE_IN) == 0 { self.below(LARGE_BYTES_MAX) } else { 0 };
        "o".repeat(bytes as usize)
    }

    fn ask(&mut self) {
        let Some(player) = self.player() else { return };
        if self.questions.len() >= QUESTIONS_MAX {
            return;
        }
        self.asked += 1;
        let question = format!("{}?{}", self.name, self.asked);
        let deadline = Duration::from_millis(50 + self.below(2_000));
        let (kind, millis) = (self.below(6), self.below(1_000));
        let open = Question::ask(question.clone(), deadline, self.recorder.clone());
        // Its own node knows at once that a player waits for its restart. With several threads, the
        // player may have failed since it was returned.
        let has_one_thread = Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
        if has_one_thread && player.address.is_restarting() {
            return open.conclude(Conclusion::Wrong("a player that restarts is handed out".into()));
        }
        let no_deadlines = self.mutant == Some(Mutant::NoDeadlines);
        let deadline = if no_deadlines { Duration::MAX } else { deadline };
        if self.mutant == Some(Mutant::LeakedTasks) {
            (0..LEAK).for_each(|_| drop(tokio::spawn(std::future::pending::<()>())));
        }
        self.questions.spawn(async move {
            let text = question.clone();
            let make = |reply| match kind {
                0 => Part::Muse(text, millis, reply),
                1 => Part::Forget(reply),
                _ => Part::Echo(text, reply),
            };
            let answer = player.address.ask_within(deadline, make).await;
            open.conclude(match (kind, answer) {
                (1, Ok(answer)) => Conclusion::Wrong(answer),
                (_, answer) => conclusion(&question, answer),
            });
        });
    }

    async fn publish(&mut self) {
        self.published += 1;
        let (publisher, number) = (self.name.clone(), self.published);
        self.recorder.record(Observation::Published { publisher: publisher.clone(), number });
        let news = News { publisher, number };
        // After the timeout, the message is given up.
        let _ = tokio::time::timeout(TELL_WITHIN, self.topic.publish(news)).await;
    }

    async fn listen_or_rest(&mut self) {
        let Some((subscription, listener, forwarding)) = self.listening.take() else {
            self.subscriptions += 1;
            let subscription = format!("{}!{}", self.name, self.subscriptions);
            let recorder = self.recorder.clone();
            let listener =
                Listener { subscription: subscription.clone(), recorder, mutant: self.mutant };
            let Ok(listener) = self.node.spawn(listener, ()).await else { return };
            self.recorder.record(Observation::Subscribed { subscription: subscription.clone() });
            let Ok(forwarding) = self.topic.forward(&listener, Hear::News) else { return };
            self.listening = Some((subscription, listener, forwarding));
            return;
        };
        if self.mutant == Some(Mutant::HearsOn) {
            self.recorder.record(Observation::Unsubscribed { subscription });
            self.hears_on = Some((listener, forwarding));
            return;
        }
        drop(forwarding);
        if listener.ask(Hear::Rest).await.is_ok() {
            self.recorder.record(Observation::Unsubscribed { subscription });
        }
        listener.stop();
    }

    /// Returns a random player of this node.
    fn player_here(&self) -> Option<Instance<Part>> {
        let here = self.node.id();
        let mut players = self.node.discover::<Part>(PLAYER);
        players.retain(|player| player.node == here);
        let count = players.len() as u64;
        (count > 0).then(|| players.swap_remove(self.below(count) as usize))
    }

    /// Makes a player of this node fail.
    fn fell(&self) {
        if let Some(player) = self.player_here() {
            // A player with a full mailbox is left alone.
            let _ = player.address.try_tell(Part::Fall);
        }
    }

    /// Watches a player of any node, and makes it fail. The watch must not reach a later incarnation.
    fn watch_and_fell(&mut self) {
        let Some(player) = self.player().filter(|_| self.questions.len() < QUESTIONS_MAX) else {
            return;
        };
        self.asked += 1;
        let (question, recorder) = (format!("{}?{}", self.name, self.asked), self.recorder.clone());
        self.questions.spawn(async move {
            let end = player.address.watch();
            if let Ok(asked) = player.address.ask(Part::LastWords).await
                && let Exit::Failed(watched) = end.await
                && number_of(&watched) > number_of(&asked)
            {
                let why =
                    format!("the ask of {asked} has overtaken a watch, which reports {watched}");
                Question::ask(question, Duration::ZERO, recorder).conclude(Conclusion::Wrong(why));
            }
        });
    }

    /// Fills the mailbox of a player of this node.
    fn flood(&self) {
        if let Some(player) = self.player_here() {
            let taken = |_: &u32| player.address.try_tell(Part::Wait).is_ok();
            (0..FLOOD).take_while(taken).for_each(drop);
        }
    }
}

/// An ask. Its outcome is recorded when this value is dropped, at the latest.
struct Question {
    name: String,
    recorder: Recorder,
    is_open: bool,
}

impl Question {
    fn ask(name: String, deadline: Duration, recorder: Recorder) -> Self {
        recorder.record(Observation::Asked { question: name.clone(), deadline });
        Self { name, recorder, is_open: true }
    }

    fn conclude(mut self, outcome: Conclusion) {
        self.is_open = false;
        self.recorder.record(Observation::Concluded { question: self.name.clone(), outcome });
    }
}

impl Drop for Question {
    fn drop(&mut self) {
        if self.is_open {
            let (question, outcome) = (self.name.clone(), Conclusion::GivenUp);
            self.recorder.record(Observation::Concluded { question, outcome });
        }
    }
}

/// Returns the outcome of an ask whose right answer is its own text.
pub(crate) fn conclusion(question: &str, answer: Result<String, AskError>) -> Conclusion {
    match answer {
        Ok(answer) if answer == question => Conclusion::Answered,
        Ok(answer) => Conclusion::Wrong(answer),
        Err(why) => Conclusion::Failed(why.to_string()),
    }
}
