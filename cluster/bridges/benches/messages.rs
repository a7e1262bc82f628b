//! The rate and the delay of messages between agents on two nodes, over TLS.
//!
//! ```sh
//! cargo bench -p umbel-bridges --bench messages                  # all parts
//! cargo bench -p umbel-bridges --bench messages -- plain sealed  # the named parts
//! ```
//!
//! `TEST_DIVISOR=10` divides the number of agents.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};
use umbel_actors::Overflow;
use umbel_agents::{Action, Agent, Answer, FileSessions, Rules, Script, Sealing};
use umbel_bridges::agents::ClusterAgents;
use umbel_cluster::{Authority, IssueOptions, Node};
use umbel_ownership::Ownership;
use umbel_testkit::agents::bench::{Done, Stage, run_parts, show, size};
use umbel_testkit::publications;

const TEXT_BYTES: usize = 1000;
const WITHIN: Duration = Duration::from_secs(60);

/// The node and the time of each call of a model that sends or receives.
type Calls = mpsc::Sender<(&'static str, Instant)>;

#[tokio::main]
async fn main() -> Done {
    run_parts(&["rate", "plain", "sealed"], async |part, _| match part {
        "rate" => publications::run(size(1000)).await,
        "plain" => delays(part, None).await,
        _ => delays(part, Some(Sealing::new([7; 32])?)).await,
    })
    .await
}

async fn delays(part: &str, sealing: Option<Sealing>) -> Done {
    let authority = Authority::create("bench".parse()?)?;
    let start = async |name: &str, seed: Option<String>| -> Done<Node> {
        let credentials = authority.issue(&name.parse()?, &IssueOptions::new())?;
        Ok(Node::builder()
            .credentials(credentials)
            .listen("127.0.0.1:0")
            .join(seed)
            .start()
            .await?)
    };
    let a = start("a", None).await?;
    let b = start("b", a.address()).await?;
    assert!(b.wait_for_peers(1, WITHIN).await);
    let (calls, mut called) = mpsc::channel(2);
    let ((here, _stage), (there, _other)) =
        tokio::try_join!(host(&a, "a", &sealing, &calls), host(&b, "b", &sealing, &calls))?;

    let mut listener = there.get("trader", "reader")?.listen("prices", Overflow::Wait).await?;
    let mut publisher = here.get("trader", "writer")?.publisher("prices")?;
    let (text, mut times) = ("x".repeat(TEXT_BYTES), Vec::new());
    for _ in 0..200 {
        let since = Instant::now();
        publisher.publish(text.as_str()).await?;
        assert_eq!(timeout(WITHIN, listener.next()).await?.expect("it keeps up").text, text);
        times.push(since.elapsed());
    }
    show(&format!("{part}: a publication reaches the other node"), times);

    let mut cases = BTreeMap::<_, Vec<_>>::new();
    for key in (0..size(400)).map(|it| it.to_string()) {
        for receiver in ["a new", "a running"] {
            here.get("trader", &format!("to-{key}"))?.ask(format!("send {key}")).await?;
            let (from, sent) = timeout(WITHIN, called.recv()).await?.expect("models run");
            let (to, received) = timeout(WITHIN, called.recv()).await?.expect("models run");
            let node = if from == to { "the same" } else { "the other" };
            cases.entry((receiver, node)).or_default().push(received - sent);
        }
    }
    for ((receiver, node), times) in cases {
        let count = times.len();
        show(
            &format!("{part}: from model to model, {receiver} agent on {node} node, {count} times"),
            times,
        );
    }
    tokio::join!(a.system().shutdown(Duration::ZERO), b.system().shutdown(Duration::ZERO));
    Ok(())
}

/// Hosts agents that answer the prompt `send KEY` with a message to that agent.
async fn host(
    node: &Node,
    name: &'static str,
    sealing: &Option<Sealing>,
    calls: &Calls,
) -> Done<(ClusterAgents, Stage)> {
    let (sends, receives) = (calls.clone(), calls.clone());
    let sender = Script::new().then(move |request| {
        let key = request.messages.last().expect("a prompt").text().replace("send ", "");
        sends.try_send((name, Instant::now())).expect("one message at a time");
        Ok(Answer::call("send_to_trader", json!({ "key": key, "text": "x".repeat(TEXT_BYTES) })))
    });
    let receiver = Script::new().then(move |_| {
        receives.try_send((name, Instant::now())).expect("one message at a time");
        Ok(Answer::text("read"))
    });
    let script = sender.says("sent").when("xxx", receiver);
    let stage = Stage::open(node.system()).await?;
    let ownership = Ownership::builder(node).voters(["a"]).storage(stage.storage.clone());
    let ownership = ownership.start().await?;
    let actions = [Action::Send, Action::Publish, Action::Subscribe, Action::Receive];
    let mut builder = stage
        .builder(script, Agent::new("trader").publishes("prices").sends_to("trader"))
        .policy(actions.into_iter().fold(Rules::new(), |rules, it| rules.allow_named(it, "*")))
        .sessions(FileSessions::new(stage.storage.clone()).await?);
    if let Some(sealing) = sealing {
        builder = builder.sealed(sealing.clone());
    }
    Ok((ClusterAgents::start(node, &ownership, builder).await?, stage))
}
