//! The requests that the report of a shutdown counts.

use std::marker::PhantomData;
use std::time::Duration;

use umbel_actors::simple::{Actor, ActorResult, Context};
use umbel_actors::{AskError, Backoff, Message, Reply, Strategy, Supervisor, System};
use umbel_services::ServiceMessage;

const MINUTE: Duration = Duration::from_secs(60);

#[derive(Message)]
struct Plain(Reply<()>);

#[derive(Message)]
#[message(__addressee = Internal)]
struct Internal(Reply<()>);

struct Failing<M>(PhantomData<fn(M)>);

impl<M: Message> Actor for Failing<M> {
    type Message = M;

    async fn handle(&mut self, _: M, _: &mut Context<Self>) -> ActorResult {
        Err("planned".into())
    }
}

/// Shuts a system down while a request waits for its actor's restart. Returns the number of lost messages.
async fn lost<M: Message, T: Send + 'static>(request: fn(Reply<T>) -> M) -> u64 {
    let system = System::new("test");
    let child = system.supervised("it", || Failing(PhantomData));
    let address = child.handle().clone();
    let child = child.backoff(Backoff::exponential(MINUTE, MINUTE));
    system.supervise(Supervisor::new("tree", Strategy::OneForOne).child(child)).await.unwrap();
    assert!(address.ask(request).await.is_err());
    tokio::time::sleep(MINUTE / 60).await;
    let (answer, report) = tokio::join!(biased; address.ask(request), system.shutdown(MINUTE));
    assert!(answer.as_ref().is_err_and(AskError::was_not_handled));
    report.lost_messages
}

#[tokio::test(start_paused = true)]
async fn a_request_that_a_stopped_service_refuses_is_no_lost_message() {
    assert_eq!(lost(Plain).await, 1);
    assert_eq!(lost(ServiceMessage::Figures).await, 0);
    assert_eq!(lost(Internal).await, 0);
}
