//! Children for supervisors that start, fail and stop by a script.

mod environment;

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use ractor::{
    Actor, ActorCell, ActorProcessingErr, ActorRef, Message, RpcReplyPort, SupervisionEvent,
};
use umbel_supervision::{ChildSpec, ChildState, SupervisorRef};

pub use self::environment::Environment;

pub const SECOND: Duration = Duration::from_secs(1);

/// Creates test actors, and records what they do.
#[derive(Clone, Default)]
pub struct Fixture {
    environment: Environment,
    log: Arc<Mutex<Vec<String>>>,
    alive: Arc<AtomicUsize>,
    pings: Arc<AtomicUsize>,
}

/// The behavior of a test actor when it starts and stops.
#[derive(Clone, Copy, Default)]
pub struct Script {
    pub start: Act,
    pub stop: Act,
}

#[derive(Clone, Copy, Default)]
pub enum Act {
    #[default]
    Succeed,
    Fail,
    Panic,
    Hang,
    Sleep(Duration),
}

/// A message to a test actor.
pub enum TestMessage {
    Do(Act),
    Ping(RpcReplyPort<()>),
}

impl Message for TestMessage {}

pub struct TestActor {
    name: &'static str,
    script: Script,
    fixture: Fixture,
}

/// Counts a test actor as alive until it is dropped.
pub struct AliveGuard(Fixture);

impl Drop for AliveGuard {
    fn drop(&mut self) {
        self.0.alive.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Act {
    async fn perform(self) -> Result<(), ActorProcessingErr> {
        match self {
            Self::Succeed => Ok(()),
            Self::Fail => Err("test failure".into()),
            Self::Panic => panic!("test failure"),
            Self::Hang => std::future::pending().await,
            Self::Sleep(time) => {
                tokio::time::sleep(time).await;
                Ok(())
            }
        }
    }
}

impl TestActor {
    pub async fn start(&self) -> Result<AliveGuard, ActorProcessingErr> {
        self.fixture.alive.fetch_add(1, Ordering::SeqCst);
        let guard = AliveGuard(self.fixture.clone());
        self.script.start.perform().await?;
        self.fixture.record(format!("+{}", self.name));
        Ok(guard)
    }

    pub async fn take(&self, message: TestMessage) -> Result<(), ActorProcessingErr> {
        match message {
            TestMessage::Do(act) => act.perform().await,
            TestMessage::Ping(reply) => {
                self.fixture.pings.fetch_add(1, Ordering::SeqCst);
                Ok(reply.send(())?)
            }
        }
    }

    pub async fn stop(&self) -> Result<(), ActorProcessingErr> {
        self.script.stop.perform().await?;
        self.fixture.record(format!("-{}", self.name));
        Ok(())
    }
}

impl Actor for TestActor {
    type Msg = TestMessage;
    type State = AliveGuard;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<TestMessage>,
        (): (),
    ) -> Result<AliveGuard, ActorProcessingErr> {
        self.start().await
    }

    async fn handle(
        &self,
        _: ActorRef<TestMessage>,
        message: TestMessage,
        _: &mut AliveGuard,
    ) -> Result<(), ActorProcessingErr> {
        self.take(message).await
    }

    async fn post_stop(
        &self,
        _: ActorRef<TestMessage>,
        _: &mut AliveGuard,
    ) -> Result<(), ActorProcessingErr> {
        self.stop().await
    }
}

impl Fixture {
    /// Declares a child that starts and stops successfully.
    pub fn child(&self, name: &'static str) -> ChildSpec {
        self.scripted(name, Script::default())
    }

    pub fn scripted(&self, name: &'static str, script: Script) -> ChildSpec {
        self.changing(name, move |_| script)
    }

    /// Declares a child with a separate script for each incarnation, counted from 0.
    pub fn changing(
        &self,
        name: &'static str,
        script: impl Fn(usize) -> Script + Send + Sync + 'static,
    ) -> ChildSpec {
        let (fixture, incarnations) = (self.clone(), AtomicUsize::new(0));
        let child = self.environment.child(name, move || {
            let script = script(incarnations.fetch_add(1, Ordering::SeqCst));
            TestActor { name, script, fixture: fixture.clone() }
        });
        child.ping(|it| async {
            let _ = ActorRef::<TestMessage>::from(it).call(TestMessage::Ping, None).await;
        })
    }

