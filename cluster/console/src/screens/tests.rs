use umbel_cluster::observe::schema::{Answer, Request, Time};

use crate::screens::{html, place, terminal, views};

const ANSWER: &str = include_str!("../../../src/observe/schema/v1.json");

/// Returns each view of an answer as a page, and as the lines of a terminal of a width.
fn drawn(answer: &str, width: usize) -> Vec<(String, Vec<String>)> {
    let answer = Answer::parse(answer).unwrap();
    let draw = |kind| {
        let screen = views::screen(&Request::get(kind).named("c"), &answer);
        (
            html::page(&screen, 0),
            terminal::lines(&screen, width).iter().map(|line| line.plain(width)).collect(),
        )
    };
    Request::KINDS.into_iter().map(draw).collect()
}

#[test]
fn each_text_of_the_terminal_is_on_the_page() {
    let mut answer = Answer::parse(ANSWER).unwrap();
    for kind in Request::KINDS.into_iter().rev() {
        if kind == "cluster" {
            // In this view the terminal has the queues where the page has the map.
            answer.data.actors.clear();
        }
        let screen = views::screen(&Request::get(kind).named("c"), &answer);
        let page = html::page(&screen, 0).replace("</b>", "").to_lowercase();
        for line in terminal::lines(&screen, usize::MAX) {
            for text in line.plain(usize::MAX).to_lowercase().split("  ") {
                let text =
                    text.trim_matches(|it: char| !it.is_alphanumeric()).trim_start_matches("1. ");
                assert!(page.contains(text), "{kind}: {text}");
            }
        }
    }
}

#[test]
fn texts_and_numbers_from_a_faulty_node_harm_no_screen_of_any_width() {
    let mut answer = ANSWER.replace("410", &u64::MAX.to_string());
    for text in
        ["a", "c", "shop", "orders", "intake", "eu", "running", "It fell silent.", "Read its log."]
    {
        answer = answer.replace(&format!("\"{text}\""), r#""\"><img>\u001b[2J\n東京|`""#);
    }
    for width in [0, 1, 20, 80] {
        for (page, lines) in drawn(&answer, width) {
            assert!(!page.contains("<img") && !page.contains('\x1b'));
            assert!(lines.iter().all(|line| !line.contains(char::is_control)
                && console::measure_text_width(line) <= width));
        }
    }
}

#[test]
fn a_request_survives_its_url() {
    let mut request = Request::get("events").named("a&b=#ö/").on("n");
    (request.all, request.at, request.kinds) =
        (true, Some(Time(1234)), vec!["tree".into(), "link".into()]);
    assert_eq!(
        place::request("events", place::url(&request).split_once('?').unwrap().1),
        Ok(request)
    );
}

#[test]
fn a_list_for_a_name_does_not_open_with_a_finding_on_another() {
    let mut answer = Answer::parse(ANSWER).unwrap();
    "tree".clone_into(&mut answer.data.attention[0].view);
    let headline = |name| views::screen(&Request::get("tree").named(name), &answer).headline;
    assert_eq!(headline(""), answer.data.attention[0].title);
    assert_eq!(headline("shpo"), "No tree has the path “shpo”.");
}

#[test]
fn the_pages_have_the_back_off_the_cost_and_a_chart_for_a_kind() {
    let answer = Answer::parse(ANSWER).unwrap();
    let page = |kind| html::page(&views::screen(&Request::get(kind), &answer), 0);
    assert!(page("tree").contains("at most 100 ms, doubling to 10 s"));
    assert!(page("actors").contains("0.3 % of a core") && page("actors").contains("<polyline"));
}

#[test]
fn workers_are_named_for_their_durable_kind_and_their_sum_only_if_all_share_it() {
    let page = |names: &[&str]| {
        let mut answer = Answer::parse(ANSWER).unwrap();
        let data = &mut answer.data;
        data.actors = vec![data.actors[0].clone(); names.len()];
        for (actor, name) in data.actors.iter_mut().zip(names) {
            (actor.name, actor.kind) = (format!("durable/{name}"), "Worker<Shard>".to_owned());
        }
        (data.kinds[0].kind, data.kinds[0].actors) = ("Worker<Shard>".to_owned(), 2);
        html::page(&views::screen(&Request::get("actors"), &answer), 0)
    };
    assert_eq!(page(&["account@1", "account@2"]).matches("account (shards)").count(), 3);
    assert_eq!(page(&["account@1", "order@2"]).matches("account (shards)").count(), 1);
    assert_eq!(page(&["account@1"]).matches("account (shards)").count(), 1);
}
