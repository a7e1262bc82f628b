//! Addresses that follow a name. Time is paused, except in the rolling restart.

mod avoidance;
mod restarts;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::Instant;
use umbel_actors::simple::{Actor, ActorResult, Context, Pool};
use umbel_actors::{Address, AskError, Exit, Message, Reply, TellError};
use umbel_cluster::{
    Connection, HealthCheck, Identity, Listener, MemoryNetwork, MemoryTransport, Node, Offer,
    Query, Transport, TransportError,
};

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(120);

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
enum Job {
    Note(u64),
    /// Answered with the name of the clerk.
    Do(u64, Reply<String>),
    Both(Reply<String>, Reply<String>),
    Large(String, Reply<String>),
    /// Answered with the answer of the address.
    Ask(Address<Job>, Reply<String>),
    Echo(Address<Job>, Reply<Address<Job>>),
}

/// An actor that records the numbers of its jobs. Its clones let the test look at it, and block it.
#[derive(Clone)]
struct Clerk {
    name: String,
    done: Arc<Mutex<Vec<u64>>>,
    is_blocked: watch::Sender<bool>,
}

impl Actor for Clerk {
    type Message = Job;

    async fn handle(&mut self, job: Job, _: &mut Context<Self>) -> ActorResult {
        self.is_blocked.subscribe().wait_for(|is_blocked| !is_blocked).await?;
        match job {
            Job::Note(number) => self.done.lock().push(number),
            Job::Do(number, reply) => {
                self.done.lock().push(number);
                reply.send(self.name.clone());
            }
            Job::Both(..) => self.done.lock().push(0),
            Job::Large(_, reply) => reply.send(self.name.clone()),
            Job::Ask(other, reply) => {
                let answer = other.ask_within(SECOND, |reply| Job::Do(0, reply)).await;
                reply.send(answer.unwrap_or_else(|why| why.to_string()));
            }
            Job::Echo(address, reply) => reply.send(address),
        }
        Ok(())
    }
}

impl Clerk {
    fn new(name: &str) -> Self {
        Self { name: name.into(), done: Arc::default(), is_blocked: watch::Sender::new(false) }
    }

    /// Registers a clerk without health checks, so that only its callers notice when it hangs.
    async fn on(node: &Node, name: &str) -> (Self, Address<Job>) {
        let clerk = Self::new(name);
        let address = node.system().start(clerk.clone()).await.unwrap();
        let offer = Offer::new().tag(name).check(HealthCheck::None);
        node.register_with("clerk", &address, offer).await.unwrap();
        (clerk, address)
    }

    fn done(&self) -> Vec<u64> {
        self.done.lock().clone()
    }

    fn block(&self, is_blocked: bool) {
        self.is_blocked.send_replace(is_blocked);
    }
}

/// A network in memory that can be cut. Its first node is `a`.
#[derive(Clone, Default)]
struct Network(MemoryNetwork, Arc<AtomicBool>);

struct Cuttable(MemoryTransport, Arc<AtomicBool>);

impl Transport for Cuttable {
    fn identity(&self) -> &Identity {
        self.0.identity()
    }

    fn listen(&self, at: &str) -> BoxFuture<'static, Result<Box<dyn Listener>, TransportError>> {
        self.0.listen(at)
    }

    fn dial(&self, address: &str) -> BoxFuture<'static, Result<Connection, TransportError>> {
        self.0.dial(if self.1.load(Ordering::SeqCst) { "nowhere" } else { address })
    }
}

impl Network {
    async fn node(&self, name: &str) -> Node {
        let identity = Identity::new("house".parse().unwrap(), name.parse().unwrap());
        let transport = Cuttable(self.0.transport(identity), self.1.clone());
        let builder = Node::builder().transport(transport).listen(name);
        builder.join((name != "a").then_some("a")).start().await.unwrap()
    }

    async fn pair(&self) -> (Node, Node) {
        (self.node("a").await, self.node("b").await)
    }

    fn cut(&self, is_cut: bool) {
        self.1.store(is_cut, Ordering::SeqCst);
        if is_cut {
            self.0.sever("a");
            self.0.sever("b");
        }
    }
}

