//! The raise of a table, and the commands of format 2.

use crate::tests::{Cluster, name};
use crate::*;

fn signature(shape: &str) -> Signature {
    Signature { message: "Pay".to_owned(), fingerprint: 0x2a, shape: shape.to_owned() }
}

impl Cluster {
    fn apply_v2(&mut self, command: CommandV2) -> Result<Changed, Refusal> {
        self.table.apply_v2(self.table.index() + 1, command)
    }

    fn label(&mut self, session: SessionId, kind: &Kind, shape: &str) {
        self.apply(self.table.labelling(session, kind, &signature(shape)).unwrap()).unwrap();
    }
}

#[test]
fn a_raise_keeps_all_facts_and_grants_and_leaves_no_note_or_label() {
    let mut cluster = Cluster::default();
    let [a, _b] = ["a", "b"].map(|node| cluster.join(node, ""));
    cluster.settle(10.0);
    let plain = cluster.table.clone();
    let kind = Kind::Entities(name("e"), 16);
    cluster.label(a, &kind, "u64");
    cluster.apply(Command::check_databases(a)).unwrap();
    cluster.table.put_note("voter/floor", &[1, 253, 0, 0, 0, 0, 0, 0, 8, 0]).unwrap();
    for flag in ["voter/removed/b", "voter/preferred/d", "balancing-paused"] {
        cluster.table.put_note(flag, &[]).unwrap();
    }
    cluster.apply(Command::enrol_clerk()).unwrap();
    let [removed, preferred] = ["b", "d"].map(|node| [node.parse().unwrap()].into());
    let settings = Settings { is_balancing_paused: true, removed, preferred, floor: 1 << 51 };
    for format in [1, 2, 2] {
        let table = &cluster.table;
        assert_eq!((table.format(), &*table.settings()), (format, &settings));
        assert_eq!(table.rivals(&kind, &signature("u8")), [(a, signature("u64"))]);
        assert_eq!(table.rivals(&kind, &signature("u64")), []);
        assert!(table.database_checkers().map(|it| it.as_str()).eq(["a"]));
        cluster.apply_v2(CommandV2::Raise).unwrap();
    }
    assert_eq!((cluster.table.rows(), cluster.table.sessions()), (plain.rows(), plain.sessions()));
}

#[test]
fn a_declaration_that_a_raise_interrupts_cannot_pass_a_rival() {
    let mut cluster = Cluster::default();
    let [a, b] = ["a", "b"].map(|node| cluster.enrol(node, ""));
    let kind = Kind::Singleton(name("one"));
    let declare = |session, shape| CommandV2::Declare(session, kind.clone(), signature(shape));
    cluster.label(a, &kind, "u64");
    assert_eq!(cluster.apply_v2(declare(b, "u8")), Err(Refusal::Outdated));
    cluster.apply_v2(CommandV2::Raise).unwrap();
    cluster.apply_v2(declare(b, "u8")).unwrap();
    assert_eq!(
        cluster.apply(Command::Offer { session: a, kind: kind.clone() }),
        Err(Refusal::Outdated)
    );
    assert_eq!(cluster.apply_v2(declare(a, "u64")), Err(Refusal::Outdated));
    assert_eq!(cluster.table.put_note("balancing-paused", &[]), Err(Refusal::Outdated));
    cluster.apply(Command::Close { session: b }).unwrap();
    cluster.apply_v2(declare(a, "u64")).unwrap();
}

#[test]
fn facts_have_bounds_and_those_of_a_session_end_with_it() {
    let mut cluster = Cluster::default();
    cluster.apply_v2(CommandV2::Raise).unwrap();
    let empty = cluster.table.facts().cloned();
    let session = cluster.enrol("a", "");
    cluster.apply_v2(CommandV2::CheckDatabases(session)).unwrap();
    let mut declare = |number: usize, shape: &str| {
        let kind = Kind::Actor(name(&number.to_string()));
        cluster.apply_v2(CommandV2::Declare(session, kind, signature(shape)))
    };
    assert_eq!(declare(0, &"x".repeat(SHAPE_BYTES_MAX + 1)), Err(Refusal::Invalid));
    assert_eq!((0..=KINDS_MAX).position(|it| declare(it, "").is_err()), Some(KINDS_MAX));
    cluster.apply(Command::Close { session }).unwrap();
    assert_eq!(cluster.table.facts(), empty.as_ref());

    let mut remove = |number, is_removed| {
        let node = format!("n{number}").parse().unwrap();
        cluster.apply_v2(CommandV2::Set(Setting::Removed(node, is_removed)))
    };
    assert_eq!((0..=ROWS_MAX).position(|it| remove(it, true).is_err()), Some(ROWS_MAX));
    remove(0, false).unwrap();
}
