//! States and messages that another version has written.

use std::collections::{BTreeMap, HashSet};

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::{Typed, ask, ask_on, assert_fails, assert_json, raw, stored, stored_by, turn};
use crate::bench::Bench;

const CARD: &str = r#"{"type":"Card","last":1,"mandate":"M\"}ü"}"#;

#[derive(Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Payment {
    #[default]
    Cash,
    Card {
        last: u32,
    },
    Bill {
        mail: Option<String>,
    },
    Debit {
        #[serde(alias = "mandate")]
        permit: String,
        last: u32,
    },
    #[serde(other)]
    Other,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Mixed {
    Tagged(Payment),
    Adjacent(Adjacent),
    Flat(Flat),
    Point { x: u8 },
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Card { last: u32 },
}

#[derive(Default, Serialize, Deserialize)]
struct Flat {
    id: u8,
    #[serde(flatten)]
    contact: Renamed,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Contact {
    mail: Option<String>,
    tries: u8,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Renamed {
    #[serde(alias = "mail")]
    email: Option<String>,
    #[serde(alias = "tries")]
    attempts: u8,
}

#[derive(Default, Serialize, Deserialize)]
struct Counted<T> {
    n: u8,
    #[serde(alias = "former")]
    it: T,
}

fn counted(n: u8, it: &str) -> String {
    format!(r#"{{"n":{n},"it":{it}}}"#)
}

#[tokio::test(start_paused = true)]
async fn an_unknown_field_stays_in_a_state_and_makes_a_message_undecodable() {
    for (value, path) in [
        (CARD, "mandate"),
        (r#"{"type":"Cash","till":{"big":340282366920938463463374607431768211455}}"#, "till"),
        (r#"{"type":"Bill","email":"ada"}"#, "email"),
        (r#"{"type":"Sepa","iban":"DE"}"#, "iban"),
        (r#"{"c":{"last":1,"new":0},"t":"Card"}"#, "c.new"),
        (r#"{"id":1,"email":null,"attempts":0,"new":[]}"#, "new"),
        (r#"{"x":1,"y":2}"#, "y"),
    ] {
        let count = |it: &mut Counted<Option<Mixed>>| it.n += 1;
        assert_json(turn(&counted(0, value), count).await, &counted(1, value));
        let result = ask(&counted(0, "null"), &counted(0, value), count).await;
        assert_fails(result, &format!("not handled: unknown field `it.{path}`"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_field_follows_its_value_and_is_removed_with_it() {
    type Lists = BTreeMap<u8, Vec<Payment>>;
    let state = format!(r#"{{"1":[{{"type":"Cash"}},{CARD}]}}"#);
    let moved = turn::<Lists>(&state, |it| {
        let card = it.get_mut(&1).unwrap().remove(1);
        it.insert(2, vec![Payment::Card { last: 2 }, card]);
    });
    let expected =
        format!(r#"{{"1":[{{"type":"Cash"}}],"2":[{{"type":"Card","last":2}},{CARD}]}}"#);
    assert_json(moved.await, &expected);
    assert_json(turn::<Lists>(&state, Lists::clear).await, "{}");
    let cash = turn::<Counted<Payment>>(&counted(0, CARD), |it| it.it = Payment::Cash).await;
    assert_json(cash, &counted(0, r#"{"type":"Cash"}"#));
    let renamed = format!(r#"{{"n":0,"former":{CARD}}}"#);
    assert_json(turn::<Counted<Payment>>(&renamed, |it| it.n = 1).await, &counted(1, CARD));
}

#[tokio::test(start_paused = true)]
async fn a_turn_fails_if_an_unknown_field_has_no_certain_place() {
    let change = |it: &mut Counted<Payment>| it.it = Payment::Card { last: 2 };
    assert_fails(turn(&counted(0, CARD), change).await, "`it.mandate`");
    turn(&counted(0, r#"{"type":"Card","last":1,"mandate":null}"#), change).await.unwrap();
    let twins = format!(r#"[{{"type":"Card","last":1}},{CARD}]"#);
    assert_fails(turn::<Vec<Payment>>(&twins, |it| it.truncate(1)).await, "`1.mandate`");
    assert_fails(turn::<HashSet<Payment>>(&twins, |_| ()).await, "`1.mandate`");
    assert_json(turn::<Vec<Payment>>(&twins, |_| ()).await, &twins);

    let (_system, durables) = stored(&twins).await.start().await;
    let checked = durables.actors::<Typed<Vec<Payment>>>().check().await.unwrap();
    assert_eq!((checked.unreadable, checked.partly_known), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn the_state_itself_keeps_unknown_fields_until_it_becomes_another_variant() {
    let flat = |id| format!(r#"{{"id":{id},"email":null,"attempts":0,"new":7}}"#);
    assert_json(turn::<Flat>(&flat(1), |it| it.id = 2).await, &flat(2));
    assert_json(turn(CARD, |it| *it = Payment::Cash).await, r#"{"type":"Cash"}"#);
}

#[tokio::test(start_paused = true)]
async fn each_item_of_a_set_keeps_its_own_unknown_field() {
    let cards: Vec<_> =
        (0..200).map(|it| format!(r#"{{"type":"Card","last":{it},"mandate":{it}}}"#)).collect();
    let state = format!(r#"[{},{{"type":"Debit","last":1,"mandate":"D"}}]"#, cards.join(","));
    let after = turn::<HashSet<Payment>>(&state, |it| _ = it.insert(Payment::Cash)).await.unwrap();
    assert!(cards.iter().all(|it| after.contains(it)), "{after}");
    assert!(after.contains(r#"{"type":"Debit","permit":"D","last":1}"#), "{after}");
}

#[tokio::test(start_paused = true)]
async fn fields_that_are_read_but_written_differently_are_not_unknown() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Line {
        Item {
            #[serde(alias = "amount")]
            price: f32,
            #[serde(default, skip_serializing_if = "Vec::is_empty")]
            notes: Vec<u8>,
            #[serde(default, skip_serializing, rename = "removed")]
            _removed: IgnoredAny,
            #[serde(default)]
            added: u8,
        },
    }
    let old = r#"[{"type":"Item","amount":1,"notes":[],"removed":{"a":1}}]"#;
    let change = |it: &mut Vec<Line>| {
        let Line::Item { price, .. } = &mut it[0];
        *price += 0.1;
    };
    assert_json(ask(old, old, change).await, r#"[{"type":"Item","price":1.1,"added":0}]"#);
}

#[tokio::test(start_paused = true)]
async fn fields_that_are_renamed_by_aliases_survive_a_rollback() {
    let state = r#"{"id":1,"email":"ada","attempts":0}"#;
    let both = turn::<Contact>(state, |it| it.tries = 3).await.unwrap();
    let expected = r#"{"id":1,"email":"ada","attempts":3}"#;
    assert_json(turn::<Renamed>(&both, |_| ()).await, expected);
    assert_json(turn::<Flat>(&both, |_| ()).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_field_that_two_versions_have_set_under_two_names_is_reported() {
    let both = turn::<Contact>(r#"{"attempts":5}"#, |it| it.tries += 1).await.unwrap();
    assert_fails(turn::<Renamed>(&both, |_| ()).await, "two versions have set one field");
    let nested = counted(0, &both);
    assert_fails(turn::<Counted<Renamed>>(&nested, |_| ()).await, "duplicate field");
}

#[tokio::test(start_paused = true)]
async fn a_field_that_was_removed_under_0ac809c_fails_no_turn_and_no_message() {
    let old = raw::<false>(&counted(0, CARD));
    let bench = stored_by(old.clone()).await;
    let count = |it: &mut Counted<Payment>| it.n += 1;
    assert_json(ask_on(&bench, old.clone(), count).await, &counted(1, CARD));
    let change = |it: &mut Counted<Payment>| it.it = Payment::Card { last: 2 };
    ask_on(&bench, old, change).await.unwrap();
    assert_eq!(bench.state("value", "a").unwrap(), r#"{"n":1,"it":{"type":"Card","last":2}} "#);
}

#[tokio::test(start_paused = true)]
async fn only_a_state_with_a_buffered_part_ends_with_a_space() {
    #[derive(Default, Serialize, Deserialize)]
    struct Optional {
        id: u8,
        #[serde(flatten)]
        rest: Option<Counted<u8>>,
    }
    async fn ends_with_space<T>(change: fn(&mut Vec<T>)) -> bool
    where
        T: Serialize + serde::de::DeserializeOwned + Send + 'static,
    {
        let bench = Bench::new();
        ask_on(&bench, raw::<false>("null"), change).await.unwrap();
        bench.state("value", "a").unwrap().ends_with(' ')
    }
    assert!(ends_with_space(|it| it.push(Flat::default())).await);
    assert!(ends_with_space(|it| it.push(Ok::<_, ()>((1, Some(Mixed::Point { x: 1 }))))).await);
    assert!(ends_with_space(|it| it.push(Optional::default())).await);
    assert!(!ends_with_space(|it| it.push(BTreeMap::from([(1, Contact::default())]))).await);
}
