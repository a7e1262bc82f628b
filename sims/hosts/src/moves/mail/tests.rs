use super::*;
use crate::moves::recipients::Delivery;

/// Returns mail, and the status of a recipient that has run it correctly.
fn delivered() -> (Mail, Status) {
    let trace = Some(("parent".to_owned(), "state".to_owned()));
    let notes = (0..WRITTEN).map(|number| Note { number, trace: trace.clone(), postponed: None });
    let mail = Mail {
        writer: "old",
        sent: [("kept".to_owned(), notes.clone().collect())].into(),
        groups: [("kept".to_owned(), Group::Released), ("purged".to_owned(), Group::Purged)].into(),
        last_trace: 0,
    };
    let run = |note| Delivery { note, trace: trace.clone(), version: "new".into(), attempt: 1 };
    (mail, Status { has_state: true, deliveries: notes.map(run).collect(), ..Status::default() })
}

#[test]
fn mail_that_is_lost_doubled_reordered_untraced_retried_or_early_fails_the_trial() {
    let faults: [fn(&mut Vec<Delivery>); 6] = [
        |ran| ran.truncate(WRITTEN - 1),
        |ran| ran.push(ran[WRITTEN - 1].clone()),
        |ran| ran.swap(POSTPONED, POSTPONED + 1),
        |ran| ran[POSTPONED].trace = None,
        |ran| ran[POSTPONED].attempt = 2,
        |ran| ran[POSTPONED + 1].version = "old".into(),
    ];
    for fault in faults {
        let (mail, mut status) = delivered();
        assert_eq!(mail.judge("kept", &status), Ok(()));
        fault(&mut status.deliveries);
        assert!(mail.judge("kept", &status).is_err(), "{status:?}");
    }
}

#[test]
fn a_purged_state_in_the_store_or_on_its_holder_fails_the_trial() {
    let (mail, status) = delivered();
    assert_eq!(mail.judge("purged", &Status::default()), Ok(()));
    assert!(mail.judge("purged", &Status { has_state: true, ..Status::default() }).is_err());
    assert!(mail.judge("purged", &Status { has_state: false, ..status }).is_err());
}

#[test]
fn mail_waits_only_if_all_of_it_is_stored_behind_a_postponed_message() {
    let (mail, mut status) = delivered();
    assert!(!mail.waits("kept", &status));
    status.deliveries.truncate(POSTPONED);
    for (waiting, postponed, waits) in [(4, vec![7], true), (3, vec![7], false), (4, vec![], false)]
    {
        assert_eq!(mail.waits("kept", &Status { waiting, postponed, ..status.clone() }), waits);
    }
}

#[test]
fn a_cancelled_message_that_has_run_fails_the_trial() {
    let (mut mail, mut status) = delivered();
    mail.groups.insert("kept".to_owned(), Group::Cancelled);
    assert!(mail.judge("kept", &status).is_err());
    status.deliveries.remove(POSTPONED);
    assert_eq!(mail.judge("kept", &status), Ok(()));
}
