//! The paths and methods of routers, without their handlers.
//!
//! axum does not list the routes of a router. So an index is a copy of it in which each handler is
//! replaced by one that returns the router's number. axum then matches paths and finds conflicts.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::extract::{MatchedPath, Request};
use axum::http::{Method, Uri};
use axum::response::IntoResponse;
use axum::routing::Route;
use axum::{Extension, Router};
use futures_util::FutureExt;
use tower::layer::layer_fn;
use tower::{Service, service_fn};
use umbel_actors::supervision::__private::contained;

/// The routes of some routers. It keeps none of their state alive.
#[derive(Clone)]
pub(super) struct Index(Router);

/// The result of a search in an [`Index`].
#[derive(Clone)]
pub(super) struct Match {
    /// The number of the router.
    pub(super) number: u64,
    /// The route's pattern. A fallback has none.
    pub(super) pattern: Option<MatchedPath>,
}

impl Default for Index {
    fn default() -> Self {
        Self(Router::new().without_v07_checks())
    }
}

impl Index {
    pub(super) fn new(number: u64, prefix: &str, router: &Router) -> Self {
        let routes = numbered(number, router).reset_fallback();
        match prefix {
            "/" => Self(routes),
            _ => Self(Self::default().0.nest(prefix, routes)),
        }
    }

    /// Creates an index that also has the fallbacks of the routers that are nested in `router`.
    pub(super) fn with_inner_fallbacks(prefix: &str, router: &Router) -> Self {
        let routes = numbered(0, router).fallback(async || ()).with_state(());
        match prefix {
            "/" => Self(routes),
            _ => Self(Self::default().0.nest_service(prefix, routes)),
        }
    }

    /// Returns whether a fallback gets the paths below `path` that have no route.
    pub(super) fn has_fallback_below(&self, path: &str) -> bool {
        let Ok(unrouted) = format!("{path}/!/!/!/!/!/!/!/!/!/!/!/!").parse() else { return false };
        self.find(&Method::GET, unrouted).is_some_and(|found| found.pattern.is_none())
    }

    /// Returns the patterns of all routes and nested fallbacks, sorted. axum shows them only in `Debug`.
    pub(super) fn patterns(&self) -> BTreeSet<String> {
        let description = format!("{:?}", self.0);
        let quoted = description.split(": \"").skip(1).filter_map(|it| it.split('"').next());
        quoted.filter(|it| it.starts_with('/')).map(str::to_owned).collect()
    }

    /// Returns the routes of both indexes, or axum's description of their conflict.
    pub(super) fn merge(self, other: &Self) -> Result<Self, String> {
        contained::run(|| Self(self.0.merge(other.0.clone())))
    }

    /// Returns the route of a request. If none has its method, returns one that has its path.
    pub(super) fn find(&self, method: &Method, uri: Uri) -> Option<Match> {
        let mut request = <Request>::default();
        *request.method_mut() = method.clone();
        *request.uri_mut() = uri;
        let Ok(mut response) = self.0.clone().call(request).now_or_never()?;
        response.extensions_mut().remove()
    }
}

/// Returns whether a router has a fallback of its own for paths that none of its routes has.
pub(super) fn has_fallback(router: &Router) -> bool {
    // `nest` leaves out the default fallback.
    Index(Index::default().0.nest("/n", numbered(0, router))).has_fallback_below("/n")
}

/// Returns the number of a router's handlers, including all fallbacks.
pub(super) fn handlers(router: &Router) -> usize {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = count.clone();
    let counting = layer_fn(move |route: Route| {
        counter.fetch_add(1, Ordering::Relaxed);
        route
    });
    let _: Router = router.clone().layer(counting).with_state(());
    count.load(Ordering::Relaxed)
}

fn numbered(number: u64, router: &Router) -> Router {
    let answer = service_fn(move |mut request: Request| {
        let found = Match { number, pattern: request.extensions_mut().remove() };
        ready(Ok::<_, Infallible>(Extension(found).into_response()))
    });
    // `with_state` applies the layer now, which drops the handlers.
    router.clone().without_v07_checks().layer(layer_fn(move |_: Route| answer)).with_state(())
}
