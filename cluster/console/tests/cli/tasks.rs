//! The finding on a background task that is retried, on a paused clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::sleep;
use umbel::modules::{Failure, Module, Registration, RuntimeOptions};
use umbel::{Backoff, System};
use umbel_cluster::observe::schema::{Answer, Finding, Request, Severity};
use umbel_cluster::protocol::Identity;
use umbel_cluster::{MemoryNetwork, Node, Observe};
use umbel_testkit::clock::Paused;
use umbel_testkit::modules::BareRuntime;

const SECOND: Duration = Duration::from_secs(1);

/// A module with two tasks, which fail until the flag is set.
#[derive(Clone, Default)]
struct Partner(Arc<AtomicBool>);

impl Module for Partner {
    fn name(&self) -> &str {
        "partner"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        for name in ["rates", "stock"] {
            let is_up = self.0.clone();
            module.task(name, move |context| {
                let is_up = is_up.load(Ordering::SeqCst);
                async move {
                    if !is_up {
                        return Err(Failure::new("connection\nrefused"));
                    }
                    context.retiring().await;
                    Ok(())
                }
            });
        }
        Ok(())
    }
}

async fn findings_after(node: &Node, seconds: u32) -> Vec<Finding> {
    sleep(seconds * SECOND).await;
    let answer = node.observer().unwrap().ask(&Request::get("status").to_line()).await;
    Answer::parse(&answer).unwrap().data.attention
}

#[tokio::test(start_paused = true)]
async fn each_failing_task_is_in_the_status_until_it_has_run_for_a_minute() {
    let system = System::builder("a").clock(Paused::new()).start();
    let identity = Identity::new("shop".parse().unwrap(), "a".parse().unwrap());
    let node = Node::builder().system(system).transport(MemoryNetwork::new().transport(identity));
    let node = node.listen("a").observe(Observe::new().without_socket()).start().await.unwrap();
    let partner = Partner::default();
    let module = partner.clone();
    let runtime = BareRuntime::new("shop").system(node.system()).module(move || module.clone());
    let module_backoff = Backoff::constant(100 * SECOND);
    let runtime = runtime.options(RuntimeOptions { module_backoff, ..RuntimeOptions::default() });
    let _runtime = runtime.start().await.unwrap();

    let mut findings = findings_after(&node, 250).await;
    findings.sort_by(|one, other| one.subject.cmp(&other.subject));
    let subjects = Vec::from_iter(findings.iter().map(|it| it.subject.as_str()));
    assert_eq!(subjects, ["partner/rates", "partner/stock"]);
    let rates = &findings[0];
    assert_eq!((rates.rule.as_str(), rates.severity), ("failing_task", Severity::Warning));
    assert_eq!(rates.title, "The task rates of partner on a has failed 3 times in a row.");
    assert_eq!(rates.evidence, [r"Its last error: connection\nrefused"]);

    partner.0.store(true, Ordering::SeqCst);
    assert_eq!(findings_after(&node, 100).await.len(), 2);
    assert_eq!(findings_after(&node, 20).await.len(), 0);
}
