use proptest::prelude::*;

use super::*;

fn accounts() -> Accounts {
    Accounts::new(Arc::new(Inbound::new(Weak::new())))
}

/// Receives a message of this size for an actor.
fn receive(accounts: &mut Accounts, actor: u64, bytes: u32) -> Charge {
    accounts.receive(bytes.into());
    accounts.charge(actor, bytes)
}

/// Returns the credit that the peer has left.
fn granted_ahead(inbound: &Inbound, received: u64) -> u64 {
    (inbound.released() + WINDOW_BYTES).saturating_sub(received)
}

proptest! {
    /// Checks that no sequence of received and released messages grants credit twice or loses it.
    #[test]
    fn credit_is_conserved(
        steps in prop::collection::vec((any::<bool>(), 0..6_u64, 1..800_000_u32, any::<prop::sample::Index>()), 0..300),
    ) {
        let mut accounts = accounts();
        let inbound = accounts.inbound.clone();
        let (mut charges, mut received, mut held) = (Vec::new(), 0_u64, 0_u64);
        for (receives, actor, bytes, which) in steps {
            let room = granted_ahead(&inbound, received);
            if receives && room > 0 {
                // A peer may exceed its credit by at most one message.
                received += u64::from(bytes);
                held += u64::from(bytes);
                charges.push((receive(&mut accounts, actor, bytes), bytes));
            } else if !charges.is_empty() {
                let (charge, bytes) = charges.swap_remove(which.index(charges.len()));
                held -= u64::from(bytes);
                drop(charge);
            }
            let lent = inbound.lent.load(Ordering::Relaxed);
            prop_assert!(lent <= LENT_BYTES_MAX);
            prop_assert_eq!(inbound.released(), received - held + lent);
            prop_assert!(held <= WINDOW_BYTES + LENT_BYTES_MAX + 800_000);
        }
        charges.clear();
        prop_assert_eq!(inbound.released(), received);
        prop_assert_eq!(inbound.lent.load(Ordering::Relaxed), 0);
        for account in accounts.by_actor.values() {
            let held = account.held.lock();
            prop_assert!(held.paused_until.is_none() && held.bytes == 0 && held.lent == 0);
        }
    }
}

proptest! {
    /// Checks that an actor that stops taking messages at any point leaves credit for others.
    #[test]
    fn an_actor_that_rarely_takes_messages_does_not_exhaust_the_window(
        steps in prop::collection::vec((1..1_000_000_u32, 0..4_usize), 0..300),
    ) {
        let mut accounts = accounts();
        let inbound = accounts.inbound.clone();
        let mut held = std::collections::VecDeque::new();
        for (bytes, takes) in steps {
            held.push_back(receive(&mut accounts, 1, bytes));
            held.drain(..takes.min(held.len()));
            let is_lent_out = inbound.lent.load(Ordering::Relaxed) == LENT_BYTES_MAX;
            prop_assert!(accounts.received() < inbound.granted() || is_lent_out);
            if is_lent_out {
                break;
            }
        }
    }
}

#[test]
fn a_stalled_mailbox_does_not_exhaust_the_window() {
    const BYTES: u32 = WINDOW_BYTES as u32 / 64;
    let mut accounts = accounts();
    let inbound = accounts.inbound.clone();
    let stalled: Vec<_> = (0..64).map(|_| receive(&mut accounts, 1, BYTES)).collect();
    assert_eq!(inbound.released(), WINDOW_BYTES, "everything in the mailbox is lent");
    assert!(inbound.granted() > 2 * WINDOW_BYTES - WINDOW_BYTES / 4);
    let busy: Vec<_> = (0..16).map(|_| receive(&mut accounts, 2, BYTES)).collect();
    drop(busy);
    let released = WINDOW_BYTES + 16 * u64::from(BYTES);
    assert_eq!(inbound.released(), released);
    drop(stalled);
    assert_eq!(inbound.released(), released, "repaid credit is not granted again");
}

#[test]
fn several_stalled_mailboxes_do_not_exhaust_the_window() {
    const BYTES: u32 = WINDOW_BYTES as u32 / 64;
    let mut accounts = accounts();
    let inbound = accounts.inbound.clone();
    let mut stalled = Vec::new();
    for turn in 0..3 * 64 {
        assert!(inbound.granted() > accounts.received(), "after {turn}");
        stalled.push(receive(&mut accounts, turn % 3, BYTES));
    }
    drop(stalled);
    assert_eq!(inbound.released(), 3 * WINDOW_BYTES);
}

