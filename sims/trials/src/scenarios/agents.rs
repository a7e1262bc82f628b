//! The scenario `agents`: agents pay, wait for approvals, delegate, publish and loop, while their process, disk,
//! model and tools fail.

mod books;
mod brain;
mod parts;
mod server;

use std::error::Error;
use std::time::Duration;

use tokio::time::sleep;
use umbel_agents::{
    Action, Agent, Agents, Budget, Condition, FileSessions, Prompt, Rules, Verdict,
};
use umbel_cluster::{Node, StartError};
use umbel_services::ServiceManager;
use umbel_sims::__private::{Chance, TrialWorld};
use umbel_sims::{Fault, Faults, Host, Planned, World};

use self::books::Books;
use self::parts::{Store, Till};
use self::server::{Server, WINDOW_TOKENS};
use crate::mutant::{HasMutant, Mutant};

pub(crate) const NAME: &str = "agents";

/// The customers and their prompts. Each prompt is its own id.
const PROMPTS: [(&str, &str); 13] = [
    ("ada", "pay-1"),
    ("bob", "delegate"),
    ("cy", "loop"),
    ("dee", "cancel"),
    ("eli", "gifts-1"),
    ("ada", "refund"),
    ("bob", "pay-2"),
    ("ada", "gifts-2"),
    ("cy", "publish"),
    ("fay", "long-1"),
    ("fay", "long-2"),
    ("fay", "long-3"),
    ("fay", "long-4"),
];

const TOKENS_PER_CALL: u64 = 10_000;
const TOKENS: u64 = 8 * TOKENS_PER_CALL;

/// The limit of the tool `gift`. The model asks for twice as many.
const GIFTS_MAX: u16 = 3;

/// The time of a call of the model or of a tool.
const STEP: Duration = Duration::from_millis(20);
const FAULTS_MS: usize = 1_000;
const STEP_MS: u64 = 25;
const PAUSE: Duration = Duration::from_millis(150);

/// Time within which all turns must end.
const LASTS: Duration = Duration::from_secs(30);

pub(crate) fn world(seed: u64) -> World {
    let mut chance = Chance::new(seed);
    let mut fault = |round: usize| {
        let (node, ms) = (0, 1 + chance.below(80) as u64);
        let fault = match chance.below(8) {
            // On a slow disk, crashes fall between a write and its sync.
            _ if round == 0 => {
                return Planned {
                    at_ms: 0,
                    fault: Fault::DiskSlow { node, extra_ms: 1, ms: FAULTS_MS as u64 },
                };
            }
            0..2 => Fault::Kill { node, down_ms: ms },
            2..5 => Fault::PowerLoss { node, down_ms: ms },
            5 => Fault::Leave { node, down_ms: ms },
            6 => Fault::DiskFull { node, ms },
            _ => Fault::DiskFails {
                node,
                writes: chance.below(3) as u32,
                syncs: chance.below(3) as u32,
                ms,
            },
        };
        Planned { at_ms: chance.below(FAULTS_MS) as u64, fault }
    };
    let faults = Faults::Planned((0..5).map(&mut fault).collect());
    let mut world =
        World::new(seed).named(NAME).nodes(1, start).faults(faults).lasts(LASTS).finally(
            "turns-end",
            |snapshot| {
                let is_closed = snapshot.oracle::<Books>().lock().is_closed;
                is_closed.then_some(()).ok_or("an accepted turn has not ended".into())
            },
        );
    world = world.step(Duration::from_millis(STEP_MS));
    books::INVARIANTS.into_iter().fold(world, |world, name| {
        world.invariant(name, move |snapshot| snapshot.oracle::<Books>().lock().holds(name))
    })
}

async fn start(host: Host) -> Result<Node, StartError> {
    let node = host.node().start().await?;
    let services = ServiceManager::new(node.system());
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = services.system().stopped() => {}
            () = work(&host, &services) => {}
        }
    });
    Ok(node)
}

