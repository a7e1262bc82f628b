//! The CPU time of [`Peers`] alone, with 100, 300 and 1,000 peers.
//!
//! `cargo bench -p umbel-protocol --bench peers`
//!
//! One node joins a cluster whose members know each other, and is then idle. Its peers are scripts:
//! they answer every ping, probe and request for members, and ping at evenly spread times. Only the
//! time inside [`Peers::step`] is counted.

use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::time::{Duration, Instant};

use foca::{Codec, Header, Message, PostcardCodec};
use umbel_protocol::{
    Endpoint, Incarnation, LinkId, Member, MemberState, NodeId, Peers, PeersConfig, PeersInput,
    PeersOutput, Profile,
};

const SECOND: Duration = Duration::from_secs(1);

/// Simulated time for which the idle node is measured.
const IDLE_SECONDS: u32 = 30;

/// Maximum size of a list of members. It leaves room for the last member in a packet of 32 KiB.
const LIST_BYTES_MAX: usize = 32_000;

type Fallible<T> = Result<T, Box<dyn Error>>;

struct Bench {
    peers: Peers,
    members: Vec<Member>,
    /// The index of the member at the other end of each link.
    links: BTreeMap<LinkId, usize>,
    dials: VecDeque<(LinkId, Endpoint)>,
    now: Duration,
    entropy: u64,
    spent: Duration,
    ticks: u32,
}

fn member(name: &str) -> Fallible<Member> {
    let node = NodeId { name: name.parse()?, incarnation: Incarnation(1_800_000_000_000_000) };
    let endpoint = Some(format!("{name}:7400").parse()?);
    Ok(Member { node, profile: Profile::default().with_endpoint(endpoint) })
}

impl Bench {
    fn new(count: usize) -> Fallible<Self> {
        let Member { node, profile } = member("a")?;
        Ok(Self {
            peers: Peers::new(PeersConfig::default(), node)?.with_profile(profile),
            members: (0..count).map(|it| member(&format!("n{it}"))).collect::<Fallible<_>>()?,
            links: BTreeMap::new(),
            dials: VecDeque::new(),
            now: Duration::ZERO,
            entropy: 0,
            spent: Duration::ZERO,
            ticks: 0,
        })
    }

    /// Runs a step, and the steps for all answers of the peers.
    fn step(&mut self, input: PeersInput) -> Fallible<()> {
        let mut inputs = VecDeque::from([input]);
        while let Some(input) = inputs.pop_front() {
            self.entropy += 1;
            #[expect(clippy::disallowed_methods, reason = "the benchmark measures real time")]
            let begun = Instant::now();
            let outputs = self.peers.step(self.now, self.entropy, input);
            self.spent += begun.elapsed();
            for output in outputs {
                match output {
                    PeersOutput::Dial { link, endpoint, .. } => {
                        self.dials.push_back((link, endpoint));
                    }
                    PeersOutput::Ping { link, .. } => inputs.push_back(PeersInput::Heard { link }),
                    PeersOutput::Swim { link, packet } => {
                        let packet = self.answer(self.links[&link], &packet)?;
                        inputs.extend(packet.map(|packet| PeersInput::Swim { link, packet }));
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }

    /// Returns the answer of a peer to a packet.
    fn answer(&self, peer: usize, mut packet: &[u8]) -> Fallible<Option<Vec<u8>>> {
        let asked: Header<Member> = PostcardCodec.decode_header(&mut packet)?;
        let (message, listed) = match asked.message {
            Message::Ping(number) => (Message::Ack(number), 0),
            Message::Announce => (Message::Feed, self.members.len()),
            _ => return Ok(None),
        };
        let src = self.members[peer].clone();
        let header = Header { src, src_incarnation: 0, dst: asked.src, message };
        let (mut answer, mut list, mut count) = (Vec::new(), Vec::new(), 0_u16);
        PostcardCodec.encode_header(&header, &mut answer)?;
        // Each peer lists another part of a large cluster.
        for other in self.members.iter().cycle().skip(peer * 397).take(listed) {
            if list.len() < LIST_BYTES_MAX {
                PostcardCodec.encode_member(&foca::Member::alive(other.clone()), &mut list)?;
                count += 1;
            }
        }
        Ok(Some([&answer[..], &count.to_be_bytes(), &list].concat()))
    }

    /// Lets the time of one peer's turn pass.
    fn pass_turn(&mut self) -> Fallible<()> {
        let until = self.now + SECOND / u32::try_from(self.members.len())?;
        while let Some(at) = self.peers.next_wakeup().filter(|at| *at <= until) {
            (self.now, self.ticks) = (at, self.ticks + 1);
            self.step(PeersInput::Tick)?;
        }
        self.now = until;
        Ok(())
    }

    /// Links with all peers, one after the other, within one second.
    fn join(&mut self) -> Fallible<()> {
        let seeds = self.members[0].profile.endpoint().into_iter().cloned().collect();
        self.step(PeersInput::Join { seeds })?;
        while let Some((link, endpoint)) = self.dials.pop_front() {
            let at = self.members.iter().position(|it| it.profile.endpoint() == Some(&endpoint));
            let at = at.ok_or("an unknown endpoint was dialled")?;
            self.links.insert(link, at);
            let peer = self.members[at].node.clone();
            self.step(PeersInput::LinkUp { link, peer, listen: Some(endpoint) })?;
            self.pass_turn()?;
        }
        Ok(())
    }

    fn idle(&mut self, seconds: u32) -> Fallible<()> {
        let links: Vec<_> = self.links.keys().copied().collect();
        for &link in (0..seconds).flat_map(|_| &links) {
            self.step(PeersInput::Heard { link })?;
            self.pass_turn()?;
        }
        let members = self.peers.view().members;
        let alive = members.iter().filter(|it| it.state == MemberState::Alive).count();
        assert_eq!(alive, self.members.len(), "all peers are alive");
        Ok(())
    }
}

fn main() -> Fallible<()> {
    println!("peers  joining, ms  idle, ms/s  wake-ups/s");
    for count in [100, 300, 1000] {
        // The best of three runs counts, because the machine may be busy.
        let (mut joining, mut idle, mut ticks) = (Duration::MAX, Duration::MAX, 0);
        for _ in 0..3 {
            let mut bench = Bench::new(count)?;
            bench.join()?;
            joining = joining.min(bench.spent);
            bench.idle(10)?;
            (bench.spent, bench.ticks) = (Duration::ZERO, 0);
            bench.idle(IDLE_SECONDS)?;
            (idle, ticks) = (idle.min(bench.spent / IDLE_SECONDS), bench.ticks / IDLE_SECONDS);
        }
        let [joining, idle] = [joining, idle].map(|time| time.as_secs_f64() * 1000.0);
        println!("{count:>5}  {joining:>11.1}  {idle:>10.2}  {ticks:>10}");
    }
    Ok(())
}
