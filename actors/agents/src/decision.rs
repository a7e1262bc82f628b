//! Pure decisions: an agent's next step, what the model sees, and what follows a failed call or an answer of the
//! wrong type. `shell` carries them out.

pub(crate) mod expectation;
pub(crate) mod outage;
pub(crate) mod retry;
pub(crate) mod turn;
pub(crate) mod window;
