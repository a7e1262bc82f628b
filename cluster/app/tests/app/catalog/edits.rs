//! Ordinary edits of a program with stored data. Each gives right results or a clear refusal, and can be rolled back.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;

use futures_util::{FutureExt, StreamExt, stream};
use serde_json::{Value, json};
use umbel::App;
use umbel::app::{AppBuilder, Register};

use self::Outcome::{Reads, Refused};
use super::shops::{self, OnlyCents, Ordered, Shop, Subscriber, WithNote, WithRebate, bill};
use super::values::{
    Aliased, Cents, Data, Debt, KeptName, OnlyDebt, OnlyOpen, Owed, PaidAt, Reordered, Settled,
    Status, Tree, Version, WithLimit, WithOption, WithRefund,
};
use super::{Site, change_in, refusal, run};
use crate::fixture::stop;

struct Edit {
    old: Program,
    new: Program,
    outcome: Outcome,
}

enum Program {
    /// A version of one state, with the value that it writes.
    State(Version, Value),
    Shop(Shop),
}

enum Outcome {
    /// The new version starts, and finds this.
    Reads(Value),
    /// The error of the start contains this text.
    Refused(&'static str),
}

#[rustfmt::skip]
fn edits() -> Vec<(&'static str, Edit)> {
    let debt = || json!({ "debt": 1000, "note": "late" });
    let tree = || json!({ "value": 1, "children": [{ "value": 2, "children": [] }] });
    let first = Shop::FIRST;
    let all = || Reads(json!([200, 200, 200]));
    vec![
        ("nothing", shop(first, all())),

        ("a kind is renamed", shop(Shop { kind: shops::client::KIND, ..first }, Refused("name = \"Customer\""))),
        ("a kind is added", shop(Shop { more: AppBuilder::durable::<shops::ticket::Ticket>, ..first }, all())),
        ("a kind is removed", Edit { new: Program::Shop(Shop::FIRST), ..state::<u8, u8>(json!(1), Reads(json!([100, 100, 100]))) }),
        ("all keep their stored names, are widened or added", shop(Shop { kind: shops::kept_names::KIND, ..first }, all())),

        ("a method is renamed", shop(Shop { kind: shops::other_method::KIND, ..first }, Refused("`message.dun` is now named `remind`, without `#[name = \"dun\"]`"))),
        ("a method with a reminder is removed", shop(Shop { kind: shops::no_method::KIND, ..first }, Refused("`message.dun` was removed"))),
        ("an argument is renamed", shop(Shop { kind: shops::other_argument::KIND, ..first }, Refused("`message.dun.fee` is now named `charge`"))),
        ("an argument is added", shop(Shop { kind: shops::more_arguments::KIND, ..first }, Refused("is new, and has no `#[default]`"))),
        ("a durable event is narrowed", shop(Shop { kind: shops::narrow_event::KIND, ..first }, Refused("`event` was `u32`, and is `u8`"))),

        ("a projection is renamed", shop(Shop { projection: Some("revenue"), ..first }, Refused("keep the name \"sales\""))),
        ("a projection is added", shop(Shop { more: |it| it.projection::<shops::first::Customer>("tops", shops::ignore), ..first }, all())),
        ("a projection is removed", shop(Shop { projection: None, ..first }, Reads(json!([200, 200, 100])))),

        ("a module is renamed", shop(Shop { module: Some("invoicing"), ..first }, Refused("keep the module's name \"billing\""))),
        ("a module is added", shop(Shop { more: |it| it.module(|| Subscriber("mailer", |it| _ = it.on_stored_event(async |_: OnlyCents, _| Ok(())))), ..first }, all())),
        ("a module is removed", shop(Shop { module: None, ..first }, Reads(json!([200, 100, 200])))),
        ("a topic is renamed", shop(Shop { subscribe: |it| _ = it.on_stored_event(|it: Ordered, by| bill(it.cents, by)), ..first }, Refused("keep the `TOPIC` \"placed\""))),
        ("an option of a stored event is renamed", shop(Shop { subscribe: |it| _ = it.on_stored_event(|it: WithRebate, by| bill(it.cents, by)), ..first }, Refused("`event.discount` is now named `rebate`"))),
        ("an option is added to a stored event", shop(Shop { subscribe: |it| _ = it.on_stored_event(|it: WithNote, by| bill(it.cents, by)), ..first }, all())),
        ("a field of a stored event is removed", shop(Shop { subscribe: |it| _ = it.on_stored_event(|it: OnlyCents, by| bill(it.cents, by)), ..first }, all())),

        ("fields are reordered", state::<Debt, Reordered>(debt(), Reads(debt()))),
        ("a field is renamed", state::<Debt, Owed>(debt(), Refused("`state.debt` is now named `owed`, without `#[serde(rename = \"debt\")]`"))),
        ("a field keeps its stored name", state::<Debt, KeptName>(debt(), Reads(debt()))),
        ("a field keeps an alias", state::<Debt, Aliased>(debt(), Reads(json!({ "owed": 1000, "note": "late" })))),
        ("a field loses its alias", state::<Aliased, Owed>(json!({ "owed": 1000, "note": "late" }), Refused("has lost the name `debt`"))),
        ("a field with a default is added", state::<OnlyDebt, Debt>(json!({ "debt": 1 }), Reads(json!({ "debt": 1, "note": "" })))),
        ("an option is added", state::<Debt, WithOption>(debt(), Reads(json!({ "debt": 1000, "note": "late", "limit": null })))),
        ("a field without a default is added", state::<Debt, WithLimit>(debt(), Refused("`state.limit` is new, and has no `#[serde(default)]`"))),
        ("a field is removed", state::<Debt, OnlyDebt>(debt(), Reads(json!({ "debt": 1000 })))),
        ("a nested field is renamed", state::<Vec<Debt>, Vec<Owed>>(json!([debt()]), Refused("is now named `owed`"))),
        ("a nested field is removed", state::<Vec<Debt>, Vec<OnlyDebt>>(json!([debt()]), Refused("note` was removed"))),

        ("a variant is renamed", state::<Status, Settled>(json!("Paid"), Refused("`state.Paid` is now named `Settled`"))),
        ("a variant is added", state::<Status, WithRefund>(json!("Paid"), Reads(json!("Paid")))),
        ("a variant is removed", state::<Status, OnlyOpen>(json!("Paid"), Refused("`state.Paid` was removed"))),
        ("a variant gains a field", state::<Status, PaidAt>(json!("Paid"), Refused("`state.Paid` was `null`"))),
        ("an enum becomes a text", state::<Status, String>(json!("Paid"), Reads(json!("Paid")))),

        ("an integer is widened", state::<u8, i64>(json!(200), Reads(json!(200)))),
        ("an integer is narrowed", state::<u64, u8>(json!(1000), Refused("was `u64`, and is `u8`"))),
        ("an integer loses its sign", state::<i64, u64>(json!(-1), Refused("was `i64`, and is `u64`"))),
        ("an integer becomes a float that rounds it", state::<u64, f32>(json!(16_777_217), Refused("was `u64`, and is `f32`"))),
        ("an integer becomes a float that holds it", state::<u8, f32>(json!(200), Reads(json!(200.0)))),
        ("an integer becomes a text", state::<u64, String>(json!(1), Refused("was `u64`, and is `string`"))),
        ("an integer is wrapped in a newtype", state::<u64, Cents>(json!(1000), Reads(json!(1000)))),
        ("an integer is wrapped in an option", state::<u64, Option<u64>>(json!(1000), Reads(json!(1000)))),
        ("an option is unwrapped", state::<Option<u64>, u64>(json!(1000), Refused("was `option<u64>`, and is `u64`"))),
        ("an integer is wrapped in a list", state::<u64, Vec<u64>>(json!(1000), Refused("raise `FORMAT`"))),
        ("the same, with a higher format", Edit { new: Program::State(Version::of::<Vec<u64>, 2>(), Value::Null), ..state::<u64, u64>(json!(1000), Reads(json!([1000]))) }),
        ("an array becomes a list", state::<[u8; 2], Vec<u64>>(json!([1, 2]), Reads(json!([1, 2])))),
        ("the keys of a map become texts", state::<BTreeMap<u8, u8>, BTreeMap<String, u64>>(json!({ "1": 2 }), Reads(json!({ "1": 2 })))),
        ("the keys of a map become numbers", state::<BTreeMap<String, u64>, BTreeMap<u8, u8>>(json!({ "a": 2 }), Refused("`state.key` was `string`"))),
        ("a recursive type is widened", state::<Tree<u8>, Tree<u64>>(tree(), Reads(tree()))),
        ("a recursive type is narrowed", state::<Tree<u64>, Tree<u8>>(tree(), Refused("`state.value` was `u64`"))),
    ]
}

fn state<Old: Data, New: Data>(value: Value, outcome: Outcome) -> Edit {
    let old = Program::State(Version::of::<Old, 1>(), value);
    Edit { old, new: Program::State(Version::of::<New, 1>(), Value::Null), outcome }
}

fn shop(new: Shop, outcome: Outcome) -> Edit {
    Edit { old: Program::Shop(Shop::FIRST), new: Program::Shop(new), outcome }
}

impl Program {
    fn on(&self, site: &Site) -> AppBuilder {
        match self {
            Self::State(version, _) => (version.add_to)(site.alone()),
            Self::Shop(shop) => shop.add_to(site.alone()),
        }
    }

