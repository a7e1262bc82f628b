//! Many real connections to three processes on PostgreSQL: 10,000 with `TEST_FULL_SIZE`.
//! The tests assert no times. `--nocapture` shows their figures.

mod census;

use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;
use std::{env, fs, thread};

use futures_util::future::{join, join_all};
use futures_util::{StreamExt, stream};
use reqwest::Client;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use socket2::{Domain, Socket, Type};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use umbel_testkit::site::{LONG, Site};
use umbel_testkit::{size, until};

use self::census::{Census, GAUGES, READS};
use crate::guest::{Guest, client};
use crate::postgres;

const NODES: [&str; 3] = ["127.0.0.1:8100", "127.0.0.1:8101", "127.0.0.1:8102"];
const STALLED: usize = 100;
const HISTORY: usize = 50;
/// The tasks or descriptors that the nodes may keep after their first use, such as those of their pools. This is less than one for each room.
const KEPT: i64 = 45;

struct Crowd {
    site: Site,
    http: Client,
    rooms: usize,
    /// The members of each room. With none, the guests only listen.
    members: usize,
    /// Guest N is in the room `N % rooms`.
    guests: Vec<Guest>,
    next_line: usize,
}

impl Crowd {
    fn guest(&self, number: usize) -> Guest {
        let (room, seat) = (number % self.rooms, number / self.rooms);
        let name = if self.members > 0 { format!("?name={number}") } else { String::new() };
        Guest::new(&self.http, &NODES, room + seat, &format!("{room}{name}"))
    }

    /// Waits until a census meets a condition, and returns it.
    async fn census(&self, what: &str, holds: impl Fn(&Census) -> bool) -> Census {
        let deadline = Instant::now() + LONG;
        let mut census = Census::new();
        until(2 * LONG, what, async || {
            assert!(Instant::now() < deadline, "timed out waiting until {what}: {census:?}");
            census = census::take(&self.site).await;
            holds(&census)
        })
        .await;
        census
    }

    async fn census_with(&self, readers: usize) -> Census {
        self.census("all readers count", |it| it["umbel_http_readers"] == readers as i64).await
    }

    /// Says lines in room 0, and expects them on each node.
    async fn flood(&mut self, witnesses: &mut [Guest], lines: usize, text: &str) {
        let (speaker, end) = (self.guest(0), self.next_line + lines);
        let say = async {
            for number in self.next_line..end {
                speaker.say(number, text).await;
            }
        };
        join(say, read(witnesses, |it| it.lines.len() >= end)).await;
        assert!(witnesses.iter().all(|it| it.lines.iter().copied().eq(0..end)));
        self.next_line = end;
    }

    /// Adds readers that never read to room 0, and sends far more than their buffers hold.
    async fn stall(&mut self) -> Vec<Socket> {
        let stalled = (0..STALLED).map(|it| stalled_reader(NODES[it % 3])).collect();
        let mut witnesses = [0, 1, 2].map(|node| Guest::new(&self.http, &NODES, node, "0"));
        read(&mut witnesses, Guest::has_position).await;
        let readers = STALLED + witnesses.len();
        let mut memory = vec![self.census_with(readers).await["bytes"]];
        let (lines, text) = (size(100, 1000), "🌼".repeat(1990));
        for _ in 0..2 {
            self.flood(&mut witnesses, lines, &text).await;
            memory.push(self.census_with(readers).await["bytes"]);
        }
        let sent = lines * text.len();
        println!(
            "resident bytes with {STALLED} stalled readers, after 0, 1 and 2 times {sent} bytes: {memory:?}"
        );
        let queues = send_queues();
        assert!(queues.len() >= STALLED && queues.iter().all(|it| *it < sent / 2), "{queues:?}");
        assert!(memory[2] - memory[1] < (STALLED * sent / 8) as i64, "the memory grows");
        self.flood(&mut witnesses, HISTORY, "short").await;
        stalled
    }

