//! The records of the shared log, and the leader's way to read and write them.
//!
//! `table` is a snapshot. The batches `0`, `1` and so on have the commands after it, and `head` has their
//! number. The batches begin at `0` again after each snapshot, so the log does not grow.

use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use umbel_cluster::protocol::NodeId;

use crate::grants::Grants;
use crate::holding::shared::Shared;
use crate::log::quorum::Table;
use crate::log::shared::{LogError, Write};
use crate::table::client::Client;
use crate::table::replicated::Replicated;
use crate::table::roster::{Leadership, Roster};

const HEAD: &str = "head";
const TABLE: &str = "table";

/// The version of the head that this release writes. A node reads nothing else of a log with a later one.
const VERSION: u8 = 3;

/// Number of batches at which a snapshot replaces them.
const BATCHES_MAX: usize = 1024;

/// Length of the batches at which a snapshot replaces them, unless the last one was longer.
const BYTES_MAX: usize = 1 << 20;

/// Number of failed calls after which a node gives up the reading of a log that it has claimed.
const FAILURES_MAX: usize = 8;

/// Maximum number of nodes that a head lists as replaced.
const REPLACED_MAX: usize = 16;

const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The record that each write replaces.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Head {
    /// The [`VERSION`] of the leader that has written it.
    pub(super) format: u8,
    pub(super) cluster: String,
    /// The stamp of the write. The log has another one after a claim.
    pub(super) stamp: i64,
    pub(super) leader: String,
    /// The number of the leader's epoch. `None` while the leader recovers a log that has gone back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) epoch: Option<u64>,
    /// The incarnations that had sessions when a node without a table claimed the log, and have not renewed them since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) replaced: Vec<String>,
    /// The number of the group's nodes that the leader hears, with itself.
    pub(super) reach: usize,
    /// True if the leader has resigned.
    pub(super) is_vacant: bool,
    /// The highest index that any table has had. It is above that of the records during a recovery.
    pub(super) index: u64,
    pub(super) batches: usize,
}

/// Bytes, which JSON has as hexadecimal digits.
#[derive(Serialize, Deserialize)]
struct Hex(String);

/// The right to write the log, until another node claims it.
pub(super) struct Pen<'a> {
    shared: &'a Shared,
    client: &'a Client,
    pub(super) head: Head,
    /// The length that further batches may have before the next snapshot.
    room_bytes: usize,
}

impl Head {
    /// Returns the stamp and the head.
    pub(super) async fn read(
        shared: &Shared,
        client: &Client,
    ) -> Result<(Option<i64>, Option<Self>), String> {
        let found = client.read(&[HEAD.into()]).await?;
        let head = found.records.into_iter().flatten().next();
        let head = head.map(|json| Self::parse(shared, &json)).transpose();
        Ok((found.stamp, head.inspect_err(|why| client.cannot_read(why))?))
    }

    /// Returns whether this leader has written the head. A node on a copy can have the name of another.
    pub(super) fn is_of(&self, leader: &Leadership) -> bool {
        self.leader == leader.node.as_str() && self.epoch == Some(leader.epoch.number)
    }

    /// Returns whether the log was taken over as abandoned, while this incarnation had a session in it.
    pub(super) fn has_replaced(&self, node: &NodeId) -> bool {
        self.replaced.contains(&node.to_string())
    }

    /// Records that an incarnation renews its lease by this log, and so was not replaced.
    pub(super) fn keep(&mut self, node: &NodeId) {
        let node = node.to_string();
        self.replaced.retain(|it| *it != node);
    }

    fn parse(shared: &Shared, json: &str) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Versioned {
            format: u32,
        }
        let Versioned { format } = parse(json)?;
        if !(1..=VERSION.into()).contains(&format) {
            return Err(format!("the log has format {format}: use the release that wrote it"));
        }
        match parse::<Self>(json)? {
            head if head.cluster != shared.node.cluster().as_str() => Err(format!(
                "the log belongs to cluster {}: check the database's URL; if this is a copy for another \
                 cluster, delete the rows of the kind '$umbel/ownership' from its table umbel_state",
                head.cluster
            )),
            head if head.batches > BATCHES_MAX => Err(damaged("it has too many batches")),
            head => Ok(head),
        }
    }
}

