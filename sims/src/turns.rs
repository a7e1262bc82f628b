//! The shell between the turns of all actors, their [`Scheduler`] and their [`History`].

mod history;
mod perfetto;
mod scheduler;
mod story;

use std::any::Any;
use std::fmt::Display;
use std::sync::Arc;
use std::task::Waker;
use std::time::Duration;

use tokio::sync::watch;
use umbel_actors::__private::simulation::{About, Called, Simulator, Tables};

pub(crate) use self::history::{Coverage, History};
pub(crate) use self::scheduler::Scheduler;
#[cfg(feature = "app")]
pub(crate) use self::story::one_line;
pub(crate) use self::story::{CALL, FAILS, HTTP, LOG, SQL, SUSPECT};
use crate::process_fault::Point;
use crate::shared::Shared;
use crate::store::SqlProbe;

/// The number of all turns of Umbel's own actors. They are reordered, but neither stalled nor recorded.
const INTERNAL: u64 = u64::MAX;

/// The beginnings of the paths of Umbel's own actors, after `umbel_`.
const INTERNAL_PATHS: [&str; 9] = [
    "actors",
    "agents",
    "app::modules",
    "bridges",
    "cluster",
    "durable",
    "ownership",
    "services",
    "supervision",
];

/// The turns of a world.
#[derive(Default)]
pub(crate) struct Turns {
    pub(crate) scheduler: Scheduler,
    pub(crate) history: History,
    pub(crate) now: Duration,
    /// The machine whose process is running.
    pub(crate) machine: Option<usize>,
    /// The turns that are being polled, the innermost one last.
    running: Vec<u64>,
}

/// The way from the turns on the thread of a run to its world.
pub(crate) struct Observer(pub(crate) Arc<Shared>);

impl Turns {
    /// Notes that a commit of these durable turns has reached a point. Returns whether it is interrupted.
    pub(crate) fn commit_reaches(&mut self, point: Point, machine: usize, turns: &[u64]) -> bool {
        let methods = self.history.commit(turns, point == Point::Commit);
        !turns.is_empty() && self.scheduler.reaches(point, machine, &methods)
    }

    /// Returns the first line of a request or an answer of HTTP, if the run records texts.
    pub(crate) fn http_line(&self, bytes: &[u8]) -> Option<String> {
        let line = bytes.split(|it| *it == b'\r').next().filter(|_| self.history.has_texts)?;
        let line = line.strip_suffix(b" HTTP/1.1").or(line.strip_prefix(b"HTTP/1.1 "))?;
        Some(story::one_line(&String::from_utf8_lossy(line)))
    }

    /// Records the first line of data that a program has sent on a socket, if it is HTTP.
    pub(crate) fn sent(&mut self, machine: usize, to: usize, bytes: &[u8]) {
        if let Some(line) = self.http_line(bytes) {
            let text = format!("to m{to}: {line}");
            self.history.http.push(history::Event { at: self.now, machine, text });
        }
    }

    /// Records a statement of SQL, or its error.
    pub(crate) fn statement(&mut self, machine: usize, text: &str) {
        if self.history.has_texts {
            let words: Vec<_> = text.split_whitespace().collect();
            let text = story::one_line(&words.join(" "));
            self.history.statements.push(history::Event { at: self.now, machine, text });
        }
    }

    /// Records that a durable turn runs twice, although no fault has struck.
    pub(crate) fn repeats(&mut self, machine: usize) {
        if self.history.has_texts {
            let text =
                format!("m{machine} repeats a turn, as it would after a crash before the commit");
            self.history.faults.push((self.now, text));
            self.history.causes_of_repeats.push(self.now);
        }
    }

    /// Returns the delay of a server's answer, or `None` if it is lost.
    pub(crate) fn answers(&mut self, machine: usize, to: usize, request: &str) -> Option<Duration> {
        let delay = self.scheduler.answer_delay(machine);
        self.history.answers(self.now);
        if delay != Some(Duration::ZERO) {
            let fate = delay.map_or("lost".into(), |it| format!("late by {it:?}"));
            let text = format!("the answer to {request} of m{to} is {fate}");
            self.history.faults.push((self.now, format!("m{machine} {text}")));
            self.history.unanswered.push(history::Event { at: self.now, machine, text });
            self.history.causes_of_repeats.push(self.now);
        }
        delay
    }
}

