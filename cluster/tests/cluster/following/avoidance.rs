//! Actors that hang.

use futures_util::future::join_all;
use umbel_actors::MAILBOX_CAPACITY;

use super::*;

/// Two clerks on one node, in the order in which an address prefers them.
struct Office {
    first: Clerk,
    second: Clerk,
    clerk: Address<Job>,
    _nodes: (Node, Node),
}

/// Returns an office with local clerks, and one with clerks on another node.
async fn offices() -> [Office; 2] {
    let office = async |is_local| {
        let (a, b) = Network::default().pair().await;
        let (mut first, mut second) = (Clerk::on(&a, "x").await.0, Clerk::on(&a, "y").await.0);
        until_clerks(&b, 2).await;
        let clerk = if is_local { &a } else { &b }.follow::<Job>("clerk");
        if who(&clerk).await.unwrap() != first.name {
            std::mem::swap(&mut first, &mut second);
        }
        first.done.lock().clear();
        Office { first, second, clerk, _nodes: (a, b) }
    };
    [office(true).await, office(false).await]
}

#[tokio::test(start_paused = true)]
async fn an_actor_whose_ask_timed_out_gets_only_single_trials_until_it_answers() {
    for Office { first, second, clerk, _nodes } in offices().await {
        first.block(true);
        let hung = clerk.ask_within(SECOND, |reply| Job::Do(7, reply)).await;
        assert_eq!(hung, Err(AskError::TimedOut(SECOND)));
        let (begun, mut trials) = (Instant::now(), Vec::new());
        let mut ticks = tokio::time::interval(SECOND);
        for _ in 0..30 {
            ticks.tick().await;
            let at = begun.elapsed().as_secs();
            for answer in join_all([(); 4].map(|()| who(&clerk))).await {
                match answer {
                    Ok(name) => assert_eq!(name, second.name),
                    Err(_) => trials.push(at),
                }
            }
        }
        assert_eq!(trials, [5, 16], "each delay counts from the end of the failed ask");
        assert!(!second.done().contains(&7), "a request whose fate is unknown is not repeated");
        first.block(false);
        tokio::time::sleep(10 * SECOND).await;
        for _ in 0..3 {
            assert_eq!(who(&clerk).await.unwrap(), first.name);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn when_all_actors_hang_they_are_asked_in_turn_and_the_first_that_recovers_is_kept() {
    for Office { first, second, clerk, _nodes } in offices().await {
        first.block(true);
        second.block(true);
        for _ in 0..2 {
            assert_eq!(who(&clerk).await, Err(AskError::TimedOut(SECOND)));
        }
        second.block(false);
        assert_eq!(who(&clerk).await, Err(AskError::TimedOut(SECOND)));
        for _ in 0..3 {
            assert_eq!(who(&clerk).await.unwrap(), second.name);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn asks_that_time_out_do_not_move_the_tells_and_return_to_their_actor_after_a_trial() {
    for Office { first, second, clerk, _nodes } in offices().await {
        first.block(true);
        clerk.tell(Job::Note(1)).await.unwrap();
        who(&clerk).await.unwrap_err();
        clerk.tell(Job::Note(2)).await.unwrap();
        clerk.ask(|reply| Job::Do(3, reply)).await.unwrap();
        clerk.tell(Job::Note(4)).await.unwrap();
        first.block(false);
        tokio::time::sleep(LONG).await;
        for number in [5, 6] {
            clerk.ask(|reply| Job::Do(number, reply)).await.unwrap();
        }
        assert_eq!((first.done(), second.done()), (vec![1, 2, 4, 5, 6], vec![3]));
    }
}

#[tokio::test(start_paused = true)]
async fn an_ask_without_time_does_not_get_its_actor_avoided() {
    for Office { first, clerk, _nodes, .. } in offices().await {
        first.block(true);
        clerk.ask_within(SECOND / 1000, |reply| Job::Do(0, reply)).await.unwrap_err();
        first.block(false);
        assert_eq!(who(&clerk).await, Ok(first.name));
    }
}

#[tokio::test(start_paused = true)]
async fn asks_that_wait_for_room_at_a_hung_actor_go_to_the_next_one_and_tells_keep_their_order() {
    for Office { first, second, clerk, _nodes } in offices().await {
        first.block(true);
        let mut count = 0;
        while clerk.tell_within(SECOND, Job::Note(count)).await.is_ok() {
            count += 1;
        }
        assert!(count >= MAILBOX_CAPACITY as u64 / 4, "{count}");
        let patient = clerk.ask_within(LONG, |reply| Job::Large("x".into(), reply));
        let asking = async {
            let answers = tokio::join!(patient, who(&clerk));
            first.block(false);
            answers
        };
        let (told, answers) = tokio::join!(clerk.tell(Job::Note(count)), asking);
        assert_eq!(answers, (Ok(second.name.clone()), Err(AskError::NoRoom(SECOND))));
        told.unwrap();
        until("all notes are handled", || first.done().len() as u64 > count).await;
        assert_eq!((first.done(), second.done()), (Vec::from_iter(0..=count), vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn tells_leave_an_actor_that_fails_its_health_checks() {
    let (a, b) = Network::default().pair().await;
    let near = Clerk::new("near");
    b.register("clerk", &b.system().start(near.clone()).await.unwrap()).await.unwrap();
    let (far, _far) = Clerk::on(&a, "far").await;
    until_clerks(&b, 2).await;
    near.block(true);
    let (clerk, last) = (b.follow::<Job>("clerk"), 2 * MAILBOX_CAPACITY as u64);
    for number in 0..=last {
        clerk.tell(Job::Note(number)).await.unwrap();
    }
    until("the other actor has the last note", || far.done().last() == Some(&last)).await;
    near.block(false);
    let all = || [near.done(), far.done()].concat();
    until("each note is handled once", || all() == Vec::from_iter(0..=last)).await;
}
