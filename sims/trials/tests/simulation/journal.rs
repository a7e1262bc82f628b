//! A journal on a disk that loses and tears data, fills up and fails.

use proptest::prelude::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use umbel_actors::storage::{Journal, JournalError, JournalOptions, StorageError, StoragePath};
use umbel_sims::{Disk, FailedSync};

fn path() -> StoragePath {
    "log".parse().unwrap()
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

async fn open(disk: &Disk) -> Result<(Journal, Vec<Vec<u8>>), JournalError> {
    let mut records = Vec::new();
    let keep = |record: &[u8]| records.push(record.to_vec());
    let options = JournalOptions::default();
    let journal = Journal::open(&disk.storage(), &path(), options, keep).await?;
    Ok((journal, records))
}

fn is_failed_sync(result: &Result<(), JournalError>) -> bool {
    matches!(result, Err(JournalError::Storage(StorageError::SyncFailed { .. })))
}

/// The faults of a run in addition to power losses.
#[derive(Clone, Copy, Debug)]
struct Plagues {
    kills: bool,
    failures: bool,
}

/// The history of a disk: several openings of a journal, each ended by a crash.
struct History {
    disk: Disk,
    chance: StdRng,
    /// The records that must come back. Others may follow them.
    durable: Vec<Vec<u8>>,
    perhaps: Vec<Vec<u8>>,
    written: u32,
    lost: usize,
    failed: usize,
}

impl History {
    fn new(seed: u64) -> Self {
        Self {
            disk: Disk::new(),
            chance: StdRng::seed_from_u64(seed),
            durable: Vec::new(),
            perhaps: Vec::new(),
            written: 0,
            lost: 0,
            failed: 0,
        }
    }

    async fn live(&mut self, plagues: Plagues) {
        for _ in 0..self.chance.random_range(1..12) {
            if plagues.failures {
                self.plague();
            }
            let opened = open(&self.disk).await;
            self.disk.heal();
            match opened {
                Ok((journal, records)) => {
                    self.read_back(records);
                    self.use_it(journal, plagues).await;
                }
                Err(JournalError::Storage(_)) if plagues.failures => self.failed += 1,
                Err(why) => panic!("it does not open: {why}"),
            }
            self.disk.heal();
            if plagues.kills && self.chance.random_bool(0.4) {
                self.disk.process_kill();
            } else {
                self.disk.power_loss(&mut self.chance);
            }
        }
    }

    /// Checks that all synced records came back, and a prefix of the others.
    fn read_back(&mut self, records: Vec<Vec<u8>>) {
        let all = [&self.durable[..], &self.perhaps].concat();
        assert!(records.len() >= self.durable.len(), "synced records are lost");
        assert!(all.starts_with(&records), "records that were not written so");
        self.lost += all.len() - records.len();
        // These records were returned, so they must stay.
        self.durable = records;
        self.perhaps.clear();
    }

    async fn use_it(&mut self, mut journal: Journal, plagues: Plagues) {
        for _ in 0..self.chance.random_range(0..20) {
            if plagues.failures {
                self.plague();
            }
            // The first records of a failed write may be complete, and come back.
            let count = if plagues.failures { 1 } else { self.chance.random_range(1..4) };
            let records: Vec<_> = (0..count).map(|_| self.next_record()).collect();
            let (is_synced, is_one_call) =
                (self.chance.random_bool(0.3), self.chance.random_bool(0.5));
            let mut result = match is_synced && is_one_call {
                true => journal.append_and_sync(&records).await,
                false => journal.append_all(&records).await,
            };
            if result.is_ok() || is_failed_sync(&result) {
                self.perhaps.extend(records);
            }
            if result.is_ok() && is_synced && !is_one_call {
                result = journal.sync().await;
            }
            match &result {
                Ok(()) if is_synced => self.durable.append(&mut self.perhaps),
                Ok(()) => {}
                Err(JournalError::Storage(_)) if plagues.failures => self.failed += 1,
                Err(why) => panic!("it was not written: {why}"),
            }
            if is_failed_sync(&result) {
                let broken = journal.append(b"no more").await;
                assert!(matches!(broken, Err(JournalError::Broken { .. })), "{broken:?}");
                let broken = journal.sync().await;
                assert!(matches!(broken, Err(JournalError::Broken { .. })), "{broken:?}");
                return;
            }
        }
    }

    /// Returns a record with distinct bytes and no zeros. A half of a failed record must not be
    /// completed by later writes.
    fn next_record(&mut self) -> Vec<u8> {
        let mut record = self.written.to_le_bytes().to_vec();
        record.resize(self.chance.random_range(5..1500), (self.written % 255 + 1) as u8);
        self.written += 1;
        record
    }

    fn plague(&mut self) {
        let left = match self.chance.random_bool(0.5) {
            true => FailedSync::Dropped,
            false => FailedSync::Readable,
        };
        match self.chance.random_range(0..12) {
            0 => self.disk.fail_syncs(1, left),
            1 => self.disk.fail_writes(self.chance.random_range(1..3)),
            2 => self.disk.fail_reads(1),
            3 => {
                let room = self.chance.random_range(0..2000);
                self.disk.full_at(self.disk.used_bytes() + room);
            }
            4..8 => self.disk.heal(),
            _ => {}
        }
    }
}

fn live(seeds: std::ops::Range<u64>, plagues: Plagues) -> (usize, usize, usize) {
    let (mut synced, mut lost, mut failed) = (0, 0, 0);
    for seed in seeds {
        let mut history = History::new(seed);
        let lived = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            block_on(history.live(plagues));
        }));
        assert!(lived.is_ok(), "seed {seed}, {plagues:?}");
        synced += history.durable.len();
        lost += history.lost;
        failed += history.failed;
    }
    (synced, lost, failed)
}

