use super::*;

fn name(letter: char) -> NodeName {
    letter.to_lowercase().to_string().parse().unwrap()
}

/// Returns one voter for each letter. A capital is the same node with another disk.
fn disks(letters: &str) -> Voters {
    letters.chars().map(|it| (name(it), u64::from(it))).collect()
}

fn poll(voters: &str, present: &str, leaving: &str) -> Poll {
    let leaving = leaving.chars().map(name).collect();
    Poll { voters: disks(voters), present: disks(present), leaving, ..Poll::default() }
}

fn led_by(leader: char) -> Electorate {
    Electorate::durable(name(leader), 3, BTreeMap::new())
}

/// Carries out all steps, and returns the last leader.
fn settle(mut electorate: Electorate, now: Duration, poll: &mut Poll) -> NodeName {
    for _ in 0..5 {
        match electorate.step(now, poll) {
            Step::Keep => return electorate.leader,
            Step::Change(voters) => {
                let is_present =
                    |(node, id): &(&NodeName, &u64)| poll.present.get(*node) == Some(*id);
                assert!(2 * voters.iter().filter(is_present).count() > voters.len(), "{poll:?}");
                assert!(voters.contains_key(&electorate.leader), "{poll:?}");
                (poll.voters, poll.is_changing) = (voters, false);
            }
            Step::Resign(mut successors) => {
                let (leader, id) = successors.pop_last().unwrap();
                assert!(poll.voters[&leader] == id && poll.stays(&leader), "{poll:?}");
                electorate.leader = leader;
            }
        }
    }
    panic!("the steps do not end: {poll:?}");
}

#[test]
fn the_number_of_voters_follows_the_nodes_that_stay() {
    for (voters, present, leaving, count, expected) in [
        ("b", "ab", "", None, "b"),
        ("b", "abc", "", None, "abc"),
        ("abc", "abCd", "", None, "abC"),
        ("abc", "abcde", "", Some(5), "abcde"),
        ("abc", "abc", "", Some(1), "b"),
        ("abc", "abd", "", None, "abc"),
        ("abc", "abcdefghi", "", None, "abc"),
        ("abc", "abcdefghij", "", None, "abcde"),
        ("abcde", "abcdefg", "", None, "abcde"),
        ("abcde", "abcdefg", "g", None, "abc"),
        ("abc", "abc", "b", None, "abc"),
        ("abc", "abcd", "b", None, "acd"),
        ("abc", "ab", "b", None, "a"),
        ("abc", "abc", "abc", None, "abc"),
        ("abc", "abcdef", "abc", None, "def"),
        ("abcde", "abcde", "e", Some(5), "abcde"),
        ("abcde", "abcde", "de", Some(5), "abc"),
        ("b", "ab", "b", None, "a"),
    ] {
        let mut poll = Poll { count, ..poll(voters, present, leaving) };
        settle(led_by('b'), Duration::ZERO, &mut poll);
        assert_eq!(poll.voters, disks(expected), "{voters} among {present}, without {leaving}");
    }
}

#[test]
fn five_first_voters_stay_five() {
    let mut electorate = Electorate::durable(name('a'), 5, BTreeMap::new());
    assert_eq!(electorate.step(Duration::ZERO, &poll("abcde", "abcde", "")), Step::Keep);
}

#[test]
fn a_new_leader_goes_on_counting_the_absence_of_a_voter() {
    let (mut first, poll) = (led_by('a'), poll("abc", "abd", ""));
    first.step(Duration::ZERO, &poll);
    first.step(AWAY_MAX / 2, &poll);
    let mut second = Electorate::durable(name('b'), 3, first.away().clone());
    assert_eq!(second.step(AWAY_MAX / 4, &poll), Step::Keep);
    assert_eq!(second.step(AWAY_MAX / 2, &poll), Step::Change(disks("abd")));
}

