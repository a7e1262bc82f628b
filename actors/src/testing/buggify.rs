//! Fault injection at named points in the code.

use std::fmt;
use std::sync::Arc;

/// A source of injected rare events. It decides at named points in the code whether a rare case
/// happens now.
///
/// A simulation provides an implementation. In production there is none, and a point costs one
/// comparison with zero; no point is on a hot path.
///
/// Everything that a point can trigger is allowed behaviour, such as a partial write, a delay or
/// another order. The idea and its name come from FoundationDB.
pub trait Buggify: Send + Sync + 'static {
    /// Returns whether the rare case at `point` happens now.
    fn strikes(&self, point: &'static str) -> bool;
}

/// The system's [`Buggify`], if it has one.
#[derive(Clone, Default)]
pub(crate) struct Points(Option<Arc<dyn Buggify>>);

impl Points {
    pub(crate) fn new(points: impl Buggify) -> Self {
        Self(Some(Arc::new(points)))
    }

    pub(crate) fn strikes(&self, point: &'static str) -> bool {
        self.0.as_ref().is_some_and(|points| points.strikes(point))
    }
}

impl fmt::Debug for Points {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "Points" } else { "none" })
    }
}
