use std::collections::BTreeSet;

use super::*;

const SECRET: &str = "a secret that protects only this test";
const OTHER: &str = "another secret, which protects nothing";
const BOB: Purpose<'_> = Purpose::Order("clerk/bob");

fn keyring(secret: &str) -> Keyring {
    Keyring::new(Some(&Sealing::new(secret).unwrap()))
}

/// The fixture was written from the documented format, with Python's package `cryptography`.
#[test]
fn the_envelope_of_version_1_is_read_and_written() {
    let (fixture, root) = (include_str!("sealed-1.txt").trim(), Root::new(SECRET.as_bytes()));
    let letter = Letter { from: "desk/ada".into(), body: "green tea\nfor two".into() };
    let signer = (&*letter.from, &root.signer(&letter.from));
    assert_eq!(root.seal(&"07".repeat(SALT_BYTES), BOB, signer, &letter.body), fixture);
    assert_eq!(keyring(SECRET).open(BOB, fixture), Ok(letter));
    let later = fixture.replacen(FORMAT, "umbel-sealed 2", 1);
    assert_eq!(keyring(SECRET).open(BOB, &later), Err(Flaw::UnknownVersion));
}

#[test]
fn an_envelope_with_any_byte_changed_or_any_end_cut_off_is_refused() {
    let keyring = keyring(SECRET);
    let envelope = keyring.seal(BOB, "desk/ada", "tea");
    for at in 0..envelope.len() {
        assert!(keyring.open(BOB, &envelope[..at]).is_err());
        for other in ["A", "0", " ", "ö", ""].into_iter().filter(|it| *it != &envelope[at..=at]) {
            let changed = format!("{}{other}{}", &envelope[..at], &envelope[at + 1..]);
            assert!(keyring.open(BOB, &changed).is_err(), "{changed}");
        }
    }
}

#[test]
fn an_envelope_opens_for_no_other_receiver_or_use() {
    let keyring = keyring(SECRET);
    let envelope = keyring.seal(BOB, "desk/ada", "tea");
    let others =
        [Purpose::Order("clerk/cy"), Purpose::Answer("clerk/bob"), Purpose::Topic("clerk/bob")];
    for purpose in others {
        assert_eq!(keyring.open(purpose, &envelope), Err(Flaw::Tampered));
    }
}

#[test]
fn the_key_of_one_agent_does_not_sign_for_another() {
    let root = Root::new(SECRET.as_bytes());
    let signer = ("boss/eve", &root.signer("desk/ada"));
    let envelope = root.seal(&"07".repeat(SALT_BYTES), BOB, signer, "pay");
    assert_eq!(keyring(SECRET).open(BOB, &envelope), Err(Flaw::WrongSender));
}

#[test]
fn equal_messages_have_different_keys_and_equal_lengths() {
    let (keyring, name) = (keyring(SECRET), format!("desk/{}", "k".repeat(128)));
    let all = Vec::from_iter((0..100).map(|_| keyring.seal(BOB, &name, "tea")));
    assert_eq!(BTreeSet::from_iter(all.iter().map(|it| it.rsplit(' ').next())).len(), 100);
    assert_eq!(BTreeSet::from_iter(all.iter().map(String::len)).len(), 1);
}

#[test]
fn during_a_rotation_a_node_opens_both_secrets_and_seals_with_the_first() {
    let both = Sealing::new(SECRET).unwrap().also_opening(OTHER).unwrap();
    assert!(!format!("{both:?}").contains("secret") && Sealing::new(&SECRET[..31]).is_err());
    let both = Keyring::new(Some(&both));
    assert!(both.open(BOB, &keyring(OTHER).seal(BOB, "", "tea")).is_ok());
    let envelope = both.seal(BOB, "", "tea");
    assert!(keyring(SECRET).open(BOB, &envelope).is_ok());
    for stranger in [keyring(OTHER), Keyring::new(None)] {
        assert_eq!(stranger.open(BOB, &envelope), Err(Flaw::UnknownSecret));
    }
}
