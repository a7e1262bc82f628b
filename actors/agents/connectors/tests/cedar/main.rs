//! The tests of Cedar policies.

mod decisions;
mod validation;
