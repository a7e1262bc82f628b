//! An HTTP server on a free port of the loopback interface.

use axum::Router;

/// Serves the routes until the runtime stops, and returns their URL.
pub async fn serve(router: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}
