//! A model that works on one order after the other, in a single turn, until the test ends that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::json;
use tokio::time::Instant;
use umbel::agents::{Answer, ChatMessage, ModelRequest, Script};

use super::numbers;

/// The tools of a round, in their order. Each one has an effect that the test counts.
pub(super) const TOOLS: [&str; 4] = ["bank.pay", "run", "archive.edit_file", "refund"];

/// The orders of a customer are its number plus each multiple of this.
const ROUND: u32 = 1000;

/// The last command of a turn, which reads all files of the sandbox.
const LISTING: &str = "cat paid-*";

/// The scripts of all replicas, and their observations. The answers depend only on the conversation and on `finish`.
#[derive(Clone, Default)]
pub(super) struct Clerk(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    is_done: bool,
    longest_step: Duration,
    customers: BTreeMap<u32, Progress>,
}

#[derive(Clone, Copy)]
struct Progress {
    /// The replica that has sent the latest request.
    replica: usize,
    /// The time of that request.
    at: Instant,
    /// Number of rounds that have ended.
    rounds: u32,
}

impl Clerk {
    /// Returns the model of one replica. A turn's prompt is the number of its customer.
    pub(super) fn script(&self, replica: usize) -> Script {
        let state = self.0.clone();
        let script = Script::new().delay(Duration::from_millis(100));
        script.then(move |request| Ok(state.lock().answer(replica, request)))
    }

    /// Lets each turn end after its round.
    pub(super) fn finish(&self) {
        self.0.lock().is_done = true;
    }

    /// Returns the longest time between two requests for one customer.
    pub(super) fn longest_step(&self) -> Duration {
        self.0.lock().longest_step
    }

    /// Returns the customers whose latest request came from a replica.
    pub(super) fn customers_on(&self, replica: usize) -> Vec<u32> {
        let state = self.0.lock();
        state.customers.iter().filter(|it| it.1.replica == replica).map(|it| *it.0).collect()
    }

    /// Returns the orders of the rounds that have ended.
    pub(super) fn orders_of(&self, customer: u32) -> Vec<u32> {
        let rounds = self.0.lock().customers.get(&customer).map_or(0, |it| it.rounds);
        (1..=rounds).map(|round| round * ROUND + customer).collect()
    }
}

impl State {
    fn answer(&mut self, replica: usize, request: &ModelRequest) -> Answer {
        if request.tools.is_empty() {
            return Answer::text("The earlier orders are settled.");
        }
        let last = request.messages.last().unwrap().text();
        let call = request.messages.iter().rev().find_map(|it| match it {
            ChatMessage::Assistant(answer) => answer.calls.first(),
            _ => None,
        });
        // A summary replaces the earlier calls, so the last one has to name the order.
        let (order, step) = match call {
            None => (last.parse().unwrap(), 0),
            Some(call) if call.arguments.contains(LISTING) => return Answer::text(last),
            Some(call) => {
                let order = numbers(&call.arguments).into_iter().max().unwrap();
                let done = TOOLS.iter().position(|it| call.name.ends_with(last_word(it))).unwrap();
                (order, (done + 1) % TOOLS.len())
            }
        };
        let (customer, rounds) = (order % ROUND, order / ROUND - u32::from(step > 0));
        let progress = Progress { replica, at: Instant::now(), rounds };
        if let Some(earlier) = self.customers.insert(customer, progress) {
            self.longest_step = self.longest_step.max(earlier.at.elapsed());
        }
        let arguments = match step {
            0 if self.is_done => return Answer::call("run", json!({ "command": LISTING })),
            0 => json!({ "order": order + ROUND }),
            1 => json!({ "command": format!("echo {order} >> paid-{order}; sleep 0.3") }),
            2 => {
                let edit = json!({ "oldText": "END", "newText": format!("{order}\nEND") });
                json!({ "path": format!("{customer}.txt"), "edits": [edit] })
            }
            _ => json!({ "order": order, "cents": 900 }),
        };
        let tool = request.tools.iter().find(|it| it.name.ends_with(last_word(TOOLS[step])));
        Answer::call(tool.map_or(TOOLS[step], |it| &it.name), arguments)
    }
}

/// Returns a tool's name without its server. The protocol of models has no dots in names.
fn last_word(tool: &str) -> &str {
    tool.rsplit('.').next().unwrap()
}
