//! Verification and search.

use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use umbel_actors::storage::Storage;

use crate::trail::checkpoint::Chain;
use crate::trail::segment::{Batches, Segments};
use crate::trail::{Anchor, Checkpoint, Query, Record, TrailError};

/// Maximum number of records that a search returns.
const FOUND_MAX: usize = 10_000;

/// The action of the record by which the writer announces that it removes old segments.
pub(crate) const PRUNE: &str = "prune";

/// Read access to a trail, usually in the folder `trail` of a storage. It changes nothing, and holds one segment in memory.
#[derive(Clone)]
pub struct Reader {
    pub(crate) segments: Segments,
    pub(crate) origin: String,
    pub(crate) anchors: Vec<Arc<dyn Anchor>>,
}

/// The extent of a trail that is whole.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Verified {
    /// Number of first records that the writer has removed for their age.
    pub pruned: u64,
    /// The number of the last signed record.
    pub records: u64,
    /// The number of the last record that an anchor knows. Later ones could be cut off unnoticed.
    pub anchored: u64,
    /// Length of an unfinished batch at the end.
    pub unsigned_bytes: u64,
}

impl Reader {
    /// Creates a reader that trusts a public key: the text of `trail/key.pub`, from a safe copy.
    pub fn new(storage: Arc<dyn Storage>, public_key: &str) -> Self {
        let origin = public_key.trim_start_matches('\u{feff}').trim().to_owned();
        Self { segments: Segments::Folder(storage), origin, anchors: Vec::new() }
    }

    /// Adds an anchor that the trail must agree with.
    #[must_use]
    pub fn anchor(mut self, anchor: impl Anchor) -> Self {
        self.anchors.push(Arc::new(anchor));
        self
    }

    /// Checks the chain, every signature and the anchors.
    ///
    /// # Errors
    /// Returns [`TrailError::Damaged`], [`TrailError::Missing`] or [`TrailError::Forged`] if the trail cannot
    /// be trusted, and [`TrailError::Unavailable`] if a file or an anchor cannot be read.
    pub async fn verify(&self) -> Result<Verified, TrailError> {
        self.scan(&mut |_| {}).await
    }

    /// Verifies the trail, and returns the first 10,000 matching records. [`Query::numbers`] selects later ones.
    ///
    /// # Errors
    /// Returns the errors of [`Self::verify`], and then no records.
    pub async fn find(&self, query: &Query) -> Result<Vec<Record>, TrailError> {
        let mut found = Vec::new();
        let mut keep = |record| {
            if found.len() < FOUND_MAX && query.matches(&record) {
                found.push(record);
            }
        };
        self.scan(&mut keep).await?;
        Ok(found)
    }

    /// Returns the positions that the anchors know.
    pub(crate) async fn anchored(&self) -> Result<Vec<Chain>, TrailError> {
        let mut known = Vec::new();
        for anchor in &self.anchors {
            for last in anchor.last(self.origin.clone()).await? {
                let position =
                    last.position().filter(|_| last.origin == self.origin && last.is_signed());
                known.push(position.ok_or(TrailError::Forged { record: last.count })?);
            }
        }
        Ok(known)
    }

    /// Returns whether the chain passes through a checkpoint. One from a pruned segment cannot contradict it.
    pub(crate) async fn contains(&self, checkpoint: &Checkpoint) -> Result<bool, TrailError> {
        let Some((count, bytes)) = self.segments.at(checkpoint.count).await? else {
            return Ok(true);
        };
        let mut batches = Batches::new(&bytes, count)?;
        while batches.chain.count < checkpoint.count && matches!(batches.advance(), Ok(Some(_))) {
            tokio::task::coop::consume_budget().await;
        }
        Ok(batches.checkpoint == *checkpoint)
    }

    pub(crate) async fn scan(
        &self,
        visit: &mut (dyn FnMut(Record) + Send),
    ) -> Result<Verified, TrailError> {
        // The anchors come first, because a running writer moves them on.
        let mut unmet = self.anchored().await?;
        let anchored = unmet.iter().map(|it| it.count).max().unwrap_or(0);
        // A segment that begins later may follow records that this scan has not read.
        let last = self.segments.last().await?;
        let mut page = self.segments.page(0).await?.into_iter();
        let pruned = page.as_slice().first().map(|it| it.0);
        let (pruned, last) =
            pruned.zip(last).ok_or(TrailError::Missing { from: 1, to: anchored.max(1) })?;
        let (mut end, mut unsigned_bytes, mut announced) = (None::<Chain>, 0, 0);
        while let Some((count, bytes)) = page.next() {
            let mut batches = Batches::new(&bytes, count)?;
            match end {
                Some(end) if end.count < count => {
                    if self.segments.at(end.count).await?.is_none() {
                        return Err(TrailError::Unavailable(
                            "old records were removed during the check; try again".into(),
                        ));
                    }
                    return Err(TrailError::Missing { from: end.count + 1, to: count });
                }
                Some(end) if end != batches.chain || unsigned_bytes > 0 => {
                    return Err(batches.damaged());
                }
                _ => {}
            }
            let mut batch = Some(Vec::new());
            while let Some(lines) = batch {
                if batches.checkpoint.origin != self.origin || !batches.checkpoint.is_signed() {
                    return Err(TrailError::Forged { record: batches.chain.count });
                }
                unmet.retain(|it| *it != batches.chain && it.count >= pruned);
                for line in lines {
                    let record: Record =
                        serde_json::from_slice(line).map_err(|_| batches.damaged())?;
                    if record.entry.action == PRUNE {
                        announced = record.entry.resource.parse().unwrap_or(0).max(announced);
                    }
                    visit(record);
                }
                tokio::task::coop::consume_budget().await;
                batch = batches.advance()?;
            }
            (end, unsigned_bytes) = (Some(batches.chain), batches.rest.len() as u64);
            if page.len() == 0 && count < last {
                page = self.segments.page(count + 1).await?.into_iter();
            }
        }
        let records = end.map_or(0, |it| it.count);
        match unmet.first() {
            _ if announced < pruned => Err(TrailError::Missing { from: announced + 1, to: pruned }),
            _ if records < anchored => Err(TrailError::Missing { from: records + 1, to: anchored }),
            Some(other) => Err(TrailError::Forged { record: other.count }),
            None => Ok(Verified { pruned, records, anchored, unsigned_bytes }),
        }
    }
}

impl fmt::Display for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "records {} to {} are whole", self.pruned + 1, self.records)?;
        match self.anchored < self.records {
            true => write!(f, "; records from {} on are not anchored", self.anchored + 1)?,
            false => write!(f, " and anchored")?,
        }
        if self.unsigned_bytes > 0 {
            write!(f, "; {} unsigned bytes follow", self.unsigned_bytes)?;
        }
        Ok(())
    }
}
