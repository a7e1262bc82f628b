use proptest::collection::vec;
use proptest::prelude::*;

use super::super::room::{LOG_MIN, Read};
use super::super::value::{self, VALUE_BYTES_MAX};
use super::*;

const NODES: usize = 3;

/// Tables, and the connections between them. The ends of a connection can notice its failure at different times.
struct Net {
    tables: Vec<Table>,
    /// The link that a node has with a peer.
    ends: BTreeMap<(usize, usize), u64>,
    /// The packets on their way, by link and receiver.
    wires: BTreeMap<(u64, usize), VecDeque<Vec<u8>>>,
    clients: Vec<Client>,
    last: u64,
    now: Duration,
    packets: usize,
    updates: usize,
}

struct Client {
    node: usize,
    room: Arc<str>,
    user: User,
    value: Option<Value>,
    cursor: Option<u64>,
    seen: BTreeMap<MemberId, Value>,
}

#[derive(Clone, Debug)]
enum Step {
    Enter(usize, u8, Option<u8>),
    Set(usize, u8),
    Leave(usize),
    Read(usize),
    Deliver(usize, usize),
    Cut(usize, usize),
    Connect(usize, usize),
    Restart(usize),
    Wait,
}

/// Returns a value. Odd ones are so large that few fit into a packet.
fn value_of(byte: u8) -> Value {
    vec![byte; if byte % 2 == 1 { VALUE_BYTES_MAX } else { 1 }].into()
}

fn pairs() -> impl Iterator<Item = (usize, usize)> {
    (0..NODES).flat_map(|a| (0..NODES).map(move |b| (a, b))).filter(|(a, b)| a != b)
}

impl Net {
    fn new() -> Self {
        let mut net = Self {
            tables: (0..NODES as u64).map(Table::of_node).collect(),
            ends: BTreeMap::new(),
            wires: BTreeMap::new(),
            clients: Vec::new(),
            last: NODES as u64,
            now: Duration::ZERO,
            packets: 0,
            updates: 0,
        };
        net.settle();
        net
    }

    fn enter(&mut self, node: usize, room: &str, value: Option<u8>) {
        let (room, value) = (Arc::from(room), value.map(value_of));
        let user = self.tables[node].enter(&room, value.clone()).unwrap();
        self.clients.push(Client { node, room, user, value, cursor: None, seen: BTreeMap::new() });
    }

    fn step(&mut self, step: Step) {
        let count = self.clients.len();
        self.last += 1;
        match step {
            // Long names fill packets, too.
            Step::Enter(node, room, value) => {
                self.enter(node, &room.to_string().repeat(NAME_BYTES_MAX), value)
            }
            Step::Set(at, byte) if count > 0 && self.clients[at % count].value.is_some() => {
                let client = &mut self.clients[at % count];
                client.value = Some(value_of(byte));
                self.tables[client.node].set(client.user, client.value.clone());
            }
            Step::Leave(at) if count > 0 => {
                let client = self.clients.swap_remove(at % count);
                self.tables[client.node].leave(client.user, client.cursor);
            }
            Step::Read(at) if count > 0 => _ = self.read(at % count),
            Step::Deliver(node, from) => _ = self.deliver(node, from),
            Step::Cut(a, b) => _ = self.ends.remove(&(a, b)),
            Step::Connect(a, b) if a != b => {
                self.ends.extend([((a, b), self.last), ((b, a), self.last)])
            }
            Step::Restart(node) => {
                self.tables[node] = Table::of_node(self.last);
                self.clients.retain(|it| it.node != node);
                self.ends.retain(|(at, _), _| *at != node);
            }
            Step::Wait => self.now += ANSWER_WITHIN,
            _ => {}
        }
    }

    /// Runs an exchange with at most one packet of a peer. Returns whether any packet has moved.
    fn deliver(&mut self, node: usize, from: usize) -> bool {
        let peers: BTreeMap<_, _> = self
            .ends
            .range((node, 0)..(node, NODES))
            .map(|((_, peer), link)| (*link, *peer))
            .collect();
        let mut links = BTreeMap::new();
        for (link, peer) in &peers {
            let bytes =
                self.wires.entry((*link, node)).or_default().pop_front_if(|_| *peer == from);
            links.insert(*link, Vec::from_iter(bytes.map(|it| Packet::decode(&it).unwrap())));
        }
        let mut has_moved = links.values().any(|it| !it.is_empty());
        for (link, packet) in self.tables[node].exchange(links, self.now) {
            has_moved = true;
            self.packets += 1;
            self.updates += packet.updates.len();
            let wire = self.wires.entry((link, peers[&link])).or_default();
            wire.push_back(packet.encode());
            assert!(wire.len() <= 2, "one packet with news, and one confirmation");
        }
        has_moved
    }

