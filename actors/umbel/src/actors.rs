//! Actors in memory: their options, threads, clocks and files.
//!
//! The names that most programs use are [at the top](crate), such as [`System`](crate::System) and [`Address`](crate::Address).
//!
//! | to | see |
//! |---|---|
//! | write an actor with a message enum by hand | [`Actor`](crate::Actor) |
//! | set the defaults of a system | [`SystemBuilder`] |
//! | run actors on a thread or in a pool | [`OnThread`], [`Pool`] |
//! | test an actor without a system | [`testing`] |
//! | keep actors that were written for ractor | [`ractor`](crate::ractor), and the package `umbel-ractor-cluster` |
//!
//! Supervisors are actors of ractor. A program can implement its trait `Actor` too, and start such an actor by
//! [`System::spawn`](crate::System::spawn). Its messages derive [`Message`](crate::Message), because Umbel switches on ractor's
//! feature `cluster`. The page `docs/guides/from-ractor.md` in the repository has an example, and compares the two traits.

pub use umbel_actors::{
    ASK_DEADLINE, Buggify, ChildOptions, Clock, DeadLetter, DeadLetterReason, Delivered,
    Forwarding, MAILBOX_CAPACITY, MakeRequest, Myself, OnThread, Overflow, Pool, RactorActor,
    RemoteMessage, RestartPolicy, SHUTDOWN_PER_ACTOR, SUBSCRIPTION_CAPACITY, Shutdown,
    ShutdownReport, Signals, SpawnOptions, SystemBuilder, TRACE_STATE_BYTES_MAX, TopicTypeError,
    TraceContext, TraceContextError, Traces, WallClock, Watch, WeakAddress, futures_util, tracing,
};

pub mod codec {
    //! The limits and errors of the encoding of messages.

    pub use umbel_actors::codec::{EncodeError, Limits};
}

pub mod storage {
    //! Files for durable data, which a simulation can replace to lose, tear and fail writes.
    //!
    //! Code that needs files takes a [`Storage`]. [`DirStorage`] uses a directory, and a [`Journal`] appends records to it.
    //! [The overview](umbel_actors::storage) has more.

    pub use umbel_actors::storage::{
        DirStorage, ENTRIES_MAX, Entry, Fate, JOURNAL_BYTES_MAX, Journal, JournalError,
        JournalOptions, Mismatch, OpenMode, RECORD_BYTES_MAX, Replayed, Storage, StorageError,
        StorageFile, StoragePath, StoragePathError,
    };
}

pub mod testing {
    //! Tools for unit tests of actors.
    //!
    //! A [`TestContext`] lets a test call a handler without a system, and a [`TestProbe`] receives messages in the place of an actor.
    //! [The overview](umbel_actors::testing) has an example.

    pub use umbel_actors::testing::{TestContext, TestProbe};
}

pub mod wire {
    //! The interface between addresses and the links of a cluster. Few programs need it.

    pub use umbel_actors::wire::{
        ActorPath, Charge, Credit, Deliver, Encode, Imported, Route, RouteError, Unanswered, Waits,
    };
}
