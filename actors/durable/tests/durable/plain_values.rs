//! Methods that a test calls on the plain value, with a `TestTurn`.

use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use umbel::System;
use umbel::durable::{Letter, Options, TestTurn, Turn, When};
use umbel_testkit::clock::Paused;

const DAY: Duration = Duration::from_secs(24 * 3600);

struct Fee(u32);

#[derive(Default, Serialize, Deserialize)]
struct Loan(u32);

#[umbel::actor(durable, event = u32)]
impl Loan {
    pub fn charge(&mut self, cents: u32) {
        self.0 += cents;
    }

    pub fn open(&mut self, cents: u32, turn: &mut Turn<Self>) {
        self.0 = cents;
        turn.record(&cents);
        turn.send(turn.to::<Loan>("bank").charge(cents));
        turn.remind("fee", When::Every(DAY), turn.me().charge(1));
    }

    pub fn waive(&mut self, turn: &mut Turn<Self>) {
        turn.forget("fee");
    }

    pub fn close(&mut self, turn: &mut Turn<Self>) {
        turn.delete();
    }

    pub fn fee(&self, turn: &mut Turn<Self>) -> Option<u32> {
        turn.resource::<Fee>().ok().map(|it| it.0)
    }

    pub fn note(&mut self, turn: &mut Turn<Self>) {
        turn.record(&"a text");
    }
}

#[tokio::test]
async fn a_test_turn_shows_the_events_messages_and_reminders_of_a_method() {
    let mut turn = TestTurn::<Loan>::new("ada");
    Loan::default().open(5, &mut turn);
    assert_eq!(turn.key(), "ada");
    assert_eq!(turn.events::<u32>(), [5]);
    assert_eq!(turn.sent(), [Letter::from(turn.to::<Loan>("bank").charge(5))]);
    assert_ne!(turn.sent(), [Letter::from(turn.to::<Loan>("bank").charge(6))]);
    assert_ne!(turn.sent(), [Letter::from(turn.me().charge(5))]);
    assert_eq!(turn.reminder("fee"), Some((turn.now() + DAY, turn.me().charge(1).into())));
    assert_eq!(turn.reminder("other"), None);
    assert!(!turn.has_forgotten("fee") && !turn.is_deleted());
}

#[tokio::test]
async fn a_test_turn_shows_forgotten_reminders_and_a_deletion() {
    let mut turn = TestTurn::<Loan>::new("ada");
    Loan::default().waive(&mut turn);
    assert!(turn.has_forgotten("fee") && !turn.has_forgotten("other"));
    Loan::default().close(&mut turn);
    assert!(turn.is_deleted() && turn.has_forgotten("other"));
}

#[tokio::test]
async fn a_test_turn_is_the_last_attempt_unless_it_is_made_an_early_one() {
    let turn = TestTurn::<Loan>::new("ada");
    assert_eq!((turn.attempt(), turn.is_last_attempt()), (1, true));
    let turn = turn.early_attempt(3);
    assert_eq!((turn.attempt(), turn.is_last_attempt()), (3, false));
}

#[tokio::test(start_paused = true)]
async fn a_test_turn_has_the_clock_of_its_system_and_the_resources_of_its_options() {
    let system = System::builder("test").clock(Paused::new()).start();
    let mut turn = TestTurn::<Loan>::with(&system, "ada", Options::new().resource(Fee(7)));
    assert_eq!(turn.now(), UNIX_EPOCH + system.clock().now());
    assert_eq!(Loan::default().fee(&mut turn), Some(7));
}

#[tokio::test]
#[should_panic(expected = "a real turn would fail: the event is no `u32`")]
async fn a_test_turn_with_an_event_of_a_wrong_type_panics_when_it_is_read() {
    let mut turn = TestTurn::<Loan>::new("ada");
    Loan::default().note(&mut turn);
    let _ = turn.sent();
}
