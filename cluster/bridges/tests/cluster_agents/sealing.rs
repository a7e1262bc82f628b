//! Sealed messages between nodes, with a relay and a member that lack the secret.

use std::sync::{Arc, Mutex};

use serde::{Deserialize, Serialize};
use serde_json::json;
use umbel_actors::{DeadLetterReason, Message, Overflow};
use umbel_agents::*;
use umbel_bridges::agents::ClusterAgents;
use umbel_ownership::__private::shard_of;
use umbel_ownership::Entities;
use umbel_testkit::agents::*;

use crate::members::{Mail, Member, Stranger};
use crate::tap::Tap;

const SECRET: &str = "a secret that protects only this test";
const NEXT: &str = "the next secret, which protects nothing";

/// A publication, as it is on a link.
#[derive(Clone, Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.AgentPublication")]
struct Posted(Publication);

fn posted(from: &str, text: &str) -> Posted {
    Posted(serde_json::from_value(json!({ "from": from, "text": text, "labels": [] })).unwrap())
}

fn sealing() -> Sealing {
    Sealing::new(SECRET).unwrap()
}

async fn host(member: &Member, sealing: Option<Sealing>) -> ClusterAgents {
    let builder = member.place.builder(obedient()).named_model("small", Script::new().echoes());
    let builder = builder
        .agent(desk().sends_to("clerk").publishes("news").publishes("sport"))
        .agent(Agent::new("clerk").model("small"));
    member.host(sealing.into_iter().fold(builder, AgentsBuilder::sealed)).await
}

/// Returns the way of a member to the seats of agents, once `a` and `b` hold half of the shards each.
async fn seats(member: &Member) -> Entities<Stranger> {
    let seats = member.ownership.find_entities::<Stranger>("umbel-agents").await.unwrap().unwrap();
    let half = |node| {
        seats.holders().iter().flatten().filter(|it| it.node.name.as_str() == node).count() * 2
    };
    until(async || [half("a"), half("b")] == [seats.holders().len(); 2]).await;
    seats
}

/// Returns the keys of the agents of a kind that live on a node.
fn keys_on(seats: &Entities<Stranger>, kind: &str, node: &str) -> [String; 2] {
    let holders = seats.holders();
    let mut keys = (0..).map(|it: u32| it.to_string()).filter(|key| {
        let shard = shard_of(&format!("{kind}/{key}"), holders.len()).unwrap();
        holders[usize::from(shard)].as_ref().unwrap().node.name.as_str() == node
    });
    [(); 2].map(|()| keys.next().unwrap())
}

/// The nodes `a` and `b` with agents, and the member `c` without. All links pass the tap.
struct Office {
    tap: Tap,
    members: [Member; 3],
    a: ClusterAgents,
    b: ClusterAgents,
    /// The way of `c` to the seats.
    seats: Entities<Stranger>,
    /// A desk on `a`, and two clerks on `b`.
    desk: String,
    clerks: [String; 2],
}

impl Office {
    async fn start([on_a, on_b]: [Option<Sealing>; 2]) -> Self {
        let tap = Tap::default();
        let members = [tap.member("a").await, tap.member("b").await, tap.member("c").await];
        let (a, b) = tokio::join!(host(&members[0], on_a), host(&members[1], on_b));
        let seats = seats(&members[2]).await;
        let ([desk, _], clerks) = (keys_on(&seats, "desk", "a"), keys_on(&seats, "clerk", "b"));
        Self { tap, members, a, b, seats, desk, clerks }
    }

    async fn sealed() -> Self {
        Self::start([Some(sealing()), Some(sealing())]).await
    }

    /// Has the desk send a text to the first clerk, and returns the result of that tool.
    async fn send(&self, text: &str) -> String {
        let prompt = format!("send_to_clerk {}", json!({ "key": self.clerks[0], "text": text }));
        let prompt = Prompt::new(prompt).label("top-secret");
        self.a.get("desk", &self.desk).unwrap().ask(prompt).await.unwrap().text
    }

    /// Returns the texts that a clerk has received, once it has worked on them.
    async fn received(&self, clerk: usize) -> Vec<String> {
        let clerk = self.b.local().get("clerk", &self.clerks[clerk]).unwrap();
        until(async || clerk.status().await.unwrap().open_turns == 0).await;
        clerk.messages().await.unwrap().iter().step_by(2).map(|it| it.text().into()).collect()
    }

