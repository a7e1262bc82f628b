//! The rules of the life cycle, as pure functions of a log.

mod history;

use std::collections::BTreeMap;

use umbel_actors::AskError;

use self::history::{History, Letter, NEVER};
use super::event::{Event, Id, Way};

/// Returns the text as an error unless the condition holds.
macro_rules! require {
    ($holds:expr, $($text:tt)+) => {
        if !$holds {
            return Err(format!($($text)+));
        }
    };
}

type Verdict = Result<(), String>;
type Rule = fn(&History) -> Verdict;

/// Returns the first rule that the log violates.
pub(crate) fn check(log: &[Event]) -> Verdict {
    let rules: [(&str, Rule); 7] = [
        ("nothing waits for ever", nothing_waits_for_ever),
        ("nothing outlives its incarnation", nothing_outlives_its_incarnation),
        ("asks are truthful", asks_are_truthful),
        ("handled or reported", each_message_is_handled_or_reported),
        ("order per sender", each_sender_keeps_its_order),
        ("the end comes last", an_end_follows_everything_of_its_incarnation),
        ("the report is truthful", the_report_is_truthful),
    ];
    let history = History::of(log);
    rules.iter().try_for_each(|(name, rule)| rule(&history).map_err(|why| format!("{name}: {why}")))
}

fn nothing_waits_for_ever(history: &History) -> Verdict {
    let settled = history.settled.unwrap_or(history.finished);
    for (by, span) in &history.waits {
        require!(!span.contains(&settled) && span.end != NEVER, "{by} waits since {}", span.start);
    }
    for (id, watch) in &history.watches {
        let has_watcher =
            |at| history.incarnations.get(&watch.by).is_none_or(|it| it.span.contains(&at));
        let has_ended = history.watched(watch).is_some_and(|(_, it)| it.span.end < settled);
        let is_due = has_ended && has_watcher(settled) && watch.cancelled == NEVER;
        require!(!is_due || watch.notified < settled, "watch {id} is not notified");
        require!(!has_watcher(NEVER - 1) || watch.notified != NEVER, "watch {id} never ends");
    }
    let Some(settled) = history.settled else { return Ok(()) };
    for (id, letter) in history.letters.iter().filter(|(_, it)| it.offered < settled) {
        let has_left = letter.first_handled().min(letter.dropped) < settled;
        require!(has_left, "message {id} is still unread");
        // A full mailbox must not lose the message of a timer or of piped work.
        let is_running =
            history.incarnations.get(&letter.from).is_some_and(|it| it.span.end > settled);
        let is_owned = matches!(letter.way, Way::Owned | Way::Notice(_));
        require!(!(is_owned && is_running && letter.handled.is_empty()), "message {id} is lost");
    }
    Ok(())
}

fn nothing_outlives_its_incarnation(history: &History) -> Verdict {
    for (id, incarnation) in &history.incarnations {
        let gone = history.gone_at(*id);
        require!(
            gone < history.shutdown.end.max(incarnation.span.start),
            "{id} outlives the shutdown"
        );
        let mut later =
            history.incarnations.range(id + 1..).filter(|(_, it)| it.actor == incarnation.actor);
        if let Some((next, it)) = later.next() {
            require!(gone < it.span.start, "something of {id} overlaps {next}");
        }
        if let Some(parent) = incarnation.parent.map(|parent| &history.incarnations[&parent]) {
            let is_late = incarnation.span.start < parent.stopping && gone > parent.stopping;
            require!(!is_late, "child {id} runs while its parent is in `stopped`");
        }
    }
    for (id, letter) in &history.letters {
        let Some((_, by)) = letter.handled.first() else { continue };
        let is_owned = matches!(letter.way, Way::Owned | Way::Notice(_));
        let is_stray = is_owned && *by != letter.from && !history.incarnations[by].keeps_unread;
        require!(!is_stray, "message {id} of {} reaches the next incarnation", letter.from);
    }
    Ok(())
}

fn asks_are_truthful(history: &History) -> Verdict {
    for (id, letter) in &history.letters {
        let handled = letter.first_handled();
        match &letter.conclusion {
            Some((_, Some(Ok(answer)))) => require!(answer == id, "{id} is answered {answer}"),
            Some((_, Some(Err(why)))) if why.was_not_handled() => {
                require!(handled == NEVER, "request {id} is handled, and its caller got {why:?}");
            }
            Some((at, _)) => {
                let is_late = handled != NEVER && handled > *at;
                require!(!is_late, "request {id} is handled after its caller stopped waiting");
            }
            None => {}
        }
    }
    Ok(())
}

