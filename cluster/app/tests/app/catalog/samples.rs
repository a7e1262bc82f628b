//! The search for a stored type in a program with `panic = "abort"`, which no test can be.

use std::cell::Cell;
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use umbel_actors::shapes::trace;

thread_local! {
    /// The number of values that a `Checked` has got.
    static SAMPLES: Cell<usize> = const { Cell::new(0) };
}

/// A type that could panic at a value.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Checked<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Checked<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let value = T::deserialize(from)?;
        SAMPLES.set(SAMPLES.get() + 1);
        Ok(Self(value))
    }
}

#[derive(Deserialize)]
#[allow(dead_code)]
struct Order {
    number: Checked<u64>,
    line: (Checked<String>, u32),
    prices: BTreeMap<Checked<String>, u32>,
}

#[test]
fn a_search_without_samples_gives_a_type_no_value_and_still_finds_its_fields() {
    trace::json::<Order>();
    assert!(SAMPLES.take() > 0);
    let order = trace::json_without_samples::<Order>();
    assert_eq!(SAMPLES.take(), 0);
    let shown = order.resolve(&order.shape).to_string();
    for part in ["u64", "(string, ?)", "map<string, u32>"] {
        assert!(shown.contains(part), "{shown}");
    }
}
