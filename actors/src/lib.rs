//! Typed, supervised actors with bounded mailboxes, addresses that stay valid over restarts, and
//! asks with deadlines.
//!
//! ```
//! use umbel::System;
//!
//! struct Greeter(u64);
//!
//! #[umbel::actor]
//! impl Greeter {
//!     pub fn hello(&mut self, name: String) -> String {
//!         self.0 += 1;
//!         format!("hello {name}, you are #{}", self.0)
//!     }
//! }
//!
//! # use umbel::tokio;
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let greeter = GreeterRef::start(&System::new("hello"), Greeter(0)).await?;
//! let answer = greeter.hello("Ada".into()).await?;
//! assert_eq!(answer, "hello Ada, you are #1");
//! # Ok(())
//! # }
//! ```
//!
//! The attribute belongs to the package `umbel`, and implements the trait [`simple::Actor`]. Programs
//! that know [ractor] can implement its trait, which is exported as [`Actor`]. Both kinds can be mixed.
//!
//! # Overview
//! - [`System`] owns names, topics, timers, clock, random numbers and shutdown. There is no global
//!   state.
//! - [`methods`] has the calls of a handle, their errors, and the traits behind the attribute.
//! - [`simple`] has the trait for actors, and their context with timers, watches and children.
//! - [`Address`] leads to an actor: `tell`, `ask`, `watch`, `drain`. A [`Recipient`] hides
//!   the type of its actor.
//! - [`Reply`] is a field of a message through which the actor answers once.
//! - [`Myself`] gives an actor of ractor's trait its own address and system in its hooks.
//! - [`TraceContext`] and [`Traces`] connect messages with a trace that spans actors and nodes.
//! - [`Topic`] is publish and subscribe. A [`DeadLetter`] is a message that no actor handled.
//! - Supervision trees come from [`supervision`]: declare actors with
//!   [`System::supervised`], or [`System::child`] for ractor's trait, and start the tree with
//!   [`System::supervise`].
//! - [`storage`] is the interface to files for durable data, and includes a journal.
//! - [`codec`] and [`wire`] are the interface to `umbel-cluster`.
//!
//! [ractor]: ractor
//!
//! # Invariants
//! - The modules `runtime` and `error` import no other module. The others may import each other.
//! - An address's slot holds an incarnation from the first line of its start hook to its last `Drop`.
//!   Watchers learn of the end only after that.
//! - One atomic step decides whether a request was taken or refused, so a refused request is never handled.
//! - Actors are identified by the system's own ids. ractor's `ActorId` is unique only within a process.
//! - One context, in `lifecycle::current`, says whose code is running. The host of a hook, a task or an entity
//!   enters it for each poll. Fencing, the order of messages, timers and feeds read it.
//! - A feed of a failed actor never looks complete. The `Origin` of an incarnation is therefore closed before its
//!   state is dropped. A feed that ends also waits for the running polls, because one of them may be failing.
//! - An error's type states its `ErrorClass`. The caller's end of a call reads the class from the value, so it
//!   needs no encoding. The guesses about other types are in `methods::guess`, and never change.
//! - The fingerprint of a method call depends only on the name of its interface. A call that a node cannot
//!   decode never reaches a mailbox.

extern crate self as umbel_actors;

mod address;
mod error;
mod lifecycle;
pub mod live;
mod mailbox;
mod managed;
mod message;
pub mod methods;
mod runtime;
pub mod shapes;
pub mod simple;
mod system;
pub mod testing;
mod topic;
pub mod wire;

