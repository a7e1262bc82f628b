//! The request for a single attempt, on its way through wrappers of models.

tokio::task_local! {
    /// Set within `Model::call_once`. A wrapper that has only `Model::call` can pass no argument to its client.
    pub(crate) static SINGLE_ATTEMPT: ();
}

/// Returns whether the current future runs within the default of `Model::call_once`.
#[cfg(feature = "models")]
pub(crate) fn is_single_attempt() -> bool {
    SINGLE_ATTEMPT.try_with(|()| ()).is_ok()
}
