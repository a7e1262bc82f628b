//! A whole application, with one start, one supervision tree and one end.
