//! The contract of the calls for the mail of single keys.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use futures_util::future::join_all;
use umbel::durable::store::{
    ALL_KEYS, Commit, Committed, Heads, LIST_BYTES, Mail, NEVER, NewReceipt, Posted, Read, Receipt,
    Share, Waiting, shard_of,
};
use umbel::durable::{Store, StoreError, Which};
use umbel_durable::VALUE_BYTES_MAX;

use crate::calls::{KIND, all_mail, mail, plain, trace};
use crate::dice::{Dice, KINDS};
use crate::site::Site;

pub(crate) const SHARE: Share = Share { rows_max: 16, bytes: 1 << 20, in_order: true };

/// Returns keys of shard 0, in the order of their bytes.
pub(crate) fn near(count: usize) -> Vec<Arc<str>> {
    let keys = (0..).map(|it| format!("k{it:07}")).filter(|it| shard_of(it) == 0);
    keys.take(count).map(Arc::from).collect()
}

/// Returns a read of the mail of shard 0.
pub(crate) fn reading() -> Read {
    Read { kind: KIND, mail: vec![0], now: 100, mail_max: 64, ..Read::default() }
}

pub(crate) async fn post(store: &dyn Store, mail: impl IntoIterator<Item = Mail>) {
    let mail = mail.into_iter().map(|mail| Posted { kind: KIND, mail }).collect();
    store.commit(&Commit { kind: KIND, mail, ..Commit::default() }).await.unwrap();
}

pub(crate) fn rows(heads: &Heads) -> impl Iterator<Item = &Waiting> {
    heads.snapshot.mail.iter().flat_map(|it| it.plain.iter().chain(&it.timed))
}

/// Returns the queue of a key as the contract defines it. `all` is in the order of its places.
fn queue<'a>(all: &'a [Waiting], key: &str, now: i64, share: Share) -> Vec<&'a Waiting> {
    let is_retry =
        |it: &Mail| (1..NEVER).contains(&it.due) && (it.attempts > 0 || it.meta.is_postponed);
    let own = all.iter().filter(|it| &*it.mail.key == key);
    let is_held = share.in_order && own.clone().any(|it| is_retry(&it.mail));
    let due = own.filter(|it| it.mail.due <= now && (!is_held || is_retry(&it.mail)));
    let (mut plain, mut timed): (VecDeque<_>, VecDeque<_>) = due.partition(|it| it.mail.due == 0);
    let mut queue = Vec::new();
    while let (Some(first), Some(other)) = (plain.front(), timed.front()) {
        let list = if first.mail.sent > other.mail.due { &mut timed } else { &mut plain };
        queue.extend(list.pop_front());
    }
    queue.extend(plain.into_iter().chain(timed));
    queue
}

async fn check(store: &dyn Store, read: &Read, share: Share, paused: &BTreeSet<Arc<str>>) {
    let all = store.mail(&all_mail(read.kind)).await.unwrap();
    let mut heads = store.read_queues(read, share).await.unwrap();
    let context = format!("{read:?}, {share:?}, {paused:?}");
    for key in BTreeSet::from_iter(all.iter().map(|it| &it.mail.key)) {
        let found = Vec::from_iter(rows(&heads).filter(|it| it.mail.key == *key));
        let is_paused = paused.contains(key) || paused.contains(ALL_KEYS);
        let mut expected = queue(&all, key, read.now, share);
        if is_paused || read.skipped.contains(key) || !read.mail.contains(&shard_of(key)) {
            expected.clear();
        }
        let is_left_out = found.is_empty() && !expected.is_empty();
        assert!(!is_left_out || heads.more.contains(&shard_of(key)), "{key} in {context}");
        expected.truncate(found.len().min(share.rows_max));
        let bytes: usize = expected.iter().rev().skip(1).map(|it| it.mail.message.len()).sum();
        assert!(bytes < share.bytes, "{key} in {context}");
        expected.sort_by_key(|it| it.place());
        assert_eq!(found, expected, "{context}");
    }
    for shard in &heads.more {
        assert!(rows(&heads).any(|it| it.place().shard == *shard), "{context}");
    }
    if !read.mail.is_empty() && paused.contains(ALL_KEYS) {
        assert!(heads.paused.contains(&ALL_KEYS.into()), "{context}");
    } else if !read.mail.is_empty() {
        let expected = BTreeSet::from_iter(read.skipped.iter().filter(|it| paused.contains(*it)));
        assert_eq!(BTreeSet::from_iter(&heads.paused), expected, "{context}");
    }
    for (mailbox, shard) in heads.snapshot.mail.iter_mut().zip(&read.mail) {
        let mut own = mailbox.plain.drain(..).chain(mailbox.timed.drain(..));
        assert!(own.all(|it| it.place().shard == *shard), "{context}");
    }
    assert_eq!(Ok(heads.snapshot), store.read(read).await);
}

