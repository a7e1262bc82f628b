use super::*;

fn row(node: &str, runs: bool, (dead, late_ms, surveyed_ms_ago): (u64, u64, u64)) -> DurableKind {
    DurableKind {
        paused: Vec::new(),
        name: "order".to_owned(),
        dead,
        late_ms,
        surveyed_ms_ago: Some(surveyed_ms_ago),
        turn_within_ms: if runs { 300_000 } else { 0 },
        nodes: vec![DurableNode { node: node.to_owned(), runs, ..DurableNode::default() }],
        projections: Vec::new(),
    }
}

/// Returns the titles in the status of nodes with these rows.
fn status(rows: Vec<DurableKind>) -> Vec<String> {
    let attention = rows.iter().flat_map(rules::durable::of_node).collect();
    let mut data = Data { attention, durable: rows, ..Data::default() };
    merge(&mut data.durable);
    rules::durable::merge(&mut data);
    data.attention.into_iter().map(|it| it.title).collect()
}

#[test]
fn dead_letters_are_reported_once_by_the_latest_survey() {
    let stale = || row("a", true, (10_000, 0, 4000));
    assert_eq!(
        status(vec![stale()]),
        ["The durable actors order have at least 10,000 dead letters."]
    );
    let fresh = |dead| vec![stale(), row("b", true, (dead, 0, 100))];
    assert_eq!(status(fresh(1)), ["The durable actors order have 1 dead letter."]);
    assert_eq!(status(fresh(0)), [""; 0]);
}

#[test]
fn a_merged_finding_keeps_the_number_of_unlisted_cases() {
    let note = " This node has at least 12 more such cases, not listed.";
    let kind = row("a", true, (1, 0, 0));
    let mut attention = rules::durable::of_node(&kind);
    attention[0].cause.push_str(note);
    attention[0].unlisted = Some(12);
    let mut data = Data { attention, durable: vec![kind], ..Data::default() };
    rules::durable::merge(&mut data);
    assert_eq!(data.attention[0].cause.matches(note).count(), 1);
}

#[test]
fn mail_is_late_after_the_time_that_a_node_allows_for_a_turn() {
    let both = |late_ms| vec![row("a", false, (0, late_ms, 0)), row("b", true, (0, late_ms, 0))];
    assert_eq!(status(both(329_999)), [""; 0]);
    assert_eq!(status(both(330_000)), ["Mail to the durable actors order is 5 min late."]);
}

#[test]
fn late_mail_of_a_kind_that_no_node_runs_is_explained_by_that() {
    let both = |late_ms| vec![row("a", false, (0, late_ms, 0)), row("b", false, (0, late_ms, 0))];
    assert_eq!(status(both(59_999)), [""; 0]);
    assert_eq!(
        status(both(60_000)),
        ["The durable actors order have mail, and no node runs them."]
    );
}

#[test]
fn late_mail_in_another_database_is_explained_by_that() {
    let mut kind = row("a", false, (0, 60_000, 0));
    kind.name.push_str(" (other database)");
    assert_eq!(
        status(vec![kind]),
        ["The durable actors order have mail in a database that they do not use."]
    );
}

#[test]
fn stalled_projections_are_reported_once_by_the_latest_survey() {
    let with = |node, ms_ago, late: &[u64]| {
        let projection =
            |&late_ms| Projection { name: "sales".to_owned(), late_ms, ..Projection::default() };
        DurableKind {
            projections: late.iter().map(projection).collect(),
            ..row(node, false, (0, 0, ms_ago))
        }
    };
    let fresh = |late| status(vec![with("a", 4000, &[90_000]), with("b", 100, late)]);
    assert_eq!(fresh(&[59_999]), [""; 0]);
    assert_eq!(fresh(&[0, 120_000]), ["The projection sales of order is 2 min late."]);
    assert_eq!(fresh(&[60_000, 120_000]), ["2 projections of order have stopped or are late."]);
}

#[test]
fn the_outages_of_many_nodes_are_one_finding_with_the_age_of_the_oldest() {
    let report = |n: u64| Finding {
        since: Time(100_000 - n * 1000),
        ..rules::durable::outage(&format!("n{n}"), "the disk is full", n * 1000)
    };
    let mut data = Data { attention: (1..=40).map(report).collect(), ..Data::default() };
    rules::durable::merge(&mut data);
    let [it] = &data.attention[..] else { panic!("{data:?}") };
    assert_eq!(it.title, "Durable actors have waited for their database for 40 s.");
    assert_eq!(it.cause, "n40 reports that the disk is full.");
    assert_eq!((it.nodes.len(), it.evidence.len()), (40, 12));
}

#[test]
fn a_request_goes_to_a_node_that_allows_it_and_reaches_its_database() {
    let mut kinds = ["a", "b", "c"].map(|node| row(node, true, (0, 0, 0))).to_vec();
    kinds[1].nodes[0].outage_ms = Some(1);
    merge(&mut kinds);
    let chosen = ["bc", "b", ""].map(|all| choose(&kinds[0], &|node| all.contains(node)));
    assert_eq!(chosen, ["c", "b", "a"].map(Some));
}

#[test]
fn a_change_that_names_no_letter_does_not_mean_all() {
    let verb = |letter: &str| {
        let request = Request { letter: letter.to_owned(), ..Request::change("discard", "order") };
        Request::parse(request.to_line().as_bytes()).map(|it| Remedy::of(&it).unwrap().verb())
    };
    assert_eq!(verb("all").unwrap(), "discard all its dead letters");
    assert_eq!(verb("-7").unwrap(), "discard its dead letter -7");
    for letter in ["", "All", "1.0", "9223372036854775808"] {
        assert!(verb(letter).unwrap_err().starts_with("`letter` must be"), "{letter}");
    }
}

#[test]
fn a_page_of_the_worst_texts_leaves_room_in_an_answer() {
    let text = || Arc::from("\"".repeat(1 << 20));
    let (key, reminder, error, message) = (text(), Some(text()), text(), text());
    let (id, sent, attempts, crashes) = (i64::MIN, u64::MAX, u64::MAX, u64::MAX);
    let letter = Letter { id, key, reminder, sent, due: None, attempts, crashes, error, message };
    assert!(
        20 * crate::observe::schema::json(&shown(&letter, true, LETTER_TEXT_BYTES_MAX)).len()
            < crate::observe::schema::ANSWER_BYTES_MAX / 2
    );
}
