//! Calls that own their handle, and handles with a deadline.

use std::time::Duration;

use tokio::time::Instant;
use umbel::actors::futures_util::future::try_join_all;
use umbel::methods::Error;
use umbel::services::{ServiceManager, serve};
use umbel::{Actor, ActorResult, Context, System};

use super::manual::assert_everywhere;
use super::site::{Caller, Host, Site};
use super::subject::{Handle, StoredCalls, StoredMessage, StoredRef, Volatile, VolatileRef, on};
use super::{MILLISECOND, occupy};
use crate::nodes::SECOND;

#[test]
fn owned_calls_are_spawned_and_collected_after_their_handles_are_dropped() {
    assert_everywhere(8, async |site| {
        on!(site.subject, it => {
            let handles = || vec![it.clone(); 3].into_iter();
            drop(it.add(Duration::ZERO).ask_owned());
            tokio::spawn(it.add(Duration::ZERO).ask_owned()).await.unwrap().unwrap();
            tokio::spawn(it.add(Duration::ZERO).tell_owned()).await.unwrap().unwrap();
            try_join_all(handles().map(|it| it.add(Duration::ZERO).ask_owned())).await.unwrap();
            try_join_all(handles().map(|it| it.add(Duration::ZERO).tell_owned())).await.unwrap();
        });
        site.final_count().await
    });
}

#[test]
fn owned_calls_with_one_id_take_effect_once() {
    Site::run(Host::Durable, Caller::OtherNode, async |site| {
        let Handle::Stored(it) = &site.subject else { panic!("the host is durable") };
        for _ in 0..2 {
            tokio::spawn(it.add(SECOND).once("asked").ask_owned()).await.unwrap().unwrap();
            tokio::spawn(it.add(SECOND).once("told").tell_owned()).await.unwrap().unwrap();
        }
        assert_eq!(site.final_count().await, 2);
    });
}

#[test]
fn the_deadline_of_a_handle_holds_for_each_call_that_sets_none() {
    assert_everywhere((true, Ok(0), Ok(())), async |site| {
        occupy(site).await;
        on!(site.subject, it => {
            let [hasty, patient] = [SECOND, Duration::MAX].map(|time| it.as_ref().with_deadline(time));
            assert_eq!(&hasty, it);
            let since = Instant::now();
            hasty.count().await.unwrap_err();
            hasty.clone().count().ask_owned().await.unwrap_err();
            let is_in_time = since.elapsed() <= 2 * SECOND;
            it.pause(3 * SECOND).tell().await.unwrap();
            (is_in_time, hasty.count().within(9 * SECOND).await, patient.pause(20 * SECOND).await)
        })
    });
}

#[tokio::test(start_paused = true)]
async fn the_deadline_of_a_handle_limits_a_tell_and_holds_behind_a_service() {
    let system = System::new("test");
    let actor = VolatileRef::start(&system, Volatile::default()).await.unwrap();
    let hasty = actor.as_ref().with_deadline(Duration::from_nanos(1));
    assert_eq!((actor.as_ref().deadline(), hasty.as_ref().deadline()), (None, Some(MILLISECOND)));
    assert!(size_of::<VolatileRef>() <= 24);
    let (services, chosen) = (ServiceManager::builder(&system).build(), hasty.clone());
    services.start(serve("hasty", move |_| chosen.clone())).await.unwrap();
    VolatileRef::service(&services, "hasty").pause(2 * SECOND).await.unwrap_err();
    while actor.count().try_tell().is_ok() {}
    assert!(hasty.count().tell().await.unwrap_err().was_not_handled());
}

/// An actor with the messages of a durable one. It counts them.
struct Mock(u32);

impl Actor for Mock {
    type Message = StoredMessage;

    async fn handle(&mut self, call: StoredMessage, _: &mut Context<Self>) -> ActorResult {
        self.0 += 1;
        if let StoredCalls::Count(_, responder) = call.0 {
            responder.send(self.0);
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn the_handle_of_a_durable_actor_works_with_the_address_of_a_mock() {
    let mock = StoredRef::start(&System::new("test"), Mock(0)).await.unwrap();
    assert_eq!(mock, StoredRef::of(mock.address().unwrap().clone()));
    mock.crash().tell().await.unwrap();
    mock.crash().try_tell().unwrap();
    assert_eq!(mock.count().await, Ok(3));
    assert!(matches!(mock.count().once("id").await, Err(Error::Unsupported(_))));
    assert!(mock.stop());
    mock.until_gone().await;
}
