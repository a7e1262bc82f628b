//! An audit trail: a hash chain of records, signed in batches and anchored elsewhere.
//!
//! | start here | for |
//! |---|---|
//! | [`Trail`], [`Entry`] | writing |
//! | [`Reader`], [`Query`] | verifying and searching, with the public key alone |
//! | [`Anchor`] | detecting that the end of a trail was cut off |
//! | [`Report`] | figures for auditors |
//!
//! # Format
//! A segment is a text file. Its first line is `umbel-trail 1`, and its second the [`Checkpoint`] at
//! which it begins. Batches follow: a line for each [`Record`], then a checkpoint. Each record moves the
//! chain to `SHA-256(chain, SHA-256(line))`; the line includes its line feed.

mod anchor;
mod checkpoint;
pub(crate) mod digest;
mod error;
pub(crate) mod files;
mod handle;
#[cfg(feature = "http")]
mod http;
mod reader;
mod record;
mod report;
mod segment;
mod shared;
mod writer;

pub use anchor::{Anchor, FolderAnchor, Witness};
pub use checkpoint::Checkpoint;
pub use error::TrailError;
pub use handle::{Trail, TrailOptions, TrailStatus};
#[cfg(feature = "http")]
pub use http::UrlAnchor;
pub use reader::{Reader, Verified};
pub use record::{Entry, Query, Record};
pub use report::{Finding, Findings, Report};

pub(crate) use self::error::replaced;
pub(crate) use self::handle::open_shared;
pub(crate) use self::handle::task::{RESTART_AFTER, tree};
#[cfg(feature = "memory")]
pub(crate) use self::segment::SharedSegments;
pub(crate) use self::shared::SharedTrail;

/// Items for the other crates of Umbel. They may change in any release.
#[doc(hidden)]
pub mod __private {
    pub use crate::trail::handle::open_shared;
    pub use crate::trail::handle::task::RESTART_AFTER;
    pub use crate::trail::segment::SharedSegments;
    pub use crate::trail::shared::SharedTrail;

    pub mod files {
        pub use crate::trail::files::directory;
    }
}
