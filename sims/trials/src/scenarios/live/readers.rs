//! The readers on each node. They behave badly until the faults have ended.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};
use umbel_actors::live::{Feed, FeedError, Position, Start};
use umbel_sims::__private::Chance;

use super::actors::FORGED;
use super::site::{
    FEEDS_RESUME, PAUSE, PRESENCE_HEALS, ROOMS, STREAMS_WHOLE, Site, Story, WATCHES_FOLLOW,
};

/// The number of the readers of events on a node.
pub(super) const OF_EVENTS: usize = 6;

/// The position and the id of each reader's last line. They outlive its process, as those of a browser do.
#[derive(Default)]
struct Bookmarks(BTreeMap<(usize, usize), (Position, u64)>);

impl Site {
    /// Reads a room for ever. Of three readers, one is steady, one is slow, and one drops its feed and resumes.
    pub(super) async fn read_events(&self, reader: usize) {
        let chance = &mut self.chance(reader as u64);
        let bookmarks = self.host.oracle::<Bookmarks>();
        let name = (self.host.number(), reader);
        loop {
            let start = match bookmarks.lock().0.get(&name) {
                Some((position, _)) => Start::After(position.clone()),
                None if chance.one_in(2) => Start::Oldest,
                None => Start::Latest(chance.below(5)),
            };
            let mut feed = self.room(reader + self.host.number()).events(start);
            while let Some(item) = feed.next().await {
                let line = match item {
                    Ok(line) => line,
                    Err(FeedError::Interrupted(_)) => break,
                    Err(why) => {
                        self.check_end(&why);
                        bookmarks.lock().0.remove(&name);
                        break;
                    }
                };
                let last = bookmarks.lock().0.insert(name, (line.position, line.event.id));
                let begins_again = self.story == Story::Purges && line.event.previous == 0;
                if let Some((_, id)) =
                    last.filter(|it| it.1 != line.event.previous && !begins_again)
                {
                    self.report(FEEDS_RESUME, format_args!("{:?} follows line {id}", line.event));
                }
                match reader % 3 {
                    1 => self.stall(chance, 40).await,
                    2 if self.misbehaves(chance, 20) => break,
                    _ => {}
                }
            }
            drop(feed);
            self.stall(chance, 4).await;
            sleep(PAUSE).await;
        }
    }

    /// Loads the state of one room after the other, and checks that the events after its position go on from it.
    ///
    /// It ends with the faults. Each new feed reads the store, which would hide a lost hint from the other readers.
    pub(super) async fn load_and_follow(&self) {
        let chance = &mut self.chance(500);
        while !self.host.faults_are_over() {
            sleep(PAUSE).await;
            let room = self.room(chance.below(ROOMS));
            let Ok((mut last, position)) = room.last().with_position().await else { continue };
            self.stall(chance, 10).await;
            let mut feed = room.events(position);
            // A quiet room has no further line.
            while let Ok(Some(item)) = timeout(5 * PAUSE, feed.next()).await {
                let line = match item {
                    Ok(line) => line.event,
                    Err(FeedError::Interrupted(_)) => break,
                    Err(why) => {
                        self.check_end(&why);
                        break;
                    }
                };
                // The position of an empty room has no event by which to notice a purge.
                let begins_again = self.story == Story::Purges && (line.previous == 0 || last == 0);
                if line.previous != last && !begins_again {
                    self.report(FEEDS_RESUME, format_args!("{line:?} follows the state {last}"));
                }
                last = line.id;
                if chance.one_in(2) {
                    break;
                }
            }
        }
    }

    fn check_end(&self, why: &FeedError) {
        match (why, self.story) {
            (FeedError::Restored, Story::Restores)
            | (FeedError::Expired, Story::Expires | Story::Purges) => self.host.note(why),
            _ => self.report(FEEDS_RESUME, format_args!("a feed ends without a cause: {why}")),
        }
    }

    pub(super) async fn watch_all(&self) {
        join_all((0..ROOMS + 2).map(|actor| self.watch(actor))).await;
    }

