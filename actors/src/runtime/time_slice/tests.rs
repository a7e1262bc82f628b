use tokio::time::advance;

use super::*;

/// Returns the number of turns in a slice. `time` gets the number of the turns before.
async fn turns(time: impl Fn(u16) -> Duration) -> u16 {
    let mut slice = TimeSlice::default();
    while !slice.is_used_up() {
        slice.begin_turn();
        advance(time(slice.turns - 1)).await;
    }
    slice.turns
}

#[tokio::test(start_paused = true)]
async fn a_slice_ends_after_about_a_millisecond_or_at_its_count() {
    for (micros, expected) in [(5000, 1), (300, 4), (10, 112), (0, TURNS_MAX)] {
        assert_eq!(turns(|_| Duration::from_micros(micros)).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn long_turns_after_brief_ones_end_the_slice_within_a_stride() {
    for brief in 1..100 {
        let long = turns(|before| LENGTH * u32::from(before >= brief)).await - brief;
        assert!(long <= brief.min(STRIDE_MAX), "{long} after {brief}");
    }
}

#[tokio::test(start_paused = true)]
async fn single_turns_that_become_long_all_yield_from_the_next_sample_on() {
    let mut slice = TimeSlice::default();
    for number in 0..3 * SAMPLE {
        slice.begin_turn();
        advance(LENGTH * u32::from(number > 0)).await;
        let yields = poll_fn(|cx| Poll::Ready(slice.poll_yield(cx).is_pending())).await;
        assert_eq!(yields, number >= SAMPLE);
        slice.reset();
    }
}
