//! The file of signatures, and the runs that read or write it.

use std::fs;

use serde::{Deserialize, Serialize};
use umbel::Reply;
use umbel_actors::__private::signatures::{Record, check, parse};

use super::review;

/// A file of version 1. It never changes.
const FIXTURE: &str = include_str!("account-1.signatures");

#[derive(Clone, Serialize, Deserialize)]
enum Payee {
    Cash,
    #[serde(alias = "Friend")]
    Account(AccountRef),
    Shared(Vec<(Payee, u8)>),
}

#[derive(Serialize, Deserialize)]
struct Watcher {
    limits: std::collections::BTreeMap<String, Option<i64>>,
    alarm: Reply<Vec<String>>,
}

struct Account;

#[umbel::actor(remote)]
#[expect(unused_variables)]
impl Account {
    pub fn withdraw(
        &self,
        cents: i64,
        to: Payee,
        #[default] overdraw: bool,
    ) -> Result<i64, String> {
        Ok(0)
    }

    pub fn watch(&self, watcher: Watcher, reply: Reply<()>) {}

    #[local]
    pub fn tick(&self) {}
}

#[test]
fn a_file_of_version_1_is_read_and_written_as_ever() {
    let review = review(&parse(FIXTURE).unwrap(), &Record::of::<Account>(), &[]);
    assert_eq!((review.breaks, review.updates), (vec![], vec![]));
    assert_eq!(review.next.to_string(), FIXTURE.replace("\r\n", "\n"));
}

#[test]
fn line_endings_indentation_and_a_byte_order_mark_have_no_meaning() {
    let plain = FIXTURE.replace("\r\n", "\n");
    for variant in [
        plain.replace('\n', "\r\n"),
        plain.replace('\n', "\r"),
        plain.replace("  ", "\t").replace('\n', " \n\n"),
        format!("\u{feff}{}", plain.trim_end()),
    ] {
        assert_eq!(parse(&variant), parse(FIXTURE));
    }
}

#[test]
fn a_damaged_file_is_refused_with_its_line_and_never_panics() {
    let why = |text: &str| parse(text).unwrap_err();
    assert!(why("").contains("does not begin with `umbel-signatures`"));
    assert!(why(&FIXTURE.replacen('1', "2", 1)).contains("upgrade Umbel"));
    let conflict = why(&FIXTURE.replace("method fax", "<<<<<<< HEAD\nmethod fax"));
    assert!(conflict.starts_with("line 5: expected `method`, but found `<`"), "{conflict}");
    assert!(why(&FIXTURE.replace("method watch", "method withdraw")).contains("stands twice"));
    assert!(
        why(&FIXTURE.replace("type Payee", "type Other")).contains("`Payee` has no definition")
    );
    assert!(why(&FIXTURE.replace("i64", &"(".repeat(100_000))).contains("128 levels"));
    let current = Record::of::<Account>();
    for at in 0..FIXTURE.len() {
        for damage in ["", "\"", "é"] {
            if let Ok(record) = parse(&[&FIXTURE[..at], damage, &FIXTURE[at + 1..]].concat()) {
                review(&record, &current, &[]);
            }
        }
    }
}

#[test]
fn only_a_run_that_is_told_to_writes_the_file_and_that_run_fails() {
    let folder = tempfile::tempdir().unwrap();
    let (file, current) = (folder.path().join("tests/account.signatures"), Record::of::<Account>());
    let mut earlier = current.clone();
    earlier.methods.remove("watch");
    for (record, news) in
        [(&earlier, "there was no such file"), (&current, "Account::watch: the method is new")]
    {
        let before = fs::read(&file).ok();
        let why = check(record, &file, "").unwrap_err();
        assert!(why.contains(news) && why.contains("UMBEL_SIGNATURES=update"), "{why}");
        assert!(check(record, &file, "1").unwrap_err().contains("set it to `update`"));
        assert_eq!(fs::read(&file).ok(), before);
        assert!(check(record, &file, "update").unwrap_err().contains("commit the file"));
        assert_eq!(check(record, &file, ""), Ok(()));
    }
}

#[test]
fn a_break_is_written_only_if_its_method_is_accepted() {
    let folder = tempfile::tempdir().unwrap();
    let (file, current) = (folder.path().join("account.signatures"), Record::of::<Account>());
    let old = FIXTURE.replace("i64", "u64");
    fs::write(&file, &old).unwrap();
    for setting in ["", "update", "accept:", "accept:Account", "accept:Account::watch"] {
        let why = check(&current, &file, setting).unwrap_err();
        assert!(why.contains("Account::withdraw: argument cents has changed"), "{why}");
        assert_eq!(fs::read_to_string(&file).unwrap(), old);
    }
    let why = check(&current, &file, "").unwrap_err();
    let (_, advised) = why.rsplit_once('=').unwrap();
    assert_eq!(advised, "accept:Account::watch,Account::withdraw");
    let why = check(&current, &file, advised).unwrap_err();
    assert!(why.contains("watch: argument watcher: changes within the parts"), "{why}");
    assert_eq!(check(&current, &file, ""), Ok(()));
}

#[test]
fn an_update_leaves_an_unreadable_file_alone() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for content in [&b"[package]"[..], b"\xff\xfeu\0"] {
        fs::write(&file, content).unwrap();
        let why = check(&Record::of::<Account>(), file.path(), "update").unwrap_err();
        assert!(why.starts_with("cannot read"), "{why}");
        assert_eq!(fs::read(&file).unwrap(), content);
    }
}
