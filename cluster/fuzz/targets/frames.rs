//! The frames of a data lane.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| umbel_cluster::__private::fuzzing::frames(bytes));
