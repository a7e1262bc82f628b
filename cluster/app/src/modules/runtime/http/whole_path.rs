//! The path of a request as the layers around all modules see it.
//!
//! A module's router gets its paths without the prefix. A layer of the whole program does not know that prefix,
//! so its check of a path such as `/admin` would match nothing.

use std::future::ready;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::Uri;
use axum::middleware::map_request;

use crate::modules::runtime::parts::RouterLayer;

/// Wraps a router in layers that see each path with its prefix. The router's own layers and handlers do not.
pub(super) fn through(layers: &[RouterLayer], prefix: &str, router: Router) -> Router {
    let wrap = |router| layers.iter().fold(router, |router, layer| layer(router));
    if layers.is_empty() || prefix == "/" {
        return wrap(router);
    }
    let changing = |change: fn(&str, &str) -> String| {
        let prefix = Arc::<str>::from(prefix);
        map_request(move |mut request: Request| {
            *request.uri_mut() = with_path(request.uri(), change(&prefix, request.uri().path()));
            ready(request)
        })
    };
    wrap(router.layer(changing(without_prefix))).layer(changing(with_prefix))
}

/// Returns the whole path. Both `/admin` and `/admin/` reach the route `/`, so a check gets them as one path.
fn with_prefix(prefix: &str, path: &str) -> String {
    if path == "/" { prefix.to_owned() } else { format!("{prefix}{path}") }
}

fn without_prefix(prefix: &str, path: &str) -> String {
    match path.strip_prefix(prefix) {
        Some("") => "/",
        Some(rest) if rest.starts_with('/') => rest,
        // A layer has replaced the path.
        _ => path,
    }
    .to_owned()
}

fn with_path(uri: &Uri, mut path: String) -> Uri {
    if let Some(query) = uri.query() {
        path.extend(["?", query]);
    }
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(path.try_into().expect("its pieces come from the request's URI"));
    Uri::from_parts(parts).expect("only the path has changed")
}
