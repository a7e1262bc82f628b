use std::collections::VecDeque;

use serde::de::{SeqAccess, Visitor};

use super::*;

/// A byte that takes the path of any other element.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct Element(u8);

fn both(len: usize) -> (Vec<u8>, Vec<Element>) {
    (0..=255).rev().cycle().take(len).map(|byte| (byte, Element(byte))).unzip()
}

#[test]
fn bytes_have_the_encoding_of_single_elements_in_both_forms() {
    for len in [0, 1, 250, 251, 65_536] {
        let (bytes, elements) = both(len);
        assert_eq!(encoded(&VecDeque::from(bytes.clone())), encoded(&elements));
        let (bytes, elements) = ((Some(bytes), 7), (Some(elements), 7));
        assert_eq!(encoded(&bytes), encoded(&elements));
        assert_eq!(decoded(&encoded(&elements)).as_ref(), Ok(&bytes));

        let (mut named, mut expected) = (Vec::new(), Vec::new());
        let bytes = (bytes, serde_json::Value::Bool(true));
        encode_message(&bytes, &mut named, 1 << 20).unwrap();
        encode_message(&(elements, bytes.1.clone()), &mut expected, 1 << 20).unwrap();
        assert_eq!(named, expected);
        assert_eq!(decode_message(&named, Limits::default()), Ok(bytes));
    }
}

#[test]
fn bytes_have_the_limits_of_single_elements() {
    let (bytes, elements) = both(3);
    let input = [3, 1, 2, 3, 4];
    for depth_max in 0..2 {
        let limits = Limits { depth_max, empty_elements_max: 0 };
        for len in 0..=input.len() {
            let (mut written, mut expected) = (vec![9], vec![9]);
            assert_eq!(
                encode_within(&bytes, &mut written, len, limits),
                encode_within(&elements, &mut expected, len, limits)
            );
            assert_eq!(written, expected);
            assert_eq!(
                decode::<Vec<u8>>(&input[..len], limits).err(),
                decode::<Vec<Element>>(&input[..len], limits).err()
            );
        }
    }
}

#[test]
fn an_iterator_of_bytes_with_a_wrong_length_is_an_error() {
    struct Left(usize);
    impl Iterator for Left {
        type Item = &'static u8;

        fn next(&mut self) -> Option<&'static u8> {
            self.0 = self.0.checked_sub(1)?;
            Some(&0)
        }

        fn size_hint(&self) -> (usize, Option<usize>) {
            (2, Some(2))
        }
    }
    impl Serialize for Left {
        fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            to.collect_seq(Self(self.0))
        }
    }
    let results = [1, 2, 3, usize::MAX].map(|len| encode(&Left(len), &mut Vec::new(), 3).is_ok());
    assert_eq!(results, [false, true, false, false]);
}

#[test]
fn another_visitor_that_returns_bytes_reads_its_own_elements() {
    struct Lengths;
    impl<'de> Visitor<'de> for Lengths {
        type Value = Vec<u8>;

        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("words")
        }

        fn visit_seq<S: SeqAccess<'de>>(self, mut words: S) -> Result<Vec<u8>, S::Error> {
            Ok(words.next_element::<&str>()?.iter().map(|word| word.len() as u8).collect())
        }
    }
    let bytes = encoded(&vec!["word"]);
    let mut input = Input::new(&bytes, Limits::default());
    let lengths = serde::Deserializer::deserialize_seq(Decoder::new(&mut input), Lengths);
    assert_eq!(lengths.unwrap(), [4]);
}

#[test]
fn the_codec_recognizes_serdes_vector_of_bytes() {
    // Only the short path rejects a length before it has used a single element.
    let (mut written, limits) = (Vec::new(), Limits::default());
    let mut output = Output::new(&mut written, 3, &limits);
    assert!(both(3).0.serialize(Encoder::new(&mut output)).is_err());
    assert_eq!(output.bytes(), [3]);
    let mut input = Input::new(&[3, 1, 2], limits);
    assert!(Vec::<u8>::deserialize(Decoder::new(&mut input)).is_err());
    assert_eq!(input.rest(), [1, 2]);
}