/// Returns the least and the greatest number of dead letters that may stand for a message.
fn dead_letters_for(letter: &Letter) -> (u64, u64) {
    let has_given_up = matches!(
        letter.conclusion,
        Some((_, None | Some(Err(AskError::TimedOut(_) | AskError::AskedItself))))
    );
    match letter.way {
        _ if letter.handled.len() > letter.stashed => (0, 0),
        _ if letter.stashed > 0 => (1, 1),
        Way::Tell | Way::Urgent if !letter.is_accepted => (0, 0),
        Way::Ask if letter.is_returned => (0, 0),
        // The actor may have skipped it.
        Way::Ask if has_given_up => (0, 1),
        Way::Tell | Way::Urgent | Way::Ask | Way::Own => (1, 1),
        // It may have been cancelled before it was sent.
        Way::Owned | Way::Notice(_) | Way::Timer => (0, 1),
    }
}

fn each_message_is_handled_or_reported(history: &History) -> Verdict {
    let mut balances = BTreeMap::<Id, (u64, u64, u64)>::new();
    for (id, letter) in &history.letters {
        let is_refused = matches!(letter.way, Way::Tell | Way::Urgent) && !letter.is_accepted;
        require!(!is_refused || letter.handled.is_empty(), "{id} is refused and handled");
        let is_kept = letter.handled.len() == letter.stashed && letter.dropped == NEVER;
        require!(!is_kept, "message {id} is neither handled nor dropped");
        let ((least, most), balance) = (dead_letters_for(letter), balances.entry(letter.to));
        let balance = balance.or_default();
        (balance.0, balance.1) = (balance.0 + least, balance.1 + most);
    }
    for letters in &history.dead_letters {
        balances.entry(letters.to).or_default().2 += letters.count;
    }
    for (actor, (least, most, reported)) in balances {
        let holds = (least..=most).contains(&reported);
        require!(holds, "actor {actor} lost {least} to {most} messages, and reported {reported}");
    }
    Ok(())
}

fn each_sender_keeps_its_order(history: &History) -> Verdict {
    let mut last = BTreeMap::new();
    for (id, letter) in &history.letters {
        let Some(&(at, by)) = letter.handled.first() else { continue };
        // An urgent message that was kept over a restart is no longer urgent.
        let lane = match letter.way {
            Way::Tell | Way::Ask | Way::Own => None,
            Way::Urgent => Some(by),
            Way::Owned | Way::Notice(_) | Way::Timer => continue,
        };
        if let Some((then, earlier)) = last.insert((letter.from, letter.to, lane), (at, id)) {
            require!(then < at, "message {id} overtakes {earlier}");
        }
    }
    Ok(())
}

fn an_end_follows_everything_of_its_incarnation(history: &History) -> Verdict {
    for (id, watch) in history.watches.iter().filter(|(_, it)| it.notified != NEVER) {
        require!(watch.notified < watch.cancelled, "watch {id} is notified after `unwatch`");
        let Some((watched, _)) = history.watched(watch) else { continue };
        require!(history.gone_at(watched) < watch.notified, "watch {id} is notified too early");
        let notice = history.letters.values().find(|it| it.way == Way::Notice(*id));
        let Some(notice) = notice else { continue };
        for (message, letter) in &history.letters {
            let is_sent =
                (letter.from, letter.to) == (watched, notice.to) && letter.way != Way::Timer;
            let is_late = (notice.first_handled()..NEVER).contains(&letter.first_handled());
            require!(!(is_sent && is_late), "the notice of watch {id} overtakes message {message}");
        }
    }
    Ok(())
}

fn the_report_is_truthful(history: &History) -> Verdict {
    let (report, during) = (&history.report, &history.shutdown);
    require!(history.is_in_time, "the shutdown exceeds its deadline");
    let letters =
        history.dead_letters.iter().filter(|it| during.contains(&it.at) && !it.is_of_timer);
    let lost: u64 = letters.map(|it| it.count).sum();
    require!(report.lost_messages == lost, "{lost} messages are dead letters: {report}");
    if !report.is_clean() {
        return Ok(());
    }
    for (id, letter) in &history.letters {
        let is_lost = dead_letters_for(letter).0 > 0 && letter.dropped > during.start;
        require!(!is_lost, "the report is clean, and message {id} is lost");
    }
    for (id, incarnation) in history.incarnations.iter().filter(|(_, it)| it.has_started) {
        require!(!during.contains(&incarnation.fails), "the report is clean, and {id} has failed");
        let is_cut_off = incarnation.span.end > during.start && !incarnation.has_stopped;
        require!(!is_cut_off || history.is_disturbed, "the report is clean, and {id} was killed");
    }
    Ok(())
}
