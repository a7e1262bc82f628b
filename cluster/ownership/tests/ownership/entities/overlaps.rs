//! Planned moves that overlap with another change of the cluster.

use futures_util::future::{BoxFuture, join_all};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use umbel_actors::simple::ActorResult;
use umbel_cluster::protocol::Identity;
use umbel_cluster::{Connection, Listener, MemoryTransport, Node, Transport, TransportError};
use umbel_ownership::entities::{AsyncEntity, EntityError, Parting};
use umbel_ownership::{EntityContext, EntityOptions, Ownership};

use super::wallet::{Bank, Order, Wallet, held_by};
use crate::cluster::{Cluster, Member, SECOND, VOTERS, until};
use crate::fleet::Fleet;

/// A transport whose dials wait for a signal, or else for a second, except those to the voters.
struct Distant(MemoryTransport, Option<CancellationToken>);

type Pending<T> = BoxFuture<'static, Result<T, TransportError>>;

impl Transport for Distant {
    fn identity(&self) -> &Identity {
        self.0.identity()
    }

    fn listen(&self, address: &str) -> Pending<Box<dyn Listener>> {
        self.0.listen(address)
    }

    fn dial(&self, address: &str) -> Pending<Connection> {
        let (dial, is_far) = (self.0.dial(address), !VOTERS.contains(&address));
        let signal = self.1.clone().filter(|_| is_far);
        Box::pin(async move {
            match signal {
                Some(signal) => signal.cancelled().await,
                None => sleep(SECOND * u32::from(is_far)).await,
            }
            dial.await
        })
    }
}

async fn distant(cluster: &Cluster, name: &str) -> Member {
    let node = Node::builder().transport(Distant(cluster.transport(name), None)).listen(name);
    let node = node.join(VOTERS).start().await.unwrap();
    Member { owned: Ownership::builder(&node).voters(VOTERS).start().await.unwrap(), node }
}

#[tokio::test(start_paused = true)]
async fn a_move_to_a_node_that_has_just_started_waits_for_its_link() {
    let ((cluster, _voters), bank) = (Cluster::of_three().await, Bank::default());
    let d = distant(&cluster, "d").await;
    let wallets = d.owned.entities_with("wallets", bank.options().move_states()).await.unwrap();
    wallets.tell(1, Order::After(10 * SECOND, 2)).await.unwrap();
    wallets.ask(1, |reply| Order::Write(1, reply)).await.unwrap();

    let e = distant(&cluster, "e").await;
    let wallets = e.owned.entities_with("wallets", bank.options().move_states()).await.unwrap();
    assert!(!d.node.linked().contains(&e.node.id()));
    let report = d.node.leave(30 * SECOND).await;
    assert!(report.is_clean(), "{report:?}");
    sleep(10 * SECOND).await;
    assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![1, 2]));
}

/// An entity whose hook `stopped` gives a signal, and then takes half a second.
#[derive(Serialize, Deserialize)]
struct Signalling(Vec<u64>);

impl AsyncEntity for Signalling {
    type Key = u64;
    type Message = Order;
    type Resources = CancellationToken;

    async fn start(_: &mut EntityContext<'_, Self>) -> Result<Self, EntityError> {
        Ok(Self(Vec::new()))
    }

    async fn handle(&mut self, order: Order, _: &mut EntityContext<'_, Self>) -> ActorResult {
        match order {
            Order::Add(number, _) => self.0.push(number),
            Order::Read(reply) => reply.send(self.0.clone()),
            _ => {}
        }
        Ok(())
    }

