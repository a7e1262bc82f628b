//! The shapes that the tracer finds.
#![expect(dead_code, reason = "only the shapes of these types are read")]

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use umbel::{Address, Recipient, Reply};
use umbel_actors::__private::signatures::Role;
use umbel_actors::shapes::trace;

use super::{record, review};

/// Returns a shape and its definitions as one line. Also checks that the type fits itself.
fn shape<T: DeserializeOwned>() -> String {
    let of = trace::value::<T>();
    let record = record(Role::Answer, of.clone());
    let review = review(&record, &record, &[]);
    assert!(review.breaks.is_empty() && review.updates.is_empty());
    let definitions = of.definitions.iter().map(|(name, shape)| format!("; {name} = {shape}"));
    format!("{}{}", of.shape, definitions.collect::<String>())
}

/// A type that rejects every sample.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String")]
struct Iban;

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(_: String) -> Result<Self, Self::Error> {
        Err("the checksum is wrong")
    }
}

/// A type that rejects most samples, and panics at one.
#[derive(Deserialize)]
#[serde(try_from = "String")]
struct Link;

impl TryFrom<String> for Link {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        assert_ne!(text, "1");
        text.starts_with("https://").then_some(Self).ok_or("there is no scheme")
    }
}

#[derive(Deserialize)]
enum Term {
    Sum(Box<Term>, Box<Term>),
    Scaled { by: i8, term: Box<Term> },
    Number(f64),
}

struct Pilot;

#[umbel::actor(remote)]
impl Pilot {
    pub fn guide(&self) {}
}

#[test]
fn a_type_that_validates_hides_no_field_or_variant_beside_it() {
    #[derive(Deserialize)]
    enum Payment {
        Transfer { to: Iban, cents: NonZeroU32, limits: BTreeMap<Iban, Vec<Option<i8>>> },
        Cash,
    }
    assert_eq!(
        shape::<Payment>(),
        "Payment; Payment = enum { Transfer: struct { to: string, cents: u32, \
         limits: map<string, list<option<i8>>> }, Cash }"
    );
}

#[test]
fn a_tuple_is_hidden_only_after_an_element_that_rejects_all_samples() {
    assert_eq!(
        shape::<(Link, NonZeroU32, Link, Vec<Iban>, char)>(),
        "(string, u32, string, list<string>, char)"
    );
    assert_eq!(shape::<(u8, Iban, i64)>(), "(u8, string, ?)");
    assert!(trace::value::<(u8, Iban, i64)>().has_hidden_parts());
    assert!(!trace::value::<(u8, Iban)>().has_hidden_parts());
}

#[test]
fn the_types_of_the_standard_library_have_no_hidden_parts() {
    type All =
        (IpAddr, SocketAddr, SystemTime, Duration, Result<u8, ()>, std::ops::Range<u8>, bool);
    assert!(!trace::value::<All>().has_hidden_parts(), "{}", shape::<All>());
    assert_eq!(shape::<Duration>(), "Duration; Duration = struct { secs: u64, nanos: u32 }");
    assert_eq!(shape::<HashMap<String, Vec<u8>>>(), "map<string, bytes>");
}

#[test]
fn a_recursive_type_has_a_finite_shape() {
    #[derive(Deserialize)]
    #[serde(transparent)]
    struct Forest(Vec<(u8, Forest)>);
    #[derive(Deserialize)]
    struct Endless(Box<Endless>);
    assert_eq!(
        shape::<(Term, u8)>(),
        "(Term, u8); Term = enum { Sum: (Term, Term), Scaled: struct { by: i8, term: Term }, Number: f64 }"
    );
    assert_eq!(shape::<Forest>(), "list<(u8, Recursive)>; Recursive = list<(u8, Recursive)>");
    assert_eq!(shape::<(Endless, u8)>(), "(Endless, ?); Endless = Endless");
}

#[test]
fn two_types_of_one_name_stay_apart() {
    #[derive(Deserialize)]
    struct Page<T> {
        items: T,
    }
    #[derive(Deserialize)]
    #[serde(rename = "u8")]
    struct Byte(i8);
    assert_eq!(
        shape::<Page<Page<Byte>>>(),
        "Page; Page = struct { items: Page.2 }; Page.2 = struct { items: u8.2 }; u8.2 = i8"
    );
}

#[test]
fn aliases_and_unusual_names_are_recorded() {
    #[derive(Deserialize)]
    enum Colour {
        #[serde(alias = "Crimson")]
        Red {
            #[serde(alias = "a", alias = "z")]
            shade: u8,
            #[serde(skip)]
            cached: u16,
            #[serde(rename = "# \"%\n")]
            tint: u32,
        },
        #[serde(rename = "")]
        Blue(i8),
    }
    assert_eq!(
        shape::<Colour>(),
        "Colour; Colour = enum { Crimson|Red: struct { a|shade|z: u8, %23%%20%%22%%25%%a%: u32 }, %: i8 }"
    );
}

#[test]
fn addresses_handles_and_replies_are_recorded_without_paths_of_modules() {
    #[derive(Deserialize)]
    struct Way(Option<Reply<u8>>);
    type Addresses = (Address<PilotMessage>, Recipient<PilotMessage>, PilotRef, u64);
    assert_eq!(shape::<Addresses>(), "(address, address, handle, u64)");
    assert_eq!(
        shape::<(Box<Reply<Result<Vec<PilotRef>, (String, [u8; 2])>>>, u64, Way)>(),
        "(reply<\"Result<Vec<PilotRef>,(String,[u8;2])>\">, u64, Way); Way = option<reply<\"u8\">>"
    );
}

#[test]
fn a_type_that_the_codec_cannot_decode_is_opaque() {
    assert_eq!(shape::<Vec<serde_json::Value>>(), "list<?>");
}
