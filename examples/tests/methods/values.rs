//! Values that need names, in each place where a value leaves its node.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::time::sleep;
use umbel::methods::Error;
use umbel::ownership::{EntityContext, EntityOptions, Kind, Placed};
use umbel::{ActorResult, Address, AskError, Context, Message, Reply};

use crate::nodes::{SECOND, nodes, owners};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Message)]
#[message(remote)]
#[serde(tag = "type")]
enum Event {
    Login { from: IpAddr, details: Value },
}

impl std::fmt::Display for Event {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a login")
    }
}

fn event(details: impl Serialize) -> Event {
    Event::Login { from: [192, 0, 2, 1].into(), details: json!(details) }
}

#[derive(Serialize, Deserialize, Message)]
#[message(remote)]
enum Request {
    /// Only the answer needs names.
    Get(Reply<Value>),
    /// The encoding by position fails between the replies.
    Both {
        first: Reply<Event>,
        #[serde(skip_serializing_if = "Option::is_none")]
        number: Option<u8>,
        second: Reply<Event>,
    },
    Guess(Guess),
    /// The answer contains a reply. The next `Get` returns the answer to that.
    AskBack(Reply<Guess>),
}

/// serde decodes a reply for each variant that it tries.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Guess {
    NoReply { reply: u64 },
    Number { reply: Reply<Value>, number: u8 },
    Forward { reply: Reply<Value>, to: Address<Request> },
}

struct Server(Option<Value>);

impl umbel::Actor for Server {
    type Message = Request;

    async fn handle(&mut self, request: Request, context: &mut Context<Self>) -> ActorResult {
        match request {
            Request::Get(reply) => {
                reply.send(self.0.take().unwrap_or(json!([context.system().name()])))
            }
            Request::Both { first, second, .. } => {
                first.send(event(1));
                second.send(event(2));
            }
            Request::Guess(Guess::Forward { reply, to }) => to.tell(Request::Get(reply)).await?,
            Request::AskBack(caller) => {
                let (reply, answer) = Reply::channel();
                caller.send(Guess::Forward { reply, to: context.address().clone() });
                self.0 = Some(answer.await?);
            }
            Request::Guess(_) => {}
        }
        Ok(())
    }
}

/// Compiles only while the receiver of a reply needs no `Deserialize` for the answer.
#[derive(Deserialize)]
#[serde(bound = "T: Serialize + Send + 'static")]
#[expect(dead_code, reason = "it is only compiled")]
struct Received<T>(Reply<T>);