#[test]
fn a_spare_that_comes_later_gets_the_seat_of_a_voter_that_has_left_at_once() {
    let mut electorate = led_by('a');
    assert_eq!(electorate.step(Duration::ZERO, &poll("abc", "abc", "c")), Step::Keep);
    let later = poll("abc", "abd", "");
    assert_eq!(electorate.step(Duration::ZERO, &later), Step::Change(disks("abd")));
}

#[test]
fn a_leader_without_a_majority_changes_nothing() {
    let (mut electorate, poll) = (led_by('a'), poll("abc", "aBde", ""));
    for now in [Duration::ZERO, 2 * AWAY_MAX] {
        assert_eq!(electorate.step(now, &poll), Step::Keep);
    }
}

#[test]
fn the_seat_of_a_removed_voter_goes_to_the_preferred_spare() {
    let (removed, preferred) = ([name('c')].into(), [name('e')].into());
    let poll = Poll { removed, preferred, ..poll("abc", "abcde", "") };
    assert_eq!(led_by('a').step(Duration::ZERO, &poll), Step::Change(disks("abe")));
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Staying,
    Leaving,
    Removed,
    Away,
    LongAway,
}

/// Returns all ways to give `nodes` one of `kinds` each, without regard to their order.
fn combinations(nodes: usize, kinds: usize) -> Vec<Vec<usize>> {
    let Some(fewer) = nodes.checked_sub(1) else { return vec![Vec::new()] };
    let ending_in = |last| combinations(fewer, last + 1).into_iter().map(move |it| (it, last));
    (0..kinds).flat_map(ending_in).map(|(rest, last)| [rest, vec![last]].concat()).collect()
}

#[test]
fn from_every_state_of_six_nodes_the_steps_end_with_a_majority_that_stays() {
    use State::*;
    const STATES: [State; 5] = [Staying, Leaving, Removed, Away, LongAway];
    let settings = [(None, false), (None, true), (Some(1), false), (Some(5), false)];
    let mut checked = 0;
    for (others, own) in combinations(5, 10).iter().flat_map(|it| [(it, 0), (it, 2), (it, 4)]) {
        let (mut start, mut electorate) = (Poll::default(), led_by('a'));
        for (letter, kind) in ('a'..).zip([own].iter().chain(others)) {
            let (node, state) = (name(letter), STATES[kind / 2]);
            start.voters.extend((kind % 2 == 0).then(|| (node.clone(), 1)));
            start.present.extend((!matches!(state, Away | LongAway)).then(|| (node.clone(), 1)));
            start.leaving.extend((state == Leaving).then(|| node.clone()));
            start.removed.extend((state == Removed).then(|| node.clone()));
            electorate.away.extend((state == LongAway).then_some((node, AWAY_MAX)));
        }
        let able = start.voters.keys().filter(|it| start.present.contains_key(*it)).count();
        let staying = start.present.keys().filter(|it| start.stays(it)).count();
        for (count, is_changing) in settings {
            let mut poll = Poll { count, is_changing, ..start.clone() };
            let leader = settle(electorate.clone(), Duration::ZERO, &mut poll);
            if staying == 0 || (2 * able <= start.voters.len() && !is_changing) {
                assert_eq!(poll.voters, start.voters, "{start:?}");
                continue;
            }
            let (seats, wished) = (poll.voters.len(), usize::from(count.unwrap_or(3)));
            assert!(seats % 2 == 1 && seats <= wished, "{start:?}");
            assert!(seats >= wished.min((staying - 1) | 1), "a node is unused: {start:?}");
            assert!(
                2 * poll.voters.keys().filter(|it| poll.stays(it)).count() > seats,
                "{start:?}"
            );
            assert!(poll.stays(&leader), "{start:?}");
            assert!(poll.removed.iter().all(|it| !poll.voters.contains_key(it)), "{start:?}");
            checked += 1;
        }
    }
    assert!(checked > 10_000, "{checked}");
}
