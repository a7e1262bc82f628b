//! The audit trail under tampering, and its anchors.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use umbel::http::Bearer;
use umbel_agents::trail::*;
use umbel_testkit::agents::*;
use umbel_testkit::http;

async fn open(place: &Place, segment_bytes: u64) -> Result<Trail, TrailError> {
    let options = TrailOptions {
        anchors: vec![Arc::new(FolderAnchor(place.storage.clone()))],
        segment_bytes,
        keep: None,
    };
    Trail::open(&place.system, place.storage.clone(), options).await
}

async fn write(trail: &Trail, records: usize) {
    (0..records).for_each(|_| _ = trail.append(Entry::new("call", "pay", "allowed")).unwrap());
    trail.sync().await.unwrap();
}

/// Returns a stopped and anchored trail of two batches, with its file and that file's text.
pub(crate) async fn written(records: usize) -> (Place, Reader, PathBuf, String) {
    let mut place = Place::new().await;
    let (trail, file) =
        (open(&place, u64::MAX).await.unwrap(), place.path(&format!("trail/{:020}.log", 0)));
    write(&trail, records / 2).await;
    write(&trail, records / 2).await;
    trail.anchor().await.unwrap();
    place.restart().await;
    (place, trail.reader(), file.clone(), std::fs::read_to_string(file).unwrap())
}

#[tokio::test]
async fn a_flipped_bit_in_any_byte_and_each_deleted_or_swapped_record_is_found() {
    let (_place, reader, file, text) = written(size("TEST_RECORDS", 4)).await;
    let is_found =
        async |bytes: &[u8]| std::fs::write(&file, bytes).is_ok() && reader.verify().await.is_err();
    assert!(!is_found(text.as_bytes()).await);
    assert!(is_found(format!("{},\"note\":1}}\n", &text[..text.len() - 2]).as_bytes()).await);
    // A stride of 1 flips every bit.
    for bit in (0..8 * text.len()).step_by(size("TEST_STRIDE", 7)) {
        let mut bytes = text.clone().into_bytes();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert!(is_found(&bytes).await, "bit {bit}");
    }
    let lines: Vec<_> = text.split_inclusive('\n').collect();
    for at in (0..lines.len())
        .filter(|at| lines[*at].starts_with("{\"number"))
        .step_by(1 + lines.len() / 50)
    {
        let mut changed = lines.clone();
        changed.swap(at, at + 1);
        assert!(is_found(changed.concat().as_bytes()).await, "swap {at}");
        changed.remove(at + 1);
        assert!(is_found(changed.concat().as_bytes()).await, "deletion {at}");
    }
}

#[tokio::test]
async fn each_cut_of_an_anchored_record_is_found_and_records_without_an_anchor_are_named() {
    let (mut place, reader, file, text) = written(20).await;
    for (cut, _) in text.match_indices("{\"number") {
        std::fs::write(&file, &text[..cut]).unwrap();
        assert!(matches!(reader.verify().await, Err(TrailError::Missing { to: 20, .. })));
        assert!(matches!(open(&place, u64::MAX).await, Err(TrailError::Missing { to: 20, .. })));
    }
    std::fs::write(&file, text + "{\"number\":21,\"ti").unwrap();
    write(
        &Trail::open(&place.system, place.storage.clone(), TrailOptions::default()).await.unwrap(),
        3,
    )
    .await;
    place.restart().await;
    assert_eq!(
        reader.verify().await.unwrap().to_string(),
        "records 1 to 23 are whole; records from 21 on are not anchored"
    );
    assert_eq!(
        Reader::new(place.storage.clone(), &"00".repeat(32)).verify().await,
        Err(TrailError::Forged { record: 0 })
    );
}

#[tokio::test]
async fn a_segment_may_be_missing_only_if_the_writer_has_pruned_it() {
    let place = Place::new().await;
    let trail = open(&place, 1).await.unwrap();
    let mut follower = trail.follow();
    for _ in 0..3 {
        write(&trail, 2).await;
    }
    assert_eq!(follower.recv().await.unwrap().number, 1);
    for count in [0, 2] {
        let file = place.path(&format!("trail/{count:020}.log"));
        std::fs::rename(&file, place.path("aside")).unwrap();
        assert_eq!(
            trail.verify().await,
            Err(TrailError::Missing { from: count + 1, to: count + 2 })
        );
        std::fs::rename(place.path("aside"), file).unwrap();
    }
    for (keep, pruned) in [(60 * MINUTE, 0), (Duration::ZERO, 4)] {
        trail.prune(keep).await.unwrap();
        assert_eq!(trail.verify().await.unwrap().pruned, pruned);
    }
}

/// Anchors four records, cuts off two, and lets the trail grow past them before the anchor returns.
async fn cut_and_regrow(anchor: impl Anchor + Clone) {
    let (mut place, _, file, text) = written(2).await;
    let trail = open(&place, u64::MAX).await.unwrap();
    trail.add_anchor(anchor.clone());
    trail.anchor().await.unwrap();
    write(&trail, 2).await;
    trail.anchor().await.unwrap();
    place.restart().await;
    until(async || trail.status().write_error.is_some()).await;
    std::fs::write(file, text).unwrap();
    std::fs::remove_dir_all(place.path("anchors")).unwrap();

    let trail = open(&place, u64::MAX).await.unwrap();
    write(&trail, 5).await;
    trail.add_anchor(anchor);
    for _ in 0..2 {
        assert_eq!(trail.anchor().await, Err(TrailError::Forged { record: 4 }));
        assert_eq!(trail.verify().await, Err(TrailError::Forged { record: 4 }));
    }
}

#[tokio::test]
async fn an_added_anchor_shows_a_cut_although_the_trail_has_grown_past_it() {
    let other = Place::new().await;
    cut_and_regrow(FolderAnchor(other.storage.clone())).await;
}

#[tokio::test]
async fn an_anchor_that_has_missed_several_segments_catches_up() {
    let (mut place, other) = (Place::new().await, Place::new().await);
    for round in 1..=5 {
        let trail = open(&place, 1).await.unwrap();
        write(&trail, 2).await;
        if round == 5 {
            trail.prune(Duration::ZERO).await.unwrap();
        }
        if round % 2 == 1 {
            trail.add_anchor(FolderAnchor(other.storage.clone()));
        }
        trail.anchor().await.unwrap();
        place.restart().await;
    }
}

#[tokio::test]
async fn an_anchor_by_url_shows_a_cut_and_reports_a_wrong_token_or_server() {
    let (other, bearer) = (Place::new().await, Bearer::new("sesame".into()).unwrap());
    let routes = axum::Router::new()
        .nest("/audit", Witness::new(other.storage.clone()).routes(bearer))
        .route("/large/{*any}", axum::routing::get(async || "x".repeat(4097)));
    let url = http::serve(routes).await;
    let anchor = |path, token: &str| UrlAnchor::new(&format!("{url}{path}"), token);
    cut_and_regrow(anchor("/audit/", "sesame\n").unwrap()).await;
    for (path, reason) in [("/audit", "401"), ("", "404"), ("/large", "more than 4 KiB")] {
        has(anchor(path, "wrong").unwrap().last("00".into()).await.unwrap_err(), reason);
    }
    has(anchor("?key=1", "").unwrap_err(), "without a user or query");
}