async fn until(what: &str, mut holds: impl FnMut() -> bool) {
    umbel_testkit::until(LONG, what, async || holds()).await;
}

async fn until_clerks(node: &Node, count: usize) {
    until("the node knows the clerks", || node.discover::<Job>("clerk").len() == count).await;
}

/// Returns the name of the clerk that answers within a second.
async fn who(clerk: &Address<Job>) -> Result<String, AskError> {
    clerk.ask_within(SECOND, |reply| Job::Do(0, reply)).await
}

#[tokio::test(start_paused = true)]
async fn messages_and_a_watch_wait_for_a_name_that_is_registered_later() {
    let (a, b) = Network::default().pair().await;
    for node in [&a, &b] {
        let clerk = node.follow::<Job>("clerk");
        let end = clerk.watch();
        let mut told = Box::pin(clerk.tell(Job::Note(1)));
        let mut asked = Box::pin(clerk.ask(|reply| Job::Do(2, reply)));
        assert!((&mut told).now_or_never().is_none() && (&mut asked).now_or_never().is_none());
        let (ada, address) = Clerk::on(&a, "ada").await;
        told.await.unwrap();
        assert_eq!(asked.await.unwrap(), "ada");
        assert_eq!(ada.done(), [1, 2]);
        until_clerks(&b, 1).await;
        b.resolve::<Job>("clerk").await.unwrap().ask(|it| Job::Do(3, it)).await.unwrap();
        address.stop();
        assert_eq!(end.await, Exit::Stopped);
        until_clerks(&b, 0).await;
        assert!(!clerk.is_gone(), "another actor can take the name");
    }
}

#[tokio::test(start_paused = true)]
async fn without_an_actor_each_way_to_send_fails_in_its_own_time_with_the_reason() {
    let a = Network::default().node("a").await;
    let (clerk, begun) = (a.follow::<Job>("clerk"), Instant::now());
    let mut letters = a.system().dead_letters();
    let returned = |told: Result<(), TellError<Job>>, seconds: u32| {
        assert!(
            matches!(told, Err(TellError::NoInstance { message: Job::Note(7), .. })),
            "{told:?}"
        );
        assert_eq!(begun.elapsed(), seconds * SECOND);
    };
    returned(clerk.try_tell(Job::Note(7)), 0);
    returned(clerk.tell_within(SECOND, Job::Note(7)).await, 1);
    returned(clerk.tell(Job::Note(7)).await, 6);
    let why = who(&clerk).await.unwrap_err();
    assert_eq!(begun.elapsed(), 7 * SECOND);
    assert!(why.was_not_handled());
    assert_eq!(
        why.to_string(),
        "no actor is registered as \"clerk\" on any linked node (waited 1s); the request was not handled"
    );
    let _timer = a.system().send_after(SECOND, &clerk, Job::Note(7));
    let letter = letters.recv().await.unwrap().to_string();
    assert!(
        letter.ends_with("to clerk: sent by a timer, but no healthy actor had its name"),
        "{letter}"
    );
}

#[tokio::test(start_paused = true)]
async fn the_error_names_actors_that_drain_or_take_other_messages() {
    #[derive(Message, Serialize, Deserialize)]
    #[message(remote)]
    struct Other;

    let a = Network::default().node("a").await;
    let (_, address) = Clerk::on(&a, "ada").await;
    let why = a.follow::<Other>("clerk").try_tell(Other).unwrap_err().to_string();
    assert!(why.contains("takes messages of type Job"), "{why}");
    let clerk = a.follow::<Job>("clerk");
    assert_eq!(who(&clerk).await.unwrap(), "ada");
    a.drain("clerk", &address).await;
    let why = who(&clerk).await.unwrap_err().to_string();
    assert!(why.contains("none of the 1 actors registered as \"clerk\" is healthy"), "{why}");
    assert_eq!(who(&a.follow(Query::name("clerk").whatever_health())).await.unwrap(), "ada");
}

