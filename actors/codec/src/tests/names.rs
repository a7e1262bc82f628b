//! The named form, and the choice between both forms.

use std::cell::Cell;
use std::fmt::Debug;
use std::net::IpAddr;

use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use serde::Deserializer;
use serde_json::{Value, json};

use super::properties::any_rich;
use super::*;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Internal {
    Unit,
    /// An address has another encoding for readable formats.
    Host {
        ip: IpAddr,
        shape: Shape,
        ids: BTreeMap<u8, Id>,
        maybe: Option<Option<char>>,
    },
    Sparse(Sparse),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    Unit,
    Pair(u8, i64),
    Field { ip: IpAddr },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Unit,
    Number(u32),
    Ip(IpAddr),
    Many(Vec<Untagged>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Sparse {
    #[serde(skip_serializing_if = "Option::is_none")]
    ip: Option<IpAddr>,
    number: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Mixed {
    Plain(u32, String),
    Many(Vec<Mixed>),
    Maybe([u8; 3], Option<Value>),
    Keyed(BTreeMap<u8, Untagged>),
    Internal(Internal),
    Adjacent(Adjacent),
    Sparse(Sparse),
    Flat {
        #[serde(flatten)]
        sparse: Sparse,
        #[serde(flatten)]
        rest: BTreeMap<String, Value>,
    },
}

fn any_json() -> BoxedStrategy<Value> {
    let leaves = any::<(bool, u64, i64, f64, String)>();
    let leaf = (leaves, 0..6_usize).prop_map(|(leaves, at)| json!(leaves)[at].clone());
    let json = leaf.prop_recursive(3, 12, 3, |json| {
        prop_oneof![
            vec(json.clone(), 0..3).prop_map(Value::from),
            btree_map("[a-c]*", json, 0..3).prop_map(Value::from_iter)
        ]
    });
    json.boxed()
}

fn any_mixed() -> BoxedStrategy<Mixed> {
    let parts = any::<(u8, IpAddr, Option<Option<char>>, prop::sample::Index)>();
    let leaf = (parts, option::of(any_json())).prop_map(|((number, ip, maybe, at), json)| {
        let sparse = Sparse { ip: maybe.map(|_| ip), number };
        let untagged = vec![Untagged::Unit, Untagged::Ip(ip), Untagged::Number(number.into())];
        let shape = rich().shapes.remove(usize::from(number % 4));
        let all = [
            Mixed::Plain(number.into(), ip.to_string()),
            Mixed::Maybe([number; 3], json.clone()),
            Mixed::Keyed(maybe.map(|_| (number, Untagged::Many(untagged))).into_iter().collect()),
            Mixed::Internal(Internal::Unit),
            Mixed::Internal(Internal::Host { ip, shape, ids: [(number, Id(1))].into(), maybe }),
            Mixed::Internal(Internal::Sparse(sparse.clone())),
            Mixed::Adjacent(Adjacent::Unit),
            Mixed::Adjacent(Adjacent::Pair(number, -1)),
            Mixed::Adjacent(Adjacent::Field { ip }),
            Mixed::Sparse(sparse.clone()),
            Mixed::Flat { sparse, rest: json.into_iter().map(|it| ("x".into(), it)).collect() },
        ];
        at.get(&all).clone()
    });
    leaf.prop_recursive(3, 6, 2, |mixed| vec(mixed, 0..3).prop_map(Mixed::Many)).boxed()
}

pub(super) fn sent<T: Serialize + DeserializeOwned>(value: &T) -> Vec<u8> {
    let mut bytes = vec![9];
    encode_message(value, &mut bytes, usize::MAX).expect("the value is encodable");
    assert_eq!(bytes.remove(0), 9);
    bytes
}

pub(super) fn received<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    decode_message(bytes, Limits::default())
}

/// Checks that a value arrives, and that an older node gets it if it can and refuses it otherwise. Returns
/// whether it has names.
#[track_caller]
fn crosses<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) -> bool {
    let bytes = sent(value);
    assert_eq!(received(&bytes).as_ref(), Ok(value));
    let mut plain = Vec::new();
    if encode(value, &mut plain, usize::MAX).is_ok() && decoded::<T>(&plain).is_ok() {
        assert_eq!(bytes, plain);
        return false;
    }
    decoded::<T>(&bytes).expect_err("an older node refuses names");
    true
}

fn named(tokens: &[u8]) -> Vec<u8> {
    [b"\xffN1", tokens].concat()
}

proptest! {
    #[test]
    fn a_value_has_names_only_if_it_needs_them_whatever_was_sent_before(mixed in any_mixed()) {
        crosses(&mixed);
    }

    #[test]
    fn all_plain_types_keep_their_values_beside_one_that_needs_names(rich in any_rich(), json in any_json()) {
        prop_assert!(!crosses(&(rich.clone(), None::<Value>)));
        prop_assert!(crosses(&(rich, Some(json))));
    }

    #[test]
    fn a_transcript_loses_nothing(rich in any_rich(), mixed in any_mixed(), text in r#"["\\a]*"#) {
        let odd = (f32::NAN, c"a".to_owned(), vec![255_u8; 1024], BTreeMap::from([((1, 2), text)]));
        let bytes = sent(&(Value::Null, rich, mixed, odd));
        let input = form::after_mark(&bytes, Limits::default()).unwrap();
        let text = comparison::transcript::of(input).unwrap();
        let mut restored = named(&[]);
        comparison::transcript::restore(&text, &mut restored).unwrap();
        prop_assert_eq!(restored, bytes);
    }

    #[test]
    fn a_mutated_message_is_refused_or_is_a_valid_value(
        mixed in any_mixed(),
        mutations in vec((any::<prop::sample::Index>(), prop_oneof![0_u8..12, any::<u8>()]), 1..4),
    ) {
        let mut bytes = sent(&mixed);
        for (at, byte) in mutations {
            *at.get_mut(&mut bytes) = byte;
        }
        if let Ok(other) = received::<Mixed>(&bytes) {
            prop_assert!(received::<Mixed>(&sent(&other)).is_ok());
        }
    }
}

#[test]
fn the_bytes_of_the_named_form_do_not_change() {
    let value = (
        Internal::Unit,
        (true, 251_u8, -2_i16, 1.5_f32, -0.25_f64, 'é', c"a".to_owned()),
        [None, Some(None), Some(Some(Id(7)))],
        vec![Shape::Point, Shape::Circle(9), Shape::Segment(Id(1), Id(2))],
    );
    let parts: &[&[u8]] = &[
        &[9, 4],
        b"\x0a\x01\x07\x04type\x07\x04Unit",
        &[9, 7, 2, 1, 3, 251, 251, 0, 4, 3, 5, 0, 0, 192, 63, 6, 0, 0, 0, 0, 0, 0, 208, 191],
        &[7, 2, 195, 169, 8, 1, b'a'],
        &[9, 3, 0, 1, 0, 3, 7],
        b"\x09\x03\x07\x05Point\x0a\x01\x07\x06Circle\x03\x09",
        b"\x0a\x01\x07\x07Segment\x09\x02\x03\x01\x03\x02",
    ];
    assert_eq!(sent(&value), named(&parts.concat()));
    assert!(crosses(&value));
}

#[test]
fn the_forms_are_not_confused_if_a_type_begins_with_raw_bytes() {
    assert!(!crosses(&(*b"\xffN1\x09", 0.5_f64, None::<Value>)));
    assert!(!crosses(&([255_u8; 4], 0.5_f64, None::<Value>)));
    let value = ([0_u8; 4], 0.5_f64, Some(Value::Null));
    assert!(crosses(&value));
    assert!(sent(&value).starts_with(&[255; 13]));
}

#[test]
fn a_plain_value_does_not_vouch_for_a_similar_one_that_needs_names() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Generic<T> {
        Field { it: T },
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Numbers(Option<u64>, #[serde(deserialize_with = "lenient")] Option<u64>);

    fn lenient<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
        Ok(Option::<Value>::deserialize(from)?.and_then(|it| it.as_u64()))
    }

    assert_eq!(
        [Numbers(Some(1), None), Numbers(None, Some(1))].map(|it| crosses(&it)),
        [false, true]
    );
    let results = [Ok(Generic::Field { it: 1_u64 }), Err(Generic::Field { it: json!(1) })];
    assert_eq!(results.map(|it| crosses(&it)), [false, true]);
    let lists = [vec![], vec![vec![]], vec![vec![None]], vec![vec![], vec![None, Some(json!(1))]]];
    assert_eq!(lists.map(|it| crosses(&it)), [false, false, false, true]);
}

#[test]
fn a_struct_with_a_tag_and_a_long_list_of_nulls_get_names() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Event {
        number: u8,
    }
    assert!(crosses(&Event { number: 1 }));
    assert!(crosses(&json!([vec![(); 70_000], vec![1; 251]])));
}

