//! Actors in memory that run on one node at a time, and start on another when that dies.
//!
//! [`AppBuilder::singleton`](crate::app::AppBuilder::singleton) runs one such actor in the cluster, and
//! [`AppBuilder::entities`](crate::app::AppBuilder::entities) one for each key.
//!
//! The guides are `docs/guides/entities.md` and `docs/guides/ownership.md` in the repository.

pub use umbel_ownership::{
    Entities, EntityContext, EntityOptions, Holder, KeyChanges, KeyStore, KeyStoreError, Kind,
    Ownable, Ownership, OwnershipBuilder, OwnershipError, Placed, PlannedMove, RecoverError,
    SharedLog, StartError, Survivor, VoterError, VoterHealth, VoterRole, VoterState,
};

pub mod entities {
    //! The errors and hooks of entities, and their handle for a kind that is known only by its name.

    pub use umbel_ownership::entities::{AnyEntities, EntityError, Parting};
}