impl<'a> Pen<'a> {
    /// Claims the log, and reads its table.
    pub(super) async fn claim(
        shared: &'a Shared,
        client: &'a Client,
    ) -> Result<(Self, Replicated), LogError> {
        let stamp = shared.node.system().random().cast_signed();
        // The first read shows whether the claim has taken effect.
        if let Err(LogError::Failed(why)) = client.claim(stamp).await {
            client.fails(why);
        }
        let head = read_all(client, stamp, vec![HEAD.into()]).await?.into_iter().flatten().next();
        let head = head.map(|json| Head::parse(shared, &json)).transpose();
        let Head { index, batches, mut replaced, .. } =
            head.map_err(LogError::Failed)?.unwrap_or_default();
        let keys = [TABLE.into()].into_iter().chain((0..batches).map(batch));
        let records = read_all(client, stamp, keys.collect()).await?;
        let table = replay(&records)
            .inspect_err(|why| client.cannot_read(why))
            .map_err(LogError::Failed)?;
        if shared.index() == 0 {
            let sessions = table.grants.sessions().values();
            replaced.splice(..0, sessions.map(|it| it.enrolment.node.to_string()));
            replaced.truncate(REPLACED_MAX);
        }
        let (cluster, leader) = (shared.node.cluster().to_string(), shared.links.me.to_string());
        let head = Head {
            format: VERSION,
            cluster,
            stamp,
            leader,
            replaced,
            index,
            batches,
            ..Head::default()
        };
        let used: usize = records.iter().skip(1).flatten().map(|it| it.len()).sum();
        Ok((Self { shared, client, head, room_bytes: BYTES_MAX.saturating_sub(used) }, table))
    }

    /// Continues from a head that this node has written. The pen may only [`touch`](Self::touch) the log.
    pub(super) fn resume(shared: &'a Shared, client: &'a Client, head: Head) -> Self {
        Self { shared, client, head, room_bytes: 0 }
    }

    /// Adds commands to the log. `snapshot` encodes the table before them. Without commands, the write only
    /// proves the leadership.
    pub(super) async fn append(
        &mut self,
        commands: &[&[u8]],
        snapshot: impl FnOnce() -> Vec<u8>,
    ) -> Result<(), LogError> {
        let before = self.head.index;
        let mut records = Vec::new();
        if !commands.is_empty() {
            let is_early = self.shared.node.system().buggify("ownership.shared-log.short");
            if self.head.batches >= BATCHES_MAX || self.room_bytes == 0 || is_early {
                records.push(self.table(&snapshot()));
            }
            let json = print(&commands.iter().map(|it| Hex::of(it)).collect::<Vec<_>>());
            self.room_bytes = self.room_bytes.saturating_sub(json.len());
            records.push((batch(self.head.batches), json));
            self.head.batches += 1;
            self.head.index += commands.len() as u64;
        }
        self.write(records).await?;
        // During an outage, this node may have followed the leader of a copy. Only a new claim recovers from that.
        if self.shared.index() > before { Err(LogError::Fenced) } else { Ok(()) }
    }

    /// Replaces the whole log by a table.
    pub(super) async fn replace(&mut self, table: &Replicated) -> Result<(), LogError> {
        let records = vec![self.table(&table.snapshot())];
        self.head.index = table.grants.index();
        self.write(records).await
    }

    /// Writes only the head.
    pub(super) async fn touch(&mut self) -> Result<(), LogError> {
        self.write(Vec::new()).await
    }

    fn table(&mut self, snapshot: &[u8]) -> (Arc<str>, Arc<str>) {
        let json = print(&Hex::of(snapshot));
        (self.head.batches, self.room_bytes) = (0, BYTES_MAX.max(json.len()));
        (TABLE.into(), json)
    }