    /// Says the next line in each room. Returns the times of the requests.
    fn say_everywhere(&mut self) -> impl Future<Output = Vec<Instant>> + use<> {
        let speakers: Vec<_> = (0..self.rooms).map(|room| self.guest(room)).collect();
        let number = self.next_line;
        self.next_line += 1;
        let say = move |speaker: Guest| async move {
            let began = Instant::now();
            speaker.say(number, "hello").await;
            began
        };
        stream::iter(speakers).map(say).buffered(16).collect()
    }

    /// Waits until each guest has the last line and all members. Returns the times of that.
    async fn catch_up(&mut self) -> Vec<Instant> {
        let (last, members) = (self.next_line - 1, self.members);
        read(&mut self.guests, |it| it.lines.last() == Some(&last) && it.names().len() == members)
            .await
    }

    async fn chat(&mut self, when: &str) {
        let mut delays = Vec::new();
        for _ in 0..size(1, 3) {
            let (sent, arrived) = join(self.say_everywhere(), self.catch_up()).await;
            delays.extend(arrived.iter().zip(sent.iter().cycle()).map(|(to, from)| *to - *from));
        }
        println!("from the request to a reader, {when}: {}", summary(delays));
    }

    /// Waits while the nodes renew their leases and look for mail. Returns the reads of feeds in that time.
    async fn idle(&self, when: &str) -> i64 {
        let before = census::take(&self.site).await[READS];
        let (from, began) = (postgres::log(&self.site, 0).len(), Instant::now());
        let count = || postgres::log(&self.site, from).matches("LOG:").count();
        until(LONG, "the nodes use the database", async || count() >= size(60, 600)).await;
        let (all, time) = (count(), began.elapsed());
        let reads = census::take(&self.site).await[READS] - before;
        println!("idle {when}: {all} statements in {time:.1?}, and {reads} reads for feeds");
        reads
    }

    /// Moves all guests to another node at once. They miss a line, and a caller goes on meanwhile.
    async fn reconnect(&mut self) {
        self.guests.iter_mut().for_each(Guest::disconnect);
        self.say_everywhere().await;
        let (done, running) = oneshot::channel::<()>();
        let calls = async move {
            let (http, mut times, mut failures) = (client().build().unwrap(), Vec::new(), 0);
            while times.is_empty() || !done.is_closed() {
                let (caller, began) =
                    (Guest::new(&http, &NODES, times.len(), "calls"), Instant::now());
                failures += timeout(LONG, caller.say(times.len(), "hello")).await.unwrap();
                times.push(began.elapsed());
            }
            format!("{} calls with {failures} retries, {}", times.len(), summary(times))
        };
        // On the guests' runtime, the calls would wait for this process and not for the nodes.
        let calls = tokio::task::spawn_blocking(|| Runtime::new().unwrap().block_on(calls));
        let began = Instant::now();
        self.catch_up().await;
        drop(running);
        println!(
            "all have reconnected in {:.1?}, beside {}",
            began.elapsed(),
            calls.await.unwrap()
        );
    }

