//! A test suite that every implementation of a storage must pass.
//!
//! It uses no tasks, no threads, and the clock only for timeouts, so that it also runs on a
//! simulated disk. It panics if a test fails.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join};
use tokio::time::timeout;
use umbel_actors::storage::{
    Entry, Mismatch, OpenMode, Storage, StorageError, StorageFile, StoragePath,
};

mod script;

pub use script::follow;

/// Maximum duration of a test. A test that hangs has failed.
const CLAIM_DEADLINE: Duration = Duration::from_secs(30);

/// Runs all tests. `make` creates an empty storage.
///
/// # Panics
/// Panics if a test fails. The name of the last started test is on standard error.
pub async fn run(make: &mut dyn FnMut() -> BoxFuture<'static, Arc<dyn Storage>>) {
    for (name, claim) in CLAIMS {
        eprintln!("storage: {name}");
        let storage = make().await;
        let held = timeout(CLAIM_DEADLINE, claim(storage)).await;
        assert!(held.is_ok(), "{name}: the test hangs");
    }
}

type Claim = fn(Arc<dyn Storage>) -> BoxFuture<'static, ()>;

const CLAIMS: [(&str, Claim); 13] = [
    ("written_data_reads_back", |s| written_data_reads_back(s).boxed()),
    ("a_gap_reads_as_zeros", |s| a_gap_reads_as_zeros(s).boxed()),
    ("reading_beyond_the_end_returns_nothing_and_allocates_nothing", |s| {
        reading_beyond_the_end_returns_nothing_and_allocates_nothing(s).boxed()
    }),
    ("appends_go_to_the_end", |s| appends_go_to_the_end(s).boxed()),
    ("truncation_drops_and_extends", |s| truncation_drops_and_extends(s).boxed()),
    ("open_modes_check_whether_the_file_exists", |s| {
        open_modes_check_whether_the_file_exists(s).boxed()
    }),
    ("missing_files_are_not_found", |s| missing_files_are_not_found(s).boxed()),
    ("a_rename_replaces_the_target", |s| a_rename_replaces_the_target(s).boxed()),
    ("open_files_outlive_their_names", |s| open_files_outlive_their_names(s).boxed()),
    ("directories_are_listed_in_order", |s| directories_are_listed_in_order(s).boxed()),
    ("files_and_directories_are_not_interchangeable", |s| {
        files_and_directories_are_not_interchangeable(s).boxed()
    }),
    ("operations_keep_their_order", |s| operations_keep_their_order(s).boxed()),
    ("an_offset_beyond_the_maximum_is_rejected", |s| {
        an_offset_beyond_the_maximum_is_rejected(s).boxed()
    }),
];

fn path(text: &str) -> StoragePath {
    text.parse().expect("a path")
}

async fn open(storage: &dyn Storage, name: &str, mode: OpenMode) -> Arc<dyn StorageFile> {
    storage.open(&path(name), mode).await.expect("it can be opened")
}

async fn write(storage: &dyn Storage, name: &str, content: &[u8]) -> Arc<dyn StorageFile> {
    let file = open(storage, name, OpenMode::Create).await;
    file.truncate(0).await.expect("truncated");
    file.write(0, content.to_vec()).await.expect("written");
    file
}

async fn read(storage: &dyn Storage, name: &str) -> Vec<u8> {
    let file = open(storage, name, OpenMode::Existing).await;
    file.read(0, usize::MAX).await.expect("it can be read")
}

fn not_found<T: Debug>(result: Result<T, StorageError>) {
    assert!(matches!(result, Err(StorageError::NotFound { .. })), "{result:?}");
}

fn taken<T: Debug>(result: Result<T, StorageError>) {
    assert!(matches!(result, Err(StorageError::AlreadyExists { .. })), "{result:?}");
}

fn mismatched<T: Debug>(result: Result<T, StorageError>, wanted: Mismatch) {
    match result {
        Err(StorageError::Mismatch { mismatch, .. }) if mismatch == wanted => {}
        other => panic!("not {wanted:?}: {other:?}"),
    }
}

async fn written_data_reads_back(storage: Arc<dyn Storage>) {
    let file = write(&*storage, "a", b"hello world").await;
    file.write(6, b"there".to_vec()).await.expect("written");
    assert_eq!(file.read(0, 100).await.expect("read"), b"hello there");
    assert_eq!(file.read(6, 3).await.expect("read"), b"the");
    assert_eq!(file.length().await.expect("measured"), 11);
    file.sync().await.expect("synced");
    storage.sync_directory(&StoragePath::root()).await.expect("synced");
    assert_eq!(read(&*storage, "a").await, b"hello there", "another handle sees the same");
    file.write(3, Vec::new()).await.expect("nothing is written");
    assert_eq!(file.length().await.expect("measured"), 11);
    file.write_and_sync(6, b"again!".to_vec()).await.expect("written and synced");
    assert_eq!(read(&*storage, "a").await, b"hello again!");
    let marked = file.write_sync_and_mark((12, b"!".to_vec()), (0, b"H".to_vec())).await;
    assert!(marked.expect("written and synced"));
    assert_eq!(read(&*storage, "a").await, b"Hello again!!");
}

