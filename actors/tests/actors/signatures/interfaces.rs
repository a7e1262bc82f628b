//! The verdict on versions of an interface, checked against the decoding of their calls.

use std::collections::BTreeMap;

use umbel::{Reply, System};
use umbel_actors::__private::signatures::Record;
use umbel_actors::codec::{self, Limits};

use super::review;

/// One version of `Account`.
struct Version {
    record: Record,
    /// Encoded calls that use nothing new.
    calls: Vec<Vec<u8>>,
    /// Returns the reason why a call is refused.
    refusal: fn(&[u8]) -> Option<String>,
}

macro_rules! versions {
    ($($version:ident { $($method:tt)* } $name:ident $($arguments:tt)or+;)*) => {
        async fn versions() -> BTreeMap<&'static str, Version> {
            let system = System::new("bank");
            BTreeMap::from([$({
                struct Account;

                #[umbel::actor(remote)]
                #[allow(unused_variables)]
                impl Account { $($method)* }

                let account = AccountRef::start(&system, Account).await.unwrap();
                let encode = |call| {
                    let mut bytes = Vec::new();
                    codec::encode(&call, &mut bytes, 100).map(|()| bytes).unwrap()
                };
                let version = Version {
                    record: Record::of::<Account>(),
                    calls: vec![$(encode(account.$name $arguments.message())),+],
                    refusal: |call| {
                        codec::decode::<AccountMessage>(call, Limits::default()).err().map(|why| why.to_string())
                    },
                };
                (stringify!($version), version)
            }),*])
        }
    };
}

