//! A feed in a message to another node.
//!
//! The stream stays on its node, behind a [`pump`]. The message has the path of that pump, and the node that decodes
//! it starts a [`reader`]. Both are reachable as actors are, and tell each other these [parts](part::Part):
//!
//! ```text
//! reader: Claim  Pull         Pull              Close
//! pump:                Items        Items  End
//! ```
//!
//! Either side may send its last part at any time. It stays reachable until it has the other's, or the link is lost,
//! so no message becomes a dead letter. An idle feed has no ask, no timer and no credit.

mod part;
mod port;
mod pump;
mod reader;

use std::any::Any;

use futures_util::StreamExt;
use serde::de::{DeserializeOwned, Error as _};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::error::FeedError;
use super::feed::{Feed, Items, State};
use crate::codec::{self, EncodeError, pass};
use crate::wire::{self, ActorPath, Imported};

const NO_LINK: &str = "a feed can travel only in a message to an actor, or in its answer";

/// A feed in a message.
#[derive(Serialize, Deserialize)]
#[serde(rename = "Feed")]
struct Encoded<T> {
    source: ActorPath,
    /// Always `None`. It shows the type of the items to `assert_compatible`.
    item: Option<T>,
}

/// An item of any type, so that the pump and the reader are compiled once.
trait AnyItem: Any + Send {
    fn encode(&self, into: &mut Vec<u8>, bytes_max: usize) -> Result<(), EncodeError>;
}

type AnyItems = Items<Box<dyn AnyItem>>;

impl<T: Serialize + DeserializeOwned + Send + 'static> AnyItem for T {
    fn encode(&self, into: &mut Vec<u8>, bytes_max: usize) -> Result<(), EncodeError> {
        codec::encode_message(self, into, bytes_max)
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Serialize for Feed<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let mut state = self.state.lock();
        let source = match &*state {
            _ if pass::is_trial() => ActorPath { node: "".into(), incarnation: 0, actor: 0 },
            // A message can be written twice. The pump accepts only one reader.
            State::Sent(path) => ActorPath::clone(path),
            _ => {
                let erase = |item: Result<T, _>| item.map(|it| Box::new(it) as Box<dyn AnyItem>);
                let path = pump::start(&mut || state.take().map(erase).boxed());
                let path = path.map_err(S::Error::custom)?;
                *state = State::Sent(Box::new(path.clone()));
                path
            }
        };
        Encoded::<T> { source, item: None }.serialize(to)
    }
}

impl<'de, T: Serialize + DeserializeOwned + Send + 'static> Deserialize<'de> for Feed<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Encoded::<T> { source, .. } = Encoded::deserialize(from)?;
        let items =
            open(source, |bytes, limits| Ok(Box::new(codec::decode_message::<T>(bytes, limits)?)));
        Ok(Self::of_results(items.map_err(D::Error::custom)?.map(|item| {
            let item: Box<dyn Any> = item?;
            item.downcast()
                .map(|it| *it)
                .map_err(|_| FeedError::failed("its items have another type"))
        })))
    }
}

/// Returns the items of a pump on any node.
fn open(source: ActorPath, decode: reader::Decode) -> Result<AnyItems, String> {
    let imported = wire::with(|wire| wire.import(&source)).ok_or(NO_LINK)?;
    let items = match imported.map_err(|why| why.to_string())? {
        Imported::There(route) => Some(reader::start(port::Peer { route, path: source }, decode)?),
        Imported::Here(pump) => pump::take_back(pump),
        Imported::Gone => None,
    };
    Ok(items.unwrap_or_else(|| {
        Feed::of_error(FeedError::interrupted("its source has expired")).boxed()
    }))
}
