//! The guesses about errors that state no class. Programs rely on their results, so they never change.
//!
//! The conversions by `?` take any type, and generic code cannot ask for its traits. Its name is all that they
//! know of it. A new case needs [`Classify`](super::Classify) instead.

use std::any::type_name;

use super::ErrorClass;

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_errors_of_the_codec_and_of_the_storage_are_internal() {
        assert_eq!(class_of::<umbel_codec::DecodeError>(), ErrorClass::Internal);
        assert_eq!(class_of::<umbel_storage::StorageError>(), ErrorClass::Internal);
    }
}