impl Observer {
    /// Records a line of the log of the running process.
    pub(crate) fn log(&self, text: &str) {
        let Turns { history, now, machine, .. } = &mut *self.0.turns();
        history.logs.extend(machine.map(|machine| history::Event {
            at: *now,
            machine,
            text: story::one_line(text),
        }));
    }

    /// Returns a text if the run needs one. The user's code for it runs without the lock.
    fn text(&self, text: impl FnOnce() -> String) -> Option<String> {
        let has_texts = self.0.turns().history.has_texts;
        has_texts.then(|| story::one_line(&text()))
    }
}

impl Simulator for Observer {
    fn begin(&self, mut about: About) -> u64 {
        if about.actor == about.of_type {
            // An actor without a name has the whole path of its type.
            let path = about.of_type.split('<').next().and_then(|it| it.rfind("::"));
            about.actor.drain(..path.map_or(0, |end| end + 2));
        }
        let Turns { history, now, machine, .. } = &mut *self.0.turns();
        let of_umbel = about.of_type.strip_prefix("umbel_").unwrap_or_default();
        let is_internal = INTERNAL_PATHS.iter().any(|it| of_umbel.starts_with(it));
        machine
            .filter(|_| !is_internal && history.has_calls)
            .map_or(INTERNAL, |machine| history.begin(about, machine, *now))
    }

    fn database_probe(&self, tables: &Tables) -> Box<dyn Any> {
        Box::new(SqlProbe::open(&self.0, tables))
    }

    fn enter(&self, turn: u64, waker: &Waker) -> bool {
        if self.yields() {
            waker.wake_by_ref();
            return false;
        }
        let Turns { scheduler, history, now, running, .. } = &mut *self.0.turns();
        let Some(call) = history.call(turn) else { return true };
        let (until, is_new) = scheduler.stall(turn, (call.machine, &call.about.actor), *now, waker);
        call.stalled += (until - *now) * u32::from(is_new);
        if until == *now {
            call.has_run = true;
            running.push(turn);
        }
        until == *now
    }

    fn leave(&self, turn: u64, has_ended: bool) {
        let Turns { scheduler, history, now, running, .. } = &mut *self.0.turns();
        let Some(call) = history.call(turn) else { return };
        running.retain(|it| *it != turn);
        call.ended = has_ended.then_some(*now);
        let point = if has_ended { Point::Answer } else { Point::Await };
        if scheduler.reaches(point, call.machine, &[call.about.message]) && !has_ended {
            scheduler.hold(turn, *now);
        }
    }

    fn dropped(&self, turn: u64) {
        let Turns { history, now, running, .. } = &mut *self.0.turns();
        running.retain(|it| *it != turn);
        history.call(turn).into_iter().for_each(|call| call.cut(*now));
    }

    fn signals(&self) -> Option<watch::Receiver<bool>> {
        let machine = self.0.turns().machine?;
        Some(self.0.fleet().signals.entry(machine).or_default().subscribe())
    }

    fn yields(&self) -> bool {
        let Turns { scheduler, machine, .. } = &mut *self.0.turns();
        machine.is_some_and(|machine| scheduler.yields(machine))
    }

    fn called(&self, method: Called, arguments: &dyn Fn() -> Vec<String>) {
        let arguments = self.text(|| arguments().join(", "));
        let Turns { history, running, .. } = &mut *self.0.turns();
        if let Some(call) = running.last().and_then(|turn| history.call(*turn)) {
            call.about.message = method.methods[method.index];
            (call.method, call.arguments) = (Some(method), arguments);
        }
    }

    fn answered(&self, answer: &dyn Fn() -> String) {
        let answer = self.text(answer);
        let Turns { history, running, .. } = &mut *self.0.turns();
        if let Some(call) = running.last().and_then(|turn| history.call(*turn)) {
            call.answer = answer;
        }
    }

    fn failed(&self, method: &'static str, why: &dyn Display) {
        let why = self.text(|| why.to_string());
        let Turns { history, now, machine, .. } = &mut *self.0.turns();
        if let Some((machine, why)) = machine.zip(why) {
            history.failures.push((
                (history.calls.len(), method),
                history::Event {
                    at: *now,
                    machine,
                    text: format!("the caller of {method} gets an error: {why}"),
                },
            ));
        }
    }
}
