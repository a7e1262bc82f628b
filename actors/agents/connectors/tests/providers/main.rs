//! One conformance suite for all providers, against mocks that enforce their documented rules.

mod anthropic;
mod chat;
mod gemini;
mod mock;
mod real;
mod responses;
mod suite;