versions! {
    first { pub fn pay(&self, cents: i64) {} } pay (0) or (10);
    renamed { #[name = "pay"] pub fn give(&self, #[name = "cents"] sum: i64) {} } give (0) or (10);
    unsigned { pub fn pay(&self, cents: u64) {} } pay (10);
    defaulted { pub fn pay(&self, #[default] cents: i64) {} } pay (0) or (10);
    optional { pub fn pay(&self, #[default] tip: u8, cents: i64) {} } pay (0, 10);
    optional_text { pub fn pay(&self, #[default] tip: String, cents: i64) {} } pay (String::new(), 10);
    required { pub fn pay(&self, cents: i64, tip: u8) {} } pay (10, 0);
    fallible { pub fn pay(&self, cents: i64) -> Result<(), String> { Ok(()) } } pay (10);
    coded { pub fn pay(&self, cents: i64) -> Result<(), u8> { Ok(()) } } pay (10);
    late { pub fn pay(&self, cents: i64, reply: Reply<()>) {} } pay (10);
    late_fallible { pub fn pay(&self, cents: i64, reply: Reply<Result<(), String>>) {} } pay (10);
    without { pub fn audit(&self) {} } audit ();
}

/// Records each version in turn, and returns the breaks of the last one. `!` accepts those of a version.
async fn breaks(history: &str) -> String {
    let versions = versions().await;
    let (mut recorded, mut breaks) = (None, Vec::new());
    for version in history.split(' ') {
        assert_eq!(breaks, [], "before {version} in {history}");
        let accepted = if version.ends_with('!') { &["Account::pay"][..] } else { &[] };
        let current = &versions[version.trim_end_matches('!')].record;
        let next = review(recorded.as_ref().unwrap_or(current), current, accepted);
        let again = review(&next.next, current, &[]);
        assert!(again.breaks.is_empty() && again.updates.is_empty(), "{version} in {history}");
        (recorded, breaks) = (Some(next.next), next.breaks);
    }
    breaks.iter().map(|(subject, why)| format!("{subject}: {why}\n")).collect()
}

#[tokio::test]
async fn if_two_changes_pass_in_turn_the_first_and_the_last_version_decode_each_others_calls() {
    let (versions, mut histories) = (versions().await, 0);
    let after = |recorded: &Record| {
        let reviews =
            versions.iter().map(|(name, it)| (name, it, review(recorded, &it.record, &[])));
        reviews.filter(|(.., review)| review.breaks.is_empty()).collect::<Vec<_>>()
    };
    for (first, old) in &versions {
        for (second, _, review) in after(&old.record) {
            for (third, new, _) in after(&review.next) {
                let refusals = [(old, new), (new, old)].into_iter().flat_map(|(caller, actor)| {
                    caller.calls.iter().filter_map(|call| (actor.refusal)(call))
                });
                for why in refusals {
                    assert!(why.contains("no such method"), "{first}, {second}, {third}: {why}");
                }
                // The record also forbids what the versions between them have hidden.
                assert!(super::review(&old.record, &new.record, &[]).breaks.is_empty());
                histories += 1;
            }
        }
    }
    assert!(histories > 100, "{histories}");
}

#[tokio::test]
async fn safe_changes_pass() {
    for history in [
        "first renamed optional",
        "first fallible first",
        "first late first",
        "fallible late_fallible",
        "first without first",
        "optional first! optional",
        "first unsigned! unsigned",
    ] {
        assert_eq!(breaks(history).await, "", "{history}");
    }
}

#[tokio::test]
async fn a_breaking_change_fails_with_advice() {
    for (history, expected) in [
        (
            "first unsigned",
            "Account::pay: argument cents has changed\nold: i64\nnew: u64\nthe versions can misread",
        ),
        ("first required", "argument tip (u8) is new and has no default"),
        ("required first", "argument tip (u8) was removed"),
        ("optional first", "argument tip (u8) was removed"),
        ("first defaulted", "has gained `#[default]`"),
        ("defaulted first", "has lost `#[default]`"),
        ("fallible coded", "error has changed\nold: string\nnew: u8"),
        ("late fallible", "it returns a result, and has returned a late-value"),
        // A release can skip the version in the middle.
        ("first fallible late_fallible", "it returns a late-result, and has returned a value"),
        ("first without unsigned", "old: i64\nnew: u64"),
        ("fallible first coded", "old: string\nnew: u8"),
        ("optional first! optional_text", "argument tip has changed\nold: u8\nnew: string"),
        ("optional first! required", "is new and has no default"),
    ] {
        let breaks = breaks(history).await;
        assert!(breaks.contains(expected), "{history}: {breaks}");
    }
}

#[test]
fn another_default_of_the_same_type_fails() {
    macro_rules! record {
        ($($variants:tt)*) => {{
            #[derive(Default, PartialEq, serde::Serialize, serde::Deserialize)]
            enum Speed { $($variants)* }

            struct Account;

            #[umbel::actor(remote)]
            impl Account {
                pub fn pay(&self, #[default] _speed: Speed) {}
            }

            Record::of::<Account>()
        }};
    }
    let old = record!(
        #[default]
        Slow,
        Fast
    );
    assert_eq!(
        review(
            &old,
            &record!(
                #[default]
                Slow,
                Fast,
                Instant
            ),
            &[]
        )
        .breaks,
        []
    );
    let breaks = review(
        &old,
        &record!(
            Slow,
            #[default]
            Fast
        ),
        &[],
    )
    .breaks;
    assert!(matches!(&breaks[..], [(_, why)] if why.contains("has another default")), "{breaks:?}");
}

#[tokio::test]
async fn another_name_of_the_interface_fails_until_it_is_accepted() {
    let old = versions().await.remove("first").unwrap().record;
    let new = Record { interface: "Wallet".into(), ..old.clone() };
    let [(subject, why)] = &review(&old, &new, &["Wallet::pay"]).breaks[..] else { panic!() };
    assert!(subject == "Wallet" && why.ends_with("`#[umbel::actor(name = \"Account\")]`"), "{why}");
    let accepted = review(&old, &new, &["Wallet"]);
    assert!(accepted.breaks.is_empty() && accepted.updates.len() == 1 && accepted.next == new);
}