#[test]
fn synced_records_come_back_after_any_number_of_power_losses() {
    let plagues = Plagues { kills: false, failures: false };
    let (synced, lost, _) = live(0..1000, plagues);
    assert!(synced > 10_000 && lost > 5_000, "{synced} synced, {lost} lost");
}

#[test]
fn a_killed_process_loses_nothing_and_makes_nothing_durable() {
    live(0..500, Plagues { kills: true, failures: false });
}

#[test]
fn failing_syncs_writes_reads_and_full_disks_lose_no_synced_record() {
    let plagues = Plagues { kills: true, failures: true };
    let (synced, _, failed) = live(0..1500, plagues);
    assert!(synced > 10_000 && failed > 5_000, "{synced} synced, {failed} failures");
}

#[test]
fn a_full_disk_refuses_records_and_the_journal_continues_when_there_is_room() {
    block_on(async {
        let disk = Disk::new();
        let (mut journal, _) = open(&disk).await.unwrap();
        journal.append(b"first").await.unwrap();
        journal.sync().await.unwrap();
        disk.full_at(disk.used_bytes() + 20);
        let full = journal.append(&[7; 500]).await.unwrap_err();
        assert!(matches!(full, JournalError::Storage(StorageError::Full { .. })), "{full:?}");
        journal.append(b"short").await.expect("this one fits");
        disk.heal();
        journal.append(&[7; 500]).await.unwrap();
        journal.sync().await.unwrap();
        disk.power_loss(&mut StdRng::seed_from_u64(3));
        let (_, records) = open(&disk).await.unwrap();
        assert_eq!(records, [b"first".to_vec(), b"short".to_vec(), vec![7; 500]]);
    });
}

#[test]
fn a_decayed_disk_is_detected() {
    block_on(async {
        let disk = Disk::new();
        let (mut journal, _) = open(&disk).await.unwrap();
        for record in [[1; 100], [2; 100], [3; 100]] {
            journal.append(&record).await.unwrap();
            journal.sync().await.unwrap();
        }
        let end = journal.length_bytes();
        disk.process_kill();
        assert!(disk.decay(&path(), end - 150, 0x10));
        let damaged = open(&disk).await.unwrap_err();
        let JournalError::Damaged { at_bytes, synced_bytes, .. } = damaged else {
            panic!("{damaged:?}")
        };
        assert_eq!((at_bytes, synced_bytes), (end - 216, end));
        assert!(disk.decay(&path(), end - 150, 0x10));
        assert_eq!(open(&disk).await.unwrap().1.len(), 3, "it was left as it was");
    });
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    /// Of the records that were not synced, a prefix comes back, whichever writes the disk kept.
    #[test]
    fn a_prefix_of_the_unsynced_records_comes_back(
        lengths in prop::collection::vec(0..3000_usize, 1..20),
        seed in any::<u64>(),
    ) {
        block_on(async {
            let disk = Disk::new();
            let (mut journal, _) = open(&disk).await.unwrap();
            let mut records = Vec::new();
            for (fill, length) in (1_u8..).zip(lengths) {
                records.push(vec![fill; length]);
                journal.append(&vec![fill; length]).await.unwrap();
            }
            disk.power_loss(&mut StdRng::seed_from_u64(seed));
            let (_, found) = open(&disk).await.unwrap();
            assert!(records.starts_with(&found));
        });
    }
}
