//! The storage in a directory.

use std::path::Path;
use std::sync::Arc;

use futures_util::FutureExt;
use proptest::prelude::*;
use tempfile::TempDir;
use umbel_actors::storage::{
    DirStorage, ENTRIES_MAX, OpenMode, Storage, StorageError, StoragePath,
};
use umbel_testkit::storage as conformance;

async fn open(directory: &Path) -> Arc<dyn Storage> {
    Arc::new(DirStorage::open(directory).await.unwrap())
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap()
}

#[tokio::test]
async fn a_directory_passes_the_conformance_suite() {
    let directories = TempDir::new().unwrap();
    let mut made = 0;
    conformance::run(&mut || {
        made += 1;
        let directory = directories.path().join(made.to_string());
        async move { open(&directory).await }.boxed()
    })
    .await;
}

#[tokio::test]
async fn a_directory_that_is_too_full_for_one_list_is_listed_in_pages() {
    let directory = TempDir::new().unwrap();
    let full = directory.path().join("full");
    std::fs::create_dir(&full).unwrap();
    let names = Vec::from_iter((0..=ENTRIES_MAX).map(|number| format!("{number:06}")));
    for name in &names {
        std::fs::File::create(full.join(name)).unwrap();
    }
    let storage = open(directory.path()).await;
    let path: StoragePath = "full".parse().unwrap();
    assert!(matches!(storage.list(&path).await, Err(StorageError::TooManyEntries { .. })));

    let mut after = "";
    for expected in names.chunks(ENTRIES_MAX) {
        let page = storage.list_after(&path, after).await.unwrap();
        assert!(page.iter().map(|it| &it.name).eq(expected));
        after = expected.last().unwrap().as_str();
    }
    assert!(storage.list_after(&path, after).await.unwrap().is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_directory_behaves_like_the_model(script in prop::collection::vec(any::<u8>(), 0..160)) {
        let directory = TempDir::new().unwrap();
        runtime().block_on(async {
            conformance::follow(open(directory.path()).await, &script).await;
        });
    }
}

#[tokio::test]
async fn written_data_is_there_after_reopening() {
    let directory = TempDir::new().unwrap();
    let below = directory.path().join("made/on/the/way");
    let path: StoragePath = "a".parse().unwrap();
    {
        let storage = open(&below).await;
        let file = storage.open(&path, OpenMode::New).await.unwrap();
        file.append(b"kept".to_vec()).await.unwrap();
    }
    let file = open(&below).await.open(&path, OpenMode::Existing).await.unwrap();
    assert_eq!(file.read(0, 10).await.unwrap(), b"kept");
}

#[cfg(unix)]
#[tokio::test]
async fn only_one_storage_can_use_a_directory() {
    let directory = TempDir::new().unwrap();
    let storage = open(directory.path()).await;
    let taken = || async {
        let again = DirStorage::open(directory.path()).await;
        matches!(again, Err(StorageError::InUse { .. }))
    };
    assert!(taken().await);
    let file = storage.open(&"a".parse().unwrap(), OpenMode::New).await.unwrap();
    drop(storage);
    assert!(taken().await, "one of its files is still open");
    drop(file);
    open(directory.path()).await;
}

/// Over NFS, other machines see only the lock of the file. Other programs may lock only the directory.
#[cfg(unix)]
#[tokio::test]
async fn each_of_the_two_locks_blocks_another_storage() {
    // A child that another test starts would briefly share the lock that this test takes.
    if umbel_testkit::ran_in_own_process() {
        return;
    }
    let directory = TempDir::new().unwrap();
    drop(open(directory.path()).await);
    for path in [directory.path().join(".lock:umbel"), directory.path().to_owned()] {
        let taken = std::fs::File::open(&path).unwrap();
        taken.try_lock().unwrap();
        let again = DirStorage::open(directory.path()).await;
        assert!(matches!(again, Err(StorageError::InUse { .. })), "{path:?}: {again:?}");
        drop(taken);
        let storage = open(directory.path()).await;
        assert!(std::fs::File::open(&path).unwrap().try_lock().is_err(), "{path:?} is not locked");
        assert_eq!(
            storage.list(&StoragePath::root()).await.unwrap(),
            [],
            "the lock file is not listed"
        );
    }
}

#[cfg(unix)]
#[tokio::test]
async fn created_files_are_readable_by_their_owner_only() {
    use std::os::unix::fs::PermissionsExt;
    let directory = TempDir::new().unwrap();
    let root = directory.path().join("root");
    let storage = open(&root).await;
    storage.create_directory(&"d".parse().unwrap()).await.unwrap();
    storage.open(&"d/f".parse().unwrap(), OpenMode::Create).await.unwrap();
    let mode = |path: &str| root.join(path).metadata().unwrap().permissions().mode() & 0o077;
    assert_eq!(["", "d", "d/f"].map(mode), [0; 3], "only the owner has permissions");
}

#[tokio::test]
async fn a_file_in_place_of_the_root_is_rejected_and_not_changed() {
    let directory = TempDir::new().unwrap();
    let file = directory.path().join("file");
    std::fs::write(&file, "kept").unwrap();
    for root in [file.clone(), file.join("below")] {
        let refused = DirStorage::open(root).await;
        assert!(matches!(refused, Err(StorageError::Mismatch { .. })), "{refused:?}");
    }
    assert_eq!(std::fs::read(&file).unwrap(), b"kept");
}

/// Links a device without any space into the directory.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_full_device_returns_the_error_full() {
    let directory = TempDir::new().unwrap();
    std::os::unix::fs::symlink("/dev/full", directory.path().join("a")).unwrap();
    let storage = open(directory.path()).await;
    let file = storage.open(&"a".parse().unwrap(), OpenMode::Existing).await.unwrap();
    let full = file.write(0, b"anything".to_vec()).await.unwrap_err();
    assert!(matches!(full, StorageError::Full { .. }), "{full:?}");
    assert!(full.to_string().contains("nothing was changed"), "{full}");
    assert_eq!(storage.list(&StoragePath::root()).await.unwrap(), [], "it is not a file");
}

#[cfg(unix)]
#[tokio::test]
async fn a_directory_can_be_reopened_while_child_processes_start() {
    let directory = TempDir::new().unwrap();
    let children = std::thread::spawn(|| {
        for _ in 0..200 {
            std::process::Command::new("true").status().unwrap();
        }
    });
    while !children.is_finished() {
        drop(open(directory.path()).await);
    }
    children.join().unwrap();
}
