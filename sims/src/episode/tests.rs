use super::*;
use crate::invariants::tests::standing;

/// Returns nodes that are linked with each other, named after their machines.
pub(crate) fn linked(count: usize) -> Vec<Standing> {
    let mut nodes: Vec<_> = (0..count).map(|it| standing(it, &format!("n{it}"), 1)).collect();
    let all: Vec<_> = nodes.iter().map(|it| it.node.clone()).collect();
    for one in &mut nodes {
        one.linked = all.iter().filter(|other| **other != one.node).cloned().collect();
    }
    nodes
}

/// Returns the episode of a whole cluster that has met these faults.
pub(crate) fn after(machines: usize, faults: &[AnyFault]) -> Episode {
    let mut episode = Episode::new(machines);
    episode.configured(&PeersConfig::default());
    episode.look(Duration::ZERO, &linked(machines), true);
    faults.iter().for_each(|fault| episode.befell(fault));
    episode
}

pub(crate) fn host_cut(node: usize, ms: u64) -> AnyFault {
    NetworkFault::HostCut { node, ms }.into()
}

fn pair_cut(a: usize, b: usize) -> AnyFault {
    NetworkFault::PairCut { a, b, ms: 9_000 }.into()
}

fn spared(episode: &Episode) -> Vec<usize> {
    (0..episode.machines).filter(|machine| episode.spares(*machine)).collect()
}

#[test]
fn only_nodes_that_reach_a_majority_are_spared() {
    let partition = |side: &[usize]| Fault::Partition { side: side.to_vec(), ms: 9_000 }.into();
    assert_eq!(spared(&after(3, &[host_cut(1, 9_000)])), [0, 2]);
    assert_eq!(spared(&after(5, &[partition(&[0, 1, 4])])), [0, 1, 4]);
    for episode in [after(2, &[host_cut(1, 9_000)]), after(4, &[partition(&[0, 1])])] {
        assert!(spared(&episode).is_empty());
    }
}

#[test]
fn the_ends_of_a_faulty_path_are_spared_unless_there_is_a_second_fault() {
    let one = after(5, &[pair_cut(1, 0)]);
    assert!(!one.reach(0, 1) && one.reach(0, 2));
    assert_eq!(spared(&one), [0, 1, 2, 3, 4]);
    assert_eq!(spared(&after(5, &[pair_cut(1, 0), pair_cut(1, 2)])), [3, 4]);
}

#[test]
fn a_cut_is_short_only_alone_and_with_the_default_settings() {
    let mut short = after(3, &[host_cut(1, 2_000)]);
    assert!(short.is_short_cut());
    assert!(!after(3, &[host_cut(1, 2_001)]).is_short_cut());
    assert!(!after(3, &[host_cut(1, 2_000), host_cut(1, 1)]).is_short_cut());
    short.configured(&PeersConfig { silence_max: Duration::from_secs(2), ..Default::default() });
    assert!(!short.is_short_cut());
}

#[test]
fn no_node_is_spared_by_a_fault_before_the_cluster_was_whole() {
    let mut episode = Episode::new(3);
    episode.befell(&host_cut(0, 1));
    episode.look(Duration::ZERO, &linked(3), true);
    assert!(spared(&episode).is_empty() && !episode.is_short_cut());
}

#[test]
fn an_episode_ends_when_the_cluster_has_been_whole_for_silence_max() {
    let mut episode = after(3, &[host_cut(1, 9_000)]);
    for (seconds, is_calm, has_ended) in
        [(1, true, false), (5, false, false), (6, true, false), (10, true, false), (11, true, true)]
    {
        episode.look(Duration::from_secs(seconds), &linked(3), is_calm);
        assert_eq!(episode.spares(1), has_ended, "at {seconds} s");
    }
}
