//! The types of kinds, and the bounds of the facts.

use crate::grants::tests::{Cluster, name, signature};
use crate::grants::*;

#[test]
fn a_shape_that_is_cut_matches_those_with_its_beginning() {
    for (one, other, matches) in [
        ("u64", "u64 u8", false),
        ("string ..", "string u8", true),
        ("string ..", "string", true),
        ("string u8 ..", "string ..", true),
        ("string ..", "u8 ..", false),
    ] {
        let (one, other) = (signature(one), signature(other));
        assert_eq!([one.matches(&other), other.matches(&one)], [matches; 2], "{one} and {other}");
    }
}

#[test]
fn a_kind_gets_other_types_only_after_the_sessions_with_the_first_ones_have_ended() {
    let mut cluster = Cluster::default();
    let [a, b, c] = ["a", "b", "c"].map(|node| cluster.enrol(node, ""));
    let kind = Kind::Singleton(name("one"));
    let declare = |session, shape| Command::Declare {
        session,
        kind: kind.clone(),
        signature: signature(shape),
    };
    cluster.apply(declare(a, "u64")).unwrap();
    cluster.apply(declare(b, "u64")).unwrap();
    for session in [a, b] {
        assert_eq!(cluster.apply(declare(c, "u8")), Err(Refusal::Outdated));
        cluster.apply(Command::Close { session }).unwrap();
    }
    cluster.apply(declare(c, "u8")).unwrap();
}

#[test]
fn facts_have_bounds_and_those_of_a_session_end_with_it() {
    let mut cluster = Cluster::default();
    let session = cluster.enrol("a", "");
    cluster.apply(Command::CheckDatabases { session }).unwrap();
    let mut declare = |number: usize, shape: &str| {
        let kind = Kind::Actor(name(&number.to_string()));
        cluster.apply(Command::Declare { session, kind, signature: signature(shape) })
    };
    assert_eq!(declare(0, &"x".repeat(SHAPE_BYTES_MAX + 1)), Err(Refusal::Invalid));
    assert_eq!((0..=KINDS_MAX).position(|it| declare(it, "").is_err()), Some(KINDS_MAX));
    cluster.apply(Command::Close { session }).unwrap();
    assert_eq!(cluster.table.facts, Grants::default().facts);

    let mut remove = |number, is_removed| {
        let node = format!("n{number}").parse().unwrap();
        cluster.apply(Command::Set(Setting::Removed(node, is_removed)))
    };
    assert_eq!((0..=ROWS_MAX).position(|it| remove(it, true).is_err()), Some(ROWS_MAX));
    remove(0, false).unwrap();
}
