//! The events that the applications of the scenarios record. Their [invariants](crate::invariants) judge them.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel_sims::__private::{ProgramRecord, Record};

/// An event that an actor or a client has seen or caused. It is plain data, so real processes can report it as well.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Observation {
    /// A message is about to be sent. Whether it is accepted is not recorded.
    Sent {
        /// The sender's incarnation.
        from: String,
        /// The receiver's name, which is the same for all its incarnations.
        to: String,
        /// The sender's number for the message, which increases by one.
        number: u64,
    },
    /// An actor has received a message.
    Received {
        /// The sender's incarnation.
        from: String,
        /// The name to which the message was sent.
        to: String,
        /// The sender's number for the message.
        number: u64,
        /// The incarnation that received the message.
        life: String,
    },
    /// A caller has started to wait for an answer.
    Asked {
        /// The name of the ask in its history.
        question: String,
        /// The deadline.
        deadline: Duration,
    },
    /// A caller has stopped waiting for an answer.
    Concluded {
        /// The name of the ask.
        question: String,
        /// The outcome.
        outcome: Conclusion,
    },
    /// A message is about to be published. Whether it is accepted is not recorded.
    Published {
        /// The publisher's incarnation.
        publisher: String,
        /// The publisher's number for the message, which increases by one.
        number: u64,
    },
    /// A subscription has started.
    Subscribed {
        /// The name of the subscription in its history.
        subscription: String,
    },
    /// A subscription was cancelled, and the cancellation was acknowledged.
    Unsubscribed {
        /// The name of the subscription.
        subscription: String,
    },
    /// A subscriber has received a message.
    Heard {
        /// The name of the subscription.
        subscription: String,
        /// The publisher's incarnation.
        publisher: String,
        /// The publisher's number for the message.
        number: u64,
    },
    /// An incarnation of a supervised actor has started.
    Lives {
        /// The incarnation.
        actor: String,
        /// The child's name, which is unique on its node.
        child: String,
        /// The incarnation of its supervisor.
        supervisor: String,
    },
    /// An incarnation of a supervised actor has ended: its state was dropped.
    Died {
        /// The incarnation.
        actor: String,
    },
    /// A supervisor has started.
    Supervises {
        /// The incarnation of the supervisor.
        supervisor: String,
        /// Maximum number of restarts within `period`.
        restarts_max: u32,
        /// The period of the intensity.
        period: Duration,
    },
    /// A supervisor has restarted a child.
    Restarted {
        /// The incarnation of the supervisor.
        supervisor: String,
        /// The name of the child.
        child: String,
        /// The time of the decision, by the supervisor's own clock. A back-off may have followed.
        decided_at: Duration,
    },
    /// A supervisor and its children have ended.
    Ended {
        /// The incarnation of the supervisor.
        supervisor: String,
    },
    /// A call of a service has started.
    Called {
        /// The name of the call in its history.
        call: String,
        /// The name of the request. A repeated call has the same one.
        request: String,
        /// The deadline.
        deadline: Duration,
        /// Maximum number of times that the request may be executed.
        executions_max: u32,
        /// True if the call must be answered, unless the caller's own node pauses or ends.
        is_sure: bool,
    },
    /// A call has ended.
    Returned {
        /// The name of the call.
        call: String,
        /// The outcome.
        outcome: Conclusion,
        /// Whether the request was reported as executed. `None` if that is unknown.
        executed: Option<bool>,
    },
    /// An incarnation of a service has started.
    Serves {
        /// The incarnation.
        life: String,
        /// The name of the service.
        service: String,
        /// True if it belongs to a version that must not receive requests.
        is_broken: bool,
    },
    /// An incarnation of a service has ended: it was dropped.
    Rests {
        /// The incarnation.
        life: String,
    },
    /// An incarnation of a service has made progress with a request.
    Executed {
        /// The name of the request.
        request: String,
        /// The incarnation.
        life: String,
        /// The step that was reached.
        step: Step,
    },
    /// A replacement of a module's instance has succeeded or failed.
    Replaced {
        /// The name of the module.
        module: String,
        /// True if the new instance must not take over.
        is_broken: bool,
        /// True if nothing else prevents the replacement.
        is_sure: bool,
        /// The generation that served before.
        before: u64,
        /// The generation that serves now.
        after: u64,
        /// The reason why the replacement failed. `None` if it succeeded.
        failed: Option<String>,
    },
}

impl Observation {
    /// Returns the observation in a record, or `None` for an event of a node.
    pub(crate) fn of(record: &Record) -> Option<&Self> {
        let Record::Program(event) = record else { return None };
        (&**event as &dyn Any).downcast_ref()
    }
}

impl ProgramRecord for Observation {}

impl From<Observation> for Record {
    fn from(observation: Observation) -> Self {
        Self::Program(Arc::new(observation))
    }
}

/// The outcome of a wait for an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Conclusion {
    /// The right answer.
    Answered,
    /// An answer that belongs to another request.
    Wrong(String),
    /// An error.
    Failed(String),
    /// The caller stopped waiting.
    GivenUp,
}

/// The progress of an incarnation of a service with a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    /// The execution has started.
    Begun,
    /// The request was answered.
    Answered,
    /// The service answered that it has done nothing, and that the request may be repeated.
    Declined,
    /// The execution was cut off by a panic, by the deadline, or by the end of the service.
    CutOff,
}
