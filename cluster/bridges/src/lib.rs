//! Puts the actors of other packages on the nodes of a cluster. Each module needs the feature of its name,
//! and `durable` also needs `ownership`.
//!
//! So those packages do not depend on clusters, and a program that uses only nodes does not compile them.

#[cfg(feature = "agents")]
pub mod agents;
#[cfg(all(feature = "durable", feature = "ownership"))]
pub mod durable;
#[cfg(feature = "services")]
pub mod services;
