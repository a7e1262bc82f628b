//! A mock of the part of Qdrant's gRPC API that the index uses. It has one collection, and compares all vectors.
//!
//! It follows Qdrant's documentation: a missing collection is `NotFound`, a filter and an order need an index of
//! their field as in strict mode, and a write is only acknowledged unless the request asks to wait.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::convert::Infallible;
use std::future::{pending, ready};
use std::sync::Arc;

use ::qdrant_client::qdrant::condition::ConditionOneOf;
use ::qdrant_client::qdrant::r#match::MatchValue;
use ::qdrant_client::qdrant::point_id::PointIdOptions;
use ::qdrant_client::qdrant::points_selector::PointsSelectorOneOf;
use ::qdrant_client::qdrant::vectors::VectorsOptions;
use ::qdrant_client::qdrant::*;
use parking_lot::{Mutex, MutexGuard};
use tokio::task::JoinSet;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::server::TcpIncoming;
use tower::service_fn;

pub(crate) const KEY: &str = "zqxkey";

pub(crate) struct Server {
    pub(crate) url: String,
    state: Arc<Mutex<State>>,
    _task: JoinSet<()>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) collection: Option<Collection>,
    pub(crate) fault: Option<Fault>,
    /// Number of searches by vector.
    pub(crate) queries: usize,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Fault {
    /// Each request fails.
    Down,
    /// No request gets an answer.
    Silent,
    /// A write of several points stores only the last one, and fails.
    LostShard,
    /// A removal is not done, and reports that the server has stopped waiting for it.
    Slow,
}

#[derive(Clone, Default)]
pub(crate) struct Collection {
    dimensions: usize,
    indexes: BTreeSet<String>,
    pub(crate) points: BTreeMap<u64, Point>,
}

#[derive(Clone, Debug)]
pub(crate) struct Point {
    vector: Vec<f32>,
    payload: HashMap<String, Value>,
}

impl Server {
    pub(crate) async fn start() -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (state, mut task) = (Arc::<Mutex<State>>::default(), JoinSet::new());
        let service = service_fn({
            let state = state.clone();
            move |request| route(state.clone(), request)
        });
        let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
        let served = tonic::transport::Server::builder().serve_with_incoming(service, incoming);
        task.spawn(async { served.await.unwrap() });
        Self { url, state, _task: task }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    pub(crate) fn points(&self) -> usize {
        self.state().collection.as_ref().map_or(0, |it| it.points.len())
    }
}

async fn route(
    state: Arc<Mutex<State>>,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    let (fault, path) = (state.lock().fault, request.uri().path().to_owned());
    Ok(match &*path {
        _ if request.headers().get("api-key").is_none_or(|it| it != KEY) => {
            Status::unauthenticated("the key is wrong").into_http()
        }
        _ if fault == Some(Fault::Down) => Status::unavailable("down").into_http(),
        _ if fault == Some(Fault::Silent) => pending().await,
        "/qdrant.Collections/CollectionExists" => serve(state, request, State::exists).await,
        "/qdrant.Collections/Create" => serve(state, request, State::create).await,
        "/qdrant.Points/CreateFieldIndex" => serve(state, request, State::index).await,
        "/qdrant.Points/Upsert" => serve(state, request, State::upsert).await,
        "/qdrant.Points/Delete" => serve(state, request, State::delete).await,
        "/qdrant.Points/Scroll" => serve(state, request, State::scroll).await,
        "/qdrant.Points/Query" => serve(state, request, State::query).await,
        _ => Status::unimplemented(path).into_http(),
    })
}

async fn serve<Q, A>(
    state: Arc<Mutex<State>>,
    request: http::Request<Body>,
    method: fn(&mut State, Q) -> Result<A, Status>,
) -> http::Response<Body>
where
    Q: prost::Message + Default + 'static,
    A: prost::Message + 'static,
{
    let answer = move |it: tonic::Request<Q>| {
        ready(method(&mut state.lock(), it.into_inner()).map(tonic::Response::new))
    };
    let mut grpc = tonic::server::Grpc::new(tonic_prost::ProstCodec::<A, Q>::default());
    grpc.unary(service_fn(answer), request).await
}

impl State {
    fn collection(&mut self) -> Result<&mut Collection, Status> {
        self.collection.as_mut().ok_or(Status::not_found("the collection does not exist"))
    }

    fn exists(&mut self, _: CollectionExistsRequest) -> Result<CollectionExistsResponse, Status> {
        let result = Some(CollectionExists { exists: self.collection.is_some() });
        Ok(CollectionExistsResponse { result, time: 0.0 })
    }

    fn create(&mut self, request: CreateCollection) -> Result<CollectionOperationResponse, Status> {
        let Some(vectors_config::Config::Params(vectors)) = request.vectors_config.unwrap().config
        else {
            return Err(Status::unimplemented("named vectors"));
        };
        if self.collection.is_some() {
            return Err(Status::already_exists("the collection exists"));
        }
        assert_eq!(vectors.distance(), Distance::Cosine);
        self.collection =
            Some(Collection { dimensions: vectors.size as usize, ..Collection::default() });
        Ok(CollectionOperationResponse { result: true, time: 0.0 })
    }

    fn index(
        &mut self,
        request: CreateFieldIndexCollection,
    ) -> Result<PointsOperationResponse, Status> {
        self.collection()?.indexes.insert(request.field_name);
        Ok(written(request.wait))
    }

