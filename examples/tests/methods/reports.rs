//! Dead letters, metrics, spans and logs name the method.

use std::io::Write;
use std::sync::{Arc, Mutex};

use metrics_util::debugging::{DebugValue, DebuggingRecorder};
use tokio::time::sleep;
use umbel::System;
use umbel::actors::Overflow;
use umbel::actors::wire::{Charge, Credit};
use umbel::durable::{Durables, MemoryStore};
use umbel::{Supervisor, Topic};

use crate::nodes::{SECOND, nodes};

struct Door;

#[umbel::actor(remote)]
impl Door {
    pub fn knock(&self) {}

    pub fn open(&self) -> Result<(), String> {
        Err("it is locked".into())
    }

    pub async fn force(&self) -> Result<(), String> {
        sleep(SECOND).await;
        Err("it holds".into())
    }

    pub fn slam(&self) {
        panic!("slammed");
    }
}

#[tokio::test(start_paused = true)]
async fn unread_calls_are_dead_letters_by_their_methods() {
    let system = System::new("test");
    let (door, mut letters) = (DoorRef::start(&system, Door).await.unwrap(), system.dead_letters());
    let sent = [
        door.slam().try_tell(),
        door.knock().try_tell(),
        door.open().try_tell(),
        door.knock().try_tell(),
    ];
    assert!(sent.iter().all(Result::is_ok));
    for expected in [("Door::knock", 2), ("Door::open", 1)] {
        let letter = letters.recv().await.unwrap();
        assert_eq!((&*letter.message, letter.count), expected);
    }
}

struct Visitor;

#[umbel::actor]
impl Visitor {
    pub fn insist(&self, door: DoorRef) {
        door.knock().every(SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn the_call_of_a_timer_that_cannot_reach_its_node_is_a_dead_letter() {
    let [a, b] = nodes().await;
    DoorRef::start(b.system(), Door).await.unwrap().register(&b, "door").await.unwrap();
    let visitor = VisitorRef::start(a.system(), Visitor).await.unwrap();
    visitor.insist(DoorRef::resolve(&a, "door").await.unwrap()).await.unwrap();
    sleep(5 * SECOND / 2).await;
    b.leave(SECOND).await;
    assert_eq!(&*a.system().dead_letters().recv().await.unwrap().message, "Door::knock");
}

#[tokio::test]
async fn handled_calls_are_counted_by_their_methods() {
    let recorder = DebuggingRecorder::new();
    let _recording = metrics::set_default_local_recorder(&recorder);
    let door = DoorRef::start(&System::new("test"), Door).await.unwrap();
    drop(tokio::join!(door.knock(), door.knock(), door.open()));
    let counts = recorder.snapshotter().snapshot().into_vec().into_iter().filter_map(
        |(key, _, _, value)| {
            let method = key.key().labels().find(|label| label.key() == "method")?;
            Some((format!("{} {}", key.key().name(), method.value()), value))
        },
    );
    let count = |method, count| {
        (format!("umbel_messages_handled_total Door::{method}"), DebugValue::Counter(count))
    };
    assert_eq!(counts.collect::<Vec<_>>(), [count("knock", 2), count("open", 1)]);
}

#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<u8>>>);

impl Log {
    /// Collects the log of this thread until the second value is dropped.
    pub(crate) fn start() -> (Self, impl Sized) {
        // With only one subscriber in the process, tracing would let another thread disable a callsite.
        let second = tracing::Dispatch::new(tracing_subscriber::registry());
        let log = Self::default();
        let writer = log.clone();
        let subscriber =
            tracing_subscriber::fmt().with_ansi(false).with_max_level(tracing::Level::DEBUG);
        let subscriber = subscriber.with_writer(move || writer.clone()).finish();
        (log, (tracing::subscriber::set_default(subscriber), second))
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let log = String::from_utf8(self.0.lock().unwrap().clone()).unwrap();
        log.lines().filter(|line| line.contains("WARN")).map(str::to_owned).collect()
    }
}

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_that_no_caller_gets_is_logged_in_the_span_of_that_method() {
    let (log, _logging) = Log::start();
    let door = DoorRef::start(&System::new("test"), Door).await.unwrap();
    door.open().tell().await.unwrap();
    door.force().within(SECOND / 2).await.unwrap_err();
    door.force().await.unwrap_err();
    let lines = log.warnings();
    let [line, late] = &lines[..] else { panic!("{lines:?}") };
    assert!(late.ends_with("why=it holds"), "{late}");
    assert!(
        line.contains("Door::open}") && line.ends_with(r#"method="Door::open" why=it is locked"#),
        "{line}"
    );
}

#[derive(Default, serde::Serialize, serde::Deserialize)]
struct Turnstile(Mutex<u32>);

#[umbel::actor(durable)]
impl Turnstile {
    pub fn pass(&self, people: u32) {
        *self.0.lock().unwrap() += people;
    }
}

#[tokio::test(start_paused = true)]
async fn a_durable_method_that_changes_its_state_through_a_shared_reference_is_logged_once() {
    let (log, _logging) = Log::start();
    let durables = Durables::start(&System::new("test"), MemoryStore::new()).await.unwrap();
    let turnstile = durables.run::<Turnstile>().await.unwrap().get("north");
    for people in [0, 1] {
        for _ in 0..if cfg!(debug_assertions) { 2 } else { 10_000 } {
            turnstile.pass(people).await.unwrap();
        }
        assert_eq!(log.warnings().len(), people as usize);
    }
    assert!(log.warnings()[0].contains("take `&mut self`"));
}

#[tokio::test(start_paused = true)]
async fn a_supervisor_that_gives_up_suggests_expendable_only_after_a_normal_stop() {
    for stops in [false, true] {
        let (log, _logging) = Log::start();
        let system = System::new("test");
        let tree = Supervisor::dynamic("tree").intensity(0, SECOND);
        let tree = system.supervise(tree).await.unwrap();
        let spec = system.supervised("door", || Door);
        let door = spec.handle().clone();
        tree.start_child(spec).await.unwrap();
        if stops {
            door.stop();
        } else {
            DoorRef::of(door).slam().tell().await.unwrap();
        }
        sleep(SECOND).await;
        assert_eq!(log.warnings().iter().any(|it| it.contains("`expendable`")), stops);
    }
}

struct Link;

impl Credit for Link {
    fn release(&self, _bytes: u32) {}
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_that_holds_credit_of_a_link_for_long_is_logged_once() {
    let (log, _logging) = Log::start();
    let topic = Topic::<u32>::new("news");
    let mut slow = topic.subscribe_with(1, Overflow::Wait);
    for (burst, warnings) in [(5, 0), (20, 1), (20, 1)] {
        for number in 0..burst {
            topic.publish_charged(number, Charge::new(Arc::new(Link), 1));
        }
        for number in 0..burst {
            sleep(SECOND).await;
            assert_eq!(slow.recv().await, Some(number));
        }
        sleep(5 * SECOND).await;
        assert_eq!(log.warnings().len(), warnings);
    }
    assert!(log.warnings()[0].contains(r#"topic="news""#));
}
