//! A real PostgreSQL as a machine of a world.
//!
//! Each run starts a [server] of its own, on a copy of an empty database. The server loads the library `shim.rs`, so
//! that its [backends] run one at a time, by the world's clock. The [relay] connects them to the world's network.
//!
//! **Invariant:** no backend runs while the world does. So an answer depends only on the order and the times of the
//! requests.

mod backends;
mod control;
mod installation;
mod observer;
mod protocol;
mod relay;
mod server;
mod statements;

pub(crate) use self::backends::Backends;
pub(crate) use self::protocol::NoRows;
pub(crate) use self::relay::serve;
pub(crate) use self::server::Server;
