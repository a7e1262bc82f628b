//! The state of a handle, behind a trait object.

use std::ops::Deref;

/// A trait object that refers to a `T`. A handle with a large state holds it as `Arc<Erased<T>>`.
///
/// With a plain `Arc<T>`, the compiler walks through all types of the state for each future that has the handle, to prove
/// `Send`. It also describes them in the debug information of each object file that mentions the handle.
pub type Erased<T> = dyn Deref<Target = T> + Send + Sync;
