use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::Wake;

use proptest::prelude::*;

use super::*;

/// A waker that counts how often it was woken.
#[derive(Default)]
struct Alarm(AtomicUsize);

impl Wake for Alarm {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

#[test]
fn only_the_first_message_to_an_idle_actor_wakes_it() {
    let (backlog, alarm) = (Backlog::new(), Arc::<Alarm>::default());
    let (waker, mut batch) = (Waker::from(alarm.clone()), VecDeque::new());
    assert_eq!(backlog.refill(&mut batch, Some(&waker)), Refill::Idle);
    (1..=3).for_each(|message| backlog.push(message).unwrap());
    assert_eq!(alarm.0.load(Ordering::Relaxed), 1);
    assert_eq!(backlog.refill(&mut batch, Some(&waker)), Refill::Filled);
    assert_eq!(batch, [1, 2, 3]);
}

#[test]
fn a_closed_backlog_refuses_messages_and_keeps_the_earlier_ones() {
    let backlog = Backlog::new();
    backlog.push(1).unwrap();
    backlog.close();
    assert_eq!([backlog.push(2), backlog.push_urgent(2, 1)], [Err(2); 2]);
    assert_eq!(backlog.push_behind_head(2), Err(2));
    let mut batch = VecDeque::from([3]);
    backlog.push_all(&mut batch);
    assert_eq!((backlog.push_all_behind_head(&mut batch), batch.pop_front()), (None, Some(3)));
    assert_eq!((backlog.refill(&mut batch, None), batch.pop_front()), (Refill::Filled, Some(1)));
    assert_eq!(backlog.refill(&mut batch, None), Refill::Closed);
}

#[test]
fn an_idle_actor_keeps_a_small_buffer_and_frees_a_large_one() {
    let most = IDLE_BUFFER_BYTES_MAX / size_of::<u32>();
    for (capacity, kept) in [(most, most), (most + 1, 0)] {
        let mut batch = VecDeque::<u32>::with_capacity(capacity);
        assert_eq!(Backlog::new().refill(&mut batch, None), Refill::Idle);
        assert_eq!(batch.capacity(), kept);
    }
}

#[test]
fn messages_that_arrive_one_at_a_time_need_no_buffer() {
    let (backlog, mut batch) = (Backlog::new(), VecDeque::new());
    for message in 1..=3 {
        backlog.push(message).unwrap();
        assert_eq!(backlog.pop_and_refill(&mut batch, None), Ok(message));
    }
    assert_eq!((batch.capacity(), backlog.state.lock().waiting.capacity()), (0, 0));
}

#[test]
fn a_single_message_stays_behind_urgent_and_returned_ones_and_before_later_ones() {
    for returned in [vec![], vec![2]] {
        let backlog = Backlog::new();
        backlog.push(3).unwrap();
        backlog.push_all(&mut [4].into());
        backlog.give_back(returned.clone().into());
        backlog.push(5).unwrap();
        backlog.push_urgent(1, 1).unwrap();
        assert_eq!(backlog.pop_and_refill(&mut VecDeque::new(), None), Err(Refill::Filled));
        assert_eq!(backlog.take_all(), [vec![1], returned, vec![3, 4, 5]].concat());
    }
}

proptest! {
    /// Each number is the size of a batch that is pushed. With zero, the actor handles one message.
    #[test]
    fn there_is_one_head_at_a_time_and_each_message_is_handled_once_and_in_order(
        acts in prop::collection::vec(0..4_u32, 0..80),
    ) {
        let backlog = Backlog::new();
        let (mut head, mut batch, mut pushed, mut handled) = (None, VecDeque::new(), 0, Vec::new());
        for act in acts.into_iter().chain([0; 240]) {
            let mut sent: VecDeque<_> = (pushed..pushed + act).collect();
            pushed += act;
            if act == 1 && let Some(first) = backlog.push_behind_head(sent.remove(0).unwrap()).unwrap() {
                prop_assert_eq!(head.replace(first), None);
            }
            while let Some(first) = backlog.push_all_behind_head(&mut sent) {
                prop_assert_eq!(head.replace(first), None);
            }
            if act == 0 && let Some(message) = head.take() {
                handled.push(message);
                if batch.is_empty() {
                    backlog.refill(&mut batch, None);
                }
                head = batch.pop_front();
            }
        }
        prop_assert_eq!(handled, (0..pushed).collect::<Vec<_>>());
    }
}