    /// Repeats a write until it succeeds or is fenced.
    async fn write(&mut self, mut records: Vec<(Arc<str>, Arc<str>)>) -> Result<(), LogError> {
        let (old, new) = (self.head.stamp, self.shared.node.system().random().cast_signed());
        (self.head.stamp, self.head.reach) = (new, self.shared.links.read(Roster::reach).max(1));
        records.push((HEAD.into(), print(&self.head)));
        let write = Write { old, new, records };
        loop {
            match self.client.write(&write).await {
                Err(LogError::Failed(why)) => self.client.fails(why),
                outcome => return outcome.inspect(|()| self.client.works()),
            }
            sleep(RETRY_INTERVAL).await;
        }
    }
}

impl Hex {
    fn of(bytes: &[u8]) -> Self {
        Self(hex::encode(bytes))
    }

    fn bytes(&self) -> Result<Vec<u8>, String> {
        hex::decode(&self.0).map_err(damaged)
    }
}

/// Reads the table without a claim, if its index `is_wanted`. Returns `None` if a read fails, or if the leader has
/// replaced the snapshot meanwhile.
pub(super) async fn read_table(
    shared: &Shared,
    client: &Client,
    is_wanted: impl FnOnce(u64) -> bool,
) -> Option<Grants> {
    let head = Head::read(shared, client).await.ok()?.1.filter(|it| is_wanted(it.index))?;
    let keys: Vec<_> = [TABLE.into()].into_iter().chain((0..head.batches).map(batch)).collect();
    let mut records = Vec::new();
    while records.len() < keys.len() {
        records.extend(client.read(&keys[records.len()..]).await.ok()?.records);
    }
    // A batch changes only with the snapshot. A new one between the head and the first read leads to a later index.
    let snapshot = client.read(&keys[..1]).await.ok()?.records;
    let table = replay(&records).ok()?.grants;
    (snapshot.first() == records.first() && table.index() == head.index).then_some(table)
}

/// Reads records while the log has this stamp.
async fn read_all(
    client: &Client,
    stamp: i64,
    keys: Vec<Arc<str>>,
) -> Result<Vec<Option<Arc<str>>>, LogError> {
    let (mut records, mut failures) = (Vec::new(), 0);
    while records.len() < keys.len() {
        match client.read(&keys[records.len()..]).await {
            Ok(found) if found.stamp == Some(stamp) => records.extend(found.records),
            Ok(_) => return Err(LogError::Fenced),
            Err(why) if failures == FAILURES_MAX => {
                client.fails(why);
                // This node is then a candidate like all others.
                return Err(LogError::Fenced);
            }
            Err(_) => {
                failures += 1;
                sleep(RETRY_INTERVAL).await;
            }
        }
    }
    Ok(records)
}

/// Returns the table that a snapshot and its batches lead to.
fn replay(records: &[Option<Arc<str>>]) -> Result<Replicated, String> {
    let mut table = Replicated::default();
    if let Some(Some(json)) = records.first() {
        table.restore(&parse::<Hex>(json)?.bytes()?).map_err(damaged)?;
    }
    for json in records.iter().skip(1) {
        let json = json.as_ref().ok_or_else(|| damaged("a batch is missing"))?;
        for command in parse::<Vec<Hex>>(json)? {
            table.apply(table.grants.index() + 1, &command.bytes()?);
        }
    }
    Ok(table)
}

fn batch(number: usize) -> Arc<str> {
    number.to_string().into()
}

fn print(value: &impl Serialize) -> Arc<str> {
    serde_json::to_string(value).expect("texts and numbers can be written as JSON").into()
}

fn parse<T: DeserializeOwned>(json: &str) -> Result<T, String> {
    serde_json::from_str(json).map_err(damaged)
}

fn damaged(why: impl ToString) -> String {
    format!("the log is damaged, and was not changed: {}", why.to_string())
}
