//! The claims about images that a server refuses.

use std::convert::Infallible;

use serde_json::json;
use umbel_agents::*;
use umbel_testkit::agents::*;

use crate::mock::*;

const BAD: u64 = 0;

fn image(number: u64) -> Attachment {
    Attachment::new("image/png", number.to_string())
}

fn look(number: u64) -> Prompt {
    Prompt::new("Look.").attach(image(number))
}

fn files(numbers: &[u64]) -> Vec<String> {
    numbers.iter().map(|it| image(*it).base64().into()).collect()
}

/// Returns a kind whose tool `photo` returns the image with a number.
fn camera() -> Agent {
    Agent::new("desk").function("photo", async |Pay { cents }| {
        Ok::<_, Infallible>(ToolOutput::from("taken").attach(image(cents)))
    })
}

fn status(status: u16, message: &str) -> Reply {
    Reply::Status(status, json!({ "error": { "message": message } }))
}

fn refusals() -> [Reply; 5] {
    let event = |code| Reply::Events(vec![json!({ "error": { "code": code } })]);
    [
        status(400, "Could not process image"),
        status(404, "No endpoints found that support image input"),
        status(500, "failed to process inputs: image: unknown format"),
        event("invalid_image"),
        event("image_too_small"),
    ]
}

pub(super) async fn a_refused_image_of_a_prompt_fails_only_its_own_turn<D: Dialect>() {
    for refusal in refusals() {
        let (mock, mut place) = (Mock::<D>::start().await, Place::new().await);
        mock.refuse(&image(BAD), refusal);
        let (agents, ada) = start(place.builder(mock.client()), camera()).await;
        say(&ada, look(1)).await;
        let end = ada.ask(look(BAD)).await.unwrap().end;
        assert!(matches!(&end, End::ModelFailed(why) if why.contains("image")), "{end:?}");
        say(&ada, look(2)).await;
        say(&agents.get("desk", "bob").unwrap(), look(9)).await;
        assert_eq!(mock.seen().files, files(&[9]));
        place.restart().await;

        let (_, ada) = start(place.builder(mock.client()), camera()).await;
        say(&ada, look(3)).await;
        assert_eq!(mock.seen().files, files(&[1, 2, 3]));
    }
}

pub(super) async fn a_refused_image_of_a_result_fails_no_turn_and_hides_no_other_image<
    D: Dialect,
>() {
    for refusal in refusals() {
        let (mock, mut place) = (Mock::<D>::start().await, Place::new().await);
        let photo = |number: u64| mock.calls(&[("photo", json!({ "cents": number }))]);
        mock.refuse(&image(BAD), refusal.clone());
        let (_, ada) = start(place.builder(mock.client()), camera()).await;
        say(&ada, look(1)).await;
        photo(BAD);
        photo(2);
        has(ada.ask("Take two.").await.unwrap().warnings.concat(), "the server has refused");
        assert_eq!(mock.seen().files, files(&[1, 2]));
        say(&ada, look(3)).await;
        place.restart().await;

        let (_, ada) = start(place.builder(mock.client()), camera()).await;
        photo(5);
        say(&ada, look(4)).await;
        assert_eq!(mock.seen().files, files(&[1, 2, 3, 4, 5]));
        has(mock.seen().texts.concat(), "The files are left out");

        // The server has learned to read the image.
        mock.refuse(&image(9), refusal);
        say(&ada, "And now?").await;
        assert_eq!(mock.seen().files, files(&[1, BAD, 2, 3, 4, 5]));
    }
}

pub(super) async fn an_image_that_looks_like_an_outage_fails_only_its_own_turn<D: Dialect>() {
    let (mock, place) = (Mock::<D>::start().await, Place::new().await);
    let internal =
        |wait| Reply::Events(vec![json!({ "error": { "code": 500, "retryDelay": wait } })]);
    let (_, ada) = start(place.builder(mock.client()), camera()).await;
    say(&ada, look(1)).await;
    // A wait beyond the turn's time ends the turn at once.
    mock.refuse(&image(BAD), internal("600s"));
    assert_eq!(ada.ask(look(BAD)).await.unwrap().end.name(), "model_failed");
    mock.refuse(&image(BAD), internal("0s"));
    let _cancelled = ada.begin(look(BAD)).await.unwrap();
    ada.cancel().await.unwrap();
    say(&ada, look(2)).await;
    assert_eq!(mock.seen().files, files(&[1, 2]));
}
