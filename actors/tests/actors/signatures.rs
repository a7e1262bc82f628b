//! `assert_compatible`: the shapes of types, the rules for changes of an interface, and the file.

mod files;
mod interfaces;
mod shapes;
mod values;

use umbel_actors::__private::signatures::{Record, Review, Role, Value, parse};
use umbel_actors::shapes::shape::Type;

/// Reviews a version against a record that has gone through its file.
fn review(recorded: &Record, current: &Record, accepted: &[&str]) -> Review {
    let read = parse(&recorded.to_string()).unwrap();
    assert_eq!(&read, recorded);
    Review::of(&read, current, accepted)
}

/// Returns the record of an interface whose only method has one value.
fn record(role: Role, of: Type) -> Record {
    let mut record =
        parse("umbel-signatures 1 interface A method m returns value answer: ()").unwrap();
    let value = Value { of, default: None, is_removed: false };
    record.methods.get_mut("m").unwrap().values.insert(role, value);
    record
}