    fn upsert(&mut self, request: UpsertPoints) -> Result<PointsOperationResponse, Status> {
        let lost = if self.fault == Some(Fault::LostShard) { request.points.len() - 1 } else { 0 };
        let collection = self.collection()?;
        for PointStruct { id, payload, vectors } in request.points.into_iter().skip(lost) {
            let Some(VectorsOptions::Vector(Vector {
                vector: Some(vector::Vector::Dense(dense)),
                ..
            })) = vectors.unwrap().vectors_options
            else {
                return Err(Status::unimplemented("other than one dense vector"));
            };
            let vector = collection.normalized(dense.data)?;
            collection.points.insert(number(id.unwrap()), Point { vector, payload });
        }
        if lost > 0 { Err(Status::internal("a shard is lost")) } else { Ok(written(request.wait)) }
    }

    fn delete(&mut self, request: DeletePoints) -> Result<PointsOperationResponse, Status> {
        if self.fault == Some(Fault::Slow) {
            return Ok(ended(UpdateStatus::WaitTimeout));
        }
        let collection = self.collection()?;
        let numbers = match request.points.unwrap().points_selector_one_of.unwrap() {
            PointsSelectorOneOf::Points(list) => list.ids.into_iter().map(number).collect(),
            PointsSelectorOneOf::Filter(filter) => collection.select(Some(filter))?,
        };
        numbers.iter().for_each(|it| drop(collection.points.remove(it)));
        Ok(written(request.wait))
    }

    fn scroll(&mut self, request: ScrollPoints) -> Result<ScrollResponse, Status> {
        let (collection, first) = (self.collection()?, request.offset.map_or(0, number));
        let mut numbers = collection.select(request.filter)?;
        numbers.retain(|it| *it >= first);
        if let Some(order) = request.order_by {
            collection.check_index(&order.key)?;
            let value = |it: &u64| collection.points[it].payload.get(&order.key)?.as_integer();
            numbers.retain(|it| value(it).is_some());
            numbers.sort_by_key(value);
            if order.direction() == Direction::Desc {
                numbers.reverse();
            }
        }
        let point = |it: u64| RetrievedPoint { id: Some(it.into()), ..RetrievedPoint::default() };
        let page = numbers.into_iter().take(request.limit.unwrap_or(10) as usize);
        Ok(ScrollResponse { result: page.map(point).collect(), ..ScrollResponse::default() })
    }

    fn query(&mut self, request: QueryPoints) -> Result<QueryResponse, Status> {
        self.queries += 1;
        let Some(query::Variant::Nearest(VectorInput {
            variant: Some(vector_input::Variant::Dense(wanted)),
        })) = request.query.unwrap().variant
        else {
            return Err(Status::unimplemented("other than the nearest to a dense vector"));
        };
        let collection = self.collection()?;
        let wanted = collection.normalized(wanted.data)?;
        let scored = |it: u64| {
            let score = collection.points[&it].vector.iter().zip(&wanted).map(|(a, b)| a * b).sum();
            ScoredPoint { id: Some(it.into()), score, ..ScoredPoint::default() }
        };
        let mut result = Vec::from_iter(collection.select(request.filter)?.into_iter().map(scored));
        result.sort_by(|a, b| b.score.total_cmp(&a.score));
        result.truncate(request.limit.unwrap_or(10) as usize);
        Ok(QueryResponse { result, ..QueryResponse::default() })
    }
}

impl Collection {
    fn normalized(&self, vector: Vec<f32>) -> Result<Vec<f32>, Status> {
        if vector.len() != self.dimensions {
            return Err(Status::invalid_argument(format!(
                "expected {} dimensions",
                self.dimensions
            )));
        }
        let length = vector.iter().map(|it| it * it).sum::<f32>().sqrt();
        Ok(vector.iter().map(|it| it / length).collect())
    }

    fn check_index(&self, field: &str) -> Result<(), Status> {
        let missing = || Status::invalid_argument(format!("{field} has no index"));
        self.indexes.get(field).map(drop).ok_or_else(missing)
    }

    fn select(&self, filter: Option<Filter>) -> Result<Vec<u64>, Status> {
        let mut numbers = Vec::from_iter(self.points.keys().copied());
        for condition in filter.unwrap_or_default().must {
            let Some(ConditionOneOf::Field(field)) = condition.condition_one_of else {
                return Err(Status::unimplemented("other than a condition of a field"));
            };
            self.check_index(&field.key)?;
            numbers.retain(|it| {
                self.points[it].payload.get(&field.key).is_some_and(|it| holds(&field, it))
            });
        }
        Ok(numbers)
    }
}

fn holds(condition: &FieldCondition, value: &Value) -> bool {
    let wanted = condition.r#match.as_ref().and_then(|it| it.match_value.as_ref());
    match (&value.kind, wanted, condition.range.and_then(|it| it.lte)) {
        (Some(value::Kind::ListValue(list)), ..) => {
            list.values.iter().any(|it| holds(condition, it))
        }
        (Some(value::Kind::StringValue(text)), Some(MatchValue::Keyword(it)), _) => text == it,
        (Some(value::Kind::IntegerValue(number)), _, Some(max)) => *number as f64 <= max,
        _ => false,
    }
}

fn number(id: PointId) -> u64 {
    let Some(PointIdOptions::Num(number)) = id.point_id_options else { panic!("{id:?}") };
    number
}

fn written(waits: Option<bool>) -> PointsOperationResponse {
    ended(if waits == Some(true) { UpdateStatus::Completed } else { UpdateStatus::Acknowledged })
}

fn ended(status: UpdateStatus) -> PointsOperationResponse {
    let result = Some(UpdateResult { operation_id: None, status: status.into() });
    PointsOperationResponse { result, ..PointsOperationResponse::default() }
}
