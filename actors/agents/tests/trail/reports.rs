//! Reports for auditors.

use umbel::agents::Prompt;
use umbel_agents::trail::{Query, Report};
use umbel_testkit::agents::*;

use crate::tampering::written;

#[tokio::test]
async fn reports_show_an_approval_by_the_requester_and_a_read_of_health_data() {
    let place = Place::new().await;
    let (agents, ada) = start(place.builder(obedient()), desk().label("pay", "health")).await;
    for approver in ["eve", "bob"] {
        let mut turn = ada.begin(Prompt::new(r#"pay {"cents": 4000}"#).by("eve")).await.unwrap();
        approval(&mut turn).await.grant(approver).await.unwrap();
        turn.outcome().await.unwrap();
    }
    ada.forget().await.unwrap();
    agents.trail().anchor().await.unwrap();
    let run = async |name| {
        Report::named(name)
            .unwrap()
            .run(&agents.trail().reader(), &Query::default())
            .await
            .unwrap()
            .to_string()
    };
    has(run("sox").await, "Approvals by the requester: 1\n\n* `desk pay eve`: 1");
    has(run("hipaa").await, "Reads of health data: 2");
    has(run("gdpr").await, "Forgotten agents: 1");
    assert_eq!(run("sox").await, run("sox").await);
    has(Report::from_toml("title = 'x'\nchecks.a.acton = 'call'").unwrap_err(), "acton");
}

#[tokio::test]
async fn a_report_says_that_its_records_have_no_anchor() {
    let (place, reader, ..) = written(4).await;
    std::fs::remove_dir_all(place.path("anchors")).unwrap();
    has(
        Report::named("sox").unwrap().run(&reader, &Query::default()).await.unwrap(),
        "not anchored",
    );
}
