//! The features that all tests of the workspace share. This library has no items: see its manifest.