async fn open(
    host: &Host,
    services: &ServiceManager,
) -> Result<Agents, Box<dyn Error + Send + Sync>> {
    let gifts = Condition::AtMost { calls: GIFTS_MAX, per: Duration::from_secs(3600) };
    let mut rules = Rules::new()
        .allow_named(Action::Call, "*")
        .allow_named(Action::Delegate, "clerk")
        .allow_named(Action::Publish, "news")
        .allow_named(Action::Subscribe, "news")
        .allow_named(Action::Receive, "desk")
        .require(Action::Call, "gift", gifts)
        .deny_named(Action::Call, "steal");
    if host.mutant() != Some(Mutant::OpenGate) {
        rules = rules.require(Action::Call, "refund", Condition::approval(None));
    }
    let desk = Agent::new("desk")
        .tools("*")
        .delegates_to("clerk")
        .publishes("news")
        .budget(Budget { tokens: TOKENS, ..Budget::default() });
    let mut clerk = Agent::new("clerk").tools("*");
    if host.mutant() != Some(Mutant::MissesNews) {
        clerk = clerk.subscribes("news", "reader");
    }
    let store = Store(host.mutant(), FileSessions::new(host.storage()).await?);
    let builder = Agents::builder(services.system(), services)
        .storage(host.storage())
        .sessions(store)
        .policy(rules);
    Ok(builder
        .model(Server::new(host, 0))
        .model(Server::new(host, 1))
        .tools(Till::new(host))
        .agent(desk)
        .agent(clerk)
        .start()
        .await?)
}

/// Sends each prompt until it is accepted, and after that only grants approvals, cancels and publishes.
async fn work(host: &Host, services: &ServiceManager) {
    let books = host.oracle::<Books>();
    // Faults come between the world's steps. This shifts the agents against them.
    sleep(Duration::from_millis(host.seed() % STEP_MS)).await;
    let agents = loop {
        match open(host, services).await {
            Ok(agents) => break agents,
            Err(why) => host.note(why),
        }
        sleep(PAUSE).await;
    };
    loop {
        for (key, text) in PROMPTS {
            let agent = agents.get("desk", key).expect("the kind exists");
            if !books.lock().accepted.contains(text) && agent.begin(prompt(text)).await.is_ok() {
                books.lock().accepted.insert(text);
            }
        }
        for approval in agents.approvals() {
            books.lock().is_approved = true;
            let _ = agents.decide(&approval.id, Verdict::Grant("eve".into())).await;
        }
        cancel(host, &agents).await;
        let is_published = publish(host, &agents).await;
        if is_published
            && books.lock().accepted.len() == PROMPTS.len()
            && books::close(host, &agents).await.is_some()
        {
            return;
        }
        sleep(PAUSE).await;
    }
}

/// Returns a prompt with its id. Three long ones fit the window, and four do not.
fn prompt(text: &str) -> Prompt {
    let padding = if text.starts_with("long") { WINDOW_TOKENS as usize * 9 / 8 } else { 0 };
    Prompt::new(" ".repeat(padding) + text).id(text)
}

/// Cancels the prompt `cancel` when it has reached a step that the seed chooses.
async fn cancel(host: &Host, agents: &Agents) {
    let books = host.oracle::<Books>();
    let is_due = books.lock().reached.get("cancel").is_some_and(|it| *it as u64 >= host.seed() % 8);
    if is_due && !books.lock().is_cancelled {
        let agent = agents.get("desk", "dee").expect("the kind exists");
        let is_done = host.mutant() == Some(Mutant::LosesCancel) || agent.cancel().await.is_ok();
        books.lock().is_cancelled = is_done;
    }
}

/// Publishes without a turn, unless an earlier attempt has succeeded. Returns whether one has.
async fn publish(host: &Host, agents: &Agents) -> bool {
    let books = host.oracle::<Books>();
    if books.lock().published.contains("alert") {
        return true;
    }
    let agent = agents.get("desk", "gus").expect("the kind exists");
    let mut publisher = agent.publisher("news").expect("the topic exists");
    let errors = publisher.publish(prompt("alert")).await;
    errors.is_ok_and(|it| it.is_empty()) && books.lock().published.insert("alert")
}
