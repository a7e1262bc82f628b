//! Senders and an actor at the queue of a mailbox.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::iter::from_fn;
use std::rc::Rc;
use std::task::Poll;

use loom::cell::Cell;

use super::mailbox::backlog::{Backlog, Refill};
use super::threads::{Thread, block_on, check, spawn};

/// Returns the messages as Umbel's own loop takes them, until the backlog is closed and empty.
fn messages(backlog: &Backlog<u8>) -> impl Iterator<Item = u8> {
    let mut batch = VecDeque::new();
    from_fn(move || {
        block_on(poll_fn(|cx| {
            loop {
                if let Some(message) = backlog.pop_urgent().or_else(|| batch.pop_front()) {
                    return Poll::Ready(Some(message));
                }
                match backlog.refill(&mut batch, Some(cx.waker())) {
                    Refill::Filled => {}
                    Refill::Idle => return Poll::Pending,
                    Refill::Closed => return Poll::Ready(None),
                }
            }
        }))
    })
}

fn sorted(messages: impl IntoIterator<Item = u8>) -> Vec<u8> {
    let mut messages = Vec::from_iter(messages);
    messages.sort_unstable();
    messages
}

#[test]
fn each_message_wakes_the_actor_and_is_taken_once_in_the_order_of_its_sender() {
    check(3, || {
        let backlog = Rc::new(Backlog::new());
        let single = spawn(&backlog, |backlog| [1, 2].map(|message| backlog.push(message)));
        let link = spawn(&backlog, |backlog| backlog.push_all(&mut [11, 12].into()));
        let taken: (Vec<_>, Vec<_>) = messages(&backlog).take(4).partition(|it| *it < 10);
        assert_eq!(taken, (vec![1, 2], vec![11, 12]));
        assert_eq!((single.join(), link.join()), ([Ok(()); 2], ()));
        assert!(backlog.take_all().is_empty());
    });
}

#[test]
fn an_actor_that_drains_takes_exactly_the_accepted_messages() {
    check(2, || {
        let backlog = Rc::new(Backlog::new());
        let sender = spawn(&backlog, |backlog| [backlog.push(1), backlog.push_urgent(2, 1)]);
        let closer = spawn(&backlog, |backlog| backlog.close());
        let taken = Vec::from_iter(messages(&backlog));
        let refused = sender.join().into_iter().filter_map(Result::err);
        assert_eq!(sorted(refused.chain(taken)), [1, 2]);
        closer.join();
    });
}

#[test]
fn an_actor_that_stops_finds_each_accepted_message_among_the_unread_ones() {
    check(4, || {
        let (backlog, mut batch) = (Rc::new(Backlog::new()), VecDeque::new());
        let link = spawn(&backlog, |backlog| {
            let mut refused = VecDeque::from([1, 2]);
            backlog.push_all(&mut refused);
            refused.extend(backlog.push(3).err());
            refused
        });
        backlog.refill(&mut batch, None);
        backlog.close();
        backlog.give_back(batch);
        let unread = backlog.take_all();
        assert_eq!(Vec::from_iter(unread.into_iter().chain(link.join())), [1, 2, 3]);
    });
}

#[test]
fn an_urgent_message_wakes_the_actor_and_is_never_overtaken_by_a_later_one() {
    check(4, || {
        let backlog = Rc::new(Backlog::new());
        let sender = spawn(&backlog, |backlog| {
            [backlog.push_urgent(1, 2), backlog.push(2), backlog.push_urgent(3, 2)]
        });
        let taken = Vec::from_iter(messages(&backlog).take(3));
        assert_eq!(sender.join(), [Ok(()); 3]);
        assert_eq!(Vec::from_iter(taken.iter().filter(|it| **it < 3)), [&1, &2]);
        assert_eq!(sorted(taken), [1, 2, 3]);
    });
}

#[test]
fn an_urgent_message_that_arrives_while_another_is_taken_goes_before_the_batch() {
    check(4, || {
        let backlog = Rc::new(Backlog::new());
        assert_eq!(backlog.push_urgent(1, 2), Ok(()));
        let sender = spawn(&backlog, |backlog| backlog.push_urgent(2, 2));
        assert_eq!(backlog.pop_urgent(), Some(1));
        assert_eq!(sender.join(), Ok(()));
        assert_eq!([backlog.pop_urgent(), backlog.pop_urgent()], [Some(2), None]);
    });
}

#[test]
fn urgent_messages_keep_their_order() {
    check(4, || {
        let backlog = Rc::new(Backlog::new());
        let sender = spawn(&backlog, |backlog| [1, 2].map(|it| backlog.push_urgent(it, 2)));
        assert_eq!(Vec::from_iter(messages(&backlog).take(2)), [1, 2]);
        assert_eq!(sender.join(), [Ok(()); 2]);
    });
}

/// An actor of ractor's trait. The sender that gets the head runs the actor until it is idle.
struct Actor {
    backlog: Backlog<u8>,
    /// The handled messages. loom fails if two threads use the cell at the same time.
    handled: Cell<Vec<u8>>,
}

impl Actor {
    fn new() -> Rc<Self> {
        Rc::new(Self { backlog: Backlog::new(), handled: Cell::default() })
    }

    /// Sends a message. Returns it if it is refused.
    fn send(&self, message: u8) -> Vec<u8> {
        let sent = self.backlog.push_behind_head(message);
        sent.map(|head| head.map(|head| self.run(head))).err().into_iter().collect()
    }

    /// Sends messages. Returns the refused ones.
    fn send_all(&self, messages: [u8; 2]) -> Vec<u8> {
        let mut batch = VecDeque::from(messages);
        while let Some(head) = self.backlog.push_all_behind_head(&mut batch) {
            self.run(head);
        }
        batch.into()
    }

    fn run(&self, head: u8) {
        let mut batch = VecDeque::from([head]);
        while !batch.is_empty() {
            self.handled.set(self.handled.take().into_iter().chain(batch.drain(..)).collect());
            self.backlog.refill(&mut batch, None);
        }
    }
}

#[test]
fn there_is_one_head_at_a_time_and_no_accepted_message_stays_behind_it() {
    check(3, || {
        let actor = Actor::new();
        let senders = [spawn(&actor, |it| it.send(1)), spawn(&actor, |it| it.send_all([2, 3]))];
        actor.backlog.close();
        let refused = senders.map(Thread::join).concat();
        assert_eq!(sorted([actor.handled.take(), refused].concat()), [1, 2, 3]);
    });
}