    /// Replaces the failed connections, and delivers all packets.
    fn settle(&mut self) {
        for (a, b) in pairs() {
            if !self.ends.contains_key(&(a, b)) {
                self.step(Step::Connect(a, b));
            }
        }
        while pairs().filter(|(a, b)| self.deliver(*a, *b)).count() > 0 {}
    }

    fn read(&mut self, client: usize) -> bool {
        let Client { node, user, cursor, seen, .. } = &mut self.clients[client];
        match self.tables[*node]
            .poll(*user, Waker::noop(), |it| it.read(cursor, |_| false))
            .map(Result::unwrap)
        {
            Poll::Ready(Read::List(list)) => *seen = list.into_iter().collect(),
            Poll::Ready(Read::Change(id, Some(value))) => _ = seen.insert(id, value),
            Poll::Ready(Read::Change(id, None)) => assert!(seen.remove(&id).is_some()),
            _ => return false,
        }
        true
    }

    fn assert_right(&mut self, client: usize) {
        while self.read(client) {}
        let client = &self.clients[client];
        let there = self.clients.iter().filter(|it| it.room == client.room);
        let members: BTreeMap<_, _> =
            there.filter_map(|it| Some((it.user.id, it.value.clone()?))).collect();
        assert!(client.cursor.is_some() && client.seen == members, "{:?}", client.seen.keys());
    }

    fn assert_nothing_remains(mut self) {
        while !self.clients.is_empty() {
            self.step(Step::Leave(0));
        }
        self.settle();
        for table in self.tables {
            assert_eq!((table.entries(), table.own, table.others), (0, 0, 0));
        }
    }
}

fn steps() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (0..NODES, 0..3_u8, any::<Option<u8>>()).prop_map(|(node, room, it)| Step::Enter(node, room, it)),
        8 => (0..64_usize, any::<u8>()).prop_map(|(at, it)| Step::Set(at, it)),
        8 => (0..64_usize).prop_map(Step::Leave),
        8 => (0..64_usize).prop_map(Step::Read),
        40 => (0..NODES, 0..NODES).prop_map(|(a, b)| Step::Deliver(a, b)),
        1 => (0..NODES, 0..NODES).prop_map(|(a, b)| Step::Cut(a, b)),
        3 => (0..NODES, 0..NODES).prop_map(|(a, b)| Step::Connect(a, b)),
        1 => prop_oneof![(0..NODES).prop_map(Step::Restart), Just(Step::Wait)],
    ]
}

proptest! {
    #[test]
    fn after_any_faults_each_reader_has_the_right_members(steps in vec(steps(), 0..400)) {
        let mut net = Net::new();
        for step in steps {
            net.step(step);
        }
        net.settle();
        for client in 0..net.clients.len() {
            net.assert_right(client);
        }
        net.assert_nothing_remains();
    }

    #[test]
    fn no_packet_of_a_peer_leaves_anything_after_its_link(changes in vec((any::<usize>(), 0..4_u8), 0..4)) {
        let mut bytes = FIXTURE.to_vec();
        for (at, byte) in changes {
            bytes[at % FIXTURE.len()] = byte;
        }
        let mut table = Table::of_node(1);
        table.enter(&"b".into(), Some(value_of(0))).unwrap();
        let before = table.entries();
        table.exchange([(1, Vec::from_iter(Packet::decode(&bytes)))].into(), Duration::ZERO);
        table.exchange(BTreeMap::new(), Duration::ZERO);
        prop_assert_eq!(table.entries(), before);
    }
}

/// A packet of version 1.
const FIXTURE: &[u8] =
    b"\x07\x01\x01\x01a\x01\x02\x01b\x02\x01\x04\x01\x07N1\x07\x03Ada\x01\x05\x00\x01\x06";

