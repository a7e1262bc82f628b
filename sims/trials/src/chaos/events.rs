//! The messages between a process and its run: one JSON object a line.

use serde::{Deserialize, Serialize};
use umbel_sims::__private::Record;
use umbel_sims::Standing;

use crate::observation::Observation;

/// A report of a process.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum NodeEvent {
    /// The address where the node listens.
    Listens(String),
    /// An event of the node.
    Record(Record),
    /// An event of its application.
    Observed(Observation),
    /// The state of the node.
    Standing(Box<Standing>),
    /// The result of [`Order::Ask`].
    Asked {
        /// The number of the order.
        number: u64,
        /// The reason why not all actors have answered, if there is one.
        trouble: Option<String>,
    },
}

impl From<Record> for NodeEvent {
    fn from(record: Record) -> Self {
        match Observation::of(&record) {
            Some(observation) => Self::Observed(observation.clone()),
            None => Self::Record(record),
        }
    }
}

/// An order for a process.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Order {
    /// Ask all actors everywhere, until all have answered several times in a row.
    Ask {
        /// The number of the order, for the answer.
        number: u64,
        /// The expected number of actors.
        players: usize,
    },
    /// Start or end a quiet period: see [`Calm`](crate::scenarios::actors::Calm).
    Calm(bool),
    /// Leave the cluster and end.
    Leave,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_one_line_and_can_be_parsed_again() {
        let told = [
            NodeEvent::Listens("127.0.0.1:1".to_owned()),
            Record::from(Observation::Died { actor: "a line\nand another".to_owned() }).into(),
            NodeEvent::Asked { number: 7, trouble: None },
        ];
        for one in told {
            let line = umbel_harness::json_line(&one);
            assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
            let parsed = serde_json::from_slice::<NodeEvent>(&line).expect("it was written so");
            assert_eq!(format!("{parsed:?}"), format!("{one:?}"));
        }
    }
}