async fn a_gap_reads_as_zeros(storage: Arc<dyn Storage>) {
    let file = write(&*storage, "a", b"x").await;
    file.write(1000, b"y".to_vec()).await.expect("written");
    let content = file.read(0, 2000).await.expect("read");
    assert_eq!(content.len(), 1001);
    assert_eq!((content[0], content[1000]), (b'x', b'y'));
    assert!(content[1..1000].iter().all(|byte| *byte == 0));
}

async fn reading_beyond_the_end_returns_nothing_and_allocates_nothing(storage: Arc<dyn Storage>) {
    let file = write(&*storage, "a", b"abc").await;
    assert_eq!(file.read(2, usize::MAX).await.expect("read"), b"c");
    assert_eq!(file.read(3, 1).await.expect("read"), b"");
    assert_eq!(file.read(u64::MAX, usize::MAX).await.expect("read"), b"");
    assert_eq!(file.read(0, 0).await.expect("read"), b"");
}

async fn appends_go_to_the_end(storage: Arc<dyn Storage>) {
    let file = open(&*storage, "a", OpenMode::New).await;
    assert_eq!(file.append(b"one".to_vec()).await.expect("appended"), 0);
    assert_eq!(file.append(b"two".to_vec()).await.expect("appended"), 3);
    file.truncate(4).await.expect("truncated");
    assert_eq!(file.append(b"!".to_vec()).await.expect("appended"), 4);
    assert_eq!(read(&*storage, "a").await, b"onet!");
}

async fn truncation_drops_and_extends(storage: Arc<dyn Storage>) {
    let file = write(&*storage, "a", b"abcdef").await;
    file.truncate(2).await.expect("truncated");
    file.truncate(4).await.expect("extended");
    assert_eq!(file.read(0, 10).await.expect("read"), b"ab\0\0", "what was dropped is gone");
    file.truncate(0).await.expect("truncated");
    assert_eq!(file.length().await.expect("measured"), 0);
}

async fn open_modes_check_whether_the_file_exists(storage: Arc<dyn Storage>) {
    not_found(storage.open(&path("a"), OpenMode::Existing).await);
    write(&*storage, "a", b"kept").await;
    taken(storage.open(&path("a"), OpenMode::New).await);
    open(&*storage, "a", OpenMode::Create).await;
    assert_eq!(read(&*storage, "a").await, b"kept", "opening changes nothing");
}

async fn missing_files_are_not_found(storage: Arc<dyn Storage>) {
    for mode in [OpenMode::Existing, OpenMode::Create, OpenMode::New] {
        not_found(storage.open(&path("missing/a"), mode).await);
    }
    not_found(storage.remove(&path("a")).await);
    not_found(storage.rename(&path("a"), &path("b")).await);
    not_found(storage.list(&path("missing")).await);
    not_found(storage.sync_directory(&path("missing")).await);
    not_found(storage.create_directory(&path("missing/below")).await);
    write(&*storage, "a", b"here").await;
    not_found(storage.rename(&path("a"), &path("missing/a")).await);
    assert_eq!(read(&*storage, "a").await, b"here");
}

async fn a_rename_replaces_the_target(storage: Arc<dyn Storage>) {
    write(&*storage, "a", b"old").await;
    write(&*storage, "a.new", b"new").await;
    storage.rename(&path("a.new"), &path("a")).await.expect("renamed");
    assert_eq!(read(&*storage, "a").await, b"new");
    not_found(storage.open(&path("a.new"), OpenMode::Existing).await);
    storage.rename(&path("a"), &path("a")).await.expect("to itself");
    storage.create_directory(&path("below")).await.expect("made");
    storage.rename(&path("a"), &path("below/b")).await.expect("renamed");
    assert_eq!(read(&*storage, "below/b").await, b"new");
    assert_eq!(storage.list(&StoragePath::root()).await.expect("listed").len(), 1);
}

async fn open_files_outlive_their_names(storage: Arc<dyn Storage>) {
    let old = write(&*storage, "a", b"old").await;
    let new = write(&*storage, "b", b"new").await;
    storage.rename(&path("b"), &path("a")).await.expect("renamed");
    assert_eq!(old.read(0, 9).await.expect("read"), b"old");
    new.append(b"er".to_vec()).await.expect("appended");
    assert_eq!(read(&*storage, "a").await, b"newer");
    storage.remove(&path("a")).await.expect("removed");
    new.append(b"!".to_vec()).await.expect("appended");
    new.sync().await.expect("synced");
    assert_eq!(new.read(0, 9).await.expect("read"), b"newer!");
    not_found(storage.open(&path("a"), OpenMode::Existing).await);
}

