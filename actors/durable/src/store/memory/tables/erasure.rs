//! The deletion of the rows of one key.

use super::{Kind, Tables};
use crate::store::queues::{Erase, Erased, Numbers, Part};
use crate::store::{NEVER, StoreError, Which, shard_of};

#[expect(missing_docs, reason = "`Store` describes each of them")]
impl Tables {
    pub fn erase(&mut self, erase: &Erase) -> Result<Erased, StoreError> {
        let (kind, shard) = (self.kind_mut(erase.kind), shard_of(&erase.key));
        match kind.shards.get_mut(&shard) {
            Some(row) if row.stamp == erase.stamp => row.stamp = erase.fresh,
            Some(row) if row.stamp == erase.fresh => return Ok(Erased::default()),
            _ => return Err(StoreError::Fenced { shard }),
        }
        match erase.part {
            Part::Nothing => {}
            Part::Timed => return Ok(kind.erase_mail(erase, erase.after.max((1, 0)), NEVER)),
            Part::Plain => return Ok(kind.erase_mail(erase, erase.after, 0)),
            Part::Receipts => kind.receipts.retain(|(key, _), _| *key != erase.key),
            Part::Events => kind.events.retain(|place, event| {
                kind.gaps.extend((event.key == erase.key).then_some(*place));
                event.key != erase.key
            }),
            Part::State => {
                kind.states.remove(&erase.key);
                kind.paused.remove(&erase.key);
            }
        }
        Ok(Erased::default())
    }

    #[must_use]
    pub fn purged(&self, kind: &str, ranges: &[Numbers]) -> u64 {
        let Some(kind) = self.kinds.get(kind) else { return 0 };
        let gaps = |&(shard, after, last): &Numbers| {
            kind.gaps.range((shard, after + 1)..(shard, last + 1))
        };
        ranges.iter().flat_map(gaps).count() as u64
    }
}

impl Kind {
    fn erase_mail(&mut self, erase: &Erase, after: (i64, i64), last_due: i64) -> Erased {
        let mut places: Vec<_> =
            self.places(&erase.key, after, last_due).take(erase.rows_max).collect();
        let next = places.get(erase.rows_max - 1).map(|it| (it.due, it.n));
        places.retain(|it| [Which::All, Which::One(self.mail[it].id)].contains(&erase.which));
        for place in &places {
            self.remove(*place);
        }
        Erased { mail: places.len() as u64, next }
    }
}
