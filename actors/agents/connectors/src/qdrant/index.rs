//! The entries of an index as points of a collection.

use qdrant_client::qdrant::point_id::PointIdOptions;
use qdrant_client::qdrant::points_selector::PointsSelectorOneOf;
use qdrant_client::qdrant::{
    Condition, DeletePointsBuilder, Direction, Filter, OrderByBuilder, PointId, PointStruct,
    PointsOperationResponse, QueryPointsBuilder, Range, ScrollPointsBuilder, UpdateStatus,
    UpsertPointsBuilder,
};
use qdrant_client::{Payload, QdrantError};
use umbel_agents::memory::{IndexEntry, IndexQuery, Partition, VectorIndex};
use umbel_agents::{BoxFuture, StoreError};

use crate::qdrant::Qdrant;
use crate::qdrant::collection::field;

impl VectorIndex for Qdrant {
    fn add<'a>(
        &'a self,
        partition: &'a Partition,
        entries: &'a [IndexEntry],
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        self.prepared(partition.dimensions, move || async move {
            let mut points = Vec::from_iter(entries.iter().map(|it| point(partition, it)));
            let Some((mut last, entry)) = points.pop().zip(entries.last()) else { return Ok(()) };
            last.payload.insert(field::COMPLETE.into(), entry.number.into());
            // A request can fail on some shards only. So the last point follows when all others are written.
            for points in [points, vec![last]].into_iter().filter(|it| !it.is_empty()) {
                let upsert = UpsertPointsBuilder::new(&self.collection, points).wait(true);
                completed(self.client.upsert_points(upsert).await?)?;
            }
            Ok(())
        })
    }

    fn last<'a>(
        &'a self,
        partition: &'a Partition,
    ) -> BoxFuture<'a, Result<Option<i64>, StoreError>> {
        self.prepared(partition.dimensions, move || async move {
            let order = OrderByBuilder::new(field::COMPLETE).direction(Direction::Desc.into());
            let last = self.scroll(1).filter(filter(partition, &[])).order_by(order);
            Ok(self.client.scroll(last).await?.result.into_iter().find_map(|it| number(it.id)))
        })
    }

    fn nearest<'a>(
        &'a self,
        partition: &'a Partition,
        query: &'a IndexQuery,
    ) -> BoxFuture<'a, Result<Vec<i64>, StoreError>> {
        self.prepared(partition.dimensions, move || async move {
            let search = QueryPointsBuilder::new(&self.collection).query(query.vector.clone());
            let search = search.filter(filter(partition, &query.tags)).limit(query.count.into());
            let found = self.client.query(search).await?.result;
            Ok(found.into_iter().filter_map(|it| number(it.id)).collect())
        })
    }

    fn numbers(&self, after: i64, count: u32) -> BoxFuture<'_, Result<Vec<i64>, StoreError>> {
        self.if_present(async move {
            let page = self.client.scroll(self.scroll(count).offset(after as u64 + 1)).await?;
            Ok(page.result.into_iter().filter_map(|it| number(it.id)).collect())
        })
    }

    fn remove<'a>(&'a self, numbers: &'a [i64]) -> BoxFuture<'a, Result<(), StoreError>> {
        self.delete(Vec::from_iter(numbers.iter().map(|it| *it as u64)).into())
    }

    fn forget<'a>(&'a self, author: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        self.delete(Filter::must([Condition::matches(field::AUTHOR, author.to_owned())]).into())
    }

    fn expire(&self, until_ms: i64) -> BoxFuture<'_, Result<(), StoreError>> {
        let old = Range { lte: Some(until_ms as f64), ..Range::default() };
        self.delete(Filter::must([Condition::range(field::TIME_MS, old)]).into())
    }
}

impl Qdrant {
    fn scroll(&self, count: u32) -> ScrollPointsBuilder {
        ScrollPointsBuilder::new(&self.collection).limit(count).with_payload(false)
    }

    fn delete(&self, points: PointsSelectorOneOf) -> BoxFuture<'_, Result<(), StoreError>> {
        let delete = DeletePointsBuilder::new(&self.collection).points(points).wait(true);
        self.if_present(async { completed(self.client.delete_points(delete).await?) })
    }
}

fn point(partition: &Partition, entry: &IndexEntry) -> PointStruct {
    let mut payload = Payload::new();
    payload.insert(field::PARTITION, partition.id.clone());
    payload.insert(field::TAGS, entry.tags.clone());
    payload.insert(field::AUTHOR, entry.author.clone());
    payload.insert(field::TIME_MS, entry.time_ms);
    PointStruct::new(entry.number as u64, entry.vector.clone(), payload)
}

fn filter(partition: &Partition, tags: &[String]) -> Filter {
    let tags = tags.iter().map(|it| Condition::matches(field::TAGS, it.clone()));
    Filter::must(tags.chain([Condition::matches(field::PARTITION, partition.id.clone())]))
}

fn number(id: Option<PointId>) -> Option<i64> {
    match id?.point_id_options? {
        PointIdOptions::Num(number) => number.try_into().ok(),
        PointIdOptions::Uuid(_) => None,
    }
}

/// Fails unless a write has taken effect. A server that is tired of waiting for it reports no error.
fn completed(response: PointsOperationResponse) -> Result<(), QdrantError> {
    match response.result.unwrap_or_default().status() {
        UpdateStatus::Completed => Ok(()),
        other => Err(tonic::Status::aborted(format!("the write has ended as {other:?}")).into()),
    }
}