on!(model, sqlite, postgres, pgbouncer: random_reads_bring_the_starts_of_queues);
async fn random_reads_bring_the_starts_of_queues(site: &Site) {
    let store = &*site.store().await;
    let mut dice = Dice::new(1);
    let mut pauses = BTreeMap::<_, BTreeSet<Arc<str>>>::new();
    store.claim(KINDS[0], &dice.all_shards(), 7).await.unwrap();
    let sequences = std::env::var("TEST_SEQUENCES")
        .map_or(umbel_testkit::size(20, 50), |it| it.parse().unwrap());
    for _ in 0..sequences * 2 {
        let kind = dice.kind();
        let waiting = store.mail(&all_mail(kind)).await.unwrap();
        let mut commit = dice.commit(kind, &[], &[]);
        commit.receipts.truncate(1);
        commit
            .taken
            .extend(waiting.iter().filter(|_| dice.one_in(8)).map(|it| (it.place(), it.mail.id)));
        commit.mail.extend((0..8).map(|_| Posted { kind, mail: dice.mail() }));
        for Posted { mail, .. } in &mut commit.mail {
            mail.name = None;
            mail.attempts = dice.one_in(6).into();
        }
        assert!(matches!(store.commit(&commit).await, Ok(_) | Err(StoreError::Rejected(_))));
        // `set_crashes` skips rows that are locked.
        site.until_unlocked().await;
        change_crashes(store, kind, &mut dice).await;

        let paused = pauses.entry(kind).or_default();
        let key =
            if dice.one_in(12) || paused.contains(ALL_KEYS) { ALL_KEYS.into() } else { dice.key() };
        if dice.one_in(3) {
            store.pause(kind, &key).await.unwrap();
            paused.insert(key);
        } else {
            store.resume(kind, &key).await.unwrap();
            paused.remove(&key);
        }
        let after = dice.one_in(2).then(|| dice.key());
        let page = paused.iter().filter(|it| Some(*it) > after.as_ref()).take(3).cloned();
        assert_eq!(store.paused(kind, after.as_deref(), 3).await, Ok(page.collect()));

        for in_order in [false, true, false, true] {
            let share = Share { rows_max: 1 + dice.below(6), bytes: 1 + dice.below(80), in_order };
            let read = Read { mail_max: 1 + dice.below(8), ..dice.read(kind) };
            check(store, &read, share, paused).await;
        }
    }
}

async fn change_crashes(store: &dyn Store, kind: &str, dice: &mut Dice) {
    let mut expected = store.mail(&all_mail(kind)).await.unwrap();
    let mut counts = Vec::new();
    for it in &mut expected {
        let crashes = [0, 1, 4][dice.below(3)];
        match dice.below(12) {
            0 => counts.push((it.place(), it.mail.id ^ 1, crashes)),
            1 => {
                counts.push((it.place(), it.mail.id, crashes));
                it.mail.meta.crashes = crashes;
            }
            _ => {}
        }
    }
    store.set_crashes(kind, &counts).await.unwrap();
    assert_eq!(store.mail(&all_mail(kind)).await, Ok(expected));
}

on!(model, sqlite, postgres: no_key_starves_among_skipped_and_held_ones);
async fn no_key_starves_among_skipped_and_held_ones(site: &Site) {
    let store = &*site.store().await;
    let keys = near(2000);
    let (skipped, held) = keys.split_at(700);
    let free = [&held[800], &held[1100]];
    for due in [0, 5] {
        post(store, keys.iter().map(|key| Mail { due, ..plain(0, key, "0") })).await;
    }
    let held = held.iter().filter(|it| !free.contains(it));
    post(store, held.map(|key| Mail { due: 200, attempts: 1, ..plain(0, key, "0") })).await;
    let read = Read { skipped: skipped.to_vec(), ..reading() };
    let mut found = BTreeSet::new();
    for _ in 0..3 {
        let heads = store.read_queues(&read, SHARE).await.unwrap();
        found.extend(rows(&heads).map(|it| it.mail.key.clone()));
    }
    assert_eq!(Vec::from_iter(&found), free);
    post(store, [plain(7, free[1], "0")]).await;
    for _ in 0..3 {
        let heads = store.read_queues(&read, SHARE).await.unwrap();
        assert!(rows(&heads).any(|it| it.mail.key == *free[1]), "new mail waits for no search");
    }
}

on!(sqlite, postgres: keys_with_backlogs_take_turns_also_if_none_is_skipped);
async fn keys_with_backlogs_take_turns_also_if_none_is_skipped(site: &Site) {
    let store = &*site.store().await;
    let keys = near(20);
    post(store, (0..200).map(|it| plain(0, &keys[it / 10], "0"))).await;
    let read = Read { mail_max: 8, ..reading() };
    let mut found = BTreeSet::new();
    for _ in 0..5 {
        let heads = store.read_queues(&read, SHARE).await.unwrap();
        assert!(rows(&heads).count() <= 2 * read.mail_max);
        found.extend(rows(&heads).map(|it| it.mail.key.clone()));
    }
    assert_eq!(Vec::from_iter(found), keys);
}

