//! Tests of the times of polls.

use std::time::Duration;

use tokio::time::Instant;

use super::POLL_INTERVAL;
use crate::engine::isolation::Isolation;
use crate::engine::{Call, Engine, Now, Profile};
use crate::options::Options;
use crate::store::Read;

#[test]
fn idle_kinds_that_start_apart_poll_together_unless_they_get_a_hint() {
    let from = Instant::now();
    for start_ms in [0, 1, 999] {
        let options = Options::new().into();
        let profile = Profile {
            kind: "a",
            is_pure: true,
            shares_shards: false,
            identity: 0,
            options,
            probe: None,
        };
        let start = Now { instant: from + Duration::from_millis(start_ms), wall: 0 };
        let mut engine = Engine::new(profile, Isolation::new(from).into(), start, 1);
        engine.set_polls_from(Some(from));
        engine.tick(Now { instant: engine.wake_at(), wall: 0 });
        assert_eq!(engine.wake_at(), from + 2 * POLL_INTERVAL);

        let poll = Call::Read(Read { mail: vec![0], ..Read::default() }.into(), engine.share());
        assert!(engine.is_idle_poll(&poll));
        engine.hint(0);
        assert!(!engine.is_idle_poll(&poll));
    }
}
