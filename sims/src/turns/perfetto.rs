//! A run in Chrome's format for traces, which Perfetto opens.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::history::History;

/// The process of the faults. Those of the machines follow it.
const WORLD: usize = 1;

/// The first track of an actor. Those of the processes themselves come before it.
const ACTORS: usize = 100;

impl History {
    /// Returns the run until `end`, with a process for each machine and a track for each actor.
    pub(crate) fn to_chrome_trace(&self, end: Duration) -> Value {
        let micros = |time: Duration| time.as_micros() as u64;
        let instant = |pid: usize, at, name: &str| json!({ "ph": "i", "s": "p", "pid": pid, "tid": pid, "ts": micros(at), "name": name });
        let named = |what, pid: usize, tid: usize, name: &str| json!({ "ph": "M", "name": what, "pid": pid, "tid": tid, "args": { "name": name } });
        let mut events = vec![named("process_name", WORLD, WORLD, "faults")];
        events.extend(self.faults.iter().map(|(at, text)| instant(WORLD, *at, text)));
        let mut machines = BTreeSet::new();
        let mut process = |machine| {
            machines.insert(machine);
            WORLD + 1 + machine
        };
        let texts =
            self.logs.iter().chain(&self.http).chain(self.failures.iter().map(|(_, it)| it));
        events.extend(texts.map(|it| instant(process(it.machine), it.at, &it.text)));
        // Slices of one track must not overlap, so each has the time from which it is free.
        let mut tracks = BTreeMap::<_, Vec<(usize, Duration)>>::new();
        for (number, call) in self.calls.iter().enumerate() {
            let (pid, ended) = (process(call.machine), call.ended.unwrap_or(end).max(call.began));
            let tracks = tracks.entry((pid, &call.about.actor)).or_default();
            let free =
                tracks.iter().position(|(_, from)| *from <= call.began).unwrap_or_else(|| {
                    events.push(named("thread_name", pid, ACTORS + number, &call.about.actor));
                    tracks.push((ACTORS + number, ended));
                    tracks.len() - 1
                });
            tracks[free].1 = ended;
            events.push(json!({
                "ph": "X", "pid": pid, "tid": tracks[free].0, "name": call.to_string(),
                "ts": micros(call.began), "dur": micros(ended - call.began),
            }));
        }
        for machine in machines {
            let pid = WORLD + 1 + machine;
            events.push(named("process_name", pid, pid, &format!("m{machine}")));
        }
        json!({ "traceEvents": events })
    }
}
