//! Tests of requests and answers that their own type would read as another value.

use serde::{Deserialize, Serialize};
use serde_json::json;
use umbel_services::{
    CallContext, Executed, Failure, Handle, Method, Methods, Service, ServiceHost, ServiceOptions,
};
use umbel_testkit::cluster::Cluster;
use umbel_testkit::log::Warnings;

use crate::{found, services};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Refund {
    Whole { order: u8 },
    Partial { order: u8, cents: u8 },
}

const PARTIAL: Refund = Refund::Partial { order: 1, cents: 2 };

impl Method for Refund {
    const NAME: &'static str = "refund";
    type Answer = Self;
}

struct Desk;

impl Service for Desk {
    fn methods(methods: Methods<Self>) -> Methods<Self> {
        methods.on::<Refund>()
    }
}

impl Handle<Refund> for Desk {
    async fn handle(&self, _: Refund, _: &CallContext) -> Result<Refund, Failure> {
        Ok(PARTIAL)
    }
}

#[tokio::test]
async fn between_nodes_an_ambiguous_request_is_refused_and_such_an_answer_causes_one_warning() {
    let warnings = Warnings::record();
    let count = || warnings.text().matches("an answer changes").count();
    let cluster = Cluster::new();
    let a = cluster.node("a", None).await;
    let b = cluster.node("b", Some(&a)).await;
    let [here, there] = [&a, &b].map(|it| services(it, ServiceOptions::default()));
    let _desk = here.start(ServiceHost::new("desk", || Desk)).await.unwrap();
    found(&there, 1).await;

    assert_eq!(here.call("desk", PARTIAL).await, Ok(PARTIAL));
    let refused = there.call("desk", PARTIAL).await.unwrap_err();
    assert_eq!(refused.executed(), Executed::No);
    assert!(refused.to_string().contains("lose its field `cents`"), "{refused}");
    assert_eq!(count(), 0);

    for _ in 0..2 {
        let answer = there.service("desk").call_json("refund", json!({ "order": 1 })).await;
        assert_eq!(answer, Ok(json!({ "order": 1, "cents": 2 })));
        assert_eq!(count(), 1);
    }
}