on!(model, sqlite, postgres: a_read_that_is_cut_leaves_no_gap_in_a_queue);
async fn a_read_that_is_cut_leaves_no_gap_in_a_queue(site: &Site) {
    let store = &*site.store().await;
    let key = &near(1)[0];
    let json = format!("\"{}\"", "x".repeat(VALUE_BYTES_MAX - 2));
    let fitting = (LIST_BYTES / VALUE_BYTES_MAX) as i64;
    let letter = |id| Mail { sent: id, due: id % 2 * id, ..plain(id, key, &json) };
    post(store, (1..=fitting + 2).map(letter)).await;
    let share = Share { rows_max: 64, bytes: usize::MAX, in_order: false };
    let read = Read { mail: vec![0, 1], ..reading() };
    let heads = store.read_queues(&read, share).await.unwrap();
    assert_eq!(BTreeSet::from_iter(rows(&heads).map(|it| it.mail.id)), (1..=fitting).collect());
    assert_eq!(heads.snapshot.mail.len(), 1);
}

on!(model, sqlite, postgres, pgbouncer: reservations_of_several_processes_follow_each_other);
async fn reservations_of_several_processes_follow_each_other(site: &Site) {
    const DAY: i64 = 86_400_000_000;
    let stores = [site.store().await, site.store().await];
    let reserve = async |at: usize, kind, days| {
        let wait = stores[at % 2].reserve(kind, 5, DAY, days * DAY).await;
        (wait.unwrap() + DAY / 2) / DAY
    };
    let mut days = join_all((0..6).map(|at| reserve(at, KIND, 3))).await;
    days.sort_unstable();
    assert_eq!(days, [0, 1, 2, 3, 4, 4]);
    assert_eq!(reserve(0, "other", 0).await, 0);
}

on!(model, sqlite, postgres, pgbouncer: a_commit_without_shards_stores_its_mail_once_for_a_receipt);
async fn a_commit_without_shards_stores_its_mail_once_for_a_receipt(site: &Site) {
    let store = &*site.store().await;
    let receipt = Receipt { digest: 1, answer: "null".into() };
    let commit = Commit {
        kind: KIND,
        mail: vec![Posted { kind: KIND, mail: plain(1, "a", "0") }],
        receipts: vec![NewReceipt { key: "a".into(), id: "1".into(), receipt, until: 9 }],
        ..Commit::default()
    };
    let mut results = join_all((0..3).map(|_| store.commit(&commit))).await;
    results.retain(|it| !matches!(it, Err(StoreError::Rejected(_))));
    assert_eq!((results, mail(store).await.len()), (vec![Ok(Committed::Done)], 1));
}

on!(model, sqlite, postgres, pgbouncer: a_kind_has_the_last_time_that_was_set_for_its_answers);
async fn a_kind_has_the_last_time_that_was_set_for_its_answers(site: &Site) {
    let store = site.store().await;
    for ms in [i64::MAX, 5] {
        store.set_keep_answers(KIND, ms).await.unwrap();
        assert_eq!(store.keep_answers(KIND).await, Ok(Some(ms)));
    }
    assert_eq!(store.keep_answers("other").await, Ok(None));
}

on!(model, sqlite, postgres, pgbouncer: a_dead_letter_that_is_retried_keeps_its_time_and_its_trace_and_loses_its_crashes);
async fn a_dead_letter_that_is_retried_keeps_its_time_and_its_trace_and_loses_its_crashes(
    site: &Site,
) {
    let store = &*site.store().await;
    let mut letters = [1, 2, 3].map(|id| Mail { sent: id, ..plain(id, "a", "0") });
    letters[0].meta.trace = Some(Arc::new(trace()));
    let dead = letters.clone().map(|mut it| {
        it.meta.crashes = 4;
        Mail { due: NEVER, attempts: 3, ..it }
    });
    post(store, dead).await;
    for (which, count) in [(Which::One(2), 1), (Which::All, 2), (Which::All, 0)] {
        assert_eq!(store.retry(KIND, which).await, Ok(count));
    }
    assert_eq!(Vec::from_iter(mail(store).await.into_iter().map(|it| it.mail)), letters);
}

on!(sqlite, postgres, pgbouncer: one_call_finds_the_kinds_that_have_pauses);
async fn one_call_finds_the_kinds_that_have_pauses(site: &Site) {
    let store = site.open().await;
    for (kind, key) in [("a", "1"), ("a", "2"), ("c'", ALL_KEYS), ("d", "1")] {
        store.pause(kind, key).await.unwrap();
    }
    let kinds = ["a", "b", "c'"].map(String::from);
    assert_eq!(store.with_pauses(kinds.into()).await.unwrap(), ["a", "c'"]);
}