    async fn run(mut self, readers: usize) {
        self.idle("after the start").await;
        self.idle("without readers").await;
        let empty = self.census_with(0).await;
        let stalled = self.stall().await;

        let (before, first) = (self.census_with(STALLED).await, self.next_line);
        self.guests = (0..readers).map(|number| self.guest(number)).collect();
        read(&mut self.guests, Guest::has_position).await;
        self.chat("just after joining").await;
        self.chat("beside stalled readers").await;
        let full = self.census_with(STALLED + readers).await;
        println!(
            "resident bytes for a reader with its connection: {}",
            (full["bytes"] - before["bytes"]) / readers as i64
        );
        assert_eq!(full["umbel_presence_members"], (self.members * self.rooms) as i64);
        assert!(full["umbel_durable_feed_readers"] >= readers as i64);
        drop(stalled);
        self.census_with(readers).await;
        self.chat("without stalled readers").await;

        assert!(full[READS] > 0);
        // On a starved machine, a shard may move, which causes a read.
        until(2 * LONG, "feeds read nothing", async || self.idle("with readers").await == 0).await;

        self.reconnect().await;
        self.chat("after the reconnect").await;
        for (number, guest) in self.guests.drain(..).enumerate() {
            let room = number % self.rooms;
            let oldest = if room == 0 { first - HISTORY } else { first };
            assert_eq!(guest.lines, Vec::from_iter(oldest..self.next_line), "guest {number}");
            assert!(
                guest.names().iter().all(|it| it.parse::<usize>().unwrap() % self.rooms == room)
            );
        }

        let is_empty = |it: &Census| {
            GAUGES.iter().all(|gauge| it[*gauge] == 0)
                && it["topics"] <= empty["topics"]
                && ["descriptors", "tasks"].iter().all(|name| it[*name] <= empty[*name] + KEPT)
        };
        println!("before: {empty:?}\nfull:   {full:?}");
        println!("after:  {:?}", self.census("nothing remains", is_empty).await);
    }
}

/// Lets each guest read until a condition holds. Returns the times at which it held.
async fn read(guests: &mut [Guest], holds: impl Fn(&Guest) -> bool) -> Vec<Instant> {
    let all = guests.iter_mut().map(async |guest| {
        guest.until(&holds).await;
        Instant::now()
    });
    timeout(LONG * size(1, 5), join_all(all)).await.expect("each guest gets its events")
}

fn stalled_reader(node: &str) -> Socket {
    let mut socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    // With the large segments of loopback, the kernel would buffer megabytes for each reader.
    socket.set_tcp_mss(1000).unwrap();
    socket.set_recv_buffer_size(4096).unwrap();
    socket.connect(&node.parse::<SocketAddr>().unwrap().into()).unwrap();
    socket.write_all(b"GET /rooms/0 HTTP/1.1\r\nHost: chat\r\n\r\n").unwrap();
    socket
}

/// Returns the unsent bytes of each socket in this namespace that has some.
fn send_queues() -> Vec<usize> {
    let sockets = fs::read_to_string("/proc/net/tcp").unwrap();
    let queues = sockets.lines().filter_map(|it| it.split_whitespace().nth(4)?.split_once(':'));
    queues.map(|(send, _)| usize::from_str_radix(send, 16).unwrap()).filter(|it| *it > 0).collect()
}

fn summary(mut times: Vec<Duration>) -> String {
    times.sort_unstable();
    let [median, high, max] = [50, 99, 100].map(|share| times[(times.len() - 1) * share / 100]);
    format!("p50 {median:.1?}, p99 {high:.1?}, max {max:.1?}")
}

async fn gather(readers: usize, rooms: usize, members: usize) {
    if let Ok(node) = env::var("TEST_SITE_PROCESS") {
        return census::serve(&node).await;
    }
    let Some(site) = postgres::site().await else { return };
    let (program, test) = (env::current_exe().unwrap(), thread::current());
    let (program, test) = (program.to_str().unwrap(), test.name().unwrap());
    let _nodes = site.start_all(&[program, "--exact", test, "--nocapture"]).await;
    let maximum = getrlimit(Resource::Nofile).maximum;
    assert!(maximum.is_none_or(|it| it > readers as u64 + 500), "raise `ulimit -Hn`");
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    println!("readers: {readers}, rooms: {rooms}");
    let http = client().build().unwrap();
    let crowd = Crowd { site, http, rooms, members, guests: Vec::new(), next_line: 0 };
    timeout(LONG * size(4, 15), crowd.run(readers)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn listeners_in_one_room_get_each_line_beside_stalled_readers_and_leave_nothing() {
    gather(size(300, 10_000), 1, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn members_of_many_rooms_get_each_line_beside_stalled_readers_and_leave_nothing() {
    gather(size(300, 10_000), size(60, 2_000), 5).await;
}
