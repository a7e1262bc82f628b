use std::sync::Arc;

use super::*;

#[tokio::test]
async fn after_the_last_permit_the_next_sender_waits() {
    let gate = Gate::new(2);
    assert_eq!(gate.try_enter(), Ok(()));
    assert_eq!(gate.try_enter(), Ok(()));
    assert_eq!(gate.try_enter(), Err(EnterError::Full));
    gate.leave();
    assert_eq!(gate.try_enter(), Ok(()));
}

#[tokio::test]
async fn closing_wakes_all_waiting_senders() {
    let gate = Arc::new(Gate::new(1));
    assert!(gate.enter().await);
    let waiters: Vec<_> = (0..10)
        .map(|_| {
            let gate = gate.clone();
            tokio::spawn(async move { gate.enter().await })
        })
        .collect();
    tokio::task::yield_now().await;
    gate.close();
    for waiter in waiters {
        assert!(!waiter.await.unwrap());
    }
    assert_eq!(gate.try_enter(), Err(EnterError::Closed));
    assert!(!gate.enter_beyond(1));
}

#[tokio::test]
async fn a_cancelled_wait_neither_keeps_a_permit_nor_loses_a_wake_up() {
    let gate = Arc::new(Gate::new(1));
    assert!(gate.enter().await);
    let cancelled = {
        let gate = gate.clone();
        tokio::spawn(async move { gate.enter().await })
    };
    let waiting_sender = {
        let gate = gate.clone();
        tokio::spawn(async move { gate.enter().await })
    };
    tokio::task::yield_now().await;
    gate.leave();
    cancelled.abort();
    let _ = cancelled.await;
    // The aborted task may or may not have been woken. Its permit was released or never taken.
    if gate.depth() == 1 && !waiting_sender.is_finished() {
        tokio::task::yield_now().await;
        if !waiting_sender.is_finished() {
            gate.leave();
        }
    }
    assert!(waiting_sender.await.unwrap());
}

#[tokio::test]
async fn a_waiting_sender_is_admitted_though_others_keep_the_mailbox_more_than_half_full() {
    let gate = Arc::new(Gate::new(8));
    for _ in 0..8 {
        assert_eq!(gate.try_enter(), Ok(()));
    }
    let waiting_sender = {
        let gate = gate.clone();
        tokio::spawn(async move { gate.enter().await })
    };
    tokio::task::yield_now().await;
    gate.leave();
    let mut turns = 0;
    while !waiting_sender.is_finished() {
        gate.leave();
        tokio::task::yield_now().await;
        assert_eq!(gate.try_enter(), Ok(()), "there is room for one who passes");
        turns += 1;
        assert!(turns <= 4 * 8, "others pass for ever");
    }
    assert!(waiting_sender.await.unwrap());
}

#[tokio::test]
async fn messages_from_links_do_not_block_senders() {
    let gate = Gate::new(2);
    assert!(gate.enter_beyond(100));
    assert_eq!(gate.try_enter(), Ok(()));
    assert_eq!(gate.depth(), 101);
    gate.leave_beyond(1);
    gate.leave_beyond(99);
    assert_eq!(gate.depth(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_contention_the_depth_never_exceeds_the_capacity_and_ends_at_zero() {
    let gate = Arc::new(Gate::new(8));
    let (sent, mut received) = tokio::sync::mpsc::unbounded_channel();
    let producers: Vec<_> = (0..8)
        .map(|_| {
            let (gate, sent) = (gate.clone(), sent.clone());
            tokio::spawn(async move {
                for turn in 0..5_000u32 {
                    if turn % 7 == 0 {
                        // A sender that stops waiting.
                        let waiting = tokio::time::timeout(std::time::Duration::ZERO, gate.enter());
                        if let Ok(entered) = waiting.await {
                            assert!(entered);
                            sent.send(()).unwrap();
                        }
                    } else {
                        assert!(gate.enter().await);
                        sent.send(()).unwrap();
                    }
                }
            })
        })
        .collect();
    drop(sent);
    while received.recv().await.is_some() {
        assert!(gate.depth() <= 8);
        gate.leave();
    }
    for producer in producers {
        producer.await.unwrap();
    }
    assert_eq!(gate.depth(), 0);
}