#[tokio::test(start_paused = true)]
async fn when_its_own_node_leaves_the_address_is_gone_and_no_sender_waits() {
    let a = Network::default().node("a").await;
    let clerk = a.follow::<Job>("clerk");
    let (end, begun) = (clerk.watch(), Instant::now());
    let asked = clerk.ask_within(LONG, |reply| Job::Do(0, reply));
    let (asked, (), _) = tokio::join!(asked, clerk.until_gone(), a.leave(SECOND));
    assert_eq!((asked, end.await), (Err(AskError::Closed), Exit::NoSuchActor));
    assert!(clerk.is_gone() && begun.elapsed() <= SECOND);
}

#[tokio::test(start_paused = true)]
async fn in_a_message_the_address_follows_its_query_on_the_other_node() {
    let (a, b) = Network::default().pair().await;
    let (_, _ada) = Clerk::on(&a, "ada").await;
    let ada = b.follow::<Job>(Query::tagged("ada"));
    let other = b.follow::<Job>(Query::name("clerk").tag("é:2"));
    let why = ada.ask(|reply| Job::Ask(other.clone(), reply)).await.unwrap();
    assert!(why.starts_with("no actor is registered as \"clerk tagged é:2\""), "{why}");
    let (_, _other) = Clerk::on(&a, "é:2").await;
    assert_eq!(ada.ask(|reply| Job::Ask(other.clone(), reply)).await.unwrap(), "é:2");
    let returned = ada.ask(|reply| Job::Echo(other.clone(), reply)).await.unwrap();
    assert!(returned == other && returned != ada);
    let own = ada.ask(|reply| Job::Ask(ada.clone(), reply)).await.unwrap();
    assert_eq!(own, AskError::AskedItself.to_string());
}

#[tokio::test(start_paused = true)]
async fn asks_move_to_a_better_actor_but_after_a_tell_all_messages_stay_until_the_actor_drains() {
    let (a, b) = Network::default().pair().await;
    let (far, far_address) = Clerk::on(&a, "far").await;
    let clerk = b.follow::<Job>("clerk");
    assert_eq!(clerk.ask(|reply| Job::Do(0, reply)).await.unwrap(), "far");
    let (_, near_address) = Clerk::on(&b, "near").await;
    assert_eq!(who(&clerk).await.unwrap(), "near");
    b.unregister("clerk", &near_address).await;
    clerk.tell(Job::Note(1)).await.unwrap();
    let (near, _near) = Clerk::on(&b, "near").await;
    b.follow("clerk").tell(Job::Note(2)).await.unwrap();
    assert_eq!(clerk.ask(|reply| Job::Do(3, reply)).await.unwrap(), "far");
    a.drain("clerk", &far_address).await;
    until_clerks(&b, 1).await;
    clerk.tell(Job::Note(4)).await.unwrap();
    assert_eq!(clerk.ask(|reply| Job::Do(5, reply)).await.unwrap(), "near");
    assert_eq!((far.done(), near.done()), (vec![0, 1, 2, 3], vec![4, 5]));
}

#[tokio::test(start_paused = true)]
async fn different_nodes_choose_different_actors_of_a_name() {
    let network = Network::default();
    let a = network.node("a").await;
    let mut clerks = Vec::new();
    for number in 0..8 {
        clerks.push(Clerk::on(&a, &number.to_string()).await);
    }
    let mut chosen = BTreeSet::new();
    for name in ["b", "c", "d", "e", "f", "g"] {
        let node = network.node(name).await;
        until_clerks(&node, 8).await;
        chosen.insert(who(&node.follow("clerk")).await.unwrap());
    }
    assert!(chosen.len() > 2, "{chosen:?}");
}

/// Runs a test as a task, which the runtime polls in the order in which tasks were woken. It thus
/// sees the end of an actor before that news has crossed a link.
async fn in_turn(test: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(test).await.unwrap();
}

/// Returns the nodes `a` and `b`, and an address of `b` that leads to an actor on `a` that has ended.
/// Its successor is registered only after `a` has refused a message.
async fn just_replaced() -> (Node, Node, Address<Job>, Clerk) {
    let network = Network::default();
    let (a, b) = (network.node("a").await, network.node("b").await);
    let old = a.system().start(Clerk::new("old")).await.unwrap();
    let (new, mut letters) = (Clerk::new("new"), a.system().dead_letters());
    let address = a.system().start(new.clone()).await.unwrap();
    a.register("clerk", &old).await.unwrap();
    let clerk = b.follow::<Job>("clerk");
    assert_eq!(clerk.ask(|reply| Job::Do(0, reply)).await.unwrap(), "old");
    let node = a.clone();
    tokio::spawn(async move {
        letters.recv().await;
        node.register("clerk", &address).await.unwrap();
    });
    old.kill();
    old.until_gone().await;
    assert_eq!(b.discover::<Job>("clerk").len(), 1, "the request must go to the old actor");
    (a, b, clerk, new)
}

