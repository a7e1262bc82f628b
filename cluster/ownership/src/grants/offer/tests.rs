//! The stored forms of withdrawals.

use super::*;
use crate::grants::tests::{Cluster, name};

#[test]
fn the_stored_forms_of_a_withdrawal_and_its_end_never_change() {
    let mut cluster = Cluster::default();
    let session = cluster.join("a", "1");
    let kind = &Kind::Entities(name("a"), 16);
    let changes = [OfferChange::Withdraw { session, kind }, OfferChange::Resume { session, kind }];
    let key =
        Key::from(name(&format!("$umbel/note/withdrawn/1/{}/eaf63dc4c8601ec8c/16", session.0)));
    assert!(key.is_reserved());

    let claim = Command::Claim { name: key.name.clone(), session, token: 0 };
    assert_eq!(changes.map(|it| it.command_for(&cluster.table)), [Some(claim.clone()), None]);
    cluster.apply(claim).unwrap();
    let end = Command::Ended { key, epoch: cluster.table.index(), ending: Ending::Stopped };
    assert_eq!(changes.map(|it| it.command_for(&cluster.table)), [None, Some(end.clone())]);
    cluster.apply(end).unwrap();
    assert!(!cluster.table.has_withdrawn(session, kind));
}