    async fn watch(&self, actor: usize) {
        let chance = &mut self.chance(200 + actor as u64);
        loop {
            let mut feed = match actor {
                0..ROOMS => self.room(actor).last().watch(),
                ROOMS => self.gauge.value().watch(),
                _ => self.board.value().watch(),
            };
            self.seen.lock().values[actor] = None;
            while !self.misbehaves(chance, 30) {
                match feed.recv().await {
                    Ok(Some(value)) if value != FORGED => {
                        if self.seen.lock().values[actor].replace(value) == Some(value) {
                            self.report(
                                WATCHES_FOLLOW,
                                format_args!("watch {actor} repeats {value}"),
                            );
                        }
                    }
                    Err(FeedError::Interrupted(_)) => break,
                    other => {
                        return self.report(
                            WATCHES_FOLLOW,
                            format_args!("watch {actor} yields {other:?}"),
                        );
                    }
                }
                self.stall(chance, 30).await;
            }
            drop(feed);
            sleep(PAUSE).await;
        }
    }

    /// Reads streamed answers until both hosts have given a whole one after the faults.
    pub(super) async fn read_streams(&self) {
        let chance = &mut self.chance(300);
        loop {
            let mut is_last = self.host.faults_are_over();
            let count = [0, 5, 200][chance.below(3)];
            let (of_gauge, of_board) =
                tokio::join!(self.gauge.numbers(count), self.board.numbers(count));
            for feed in [of_gauge.ok(), of_board.ok()] {
                is_last &= match feed {
                    Some(feed) => self.is_whole(feed, count, chance).await,
                    None => false,
                };
            }
            if is_last {
                break;
            }
            sleep(PAUSE).await;
        }
        self.seen.lock().has_streamed = true;
    }

    async fn is_whole(&self, mut feed: Feed<u64>, count: u64, chance: &mut Chance) -> bool {
        let mut next = 0;
        while !self.misbehaves(chance, 600) {
            match feed.recv().await {
                Ok(Some(number)) if number == next => next += 1,
                Ok(None) if next == count => return true,
                Err(FeedError::Interrupted(_)) => break,
                other => {
                    self.report(STREAMS_WHOLE, format_args!("item {next} of {count} is {other:?}"));
                    break;
                }
            }
            self.stall(chance, 600).await;
        }
        false
    }

    /// Joins a room, changes its value, leaves and returns.
    pub(super) async fn attend(&self) {
        let chance = &mut self.chance(400);
        let next_value = |chance: &mut Chance| {
            let value = chance.next() >> 32;
            self.books.lock().members.insert(self.host.number(), value);
            value
        };
        loop {
            let mut member = self.node.presence::<u64>("hall").join(next_value(chance));
            let mut members = BTreeMap::new();
            while !self.misbehaves(chance, 30) {
                match timeout(5 * PAUSE, member.next()).await {
                    Ok(Some(Ok(change))) => change.apply(&mut members),
                    Ok(Some(Err(FeedError::Interrupted(_)))) => break,
                    Ok(other) => {
                        return self
                            .report(PRESENCE_HEALS, format_args!("a member gets {other:?}"));
                    }
                    Err(_) => {}
                }
                let mut values = Vec::from_iter(members.values().copied());
                values.sort_unstable();
                self.seen.lock().members = values;
                if self.misbehaves(chance, 6) && member.set(next_value(chance)).is_err() {
                    break;
                }
                self.stall(chance, 40).await;
            }
            drop(member);
            sleep(PAUSE).await;
        }
    }

    fn misbehaves(&self, chance: &mut Chance, one_in: usize) -> bool {
        !self.host.faults_are_over() && chance.below(one_in) == 0
    }

    async fn stall(&self, chance: &mut Chance, one_in: usize) {
        if self.misbehaves(chance, one_in) {
            sleep(chance.between(Duration::ZERO, Duration::from_secs(3))).await;
        }
    }
}
