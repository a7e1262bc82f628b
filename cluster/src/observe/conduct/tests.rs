use crate::protocol::{NodeId, Reason};

use super::*;
use crate::observe::path::PathReading;

const SECOND: Duration = Duration::from_secs(1);

/// A link whose control lane sends three segments a second.
struct Watched {
    conduct: Conduct,
    link: LinkReading,
    now: Instant,
}

impl Watched {
    fn new() -> Self {
        let (now, tcp) = (Instant::now(), Some(TcpReading::default()));
        let link = LinkReading {
            peer: NodeId { name: "b".parse().unwrap(), incarnation: Incarnation(1) },
            heard_at: now,
            round_trip: None,
            sent_bytes: 0,
            unsent_bytes: 0,
            open_asks: 0,
            paused_actor: None,
            stalled: None,
            expired_asks: 0,
            path: PathReading { control: tcp, data: tcp, ..PathReading::default() },
        };
        let mut watched = Self { conduct: Conduct::default(), link, now };
        watched.pass(1);
        watched
    }

    fn control(&mut self) -> &mut TcpReading {
        self.link.path.control.as_mut().unwrap()
    }

    fn pass(&mut self, seconds: u32) -> Symptoms {
        for _ in 0..seconds {
            self.now += SECOND;
            self.control().sent += 3;
            self.conduct.sample(self.now, Some(&self.link));
        }
        self.conduct.symptoms(self.now)
    }

    fn lose(&mut self, why: &LinkEnd) -> Symptoms {
        self.conduct.ended(self.now, self.link.peer.incarnation, why);
        self.pass(1)
    }
}

#[test]
fn steady_retransmissions_make_a_link_lossy_until_they_cease() {
    let mut watched = Watched::new();
    let mut seen = Vec::new();
    for _ in 0..6 {
        watched.control().resent += 1;
        seen.push(watched.pass(2).resent);
    }
    assert_eq!(seen, [None, None, None, None, None, Some((6, 36))]);
    assert!(watched.pass(20).resent.is_some());
    assert_eq!(watched.pass(10), Symptoms::default());
}

#[test]
fn one_outage_or_a_small_share_of_retransmissions_makes_no_link_lossy() {
    let mut watched = Watched::new();
    for resent in [20, 1, 0, 1, 1] {
        watched.control().resent += resent;
        assert_eq!(watched.pass(1), Symptoms::default());
    }
    let mut busy = Watched::new();
    for _ in 0..40 {
        busy.control().sent += 1000;
        busy.control().resent += 5;
        busy.link.path.data.as_mut().unwrap().resent += 1000;
        assert_eq!(busy.pass(1), Symptoms::default());
    }
}

#[test]
fn a_cut_is_one_way_only_if_packets_arrive_while_none_is_acknowledged() {
    for (samples, is_one_way) in [
        ([(0, 10), (1, 12), (2, 13), (3, 13)], true),
        ([(0, 10), (1, 12), (2, 12), (3, 12)], false),
        ([(1, 10), (2, 11), (0, 12), (0, 13)], false),
        ([(0, 10), (3, 10), (1, 12), (2, 12)], false),
    ] {
        let mut watched = Watched::new();
        for sample in samples {
            let control = watched.control();
            (control.timeouts, control.received) = sample;
            watched.pass(1);
        }
        watched.conduct.ended(watched.now, Incarnation(1), &LinkEnd::Silent);
        watched.conduct.sample(watched.now, None);
        assert_eq!(watched.conduct.is_one_way(), is_one_way, "{samples:?}");
    }
}

#[test]
fn unacknowledged_data_is_a_stall_only_while_the_control_lane_is_acknowledged() {
    let mut watched = Watched::new();
    let stuck = TcpReading { timeouts: 5, unacknowledged_for: SECOND * 7, ..TcpReading::default() };
    watched.link.path.data = Some(stuck);
    assert_eq!(watched.pass(1).stalled, Some((Lane::Data, SECOND * 7)));
    watched.control().timeouts = 5;
    assert_eq!(watched.pass(1).stalled, None);
}

#[test]
fn stalls_are_kept_within_their_bound_and_reported_for_a_minute() {
    let mut watched = Watched::new();
    let why = LinkEnd::Parted(Box::new(LinkEnd::Stalled { lane: Lane::Bulk, time: SECOND * 4 }));
    assert_eq!(watched.lose(&why).stalls, Some((1, Lane::Bulk, SECOND)));
    (0..20).for_each(|_| _ = watched.lose(&why));
    assert_eq!(watched.pass(58).stalls, Some((KEPT_MAX as u64, Lane::Bulk, SECOND * 59)));
    assert_eq!(watched.pass(2), Symptoms::default());
}

#[test]
fn a_link_flaps_from_its_third_return_unless_its_peer_restarts() {
    let broken = LinkEnd::Broken(Reason::cut("reset"));
    let mut watched = Watched::new();
    let seen = [(); 3].map(|()| watched.lose(&broken).returns.map(|(times, _)| times));
    assert_eq!(seen, [None, None, Some(3)]);
    watched.pass(300);
    assert_eq!(watched.lose(&broken), Symptoms::default());
    for _ in 0..5 {
        watched.conduct.ended(watched.now, watched.link.peer.incarnation, &broken);
        watched.link.peer.incarnation.0 += 1;
        assert_eq!(watched.pass(1), Symptoms::default());
    }
}

#[test]
fn asks_keep_timing_out_only_over_several_samples_without_an_answer_or_backpressure() {
    let mut watched = Watched::new();
    let seen = [50, 50, 0, 1, 2, 3, 1].map(|expired| {
        watched.link.expired_asks = expired;
        watched.pass(1).expired
    });
    assert_eq!(seen, [None, None, None, None, None, Some(3), None]);
    (watched.link.expired_asks, watched.link.paused_actor) = (9, Some(7));
    assert_eq!(watched.pass(1).expired, None);
    watched.link.paused_actor = None;
    assert_eq!([watched.pass(1).expired, watched.pass(30).expired], [Some(9), None]);
}
