//! ractor's own drain of an actor of its trait.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use umbel_actors::simple::ActorResult;
use umbel_actors::{Actor, ActorRef, Message, Reply, System};

#[derive(Message)]
enum Order {
    /// Waits for the first channel, drains, and signals the second one.
    Drain(oneshot::Receiver<()>, oneshot::Sender<()>),
    Pay(usize, Reply<()>),
    Late,
}

struct Till(Arc<Mutex<BTreeSet<usize>>>);

impl Actor for Till {
    type Msg = Order;
    type State = ();
    type Arguments = ();

    async fn pre_start(&self, _: ActorRef<Order>, (): ()) -> ActorResult {
        Ok(())
    }

    async fn handle(&self, myself: ActorRef<Order>, order: Order, (): &mut ()) -> ActorResult {
        match order {
            Order::Drain(go, draining) => {
                go.await?;
                myself.drain()?;
                draining.send(()).unwrap();
                tokio::task::yield_now().await;
            }
            Order::Pay(number, reply) => {
                self.0.lock().insert(number);
                reply.send(());
            }
            Order::Late => {}
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_late_message_does_not_cancel_the_drain_of_an_actor_of_ractors_trait() {
    for throughput in [1, 8] {
        let system = System::builder("test").throughput(throughput.try_into().unwrap()).start();
        let paid = Arc::<Mutex<BTreeSet<_>>>::default();
        let till = system.spawn(Till(paid.clone()), ()).await.unwrap();
        let ((go, wait), (draining, is_draining)) = (oneshot::channel(), oneshot::channel());
        till.tell(Order::Drain(wait, draining)).await.unwrap();
        let asks =
            join_all((0..100).map(|number| till.ask(move |reply| Order::Pay(number, reply))));
        let (answers, ()) = tokio::join!(asks, async {
            while till.depth() < Some(100) {
                tokio::task::yield_now().await;
            }
            go.send(()).unwrap();
            is_draining.await.unwrap();
            let _ = till.try_tell(Order::Late);
        });
        assert_eq!((answers, paid.lock().len()), (vec![Ok(()); 100], 100), "{throughput}");
    }
}