async fn directories_are_listed_in_order(storage: Arc<dyn Storage>) {
    assert_eq!(storage.list(&StoragePath::root()).await.expect("listed"), []);
    for name in ["b", "a", "ab", "c"] {
        write(&*storage, name, b"").await;
    }
    storage.create_directory(&path("aa")).await.expect("made");
    write(&*storage, "aa/below", b"").await;
    let names = |entries: Vec<Entry>| {
        entries.into_iter().map(|e| (e.name, e.is_directory)).collect::<Vec<_>>()
    };
    let of = |name: &str, is_directory| (name.to_owned(), is_directory);
    let wanted = [of("a", false), of("aa", true), of("ab", false), of("b", false), of("c", false)];
    assert_eq!(names(storage.list(&StoragePath::root()).await.expect("listed")), wanted);
    for (after, skipped) in [("", 0), ("a", 1), ("aaa", 2), ("b", 4), ("c", 5)] {
        let page = storage.list_after(&StoragePath::root(), after).await.expect("listed");
        assert_eq!(names(page), wanted[skipped..], "after {after:?}");
    }
    not_found(storage.list_after(&path("none"), "").await);
    mismatched(storage.list_after(&path("a"), "").await, Mismatch::NotDirectory);
    let below = storage.list(&path("aa")).await.expect("listed");
    assert_eq!(names(below), [of("below", false)]);
}

async fn files_and_directories_are_not_interchangeable(storage: Arc<dyn Storage>) {
    let root = StoragePath::root();
    write(&*storage, "f", b"file").await;
    storage.create_directory(&path("d")).await.expect("made");
    write(&*storage, "d/x", b"").await;
    for mode in [OpenMode::Existing, OpenMode::Create] {
        mismatched(storage.open(&path("d"), mode).await, Mismatch::Directory);
    }
    for mode in [OpenMode::Existing, OpenMode::Create, OpenMode::New] {
        mismatched(storage.open(&path("f/x"), mode).await, Mismatch::NotDirectory);
        mismatched(storage.open(&root, mode).await, Mismatch::Directory);
    }
    taken(storage.open(&path("d"), OpenMode::New).await);
    mismatched(storage.list(&path("f")).await, Mismatch::NotDirectory);
    mismatched(storage.sync_directory(&path("f")).await, Mismatch::NotDirectory);
    mismatched(storage.create_directory(&path("f/x")).await, Mismatch::NotDirectory);
    mismatched(storage.rename(&path("d"), &path("e")).await, Mismatch::Directory);
    mismatched(storage.rename(&path("f"), &path("d")).await, Mismatch::Directory);
    mismatched(storage.rename(&path("f"), &root).await, Mismatch::Directory);
    mismatched(storage.remove(&path("d")).await, Mismatch::NotEmpty);
    mismatched(storage.remove(&root).await, Mismatch::Root);
    for name in ["f", "d"] {
        taken(storage.create_directory(&path(name)).await);
    }
    taken(storage.create_directory(&root).await);
    storage.remove(&path("d/x")).await.expect("removed");
    storage.remove(&path("d")).await.expect("it is empty");
    assert_eq!(read(&*storage, "f").await, b"file");
}

async fn operations_keep_their_order(storage: Arc<dyn Storage>) {
    let file = open(&*storage, "a", OpenMode::New).await;
    for round in 0..50_u8 {
        let (first, second) =
            join(file.write(0, vec![round; 8]), file.write(4, vec![!round; 8])).await;
        first.and(second).expect("written");
        let mut wanted = vec![round; 4];
        wanted.extend([!round; 8]);
        assert_eq!(file.read(0, 20).await.expect("read"), wanted, "round {round}");
    }
    // If an abandoned operation takes place, it does so before the next one.
    let given_up = file.write(0, vec![1; 4]).now_or_never();
    file.write(0, vec![2; 4]).await.expect("written");
    assert_eq!(file.read(0, 4).await.expect("read"), [2; 4], "{given_up:?}");
    drop(file.write(0, vec![3; 4]));
    assert_eq!(file.read(0, 4).await.expect("read"), [2; 4], "it was never polled");
}

async fn an_offset_beyond_the_maximum_is_rejected(storage: Arc<dyn Storage>) {
    let file = write(&*storage, "a", b"kept").await;
    for offset in [u64::MAX, u64::MAX - 3, i64::MAX as u64] {
        let refused = file.write(offset, b"beyond".to_vec()).await;
        assert!(refused.is_err(), "{offset}");
    }
    assert!(file.truncate(u64::MAX).await.is_err());
    assert_eq!(file.read(0, 10).await.expect("read"), b"kept");
    assert_eq!(file.length().await.expect("measured"), 4);
}
