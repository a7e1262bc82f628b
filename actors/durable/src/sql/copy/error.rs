//! The failures of a copy.

use std::fmt::Display;

use umbel_derive::DebugAsDisplay;

use crate::sql::error::OpenStoreError;

/// The reason why a store was not copied. Its text never contains the password.
///
/// The target has got no rows, unless the error is [`Unknown`](Self::Unknown).
#[derive(DebugAsDisplay, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// The source is no SQLite file, or the target is not PostgreSQL.
    #[error("name a SQLite file as the source, and then a PostgreSQL database as the target")]
    Direction,
    /// A URL is malformed, or the target was not opened.
    #[error(transparent)]
    Open(#[from] OpenStoreError),
    /// The source is missing, in use or damaged, or has no store that this release knows.
    #[error("cannot read the source: {0}")]
    Source(String),
    /// The source has these objects beside the store, and the program's migrations have not created them in the target.
    /// Run those, or set [`leave_out`](crate::sql::CopyOptions::leave_out) or [`only_store`](crate::sql::CopyOptions::only_store).
    #[error(
        "the copy would leave out your own {}; projections keep their cursors, and do not fill their tables again; \
         run the program's migrations on the target first, as `AppBuilder::migrate` does",
        .0.join(", ")
    )]
    OwnObjects(Vec<String>),
    /// This table of the target already has rows.
    #[error("the target already has rows in {0}; use a database or schema without durable actors")]
    NotEmpty(String),
    /// The target has failed, or has refused a row.
    #[error("cannot write the target, so nothing was copied: {0}")]
    Target(String),
    /// This table of the target has returned other rows than those of the source.
    #[error(
        "{0} differs from the source, so nothing was copied; check the target's triggers and column types"
    )]
    Differs(String),
    /// The commit was not confirmed. The target has all rows, or none.
    #[error(
        "the commit was not confirmed: {0}; copy again, and if the target then has rows, it is complete"
    )]
    Unknown(String),
    /// This module has run other migrations on the target than on the source.
    #[error(
        "module '{0}' has other migrations in the target than in the source; migrate both with the same program"
    )]
    Migrations(String),
    /// These tables of your own have rows in the target, and [`replace`](crate::sql::CopyOptions::replace) lacks one of them.
    #[error("the target already has rows in your own {}, which the copy would have to replace", .0.join(", "))]
    OwnRows(Vec<String>),
}

impl CopyError {
    pub(super) fn unreadable(why: impl Display) -> Self {
        Self::Source(why.to_string())
    }

    pub(super) fn target(why: impl Display) -> Self {
        Self::Target(why.to_string())
    }
}
