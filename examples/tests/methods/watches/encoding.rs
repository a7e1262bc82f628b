//! The bytes of a watch, on which all nodes of one protocol version must agree.

use std::sync::{Arc, Mutex};

use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use umbel::actors::Watch;
use umbel::live::FeedError;
use umbel::{Address, System};
use umbel_actors::codec;
use umbel_actors::wire::{
    self, ActorPath, Answers, Deliver, Encode, Imported, Pending, Route, RouteError, Wire,
    WireError,
};

use super::{GaugeRef, OtherRef};
use crate::nodes::SECOND;

/// A route that keeps the payloads, and never answers.
struct Recorder(System, Mutex<Vec<Vec<u8>>>);

/// A link on which the correlation id of an ask is its deadline in years.
struct Years;

impl Route for Recorder {
    fn try_send(&self, _: &ActorPath, _: u32, encode: Encode<'_>) -> Result<(), RouteError> {
        let mut bytes = Vec::new();
        wire::scope(&(Arc::new(Years) as Arc<dyn Wire>), || encode(&mut bytes, 100)).unwrap();
        self.1.lock().unwrap().push(bytes);
        Ok(())
    }

    fn room(&self, _: &ActorPath) -> BoxFuture<'_, ()> {
        unreachable!()
    }

    fn watch(&self, _: &ActorPath) -> Watch {
        unreachable!()
    }

    fn system(&self) -> Option<&System> {
        Some(&self.0)
    }
}

impl Wire for Years {
    fn export(&self, _: Arc<dyn Deliver>) -> ActorPath {
        unreachable!()
    }

    fn import(&self, _: &ActorPath) -> Result<Imported, WireError> {
        unreachable!()
    }

    fn expect_answer(&self, pending: Arc<dyn Pending>) -> Result<u64, WireError> {
        Ok((pending.until().unwrap() - Instant::now()).as_secs() / (365 * 24 * 3600))
    }

    fn answers(&self, _: u64) -> Result<Arc<dyn Answers>, WireError> {
        unreachable!()
    }
}

#[tokio::test(start_paused = true)]
async fn the_encoding_of_a_watched_call_never_changes() {
    let route = Arc::new(Recorder(System::new("test"), Mutex::default()));
    let path = ActorPath { node: "other".into(), incarnation: 1, actor: 1 };
    let value = GaugeRef::of(Address::remote(path.clone(), route.clone()));
    let fallible = OtherRef::of(Address::remote(path, route.clone()));
    timeout(SECOND, value.plus(3).watch().recv()).await.unwrap_err();
    timeout(SECOND, fallible.plus(3).watch().recv()).await.unwrap_err();
    assert_eq!(
        *route.1.lock().unwrap(),
        [b"\x04plus\x01\x04more\x03\x11\x00\x64", b"\x04plus\x01\x04more\x03\x12\x00\x64"]
    );
}

#[test]
fn the_encoding_of_a_signal_never_changes() {
    for (signal, expected) in [
        (Ok(()), &b"\x00"[..]),
        (Err(FeedError::Interrupted("x".into())), b"\x01\x00\x01x"),
        (Err(FeedError::Failed("x".into())), b"\x01\x01\x01x"),
    ] {
        let mut bytes = Vec::new();
        codec::encode(&signal, &mut bytes, 100).unwrap();
        assert_eq!(bytes, expected);
    }
}