#[tokio::test(start_paused = true)]
async fn replies_and_addresses_work_in_a_message_with_names() {
    let [a, b] = nodes().await;
    let near = a.system().start(Server(None)).await.unwrap();
    b.register("server", &b.system().start(Server(None)).await.unwrap()).await.unwrap();
    let far = a.resolve::<Request>("server").await.unwrap();
    // The first message of a type takes other steps than the later ones.
    for _ in 0..2 {
        assert_eq!(far.ask(Request::Get).await, Ok(json!(["n1"])));
        let (second, answer) = Reply::channel();
        let first = far.ask(|first| Request::Both { first, number: None, second }).await;
        assert_eq!((first, answer.await), (Ok(event(1)), Ok(event(2))));
        let forward = |reply| Request::Guess(Guess::Forward { reply, to: near.clone() });
        assert_eq!(far.ask(forward).await, Ok(json!(["n0"])));
        let Ok(Guess::Forward { reply, .. }) = far.ask(Request::AskBack).await else {
            panic!("no question")
        };
        reply.send(json!("answered"));
        assert_eq!(far.ask(Request::Get).await, Ok(json!("answered")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_carries_a_message_with_names() {
    let [a, b] = nodes().await;
    let mut events = b.topic::<Event>("events").unwrap().subscribe().unwrap();
    sleep(SECOND).await;
    a.topic("events").unwrap().publish(event([1, 2])).await.unwrap();
    assert_eq!(events.recv().await, Some(event([1, 2])));
}

struct Guard(Event);

#[umbel::actor(remote)]
impl Guard {
    pub fn check(&self, #[default] seen: Value) -> Result<Value, Event> {
        if seen.is_null() { Err(self.0.clone()) } else { Ok(seen) }
    }

    pub fn sum(&self, first: u8, #[serde(flatten)] rest: Rest) -> u8 {
        first + rest.numbers.values().sum::<u8>()
    }
}

#[derive(Serialize, Deserialize)]
struct Rest {
    numbers: BTreeMap<u8, u8>,
}

#[tokio::test(start_paused = true)]
async fn errors_and_large_or_flattened_arguments_cross_with_names() {
    let [a, b] = nodes().await;
    let guard = GuardRef::start(b.system(), Guard(event("refused"))).await.unwrap();
    guard.register(&b, "guard").await.unwrap();
    let guard = GuardRef::resolve(&a, "guard").await.unwrap();
    assert_eq!(guard.check(Value::Null).await, Err(Error::Failed(event("refused"))));
    // The second is large only with its tags.
    for large in [json!(["x".repeat(3 << 20)]), json!(vec![1; 50_000])] {
        assert!(guard.check(large.clone()).await == Ok(large));
    }
    assert_eq!(guard.sum(1, Rest { numbers: [(0, 2)].into() }).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_spawned_actor_gets_arguments_with_names_also_from_a_node_that_does_not_offer_it() {
    const GUARD: Kind<Event, GuardMessage> = Kind::new("guard");
    let [a, b] = owners(&nodes().await).await;
    b.offer(&GUARD, Guard).await.unwrap();
    for (name, spawner) in [("a", &a), ("b", &b)] {
        let guard =
            GuardRef::of(spawner.spawn(&GUARD, event(name), Placed::named(name)).await.unwrap());
        assert_eq!(guard.check(Value::Null).await, Err(Error::Failed(event(name))));
    }
}

/// A state that needs names, one of which is no identifier.
#[derive(Default, Serialize, Deserialize)]
struct Diary {
    #[serde(rename = "@events")]
    events: Vec<Event>,
}

#[umbel::actor(entity(key = String))]
impl Diary {
    pub async fn note(&mut self, event: Event) -> Vec<Event> {
        sleep(SECOND).await;
        self.events.push(event);
        self.events.clone()
    }

    pub fn plan(&self, context: &mut EntityContext<'_, Self>) {
        context.send_after("once", 50 * SECOND, context.me().note(event("once")).message());
        context
            .send_interval("tick", 60 * SECOND, context.me().note(event("tick")).message())
            .unwrap();
    }

    pub async fn pass_on(&self, to: DiaryRef, event: Event) {
        to.note(event).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_state_the_queue_and_the_timers_of_an_entity_move_with_names() {
    let nodes = nodes().await;
    let [stays, leaves, calls] = owners(&nodes).await;
    let options = || EntityOptions::<Diary>::new().shards(1).move_states();
    leaves.entities_with("diaries", options()).await.unwrap();
    stays.entities_with("diaries", options()).await.unwrap();
    // This caller has only the bytes of each key.
    let diaries = calls.find_any_entities::<_, String>("diaries").await.unwrap().unwrap();
    let [idle, busy] = ["idle", "busy"].map(|key| DiaryRef::entity(&diaries, key));
    busy.pass_on(idle.clone(), event("first")).await.unwrap();
    idle.note(event("second")).await.unwrap();
    idle.plan().await.unwrap();
    busy.plan().await.unwrap();
    busy.note(event("first")).tell().await.unwrap();
    let leave = async {
        sleep(SECOND / 10).await;
        nodes[1].leave(30 * SECOND).await
    };
    let (queued, report) = tokio::join!(busy.note(event("second")), leave);
    assert_eq!((queued.unwrap().len(), report.is_clean()), (2, true));
    sleep(70 * SECOND).await;
    for diary in [idle, busy] {
        let events = diary.note(event("last")).await.unwrap();
        assert_eq!(events, ["first", "second", "once", "tick", "last"].map(event));
    }
}

/// The first variant fits both.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Seat {
    Any { row: u8 },
    Fixed { row: u8, number: u8 },
}

/// By position, `Small` is read as `Large`.
#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Size {
    Tiny,
    #[serde(skip)]
    _Planned,
    Small,
    Large,
}

#[derive(Default, Serialize, Deserialize)]
struct Hall(u8);

#[umbel::actor(entity(key = Size))]
impl Hall {
    pub fn book(&mut self, _seat: Seat) -> u8 {
        self.0 += 1;
        self.0
    }

    pub fn best(&self) -> Seat {
        Seat::Fixed { row: 1, number: 2 }
    }
}

#[tokio::test(start_paused = true)]
async fn an_argument_an_answer_or_a_key_that_would_change_on_its_way_fails_the_call() {
    let [a, b] = owners(&nodes().await).await;
    let near = a.entities_with("halls", EntityOptions::<Hall>::new().shards(1)).await.unwrap();
    let far = b.entities_with("halls", EntityOptions::<Hall>::new().shards(1)).await.unwrap();
    let by_name = b.find_any_entities::<_, Size>("halls").await.unwrap().unwrap();
    let fixed = || Seat::Fixed { row: 1, number: 2 };
    assert_eq!(HallRef::entity(&near, Size::Small).book(fixed()).await, Ok(1));
    let tiny = HallRef::entity(&far, Size::Tiny);
    for refused in [
        tiny.book(fixed()).await,
        HallRef::entity(&far, Size::Small).book(Seat::Any { row: 1 }).await,
        HallRef::entity(&by_name, Size::Small).book(Seat::Any { row: 1 }).await,
    ] {
        assert!(matches!(refused, Err(Error::Ask(AskError::Unencodable(_)))), "{refused:?}");
    }
    let why = tiny.best().await.unwrap_err();
    assert!(why.to_string().contains("lose its field") && !why.was_not_handled(), "{why}");
    assert_eq!(tiny.book(Seat::Any { row: 1 }).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn a_moving_state_never_reaches_the_entity_of_another_key() {
    let nodes = nodes().await;
    let [stays, leaves] = owners(&nodes).await;
    let options = || EntityOptions::<Hall>::new().shards(1).move_states();
    let before = leaves.entities_with("halls", options()).await.unwrap();
    let after = stays.entities_with("halls", options()).await.unwrap();
    for size in [Size::Tiny, Size::Small] {
        HallRef::entity(&before, size).book(Seat::Any { row: 1 }).await.unwrap();
    }
    assert!(!nodes[1].leave(30 * SECOND).await.is_clean());
    for (size, count) in [(Size::Tiny, 2), (Size::Large, 1)] {
        assert_eq!(HallRef::entity(&after, size).book(Seat::Any { row: 1 }).await, Ok(count));
    }
}
