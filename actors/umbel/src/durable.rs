//! Actors whose state, messages and reminders commit together, in SQLite or PostgreSQL.
//!
//! Mark the actor with [`#[actor(durable)]`](crate::actor), and add it to the application with
//! [`AppBuilder::durable`](crate::app::AppBuilder::durable), as on [the front page](crate). A method that takes a [`Turn`] can send
//! messages, set reminders and record events. [`Options`] sets the retries, resources and retention of a kind.
//!
//! A program without an `App` begins with [`Durables`], which has a whole example.
//!
//! The guide is `docs/guides/durable.md` in the repository.

#[cfg(feature = "ownership")]
pub use umbel_bridges::durable::{OnCluster, StoreLog};
pub use umbel_durable::sql::{
    Copied, CopyError, CopyOptions, OpenStoreError, ProjectError, Projected, SqlStore,
};
pub use umbel_durable::{
    Actors, Answerer, Checked, Cursor, DeadLetter, Durable, DurableError, DurableInterface,
    DurableMethods, Durables, Event, EventsError, Failover, Failure, Home, Implements, Inspection,
    Json, Keys, Letter, MemoryStore, Options, Page, REQUEST_DEADLINE, StartError, Store,
    StoreError, StoredMessage, TestTurn, Turn, When, Which, answer, serde_json,
};

#[cfg(feature = "services")]
#[doc(inline)]
pub use crate::__private::serve;

pub mod store {
    //! The rows and requests of a [`Store`](crate::durable::Store).
    //!
    //! A program needs this module only to implement another store. [The overview](umbel_durable::store) has the rules.

    pub use umbel_durable::store::{
        ALL_KEYS, Backlog, Claimed, Commit, Committed, Crashes, Deployment, Erase, Erased,
        EventRow, EventRows, Fence, Followed, Forgotten, Heads, KeyEvents, KeyRead, LIST_BYTES,
        Listing, Lookup, Mail, Mailbox, Meta, NEVER, NewReceipt, Numbers, Overlap, Part, Place,
        Posted, Read, Receipt, SHARDS, Share, Snapshot, State, Stored, Sweep, Tables, Waiting,
        shard_of, shards,
    };
}