    fn record(&self, what: String) {
        self.log.lock().unwrap().push(what);
    }

    /// Returns what the test actors did since the last call: `+name` for a start, and `-name` for a
    /// stop. An actor that failed or was killed leaves no entry at its end.
    pub fn take_log(&self) -> String {
        std::mem::take(&mut *self.log.lock().unwrap()).join(" ")
    }

    /// Returns how many probes the test actors have answered.
    pub fn pings(&self) -> usize {
        self.pings.load(Ordering::SeqCst)
    }

    pub fn alive(&self) -> usize {
        self.alive.load(Ordering::SeqCst)
    }

    /// Waits until no test actor and no task of a supervisor is left.
    pub async fn assert_empty(&self) {
        let alive =
            || (self.alive(), tokio::runtime::Handle::current().metrics().num_alive_tasks());
        until("nothing is alive", async || alive() == (0, Environment::idle_tasks())).await;
    }
}

/// An actor that records how its children end.
pub struct Parent;

impl Actor for Parent {
    type Msg = ();
    type State = Arc<Mutex<Vec<String>>>;
    type Arguments = Arc<Mutex<Vec<String>>>;

    async fn pre_start(
        &self,
        _: ActorRef<()>,
        seen: Arc<Mutex<Vec<String>>>,
    ) -> Result<Self::State, ActorProcessingErr> {
        Ok(seen)
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        event: SupervisionEvent,
        seen: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let text = match event {
            SupervisionEvent::ActorTerminated(_, _, reason) => format!("terminated {reason:?}"),
            SupervisionEvent::ActorFailed(_, error) => format!("failed: {error}"),
            _ => return Ok(()),
        };
        seen.lock().unwrap().push(text);
        Ok(())
    }
}

/// Waits until the condition is true. With the paused clock, this takes no real time.
pub async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    crate::until(Duration::from_secs(100), what, condition).await;
}

pub async fn state_of(supervisor: &SupervisorRef, name: &str) -> Option<ChildState> {
    let children = supervisor.which_children().await.unwrap();
    children.into_iter().find(|child| &*child.name == name).map(|child| child.state)
}

pub async fn until_state(supervisor: &SupervisorRef, name: &str, state: ChildState) {
    until(&format!("{name} is {state}"), async || state_of(supervisor, name).await == Some(state))
        .await;
}

/// Returns the current incarnation of a child.
pub fn incarnation(supervisor: &SupervisorRef, id: &str) -> ActorCell {
    let children = supervisor.cell().get_children();
    children.into_iter().find(|child| child.get_id().to_string() == id).expect("it is linked")
}

pub async fn cell_of(supervisor: &SupervisorRef, name: &str) -> ActorCell {
    let children = supervisor.which_children().await.unwrap();
    let child = children.into_iter().find(|child| &*child.name == name).expect("it is declared");
    incarnation(supervisor, &child.actor.expect("it is running"))
}

/// Sends a child the request to do something. Returns its current incarnation.
pub async fn send(supervisor: &SupervisorRef, name: &str, act: Act) -> ActorCell {
    let actor = cell_of(supervisor, name).await;
    actor.send_message(TestMessage::Do(act)).unwrap();
    actor
}

/// Makes a child fail. Returns when the supervisor has processed the end of that incarnation.
pub async fn fail(supervisor: &SupervisorRef, name: &str) {
    let actor = send(supervisor, name, Act::Panic).await;
    actor.wait(None).await.unwrap();
    // ractor delivers supervision events before messages. When this request is answered, the
    // failure has been processed.
    let _ = supervisor.which_children().await;
}

impl Fixture {
    /// Returns a test actor without a declaration, for start closures in tests.
    pub fn actor(&self, name: &'static str) -> TestActor {
        TestActor { name, script: Script::default(), fixture: self.clone() }
    }
}
