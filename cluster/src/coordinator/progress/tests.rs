use std::time::Duration;

use super::*;

fn totals(read_bytes: u64, reads: u64) -> Totals {
    Totals { read_bytes, written_bytes: 0, reads }
}

/// Returns the missed pings after ten pings. The lane has read 100 bytes before the first.
fn missed_of_ten(report: Option<u64>, reads: impl Fn(u64) -> u64) -> u32 {
    let mut progress = Progress::default();
    progress.ping(totals(100, 1));
    for ping in 1..=10 {
        if let Some(sent_bytes) = report {
            progress.reported(sent_bytes);
        }
        progress.ping(totals(100, 1 + reads(ping)));
    }
    progress.missed()
}

#[test]
fn a_ping_is_missed_only_if_reported_bytes_are_outstanding_and_the_reader_runs() {
    assert_eq!(missed_of_ten(Some(101), |ping| ping), 10);
    assert_eq!(missed_of_ten(Some(100), |ping| ping), 0, "an idle rider");
    assert_eq!(missed_of_ten(None, |ping| ping), 0, "a quiet link");
    assert_eq!(missed_of_ten(Some(101), |_| 0), 0, "a starved thread");
}

#[test]
fn a_single_byte_of_a_long_backlog_resets_the_count() {
    let mut progress = Progress::default();
    for (reads, (read_bytes, missed)) in (1..).zip([(0, 1), (0, 2), (1, 0), (1, 1)]) {
        progress.reported(1 << 20);
        progress.ping(totals(read_bytes, reads));
        assert_eq!(progress.missed(), missed);
    }
}

#[test]
fn answers_that_arrive_together_count_once() {
    let mut progress = Progress::default();
    (1..5).for_each(|sent_bytes| progress.reported(sent_bytes));
    progress.ping(totals(0, 1));
    progress.ping(totals(0, 2));
    assert_eq!(progress.missed(), 1);
}

#[test]
fn a_lane_whose_task_has_not_run_is_not_reported() {
    let mut progress = Progress::default();
    let answers = [1, 1, 1, 2].map(|reads| progress.answer(totals(0, reads)));
    assert_eq!(answers, [true, false, false, true]);
}

#[test]
fn the_limit_follows_silence_max_and_is_at_least_two() {
    for (silence_max, missed_max) in [(1_500, 2), (5_000, 4), (5_900, 4), (u64::MAX, u32::MAX - 1)]
    {
        let silence_max = Duration::from_millis(silence_max);
        let config = PeersConfig { silence_max, ..PeersConfig::default() };
        assert_eq!(Progress::missed_max(&config), missed_max);
    }
}