#[test]
fn when_the_window_is_short_the_actor_that_holds_most_is_paused() {
    let mut accounts = accounts();
    let inbound = accounts.inbound.clone();
    let mut stalled = vec![receive(&mut accounts, 1, (SHORT_BYTES - 1) as u32)];
    for turn in 0..64 {
        assert!(inbound.granted() > accounts.received(), "after {turn}");
        stalled.push(receive(&mut accounts, 2 + turn % 2, (SHARE_BYTES / 32) as u32 - 1));
    }
    // A publication goes to no mailbox but also uses the window.
    let mut accounts = self::accounts();
    let inbound = accounts.inbound.clone();
    let _stalled = receive(&mut accounts, 1, (SHORT_BYTES - 1) as u32);
    accounts.receive(WINDOW_BYTES - SHORT_BYTES);
    accounts.make_room();
    assert!(inbound.granted() > accounts.received());
}

#[test]
fn a_slow_actor_holds_at_most_one_window() {
    const BYTES: u32 = WINDOW_BYTES as u32 / 256;
    let mut accounts = accounts();
    let inbound = accounts.inbound.clone();
    let mut held = std::collections::VecDeque::new();
    let is_paused =
        |accounts: &Accounts| accounts.by_actor.get(&1).is_some_and(|it| it.unpaused_bytes() == 0);
    for _ in 0..100 {
        // An eighth of the window is in transit when the actor is paused.
        let mut under_way = 32;
        while under_way > 0 && inbound.granted() > accounts.received() {
            held.push_back(receive(&mut accounts, 1, BYTES));
            under_way -= i32::from(is_paused(&accounts));
        }
        assert!(held.len() <= 256, "{} of 256", held.len());
        while is_paused(&accounts) && held.pop_front().is_some() {}
    }
}

#[test]
fn messages_for_a_paused_actor_do_not_pause_another_one() {
    let mut accounts = accounts();
    let _much = receive(&mut accounts, 1, SHORT_BYTES as u32 + 1);
    assert_eq!(accounts.by_actor[&1].unpaused_bytes(), 0);
    let _some = receive(&mut accounts, 2, SHARE_BYTES as u32 + 1);
    let _more = receive(&mut accounts, 1, 1);
    assert_eq!(accounts.by_actor[&2].unpaused_bytes(), SHARE_BYTES + 1);
}

#[test]
fn large_accounts_are_removed_after_they_were_released() {
    let mut accounts = accounts();
    for actor in 0..1000 {
        drop(receive(&mut accounts, actor, SHARE_BYTES as u32 + 1));
    }
    assert_eq!(accounts.large.len(), 1);
}

#[test]
fn a_peer_with_much_credit_left_is_not_paused() {
    let mut accounts = accounts();
    let inbound = accounts.inbound.clone();
    let held: Vec<_> = (0..SHORT_BYTES / 4096).map(|_| receive(&mut accounts, 1, 4096)).collect();
    assert_eq!(inbound.released(), 0, "no credit is lent");
    drop(held);
}

#[test]
fn credit_is_conserved_across_threads() {
    let mut accounts = accounts();
    let inbound = accounts.inbound.clone();
    let (sender, receiver) = std::sync::mpsc::channel::<Charge>();
    let receiver = Arc::new(Mutex::new(receiver));
    let droppers: Vec<_> = (0..3)
        .map(|_| {
            let receiver = receiver.clone();
            std::thread::spawn(move || {
                loop {
                    let Ok(charge) = receiver.lock().recv() else { break };
                    drop(charge);
                }
            })
        })
        .collect();
    let mut received = 0;
    for turn in 0..30_000_u64 {
        let bytes = 1 + (turn * 7919 % 60_000) as u32;
        received += u64::from(bytes);
        sender.send(receive(&mut accounts, turn % 5 / 2, bytes)).unwrap();
    }
    drop(sender);
    for dropper in droppers {
        dropper.join().unwrap();
    }
    assert_eq!(inbound.released(), received);
    assert_eq!(inbound.lent.load(Ordering::Relaxed), 0);
}

#[test]
fn unused_accounts_are_removed() {
    let mut accounts = accounts();
    for actor in 0..10_000 {
        drop(receive(&mut accounts, actor, 1));
    }
    assert!(accounts.by_actor.len() <= 128, "{}", accounts.by_actor.len());
}

#[test]
fn waiting_for_received_bytes_returns_at_once() {
    let inbound = Inbound::new(Weak::new());
    assert!(inbound.must_wait_for(10, Waker::noop()));
    inbound.has_received(10);
    assert!(!inbound.must_wait_for(10, Waker::noop()));
    assert!(inbound.must_wait_for(11, Waker::noop()));
}
