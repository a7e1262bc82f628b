//! The first words of a connection.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| umbel_cluster::__private::fuzzing::greeting(bytes));