    async fn fill(&self, app: &App) {
        match self {
            Self::State(version, value) => _ = (version.call)(app, Some(value.clone())).await,
            Self::Shop(_) => Shop::fill(app).await,
        }
    }

    async fn result(&self, app: &App) -> Value {
        match self {
            Self::State(version, _) => (version.call)(app, None).await,
            Self::Shop(shop) => json!(shop.buy(app).await),
        }
    }
}

impl Edit {
    async fn make(self) {
        let (Self { old, new, outcome }, site) = (self, Site::new(None));
        let app = old.on(&site).start().await.unwrap();
        old.fill(&app).await;
        stop(&app).await;
        let is_rolled_back = match outcome {
            Reads(expected) => {
                let app = new.on(&site).start().await.unwrap();
                assert_eq!(new.result(&app).await, expected);
                stop(&app).await;
                true
            }
            Refused(text) => {
                let why = refusal(new.on(&site)).await;
                assert!(why.contains(text), "{why}");
                let accepted = new.on(&site).accept_change(change_in(&why));
                assert!(accepted.check_changes().await.is_ok());
                false
            }
        };
        let app = old.on(&site).start().await.unwrap();
        let expected = match (&old, is_rolled_back) {
            (Program::State(_, value), _) => value.clone(),
            (Program::Shop(_), true) => json!([300, 300, 300]),
            (Program::Shop(_), false) => json!([200, 200, 200]),
        };
        assert_eq!(old.result(&app).await, expected);
        stop(&app).await;
        if is_rolled_back {
            run(new.on(&site)).await;
        }
    }
}

#[tokio::test]
async fn each_edit_gives_right_results_or_a_clear_refusal_and_can_be_rolled_back() {
    let outcomes = stream::iter(edits()).map(|(title, edit)| {
        AssertUnwindSafe(edit.make()).catch_unwind().map(move |it| it.is_err().then_some(title))
    });
    let failed: Vec<_> =
        outcomes.buffer_unordered(4).filter_map(std::future::ready).collect().await;
    assert_eq!(failed, [""; 0]);
}