pub use address::{ASK_DEADLINE, Address, MakeRequest, Recipient, WeakAddress};
pub use error::dead_letter::{DeadLetter, DeadLetterReason};
pub use error::exit::Exit;
pub use error::{AskError, TellError};
pub use futures_util;
pub use lifecycle::timer::Timer;
pub use lifecycle::watch::Watch;
pub use managed::myself::Myself;
pub use message::ask::reply::Reply;
pub use message::trace::{TRACE_STATE_BYTES_MAX, TraceContext, TraceContextError, Traces};
pub use message::{Message, RemoteMessage};
pub use ractor::{self, Actor, ActorProcessingErr, ActorRef};
pub use runtime::clock::{Clock, WallClock};
pub use simple::{OnThread, Pool, RestartPolicy};
pub use system::signal::{Signal, Signals};
pub use system::{
    ChildOptions, MAILBOX_CAPACITY, RactorActor, SHUTDOWN_PER_ACTOR, ShutdownReport, SpawnError,
    SpawnOptions, System, SystemBuilder,
};
pub use testing::buggify::Buggify;
pub use topic::{
    Delivered, Forwarding, Overflow, SUBSCRIPTION_CAPACITY, Subscription, Topic, TopicTypeError,
};
pub use tracing;
#[doc(inline)]
pub use umbel_codec as codec;
pub use umbel_derive::Message;
#[doc(inline)]
pub use umbel_storage as storage;
pub use umbel_supervision::{
    self as supervision, Backoff, ChildSpec, Probe, Restart, Shutdown, Strategy, Supervisor,
    SupervisorRef,
};

/// Items for Umbel's own crates. They can change in any release.
#[doc(hidden)]
pub mod __private {
    pub use umbel_codec::__private::{comparison, lossless, sampler};

    pub use crate::lifecycle::hooks::own_all_timers;
    pub use crate::lifecycle::origin::Origin;
    pub use crate::runtime::clock::{FAR_OFF, after};
    pub use crate::runtime::erased::Erased;
    pub use crate::runtime::foreign_text::clean_within;
    pub use crate::runtime::log_throttle::LogThrottle;
    pub use crate::runtime::time_slice::TimeSlice;
    pub use crate::system::next_ending_signal;

    /// Items that the code generated by the derive refers to.
    pub mod derive {
        pub use crate::mailbox::caller::Caller;
        pub use crate::mailbox::ractor_mailbox::{pack, unpack};
        pub use crate::message::ask::reply::field::{OtherField, ReplyField};
        pub use crate::message::{Codec, CrossesNodes, Message, codec};
        pub use crate::methods::watchers::{Access, Registration, Watchers};
        pub use crate::wire::owned::Addressee;
        pub use ractor;
    }

    pub mod audit {
        pub use crate::testing::audit::{Audit, Step};
    }
    pub mod avoidance {
        pub use crate::wire::avoidance::Avoidance;
    }
    pub mod deadlock {
        pub use crate::wire::deadlock::{
            FullQueue, Holders, Network, Wait, at_entity, attach, receive,
        };
    }
    pub mod feeds {
        pub use crate::live::error::stopped;
        pub use crate::live::position::{
            client_position, entry_of, fallback_of, false_position, format_position, has_entry,
            parse_position,
        };
        pub use crate::live::progress::Reporter;
    }
    #[cfg(feature = "log")]
    pub mod log {
        pub use crate::runtime::log::{CleanFields, CleanVisitor, clean, clean_panics, layer};
    }
    pub mod guess {
        pub use crate::methods::guess::{class_of, is};
    }
    pub mod inspect {
        pub use crate::system::inspect::*;
    }
    pub mod methods {
        pub use crate::message::name_of;
        pub use crate::methods::carrier::{Declared, HasNoCarrier, Portable, Survey};
        pub use crate::methods::class::{class_of_ask, class_of_durable, stated_class};
        pub use crate::methods::error::is_unanswered;
        pub use crate::methods::inspection::{Answered, ErrorReport, Inspect, Retryable};
        pub use crate::methods::route::{Asking, EntityPath, Route};
        pub use crate::wire::owner;
    }
    pub mod named {
        pub use crate::wire::named::{Directory, Listing, Named};
    }
    pub mod owned {
        pub use crate::wire::owned::*;
    }
    pub mod presence {
        pub use crate::live::presence::{Hub, Packet};
    }
    pub mod rendezvous {
        pub use crate::wire::rendezvous::*;
    }
    pub mod signatures {
        pub use crate::methods::signatures::check;
        pub use crate::methods::signatures::record::{Record, Role, Signature, Value};
        pub use crate::methods::signatures::review::Review;
        pub use crate::methods::signatures::text::parse;
    }
    pub mod simulation {
        pub use crate::testing::simulation::*;
    }
    pub mod stages {
        pub use crate::system::Ending;
        pub use crate::system::stages::{Deadline, Stage, Staged};
    }
    pub mod topic {
        pub use crate::topic::LossCount;
    }
    pub mod task {
        pub use crate::runtime::task::{spawn, spawn_on};
    }
}