thread_local! {
    static COPIES: Cell<usize> = const { Cell::new(0) };
}

/// A number that counts how often it is decoded. It rejects 0, and panics at 1.
#[derive(Serialize)]
struct Counted(u32);

impl<'de> Deserialize<'de> for Counted {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        COPIES.set(COPIES.get() + 1);
        match u32::deserialize(from)? {
            0 => Err(serde::de::Error::custom("zero")),
            1 => panic!("one"),
            number => Ok(Self(number)),
        }
    }
}

#[test]
fn a_plain_value_is_tried_only_if_it_reaches_a_new_part_of_its_type() {
    let mut tree = Tree::Leaf;
    for number in 2..22 {
        tree = Tree::Many(vec![Tree::Maybe(None), Tree::Pair(Box::new(tree), 1)]);
        sent(&(Counted(number), tree.clone(), (number > 10).then_some(number), None::<Value>));
    }
    assert_eq!(COPIES.get(), 2);
}

#[test]
fn a_value_that_its_own_type_rejects_is_left_to_the_receiver() {
    assert_eq!([sent(&Counted(0)), sent(&Counted(1))], [[0], [1]]);
}

#[test]
fn a_thread_that_knows_too_many_sites_begins_anew() {
    let known = sites::Known::new();
    let site = |root| sites::Sites::new(&known, root);
    (1..=sites::SITES_MAX).for_each(|root| site(root).remember());
    assert!((1..=sites::SITES_MAX).all(|root| site(root).are_known()));
    site(usize::MAX).remember();
    assert!(site(usize::MAX).are_known() && !site(1).are_known());
}

