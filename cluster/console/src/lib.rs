//! The package of the command `umbel`. This library has no items.
//!
//! Cargo lets only a library be a dependency. The workspace's tests depend on this one to enable
//! the feature `run`, which is off by default.
