//! Four changes at each record of a long trail. A test flips every bit of a short one.

use std::sync::Arc;

use tempfile::TempDir;
use umbel_actors::System;
use umbel_actors::storage::DirStorage;
use umbel_agents::trail::{Entry, FolderAnchor, Trail, TrailOptions};
use umbel_testkit::agents::bench::{Done, size};

const RECORDS: usize = 10_000;

pub(crate) async fn run(system: &System) -> Done {
    let folder = TempDir::new_in("/dev/shm").or_else(|_| TempDir::new())?;
    let storage = Arc::new(DirStorage::open(folder.path()).await?);
    let trail = Trail::open(system, storage.clone(), TrailOptions::default()).await?;
    trail.add_anchor(FolderAnchor(storage));
    (0..RECORDS).try_for_each(|_| trail.append(Entry::new("call", "pay", "allowed")).map(drop))?;
    trail.anchor().await?;
    let file = folder.path().join(format!("trail/{:020}.log", 0));
    let (text, mut found) = (std::fs::read_to_string(&file)?, 0);
    let verifies = async |parts: &[&[u8]]| -> Done<bool> {
        std::fs::write(&file, parts.concat())?;
        Ok(trail.reader().verify().await.is_ok())
    };
    let records = text.match_indices("{\"number").step_by(RECORDS / size(RECORDS).max(1));
    for (round, (at, _)) in records.enumerate() {
        let (before, rest) = text.as_bytes().split_at(at);
        let (record, rest) = first_line(rest);
        let ((next, after), mut flipped) = (first_line(rest), record.to_vec());
        flipped[round / 8 % record.len()] ^= 1 << (round % 8);
        for parts in [
            &[before, &flipped, rest][..],
            &[before, rest],
            &[before, next, record, after],
            &[before],
        ] {
            assert!(!verifies(parts).await?, "a change at byte {at} is not found");
            found += 1;
        }
    }
    assert!(verifies(&[text.as_bytes()]).await?);
    println!("all {found} flipped bits, deletions, swaps and cuts in {RECORDS} records are found");
    Ok(())
}

fn first_line(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(bytes.iter().position(|it| *it == b'\n').map_or(0, |at| at + 1))
}