    async fn stopped(&mut self, _: Parting, context: &mut EntityContext<'_, Self>) -> ActorResult {
        context.resources().cancel();
        sleep(SECOND / 2).await;
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_state_moves_over_a_link_that_comes_up_during_the_last_hook() {
    let ((cluster, _voters), signal) = (Cluster::of_three().await, CancellationToken::new());
    let start = async |name: &str| {
        let transport = Distant(cluster.transport(name), Some(signal.clone()));
        let node = Node::builder().transport(transport).listen(name);
        let node = node.join(VOTERS).start().await.unwrap();
        // The hook must run before the first dial times out.
        let builder = Ownership::builder(&node).voters(VOTERS).move_within(2 * SECOND);
        let owned = builder.start().await.unwrap();
        let options = EntityOptions::<Signalling>::with_resources(signal.clone());
        let lists = owned.entities_with("lists", options.shards(1).move_states()).await.unwrap();
        (Member { node, owned }, lists)
    };
    let (d, lists) = start("d").await;
    lists.tell(1, Order::Add(7, 0)).await.unwrap();
    assert_eq!(lists.ask(1, Order::Read).await, Ok(vec![7]));

    let (e, lists) = start("e").await;
    assert!(!d.node.linked().contains(&e.node.id()));
    let report = d.node.leave(30 * SECOND).await;
    assert_eq!(lists.ask(1, Order::Read).await, Ok(vec![7]), "{report:?}");
}

#[tokio::test(start_paused = true)]
async fn nodes_that_leave_while_a_shard_moves_lose_no_tell_that_they_have_accepted() {
    let (mut fleet, bank) = (Fleet::of("abc").await, Bank::default());
    fleet.start("defgh").await;
    let options = || bank.options().move_states();
    let wallets = held_by(fleet.member('h'), fleet.member('a'), options).await;
    let send_and_leave = async |(place, name): (usize, char)| {
        let (sender, key) = (fleet.member(name), 2 * place as u64 + 1);
        let wallets = sender.owned.find_entities::<Wallet>("wallets").await.unwrap().unwrap();
        let mut accepted = Vec::new();
        let send = async {
            for number in 0..=u64::MAX {
                accepted.extend(wallets.try_tell(key, Order::Add(number, 0)).map(|()| number));
                sleep(SECOND / 50).await;
            }
        };
        // One of the nodes closes its session just when the shard begins to move.
        let leave = async {
            sleep(SECOND / 8 * place as u32).await;
            sender.leave().await;
        };
        tokio::select! {
            () = send => {}
            () = leave => {}
        }
        (key, accepted)
    };
    let senders = join_all("defg".char_indices().map(send_and_leave));
    for (key, accepted) in tokio::join!(senders, fleet.member('h').leave()).0 {
        assert_eq!(wallets.ask(key, Order::Read).await, Ok(accepted));
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_moves_again_only_after_its_late_entities_have_arrived_and_serves_until_then() {
    let (cluster, bank) = (Cluster::new(), Bank::default());
    let [a, _b, _c, d, e] = cluster.members(["a", "b", "c", "d", "e"]).await;
    let options = || bank.options().move_states();
    let wallets = held_by(&d, &e, options).await;
    wallets.tell(1, Order::Add(1, 8_000)).await.unwrap();
    let second_move = async {
        until(async || wallets.holders()[0].as_ref().unwrap().node == e.node.id()).await;
        let wallets = a.owned.entities_with("wallets", options()).await.unwrap();
        let others = async {
            sleep(SECOND).await;
            assert_eq!(wallets.ask_within(SECOND, 3, Order::Read).await, Ok(vec![]));
        };
        assert!(tokio::join!(e.node.leave(60 * SECOND), others).0.is_clean());
        assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![1]));
    };
    assert!(tokio::join!(d.node.leave(60 * SECOND), second_move).0.is_clean());
    assert_eq!(bank.events(1).last().unwrap(), "arrived on a");
}

#[tokio::test(start_paused = true)]
async fn a_lender_that_restarts_at_once_frees_its_shard_only_after_the_end_of_its_loan() {
    let (cluster, bank) = (Cluster::new(), Bank::default());
    let [a, _b, _c, d, e] = cluster.members(["a", "b", "c", "d", "e"]).await;
    let wallets = held_by(&d, &e, || bank.options()).await;
    wallets.tell(1, Order::Spin).await.unwrap();
    let restart = async {
        until(async || wallets.holders()[0].as_ref().unwrap().node == e.node.id()).await;
        let wallets = a.owned.entities_with("wallets", bank.options()).await.unwrap();
        e.crash().await;
        let _e = cluster.members(["e"]).await;
        let before = bank.events(1).len();
        assert_eq!(wallets.ask(1, Order::Read).await, Ok(vec![]));
        let steps = bank.events(1).len();
        assert!(steps > before + 100, "the old turn has gone on under its loan");
        sleep(SECOND).await;
        assert_eq!(bank.events(1).len(), steps, "the old turn still runs");
    };
    tokio::join!(d.node.leave(60 * SECOND), restart);
}
