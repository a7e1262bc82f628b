//! Agents whose shards move as planned.

use umbel_agents::*;
use umbel_bridges::agents::ClusterAgents;
use umbel_cluster::MemoryNetwork;
use umbel_testkit::agents::*;

use crate::members::Member;

#[tokio::test(start_paused = true)]
async fn when_its_shard_moves_an_agent_finishes_its_running_tool_and_continues_on_the_next_node() {
    let (shared, network) = (Place::new().await, MemoryNetwork::new());
    let host = async |name: &'static str| {
        let (member, shop) = (Member::start(&network, name).await, shared.shop.clone());
        // Unlike a service, a function cannot be asked later for its outcome.
        let pay = move |Pay { cents }| {
            let shop = shop.clone();
            async move {
                shop.paid.lock().push(cents);
                drop(shop.receipts.lock().await);
                Ok::<_, String>(format!("paid {cents}"))
            }
        };
        let kind = Agent::new("desk").function("pay", pay);
        let model = Script::new().calls(Pay { cents: 1 }).then(move |request| {
            Ok(Answer::text(format!("{name}: {}", request.messages.last().unwrap().text())))
        });
        let model = model.when("hello", Script::new().says(name));
        // A paused clock waits for files, but not for the thread of a database.
        let sessions = FileSessions::new(shared.storage.clone()).await.unwrap();
        let builder = member.place.builder(model).sessions(sessions).agent(kind);
        let agents = ClusterAgents::start(&member.node, &member.ownership, builder).await;
        (member, agents.unwrap())
    };
    let _voter = Member::start(&network, "a").await;
    let (leaver, first) = host("b").await;
    let (receipts, prompt) = (shared.shop.receipts.lock().await, Prompt::new("go").id("1"));
    first.get("desk", "ada").unwrap().send(prompt.clone()).await.unwrap();
    until(async || shared.paid() == [1]).await;

    let (_next, agents) = host("c").await;
    let finish = async {
        // The other agents do not wait for the busy one.
        for key in 0..20 {
            let other = agents.get("desk", &key.to_string()).unwrap();
            until(async || other.ask("hello").await.unwrap().text == "c").await;
        }
        drop(receipts);
    };
    tokio::join!(leaver.node.leave(MINUTE), finish);
    let outcome = agents.get("desk", "ada").unwrap().ask(prompt).await.unwrap();
    assert_eq!((&*outcome.text, shared.paid()), ("c: paid 1", vec![1]));
}

#[tokio::test(start_paused = true)]
async fn a_tool_does_not_go_on_after_a_pause_that_has_outlasted_the_lease() {
    let (shared, network) = (Place::new().await, MemoryNetwork::new());
    let (member, shop) = (Member::start(&network, "a").await, shared.shop.clone());
    let pay = move |Pay { cents }| {
        let shop = shop.clone();
        async move {
            shop.paid.lock().push(cents);
            tokio::time::advance(MINUTE / 6).await;
            shop.paid.lock().push(cents);
            Ok::<_, String>("paid".to_owned())
        }
    };
    let sessions = FileSessions::new(shared.storage.clone()).await.unwrap();
    let builder = member.place.builder(Script::new().calls(Pay { cents: 1 }).says("done"));
    let builder = builder.sessions(sessions).agent(Agent::new("desk").function("pay", pay));
    let agents = ClusterAgents::start(&member.node, &member.ownership, builder).await.unwrap();
    // The pause can also end this call.
    let _ = agents.get("desk", "ada").unwrap().send(Prompt::new("go").id("1")).await;
    until(async || !shared.paid().is_empty()).await;
    tokio::time::sleep(MINUTE / 6).await;
    assert_eq!(shared.paid(), [1]);
}
