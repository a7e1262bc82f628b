//! The services outside a cluster that its programs call.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::net::TcpListener;

use super::World;
use crate::host::Host;
use crate::machine::Program;

impl World {
    /// Adds a fake of a service outside the cluster, such as a payment provider, on a machine of its own.
    ///
    /// `address` is the name by which programs reach it, with a port unless that is 80. `serve` is called once in
    /// each run. Keep the state of the fake in it or in a [`Host::oracle`]. Its process is never ended or
    /// paused, but its answers can be late or lost. The run fails if `serve` ends.
    ///
    /// ```
    /// use axum::{Router, routing::post};
    ///
    /// let world = umbel_sims::World::new(7).outside("pay.example", |_, listener| {
    ///     axum::serve(listener, Router::new().route("/charges", post("paid")))
    /// });
    /// ```
    ///
    /// # Panics
    /// Panics if `address` is not a new name of a host, or if there would be more machines than
    /// [`MACHINES_MAX`](crate::MACHINES_MAX).
    pub fn outside<F, E>(
        mut self,
        address: &str,
        serve: impl Fn(Host, TcpListener) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: IntoFuture<Output = Result<(), E>, IntoFuture: Send>,
        E: Display,
    {
        let (name, port) = address.split_once(':').unwrap_or((address, "80"));
        let name = name.to_ascii_lowercase();
        let is_name = name.bytes().all(|it| it.is_ascii_alphanumeric() || b".-_".contains(&it))
            && !["", "localhost"].contains(&&*name)
            && name.parse::<IpAddr>().is_err()
            && name.strip_prefix('n').is_none_or(|it| it.parse::<usize>().is_err())
            && self.outside.iter().all(|(other, _)| *other != name);
        let (Ok(port @ 1..), true) = (port.parse::<u16>(), is_name) else {
            panic!(
                "{address:?} is no new host: write it like \"pay.example\" or \"pay.example:8080\""
            );
        };
        let serve = Arc::new(serve);
        let program: Program = Arc::new(move |host| {
            let serve = serve.clone();
            async move {
                let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).await;
                let serving = serve(host, listener.map_err(|why| why.to_string())?).into_future();
                serving.await.map_err(|why| why.to_string())?;
                Err("it has returned".to_owned())
            }
            .boxed()
        });
        self.has_room_for(1);
        self.outside.push((name, program));
        self
    }
}
