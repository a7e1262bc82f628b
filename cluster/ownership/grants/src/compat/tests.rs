//! The stored forms of offers and withdrawals, and the rivals that labels show.

use super::*;
use crate::tests::{Cluster, name};
use crate::{CommandV2, KINDS_MAX};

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

#[test]
fn the_stored_form_of_an_offer_never_changes() {
    for (is_revocable, message) in [(false, "Pay"), (true, "$umbel/revocable/Pay")] {
        let offer = Offer { signature: signature("u64"), is_revocable };
        let stored = Signature { message: message.to_owned(), ..signature("u64") };
        assert_eq!(Signature::from(offer.clone()), stored);
        assert_eq!(Offer::from(stored), offer);
    }
}

#[test]
fn the_name_of_a_message_does_not_make_an_offer_revocable() {
    let signature = Signature { message: REVOCABLE.repeat(2), ..signature("") };
    let stored = Signature::from(Offer { signature, is_revocable: false });
    assert!(!Offer::from(stored).is_revocable);
}

#[test]
fn the_stored_forms_of_a_withdrawal_and_its_end_never_change() {
    let mut cluster = Cluster::default();
    let session = cluster.join("a", "1");
    let kind = &Kind::Entities(name("a"), 16);
    let changes = [OfferChange::Withdraw { session, kind }, OfferChange::Resume { session, kind }];
    let key =
        Key::from(name(&format!("$umbel/note/withdrawn/1/{}/eaf63dc4c8601ec8c/16", session.0)));
    assert!(key.is_note());

    let claim = Command::Claim { name: key.name.clone(), session, token: 0 };
    assert_eq!(changes.map(|it| it.command_for(&cluster.table)), [Some(claim.clone()), None]);
    cluster.apply(claim).unwrap();
    let end = Command::Ended { key, epoch: cluster.table.index(), ending: Ending::Stopped };
    assert_eq!(changes.map(|it| it.command_for(&cluster.table)), [None, Some(end.clone())]);
    cluster.apply(end).unwrap();
    assert!(!cluster.table.has_withdrawn(session, kind));
}

#[test]
fn only_format_2_refuses_a_grant_to_a_session_that_has_withdrawn() {
    let mut cluster = Cluster::default();
    let session = cluster.join("a", "1");
    let withdraw = OfferChange::Withdraw { session, kind: &Kind::Entities(name("e"), 16) };
    cluster.apply(withdraw.command_for(&cluster.table).unwrap()).unwrap();
    let key = |shard| Key { name: name("e"), shard: Some(shard) };
    assert!(cluster.apply(Command::Assign { key: key(0), session }).is_ok());
    cluster.table.apply_v2(cluster.table.index() + 1, CommandV2::Raise).unwrap();
    assert!(cluster.apply(Command::Assign { key: key(1), session }).is_err());
}