#[tokio::test(start_paused = true)]
async fn a_request_that_another_node_refuses_goes_to_the_next_actor_once() {
    in_turn(async {
        let (_a, _b, clerk, new) = just_replaced().await;
        assert_eq!(clerk.ask(|reply| Job::Do(1, reply)).await.unwrap(), "new");
        assert_eq!(new.done(), [1]);

        let (_a, _b, clerk, _) = just_replaced().await;
        let recipient = clerk.recipient(|job: Job| job);
        let large = recipient.ask(|reply| Job::Large("x".repeat(200_000), reply)).await;
        assert_eq!(large.unwrap(), "new");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_request_with_a_second_reply_is_not_repeated_because_its_caller_knows_the_refusal()
 {
    in_turn(async {
        let (_a, b, clerk, _) = just_replaced().await;
        let (second, refused) = Reply::channel();
        let mut asked = Box::pin(clerk.ask(|reply| Job::Both(reply, second)));
        assert!((&mut asked).now_or_never().is_none());
        // A local actor would take the request although its second reply is spent.
        let (near, _near) = Clerk::on(&b, "near").await;
        assert_eq!(asked.await, Err(AskError::NoSuchActor));
        assert_eq!(refused.await, Err(AskError::NoSuchActor));
        assert_eq!(clerk.ask(|reply| Job::Do(1, reply)).await.unwrap(), "near");
        assert_eq!(near.done(), [1]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_watch_of_a_name_without_an_actor_begins_before_the_first_message() {
    let a = Network::default().node("a").await;
    let (clerk, address) = (a.follow("clerk"), a.system().start(Clerk::new("ada")).await.unwrap());
    let end = clerk.watch();
    a.register("clerk", &address).await.unwrap();
    clerk.try_tell(Job::Note(1)).unwrap();
    address.drain();
    assert_eq!(tokio::time::timeout(LONG, end).await, Ok(Exit::Stopped));
}

#[tokio::test(start_paused = true)]
async fn an_actor_or_a_pool_in_a_long_call_gets_messages_until_a_healthy_one_appears() {
    for is_pool in [false, true] {
        let ((a, b), ada) = (Network::default().pair().await, Clerk::new("ada"));
        let worker = ada.clone();
        let address = match is_pool {
            true => a.system().start(Pool::new(1, move || worker.clone())).await,
            false => a.system().start(worker).await,
        };
        a.register("clerk", &address.unwrap()).await.unwrap();
        let clerk = b.follow("clerk");
        ada.block(true);
        clerk.tell(Job::Note(1)).await.unwrap();
        until_clerks(&b, 0).await;
        clerk.try_tell(Job::Note(2)).unwrap();
        Clerk::on(&b, "bob").await;
        assert_eq!(who(&clerk).await.unwrap(), "bob");
        ada.block(false);
        until_clerks(&b, 2).await;
        assert_eq!(ada.done(), [1, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_fails_a_custom_check_or_is_drained_in_a_long_call_gets_no_messages() {
    for is_custom in [false, true] {
        let (a, ada) = (Network::default().node("a").await, Clerk::new("ada"));
        let (clerk, address) = (a.follow("clerk"), a.system().start(ada.clone()).await.unwrap());
        let check =
            if is_custom { HealthCheck::custom(async || false) } else { HealthCheck::Mailbox };
        a.register_with("clerk", &address, Offer::new().check(check)).await.unwrap();
        ada.block(true);
        address.tell(Job::Note(1)).await.unwrap();
        tokio::time::sleep(20 * SECOND).await;
        assert_eq!(clerk.try_tell(Job::Note(2)).is_err(), is_custom);
        assert!(a.drain("clerk", &address).await);
        assert!(clerk.try_tell(Job::Note(3)).is_err());
    }
}
