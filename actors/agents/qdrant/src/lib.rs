//! The vectors of agents' notes in Qdrant.