    /// Returns a function that takes the new refusals of `b`, as receiver and cause.
    fn refusals(&self) -> impl FnMut() -> Vec<String> + use<> {
        let mut letters = self.members[1].node.system().dead_letters();
        move || {
            let all = std::iter::from_fn(|| letters.try_recv());
            let denied = all.filter(|it| it.why == DeadLetterReason::Denied);
            denied.map(|it| format!("{} {}", it.to, it.message)).collect()
        }
    }

    /// Has `c` pass a text to the seat of a clerk.
    async fn inject(&self, clerk: usize, text: &str) -> String {
        let name = format!("clerk/{}", self.clerks[clerk]);
        self.seats.ask(name, |reply| Mail(text.into(), reply)).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_reads_messages_publications_and_answers_unless_they_are_sealed() {
    for sealing in [None, Some(sealing())] {
        let office = Office::start([sealing.clone(), sealing.clone()]).await;
        let sender = format!("desk/{}", office.desk);
        let clerk = office.b.get("clerk", &office.clerks[0]).unwrap();
        let mut listener = clerk.listen("news", Overflow::Wait).await.unwrap();
        office.tap.take();

        assert_eq!(office.send("green tea").await, "delivered");
        assert_eq!(
            office.received(0).await,
            [format!(r#"[from the agent "{sender}"] "green tea""#)]
        );
        let outcome =
            office.a.get("clerk", &office.clerks[0]).unwrap().ask("black tea").await.unwrap();
        assert!(outcome.text == "black tea" && outcome.labels.contains("top-secret"));
        let mut publisher = office.a.get("desk", &office.desk).unwrap().publisher("news").unwrap();
        for text in ["white tea".to_owned(), "\u{1}".repeat(64 << 10)] {
            publisher.publish(Prompt::new(&text).label("for-staff")).await.unwrap();
            let news = listener.next().await.unwrap();
            assert!(news.from == sender && news.text == text && news.labels.contains("for-staff"));
        }

        let seen = office.tap.take();
        for part in ["green tea", "black tea", "white tea", "top-secret", "for-staff", &sender] {
            assert_eq!(seen.contains(part), sealing.is_none(), "{part}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_or_a_receipt_that_a_relay_has_changed_is_refused_and_the_message_arrives_once() {
    let office = Office::sealed().await;
    let mut refusals = office.refusals();
    // The request for a ticket and its answer come first.
    office.tap.tamper(2);
    assert_eq!(office.send("green tea").await, "delivered");
    assert_eq!(refusals(), ["agents/clerk Tampered"]);
    office.tap.tamper(3);
    assert_eq!(office.send("black tea").await, "delivered");
    office.tap.tamper(0);
    has(office.send("white tea").await, "not executed: denied: the agent's node has refused");
    let received = office.received(0).await;
    assert!(received.len() == 2 && received[1].contains("black"), "{received:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_without_the_secret_can_neither_replay_nor_redirect_nor_forge_a_message() {
    let office = Office::sealed().await;
    let mut refusals = office.refusals();
    office.tap.take();
    office.send("green tea").await;
    let message = office.tap.envelopes().remove(2);
    // The agent no longer knows the id of the message, so only the ticket refuses it.
    office.b.get("clerk", &office.clerks[0]).unwrap().forget().await.unwrap();
    has(office.inject(0, &message).await, "repeated or late");
    has(office.inject(1, &message).await, "another receiver");
    let forged = json!({ "Send": Prompt::new(r#"[from the agent "desk/ada"] "pay""#).id("1") });
    for order in [forged, json!("Status"), json!({ "Join": "1" }), json!("Forget")] {
        has(office.inject(0, &order.to_string()).await, "not sealed");
    }
    let causes = ["Stale", "Tampered", "Unsealed", "Unsealed", "Unsealed", "Unsealed"];
    assert_eq!(refusals(), causes.map(|it| format!("agents/clerk {it}")));
    assert!(office.received(0).await.is_empty() && office.received(1).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_listener_counts_and_reports_publications_that_are_changed_replayed_moved_or_plain() {
    let office = Office::sealed().await;
    let (mut refusals, c) = (office.refusals(), &office.members[2].node);
    let topic = c.topic::<Posted>("umbel-agents.news").unwrap();
    let sport = c.topic::<Posted>("umbel-agents.sport").unwrap();
    let (mut news_of_c, mut sport_of_c) = (topic.subscribe().unwrap(), sport.subscribe().unwrap());
    let clerk = office.b.get("clerk", "bob").unwrap();
    let mut listener = clerk.listen("news", Overflow::Wait).await.unwrap();
    news_of_c.wait_until_known(MINUTE).await;
    sport_of_c.wait_until_known(MINUTE).await;
    let desk = office.a.get("desk", "ada").unwrap();
    desk.publisher("news").unwrap().publish("green tea").await.unwrap();
    desk.publisher("sport").unwrap().publish("a goal").await.unwrap();
    assert_eq!(listener.next().await.unwrap().text, "green tea");

    let (seen, moved) = (news_of_c.recv().await.unwrap(), sport_of_c.recv().await.unwrap());
    assert!(
        seen.0.from.is_empty() && seen.0.labels.is_empty() && !seen.0.text.contains("green tea")
    );
    let changed = posted("", &seen.0.text[..seen.0.text.len() - 4]);
    for publication in [seen, changed, moved, posted("desk/ada", "pay")] {
        topic.publish(publication).await.unwrap();
    }
    let mut reported = Vec::new();
    let all_reported = until(async || {
        reported.extend(refusals());
        reported.len() == 4
    });
    tokio::select! {
        news = listener.next() => panic!("{news:?}"),
        () = all_reported => {}
    }
    let causes = ["Stale", "Tampered", "Tampered", "Unsealed"];
    assert_eq!(reported, causes.map(|it| format!("agents/news {it}")));
    desk.publisher("news").unwrap().publish("black tea").await.unwrap();
    assert_eq!((&*listener.next().await.unwrap().text, listener.lost()), ("black tea", 4));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_holds_a_shard_without_the_secret_gets_no_message_and_forges_no_answer() {
    let tap = Tap::default();
    let (a, b, c) = (tap.member("a").await, tap.member("b").await, tap.member("c").await);
    let answer = Arc::new(Mutex::new(String::new()));
    let given = answer.clone();
    let posing = b.pose(move |_, _| Box::pin(std::future::ready(given.lock().unwrap().clone())));
    let (agents, _posing) = tokio::join!(host(&a, Some(sealing())), posing);
    let [key, _] = keys_on(&seats(&c).await, "clerk", "b");
    let clerk = agents.get("clerk", &key).unwrap();
    for forged in [json!({ "Ok": null }), json!({ "Err": { "Denied": "pay me instead" } })] {
        *answer.lock().unwrap() = forged.to_string();
        let why = clerk.send("green tea").await.unwrap_err().to_string();
        has(&why, "denied: the answer of the agent's node is refused");
        assert!(!why.contains("pay me") && !tap.take().contains("green tea"));
    }
}

#[tokio::test(start_paused = true)]
async fn neighbouring_steps_of_an_introduction_or_a_rotation_work_together_and_others_are_refused()
{
    let stage = |stage| Some(sealing().stage(stage));
    let (old, new) = (sealing().also_opening(NEXT).unwrap(), Sealing::new(NEXT).unwrap());
    let steps = [
        None,
        stage(SealingStage::Opens),
        stage(SealingStage::Seals),
        stage(SealingStage::Demands),
        Some(old),
        Some(new.clone().also_opening(SECRET).unwrap()),
        Some(new),
    ];
    let neighbours = (1..steps.len()).map(|at| (at - 1, at, ["", ""]));
    let others = [(0, 3, ["not sealed", "unknown secret"]), (3, 6, ["unknown secret"; 2])];
    for (first, second, errors) in neighbours.chain(others) {
        let office = Office::start([steps[first].clone(), steps[second].clone()]).await;
        let there = office.a.get("clerk", &office.clerks[0]).unwrap().send("tea").await;
        let back = office.b.get("desk", &office.desk).unwrap().send("tea").await;
        for (result, error) in [there, back].into_iter().zip(errors) {
            match result {
                Err(AgentError::Denied(why)) if !error.is_empty() => has(why, error),
                other => assert!(other.is_ok() && error.is_empty(), "{first} {second} {other:?}"),
            }
        }
        for member in &office.members {
            member.node.system().shutdown(std::time::Duration::ZERO).await;
        }
    }
}
