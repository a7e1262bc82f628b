use std::collections::{HashMap, HashSet};
use std::fmt::Debug;
use std::net::{Ipv6Addr, SocketAddrV6};

use serde::{Deserialize, Deserializer};

use super::*;

macro_rules! states {
    ($($state:item)*) => {$(#[derive(Debug, PartialEq, Serialize, Deserialize)] $state)*};
}

states! {
    struct Linked { #[serde(rename = "@id")] id: u32, debt: u32, tags: Vec<Option<String>> }
}

fn linked() -> Linked {
    Linked { id: 7, debt: 9, tags: vec![Some("a".into()), None] }
}

fn moved<T: Serialize + DeserializeOwned>(state: &T) -> T {
    read(&write(state).unwrap()).unwrap()
}

#[test]
fn format_1_is_written_and_read() {
    let fixture = "%1 7664482383702739260 07090201016100 ";
    assert_eq!(write(&linked()).unwrap(), fixture);
    assert_eq!(read(fixture), Ok(linked()));
    for bad in [&fixture.replace("%1", "%2"), "%1 ", "%1 1 0x ", "%1 1 07 "] {
        read::<Linked>(bad).unwrap_err();
    }
}

#[test]
fn a_state_that_names_can_carry_is_plain_ron() {
    let set: HashSet<u8> = (0..50).collect();
    let map: HashMap<u8, u8> = (0..50).zip(1..).collect();
    let address = SocketAddrV6::new(Ipv6Addr::LOCALHOST, 1, 0, 2);
    let state = (set, map, -f32::NAN, Some(None::<u8>), address);
    assert_eq!(write(&state).ok(), ron::to_string(&state).ok());
}

#[test]
fn a_state_that_the_form_by_order_cannot_carry_travels_by_name() {
    states! {
        struct Flat { #[serde(flatten)] rest: HashMap<String, u8> }
        struct Cached { count: u8, #[serde(skip_deserializing)] cache: u8 }
    }
    let flat = Flat { rest: [("a b".into(), 1)].into() };
    assert_eq!(moved(&flat), flat);
    assert_eq!(moved(&Cached { count: 1, cache: 2 }), Cached { count: 1, cache: 0 });
}

#[test]
fn fields_that_are_written_under_each_others_names_keep_their_values() {
    states! {
        struct Crossed {
            #[serde(rename(serialize = "b"))] a: u8,
            #[serde(rename(serialize = "a"))] b: u8,
        }
    }
    assert_eq!(moved(&Crossed { a: 1, b: 2 }), Crossed { a: 1, b: 2 });
}

#[test]
fn a_state_that_each_reading_changes_travels_by_order_only_if_its_names_need_that() {
    fn older<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
        u8::deserialize(from).map(|age| age + 1)
    }
    states! {
        struct Age(#[serde(deserialize_with = "older")] u8);
        struct Paid { #[serde(default, rename(serialize = "sum"))] cents: u8 }
    }
    assert_eq!(write(&Age(1)).unwrap(), "(1)");
    assert_eq!(moved(&(Age(1), Paid { cents: 7 })), (Age(2), Paid { cents: 7 }));
}

#[test]
fn a_state_by_order_is_refused_if_its_fields_have_changed_places() {
    states! {
        struct Swapped { debt: u32, #[serde(rename = "@id")] id: u32, tags: Vec<Option<String>> }
        struct Wider { #[serde(rename = "@id")] id: u64, debt: u64, tags: Vec<Option<String>> }
    }
    let state = write(&linked()).unwrap();
    assert_eq!(read::<Swapped>(&state).unwrap_err(), OTHER_LAYOUT);
    assert_eq!(read(&state), Ok(Wider { id: 7, debt: 9, tags: linked().tags }));
}

#[test]
fn a_new_version_reads_a_name_that_the_old_one_only_wrote() {
    states! {
        struct Old { #[serde(rename(serialize = "sum"))] cents: u8 }
        struct New { points: Option<u8>, sum: u8 }
    }
    assert_eq!(read(&write(&Old { cents: 7 }).unwrap()), Ok(New { points: None, sum: 7 }));
}

#[test]
fn a_state_whose_names_are_only_written_moves_with_all_its_fields() {
    states! {
        #[serde(rename_all(serialize = "kebab-case"))]
        enum Order { InProgress { #[serde(rename(serialize = "sum"))] cents: Option<u8> } }
        #[serde(rename_all(serialize = "camelCase"))]
        struct Shop { open_orders: Option<HashMap<u8, Vec<Order>>> }
    }
    let orders = (0..20).map(|it| (it, vec![Order::InProgress { cents: Some(it) }]));
    let shop = Shop { open_orders: Some(orders.collect()) };
    assert_eq!(moved(&shop), shop);
    assert_eq!(read(&ron::to_string(&shop).unwrap()), Ok(shop));
}

#[test]
fn a_new_field_does_not_get_the_value_of_a_dropped_one() {
    states! {
        struct New { points: Option<u8> }
    }
    assert_eq!(read("(debt:Some(7))"), Ok(New { points: None }));
}

#[test]
fn a_field_that_is_only_read_does_not_get_the_value_of_one_that_is_only_written() {
    states! {
        struct Cart {
            #[serde(default = "ten", skip_serializing)] discount: u32,
            #[serde(skip_deserializing)] total: u32,
        }
    }
    fn ten() -> u32 {
        10
    }
    for total in [0, 900] {
        assert_eq!(moved(&Cart { discount: 10, total }), Cart { discount: 10, total: 0 });
    }
}

#[test]
fn a_state_that_ron_misreads_survives_a_new_field_and_a_rollback() {
    states! {
        struct Cents(u64);
        #[serde(tag = "type")] enum Payment { Card { sum: Cents } }
        #[serde(untagged)] enum Price { One(Cents), Many(Vec<u64>) }
        struct Old<T> { value: T }
        struct New<T> { #[serde(default)] coupons: Vec<u8>, value: T }
    }
    fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: fn() -> T) {
        let (old, new) = (Old { value: value() }, |coupons| New { coupons, value: value() });
        assert_eq!(read(&write(&old).unwrap()), Ok(new(vec![])));
        assert_eq!(read(&write(&new(vec![1])).unwrap()), Ok(old));
    }
    check(|| Payment::Card { sum: Cents(5) });
    check(|| Price::One(Cents(5)));
}

#[test]
fn a_state_that_both_forms_would_damage_moves_with_its_other_parts() {
    states! {
        #[serde(untagged)] enum Seat { Any { row: u8 }, Fixed { row: u8, number: u8 } }
    }
    let seat = || Seat::Fixed { row: 1, number: 2 };
    assert_eq!(moved(&(7_u8, seat())), (7, Seat::Any { row: 1 }));
    // RON cannot write this one.
    assert_eq!(moved(&(linked(), seat())), (linked(), Seat::Any { row: 1 }));
}

#[test]
fn a_new_version_may_reorder_fields_whose_names_are_only_written() {
    states! {
        #[serde(rename_all(serialize = "camelCase"))] struct Old { paid_cents: u8, due_cents: u8 }
        #[serde(rename_all(serialize = "camelCase"))] struct New { due_cents: u8, paid_cents: u8 }
    }
    let state = write(&Old { paid_cents: 1, due_cents: 2 }).unwrap();
    assert_eq!(read(&state), Ok(New { due_cents: 2, paid_cents: 1 }));
}
