//! Publications between nodes.

use umbel_testkit::agents::size;
use umbel_testkit::publications;

#[tokio::test]
async fn all_publications_cross_a_link_and_its_capture_has_no_plain_text() {
    publications::run(size("TEST_SENDERS", 2)).await.unwrap();
}
