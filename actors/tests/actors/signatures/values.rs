//! The verdict on each pair of types, checked against the codec. JSON stands for the meaning of a value.

use std::collections::{BTreeMap, VecDeque};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use umbel_actors::__private::signatures::Role;
use umbel_actors::codec::{self, Limits};
use umbel_actors::shapes::shape::Type;
use umbel_actors::shapes::trace;

use super::{record, review};

/// One version of a type.
struct Version {
    name: &'static str,
    of: Type,
    /// Encoded values, with their meanings.
    samples: Vec<(Vec<u8>, Value)>,
    decode: fn(&[u8]) -> Option<Value>,
}

impl Version {
    fn new<T: Serialize + DeserializeOwned>(name: &'static str, samples: Value) -> Self {
        let sample = |meaning: Value| {
            let (value, mut bytes) = (T::deserialize(&meaning).unwrap(), Vec::new());
            codec::encode(&value, &mut bytes, 1000).unwrap();
            (bytes, meaning)
        };
        Self {
            name,
            of: trace::value::<T>(),
            samples: Vec::deserialize(samples).unwrap().into_iter().map(sample).collect(),
            decode: |bytes| codec::decode::<T>(bytes, Limits::default()).ok().map(|it| json!(it)),
        }
    }

    fn reads(&self, writer: &Self) -> bool {
        writer.samples.iter().all(|(bytes, meaning)| (self.decode)(bytes).as_ref() == Some(meaning))
    }

    fn misreads(&self, writer: &Self) -> bool {
        writer
            .samples
            .iter()
            .any(|(bytes, meaning)| (self.decode)(bytes).is_some_and(|it| it != *meaning))
    }
}

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Serialize, Deserialize)] $item)* };
}

types! {
    struct Cents(i64);
    struct Seat { row: u8, number: u8 }
    struct Chair { row: u8, number: u8 }
    struct Swapped { number: u8, row: u8 }
    struct Longer { row: u8, number: u8, is_free: bool }
    struct Signed { row: u8, number: i8 }
    struct Aliased { #[serde(alias = "row")] line: u8, number: u8 }
    struct Order<T> { seats: Vec<Option<T>>, id: u8 }
    enum Pay { Cash, Card(u8) }
    enum Appended { Cash, Card(u8), Cheque { number: u8 } }
    enum Inserted { Cash, Cheque(u8), Card(u8) }
    enum Reordered { Card(u8), Cash }
    enum Replaced { Cash, Cheque(u8) }
    enum Retyped { Cash, Card(i8) }
    enum Tree<T> { Fork(Box<Tree<T>>, Box<Tree<T>>), Leaf(T) }
}

fn versions() -> Vec<Version> {
    macro_rules! versions {
        ($($($of:ty),+ => $samples:tt;)*) => {
            vec![$($(Version::new::<$of>(stringify!($of), json!($samples))),+),*]
        };
    }
    versions! {
        i64, u64, u8, Cents => [10, 0];
        String => ["ab"];
        Vec<u8>, VecDeque<u8>, Vec<i8>, (u8, u8) => [[1, 100]];
        Option<i64>, Option<u64> => [null, 10];
        BTreeMap<String, i64>, BTreeMap<String, u64> => [{"a": 10}];
        Seat, Chair, Swapped, Signed => [{"row": 1, "number": 2}];
        Longer => [{"row": 1, "number": 2, "is_free": true}];
        Order<Seat>, Order<Chair>, Order<Swapped> => [{"seats": [{"row": 1, "number": 2}], "id": 3}];
        Pay, Reordered => ["Cash", {"Card": 200}];
        Appended => ["Cash", {"Card": 200}, {"Cheque": {"number": 1}}];
        Inserted => ["Cash", {"Card": 200}, {"Cheque": 1}];
        Replaced => ["Cash", {"Cheque": 1}];
        Retyped => ["Cash", {"Card": -1}];
        Tree<i64>, Tree<Cents>, Tree<u64> => [{"Fork": [{"Leaf": 10}, {"Leaf": 3}]}];
        Tree<Pay> => [{"Fork": [{"Leaf": "Cash"}, {"Leaf": {"Card": 1}}]}];
        Tree<Appended> => [{"Leaf": {"Card": 1}}, {"Leaf": {"Cheque": {"number": 1}}}];
    }
}

fn passes(role: &Role, old: &Type, new: &Type) -> bool {
    let [old, new] = [old, new].map(|of| record(role.clone(), of.clone()));
    review(&old, &new, &[]).breaks.is_empty()
}

/// Returns the changes that pass, after checking each against the codec.
fn passing(role: &Role) -> Vec<String> {
    let (versions, mut passing) = (versions(), Vec::new());
    for (old, new) in versions.iter().flat_map(|old| versions.iter().map(move |new| (old, new))) {
        let change = format!("{} to {}", old.name, new.name);
        if !passes(role, &old.of, &new.of) {
            assert_ne!(old.name, new.name);
        } else if old.name == "(u8, u8)" && ["Seat", "Chair", "Swapped"].contains(&new.name) {
            // A tuple gains names, so only its JSON differs.
            assert_eq!(old.samples[0].0.len(), new.samples[0].0.len());
        } else if old.name != new.name {
            assert!(new.reads(old) && !old.misreads(new), "{change}");
            // An old node may refuse a new call, but it must get the answer to its own.
            assert!(old.reads(new) || *role != Role::Answer, "{change}");
            passing.push(change);
        }
    }
    passing
}

#[test]
fn a_change_passes_only_if_the_codec_misreads_no_value() {
    let equal = [
        ("i64", "Cents"),
        ("Vec<u8>", "VecDeque<u8>"),
        ("Seat", "Chair"),
        ("Order<Seat>", "Order<Chair>"),
        ("Tree<i64>", "Tree<Cents>"),
    ];
    let mut safe: Vec<_> =
        equal.iter().flat_map(|(a, b)| [format!("{a} to {b}"), format!("{b} to {a}")]).collect();
    assert_eq!(passing(&Role::Answer), safe);
    safe.splice(8..8, ["Pay to Appended", "Replaced to Inserted"].map(String::from));
    safe.push("Tree<Pay> to Tree<Appended>".to_owned());
    assert_eq!(passing(&Role::Argument("a".into())), safe);
}

#[test]
fn a_field_may_gain_names_but_must_keep_one() {
    let [tuple, seat, aliased] =
        [trace::value::<(u8, u8)>(), trace::value::<Seat>(), trace::value::<Aliased>()];
    assert!(passes(&Role::Answer, &tuple, &seat) && passes(&Role::Answer, &seat, &aliased));
    assert!(!passes(&Role::Answer, &seat, &tuple));
}

#[test]
fn a_break_in_a_nested_type_names_its_place_and_both_versions() {
    let role = Role::Argument("order".into());
    let old = record(role.clone(), trace::value::<Order<Seat>>());
    let new = record(role, trace::value::<Order<Swapped>>());
    let [(_, why)] = &review(&old, &new, &[]).breaks[..] else { panic!() };
    let expected = "argument order.seats has changed\n\
                    old: struct { row: u8, number: u8 }\n\
                    new: struct { number: u8, row: u8 }\n\
                    fields and variants are read by position";
    assert!(why.starts_with(expected), "{why}");
}