#[test]
fn a_named_message_may_have_the_maximum_length_and_must_be_whole() {
    let value = json!({ "list": vec![(); 251] });
    let bytes = sent(&value);
    for bytes_max in 0..bytes.len() {
        let mut into = vec![9];
        let refused = encode_message(&value, &mut into, bytes_max);
        assert_eq!((refused, into), (Err(EncodeError::TooLarge { bytes_max }), vec![9]));
        received::<Value>(&bytes[..bytes_max]).unwrap_err();
    }
    encode_message(&value, &mut Vec::new(), bytes.len()).unwrap();
    assert_eq!(received::<Value>(&named(&[0, 0])), Err(DecodeError::TrailingBytes { bytes: 1 }));
}

#[test]
fn the_named_form_has_the_limits_of_depth_and_length() {
    let nested = |depth| (0..depth).fold(json!(1), |inner, _| json!([inner]));
    assert!(crosses(&nested(64)));
    let refused = encode_message(&nested(65), &mut Vec::new(), usize::MAX);
    assert_eq!(refused, Err(EncodeError::TooDeep { depth_max: 64 }));
    for piece in [&[1][..], &[9, 1], &[10, 1, 7, 0]] {
        let flood = named(&piece.repeat(100_000));
        assert_eq!(received::<Value>(&flood), Err(DecodeError::TooDeep { depth_max: 64 }));
        assert_eq!(received::<Untagged>(&flood), Err(DecodeError::TooDeep { depth_max: 64 }));
    }
    for tag in 7..=10 {
        let lie = named(&[vec![tag], length(u64::MAX), vec![0; 3]].concat());
        assert_eq!(received::<Untagged>(&lie), Err(DecodeError::Truncated));
    }
}

#[test]
fn a_short_message_cannot_make_an_untagged_enum_take_exponential_time() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum Term {
        List(Vec<Term>),
        Single([Box<Term>; 1]),
    }
    let bytes = named(&[[9, 1].repeat(60), vec![0]].concat());
    let why = received::<Term>(&bytes).unwrap_err().to_string();
    assert!(why.ends_with("untagged variants did not fit it"), "{why}");
}

#[test]
fn the_tag_of_a_struct_is_not_read_as_its_fields_even_if_the_lengths_fit() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Log {
        level: u8,
        text: String,
    }
    for len in 0..200 {
        let log = Log { level: 1, text: "x".repeat(len) };
        assert_eq!(received(&sent(&log)), Ok(log));
    }
}

#[test]
fn a_field_that_the_receiver_would_lose_fails_the_message() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(rename_all(serialize = "camelCase"))]
    struct User {
        nick_name: Option<String>,
        extra: Value,
    }
    assert!(crosses(&User { nick_name: None, extra: json!(1) }));
    let bytes = sent(&User { nick_name: Some("ada".into()), extra: json!(1) });
    let why = received::<User>(&bytes).unwrap_err().to_string();
    assert!(why.contains("`nickName`"), "{why}");
}

#[test]
fn a_type_that_panics_at_an_escape_is_still_read_with_names() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Job(#[serde(deserialize_with = "percent")] u8, Value);

    fn percent<'de, D: Deserializer<'de>>(from: D) -> Result<u8, D::Error> {
        u8::deserialize(from).inspect(|percent| assert!(*percent <= 100))
    }
    assert_eq!(received(&sent(&Job(5, json!(1)))), Ok(Job(5, json!(1))));
}

#[test]
fn an_untagged_variant_that_contains_only_its_enum_does_not_overflow_the_stack() {
    #[derive(Debug, PartialEq, Deserialize)]
    #[serde(untagged)]
    enum Term {
        Number(u64),
        Brackets(Box<Term>),
    }
    assert!(matches!(received::<Term>(&named(&[0])), Err(DecodeError::Malformed(_))));
}
