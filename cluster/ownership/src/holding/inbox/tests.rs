use umbel_cluster::MemoryNetwork;
use umbel_protocol::Identity;

use super::*;
use crate::{Entity, EntityContext, EntityOptions, Ownership};

/// The definition at commit 9655c8e. It never changes.
#[derive(Message, Serialize, Deserialize)]
#[message(remote, name = "umbel.Handoff")]
enum Released {
    Marker { key: Key, epoch: u64, from: NodeName },
    States { key: Key, epoch: u64, states: States, reply: Reply<()> },
}

#[test]
fn a_handoff_has_the_fingerprint_that_earlier_releases_expect() {
    assert_eq!(Handoff::FINGERPRINT, Released::FINGERPRINT);
}

#[derive(Message, Serialize, Deserialize)]
#[message(remote)]
struct Get(Reply<u64>);

#[derive(Default, Serialize, Deserialize)]
struct Count(u64);

impl Entity for Count {
    type Key = u64;
    type Message = Get;

    fn handle(&mut self, Get(reply): Get, _: &mut EntityContext<'_, Self>) {
        reply.send(self.0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_state_that_release_0_1_1_sends_in_the_bare_form_arrives() {
    let network = MemoryNetwork::new();
    let start = async |name: &str, seed: Option<&str>| {
        let identity = Identity::new("dev".parse().unwrap(), name.parse().unwrap());
        let node = Node::builder().transport(network.transport(identity)).listen(name);
        let owned = Ownership::start(&node.join(seed).start().await.unwrap()).await.unwrap();
        let options = EntityOptions::<Count>::new().shards(1).move_states();
        (owned.entities_with("counts", options).await.unwrap(), owned)
    };
    let (_, a) = start("a", None).await;
    let (counts, b) = start("b", Some("a")).await;
    let key = Key { name: Name::cut("counts"), shard: Some(0) };
    let (epoch, inbox) = {
        let state = b.shared.state.lock();
        let next = &state.table.sessions()[&state.session().unwrap()].enrolment;
        (state.table.holder(&key).unwrap().1.epoch, of(&a.shared.node, next).unwrap())
    };
    let states = vec![vec![7, 42]];
    inbox.ask(|reply| Handoff::States { key, epoch, states, reply }).await.unwrap();
    assert!(a.shared.node.leave(Duration::from_secs(30)).await.is_clean());
    assert_eq!(counts.ask(7, Get).await, Ok(42));
}
