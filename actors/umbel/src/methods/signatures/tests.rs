mod files;
mod interfaces;
mod shapes;
mod values;

use super::record::Record;
use super::review::Review;
use super::text;

/// Reviews a version against a record that has gone through its file.
fn review(recorded: &Record, current: &Record, accepted: &[&str]) -> Review {
    let read = text::parse(&recorded.to_string()).unwrap();
    assert_eq!(&read, recorded);
    Review::of(&read, current, accepted)
}

/// Returns the record of an interface whose only method has one value.
fn record(role: super::record::Role, of: super::shape::Type) -> Record {
    let mut record =
        text::parse("umbel-signatures 1 interface A method m returns value answer: ()").unwrap();
    let value = super::record::Value { of, default: None, is_removed: false };
    record.methods.get_mut("m").unwrap().values.insert(role, value);
    record
}