#[test]
fn a_packet_of_version_1_keeps_its_bytes() {
    let value = value::encode(&"Ada".to_owned()).ok();
    let packet = Packet {
        origin: 7,
        confirms: true,
        closed: vec!["a".into()],
        opened: vec![(2, "b".into())],
        updates: vec![
            Update { room: 1, member: 4, value },
            Update { room: 1, member: 5, value: None },
        ],
        answered: Some(6),
    };
    assert_eq!(packet.encode(), FIXTURE);
    assert_eq!(Packet::decode(FIXTURE), Some(packet));
}

#[test]
fn a_join_crosses_only_the_links_to_nodes_with_the_room_and_each_once() {
    let mut net = Net::new();
    for number in 0..1000 {
        net.enter(number % 2, "hall", Some(0));
        net.settle();
    }
    assert_eq!(net.updates, 1000);
    assert!(net.tables.iter().all(|it| it.deadline().is_none()));
    net.assert_right(0);
}

#[test]
fn a_peer_and_a_reader_that_stall_cost_bounded_memory_and_get_the_last_change() {
    let mut net = Net::new();
    net.enter(0, "hall", Some(0));
    net.enter(1, "hall", None);
    net.settle();
    assert!(net.read(0) && net.read(1));
    for number in 0..2000 {
        for room in ["hall", &number.to_string()] {
            net.enter(0, room, Some(0));
            net.deliver(0, 0);
            net.step(Step::Leave(2));
        }
        net.step(Step::Set(0, number as u8));
    }
    assert!(net.tables[0].entries() < LOG_MIN + 16);
    net.settle();
    net.assert_right(0);
    net.assert_right(1);
    net.assert_nothing_remains();
}

#[test]
fn the_first_item_waits_for_the_last_packet_of_a_long_list() {
    let mut net = Net::new();
    for number in 0..100 {
        net.enter(number % 2, "hall", Some(1));
    }
    net.enter(2, "hall", None);
    while !net.read(100) {
        assert!(pairs().any(|(a, b)| net.deliver(a, b)));
    }
    assert_eq!(net.clients[100].seen.len(), 100);
}

#[test]
fn a_peer_that_never_answers_gets_one_packet_and_delays_only_the_first_room() {
    let mut net = Net::new();
    net.enter(0, "first", None);
    net.deliver(0, 0);
    assert!(!net.read(0));
    net.now = net.tables[0].deadline().unwrap();
    net.enter(0, "second", None);
    net.deliver(0, 0);
    assert!(net.read(0) && net.read(1));
    assert_eq!((net.packets, net.tables[0].deadline()), (NODES - 1, None));
}

#[test]
fn a_single_list_fails_only_while_a_peer_with_the_room_is_late() {
    let count = |net: &mut Net, client: usize| {
        let list = net.tables[0].poll_list(net.clients[client].user, Waker::noop());
        list.map(|it| it.ok().map(|it| it.len()))
    };
    let mut net = Net::new();
    net.enter(1, "hall", Some(0));
    net.settle();
    net.enter(0, "hall", None);
    net.enter(0, "empty", None);
    net.deliver(0, 0);
    assert_eq!(count(&mut net, 1), Poll::Pending);
    net.step(Step::Wait);
    net.deliver(0, 0);
    assert_eq!(count(&mut net, 1), Poll::Ready(None));
    assert_eq!(count(&mut net, 2), Poll::Ready(Some(0)));
    net.settle();
    assert_eq!(count(&mut net, 1), Poll::Ready(Some(1)));

    // The peer of a new link is not late.
    net.step(Step::Connect(0, 1));
    net.deliver(1, 1);
    net.deliver(0, 1);
    assert_eq!(count(&mut net, 1), Poll::Ready(Some(0)));
}

#[test]
fn a_new_link_carries_many_rooms_in_few_packets() {
    let mut net = Net::new();
    for number in 0..20_000 {
        net.enter(number % 2, &(number / 2).to_string(), Some(0));
    }
    net.settle();
    (net.packets, net.updates) = (0, 0);
    net.step(Step::Cut(0, 1));
    net.settle();
    assert!(net.packets < 100 && net.updates == 20_000, "{} {}", net.packets, net.updates);
    net.assert_right(19_999);
    net.assert_nothing_remains();
}
