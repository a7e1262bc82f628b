//! A node that starts again after a crash, with or without a proof that its previous process has ended.

use std::fs;
use std::sync::Arc;

use tokio::time::{Instant, sleep};
use umbel_actors::storage::{DirStorage, Storage};
use umbel_cluster::Node;
use umbel_ownership::__private::start_alone;
use umbel_ownership::Ownership;

use crate::actors::Scout;
use crate::cluster::{Cluster, Member, SECOND, until};

const FILE: &str = "ownership.session";

/// Crashes a node, changes its disk, and starts it again. Returns whether its name was free long before the end of its lease.
async fn is_back_at_once(change: impl FnOnce(&Cluster)) -> bool {
    let cluster = Cluster::new();
    let [a, _b, _c, d] = cluster.members(["a", "b", "c", "d"]).await;
    d.owned.claim("lock", Scout(false)).await.unwrap();
    sleep(SECOND).await;
    d.crash().await;
    change(&cluster);
    let (since, _d) = (Instant::now(), cluster.members(["d"]).await);
    until(async || a.owned.holder("lock").await.unwrap().is_none()).await;
    since.elapsed() < 3 * SECOND
}

#[tokio::test(start_paused = true)]
async fn a_node_with_the_same_directory_frees_its_names_at_once() {
    assert!(is_back_at_once(|_| {}).await);
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_copy_of_the_directory_waits_for_the_lease() {
    let copy = |cluster: &Cluster| {
        let (disk, original) = (cluster.disk("d"), cluster.disk("original"));
        fs::rename(&disk, &original).unwrap();
        fs::create_dir(&disk).unwrap();
        for file in fs::read_dir(original).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), disk.join(file.file_name())).unwrap();
        }
    };
    assert!(!is_back_at_once(copy).await);
}

#[tokio::test(start_paused = true)]
async fn a_record_of_another_version_boot_session_or_incarnation_proves_nothing() {
    for field in [0, 1, 2, 4] {
        let change = |cluster: &Cluster| {
            let line = fs::read_to_string(cluster.disk("d").join(FILE)).unwrap();
            let mut fields: Vec<_> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(
                (fields.len(), &*fields[0], &*fields[3]),
                (5, "1", "d"),
                "the format never changes"
            );
            fields[field].insert(0, '9');
            fs::write(cluster.disk("d").join(FILE), fields.join(" ")).unwrap();
        };
        assert!(!is_back_at_once(change).await, "{field}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_voter_that_is_alone_waits_for_nothing_at_its_first_start_and_after_a_crash() {
    let cluster = Cluster::new();
    for _ in 0..2 {
        let since = Instant::now();
        let node = Node::builder().transport(cluster.transport("a")).start().await.unwrap();
        let disk = Arc::new(DirStorage::open(cluster.disk("a")).await.unwrap());
        let builder = Ownership::builder(&node).voters(["a"]).storage(disk);
        let owned = start_alone(builder).start().await.unwrap();
        assert!(since.elapsed() < SECOND / 50, "{:?}", since.elapsed());
        Member { node, owned }.crash().await;
    }
}

#[tokio::test]
async fn a_second_user_of_an_open_storage_gets_no_proof() {
    let cluster = Cluster::new();
    let storage = DirStorage::open(cluster.disk("a")).await.unwrap();
    assert!(storage.clone().take_lock_identity().is_some());
    assert_eq!(storage.take_lock_identity(), None);
}
