//! The guesses about errors that state no class. Programs rely on their results, so they never change.
//!
//! The conversions by `?` take any type, and generic code cannot ask for its traits. Its name is all that they
//! know of it. A new case needs [`Classify`](super::Classify) instead.

use std::any::type_name;
use std::error::Error;

use super::{DurableError, ErrorClass};
use crate::error::AskError;

/// The paths of error types whose text was not written for clients.
const INTERNAL_TYPES: &[&str] = &[
    "dyn ",
    "alloc::sync::Arc<",
    "anyhow::",
    "eyre::",
    "reqwest::",
    "serde_json::",
    "sqlx_core::",
    "core::io::",
    "std::",
    "tokio::",
    "umbel_actors::",
    "umbel_agents::",
    "umbel_codec::",
    "umbel_database::",
    "umbel_durable::",
    "umbel_ownership::",
    "umbel_services::",
    "umbel_storage::",
];

/// Returns the class of a method's error of the type `E`.
#[must_use]
pub fn class_of<E>() -> ErrorClass {
    let name = type_name::<E>().trim_start_matches("alloc::boxed::Box<");
    match INTERNAL_TYPES.iter().any(|path| name.starts_with(path)) {
        true => ErrorClass::Internal,
        false => ErrorClass::Refused,
    }
}

/// Returns whether `E` is a `T`, with any generic arguments.
#[must_use]
pub fn is<E, T>() -> bool {
    let path = |name: &'static str| name.split('<').next();
    path(type_name::<E>()) == path(type_name::<T>())
}

/// Returns whether the error of a handle is an `Ask` or a `Durable`. Only those have the text of their source.
#[must_use]
pub fn is_unanswered(why: &dyn Error) -> bool {
    why.source().is_some_and(|it| {
        (it.is::<AskError>() || it.is::<DurableError>()) && it.to_string() == why.to_string()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_the_codec_and_of_the_storage_are_internal() {
        assert_eq!(class_of::<umbel_codec::DecodeError>(), ErrorClass::Internal);
        assert_eq!(class_of::<umbel_storage::StorageError>(), ErrorClass::Internal);
    }
}
