//! The search for the fields without which a struct cannot be read.
//!
//! A struct names only the first field that it misses. So it gets a sample for each field that it has named so far.

use std::fmt;

use serde::de::value::BorrowedStrDeserializer;
use serde::de::{self, DeserializeSeed, MapAccess, Visitor};

use crate::__private::sampler::Sampler;

/// The reason why a struct has refused its fields.
#[derive(Debug)]
pub(crate) enum Refusal {
    Missing(&'static str),
    /// The type of a field has rejected its sample.
    Sample,
}

/// A map with a sample for each of the names.
struct Samples<'a> {
    names: &'a [&'static str],
    sampler: &'a mut Sampler,
}

/// Gives a struct only the fields with these names.
pub(crate) fn offer<'de>(
    names: &[&'static str],
    sampler: &mut Sampler,
    visitor: impl Visitor<'de>,
) -> Result<(), Refusal> {
    visitor.visit_map(Samples { names, sampler }).map(drop)
}

impl<'de> MapAccess<'de> for Samples<'_> {
    type Error = Refusal;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Refusal> {
        let Some(name) = self.names.split_off_first() else { return Ok(None) };
        seed.deserialize(BorrowedStrDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Refusal> {
        seed.deserialize(&mut *self.sampler).map_err(|_| Refusal::Sample)
    }
}

impl de::Error for Refusal {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::Sample
    }

    fn missing_field(name: &'static str) -> Self {
        Self::Missing(name)
    }
}

impl std::error::Error for Refusal {}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
