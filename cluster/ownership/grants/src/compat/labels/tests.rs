//! The labels of sessions, and the rivals that they show.

use super::*;
use crate::KINDS_MAX;
use crate::tests::{Cluster, name};

fn signature(shape: &str) -> Signature {
    Signature { message: "Pay".to_owned(), fingerprint: 0x2a, shape: shape.to_owned() }
}

#[test]
fn the_format_of_a_label_never_changes() {
    let label = signature("u64 string").label(&Kind::Entities(name("a"), 16));
    assert_eq!(label.name().as_str(), "$umbel/type/1/eaf63dc4c8601ec8c/0000002a/u64 string/Pay");
}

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

/// Runs the three steps of three declarations in every order. Two of the nodes have the same types.
#[test]
fn in_no_order_of_their_steps_do_nodes_with_different_types_both_offer_a_kind() {
    let (kind, types) = (Kind::Singleton(name("one")), ["u64", "u64", "i64"].map(signature));
    let mut empty = Cluster::default();
    let sessions = ["a", "b", "c"].map(|node| empty.join(node, ""));
    let (mut states, mut outcomes) =
        (vec![(empty.table, [0; 3])], std::collections::BTreeSet::new());
    while let Some((table, steps)) = states.pop() {
        if steps == [3; 3] {
            outcomes.insert(sessions.map(|id| table.sessions()[&id].kinds.contains(&kind)));
        }
        for node in (0..3).filter(|node| steps[*node] < 3) {
            let (mut table, mut steps, session) = (table.clone(), steps, sessions[node]);
            steps[node] += 1;
            let command = match steps[node] {
                1 => table.labelling(session, &kind, &types[node]),
                2 if table.rivals(&kind, &types[node]).is_empty() => None,
                2 => {
                    steps[node] = 3;
                    None
                }
                _ => Some(Command::Offer { session, kind: kind.clone() }),
            };
            command.map(|it| table.apply(table.index() + 1, it).unwrap());
            states.push((table, steps));
        }
    }
    assert!(outcomes.iter().all(|[a, b, c]| !(*c && (*a || *b))), "{outcomes:?}");
    assert!(outcomes.contains(&[true, true, false]) && outcomes.contains(&[false, false, true]));
}

#[test]
fn labels_take_at_most_an_eighth_of_the_kinds_of_a_session() {
    let mut cluster = Cluster::default();
    let session = cluster.join("a", "");
    for number in 0.. {
        let kind = Kind::Actor(name(&number.to_string()));
        cluster.table.labelling(session, &kind, &signature("")).map(|it| cluster.apply(it));
        if cluster.apply(Command::Offer { session, kind }).is_err() {
            break;
        }
    }
    let labels = cluster.table.sessions()[&session].kinds.iter().filter(|it| it.is_label()).count();
    assert!((100..=KINDS_MAX / 8).contains(&labels), "{labels}");
}
