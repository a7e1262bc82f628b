//! The OpenAPI description of the REST API.

use axum::Json;
use serde_json::{Value, json};
use utoipa::OpenApi;

#[derive(OpenApi)]
#[openapi(
    info(title = "Umbel sandboxes"),
    paths(
        super::create_agent,
        super::create_sandbox,
        super::list_sandboxes,
        super::get_sandbox,
        super::pause,
        super::resume,
        super::hibernate,
        super::run,
        super::terminate,
        super::list_templates,
        super::create_template,
        super::audit,
    )
)]
struct Description;

/// Returns the description, with the parts that all operations have in common.
pub(super) async fn page() -> Json<Value> {
    let parts = [
        super::files::Description::openapi(),
        super::jobs::Description::openapi(),
        super::ports::Description::openapi(),
    ];
    let mut page =
        json!(parts.into_iter().fold(Description::openapi(), |all, part| all.merge_from(part)));
    page["servers"] = json!([{ "url": super::PREFIX }]);
    page["security"] = json!([{ "token": [] }]);
    page["components"]["securitySchemes"] =
        json!({ "token": { "type": "http", "scheme": "bearer" } });
    for operation in members(&mut page["paths"]).flat_map(members) {
        operation["tags"] = json!(["sandboxes"]);
        operation["responses"]["default"] = json!({
            "description": "Problem details by RFC 9457",
            "content": { "application/problem+json": { "schema": { "type": "object" } } },
        });
    }
    Json(page)
}

fn members(object: &mut Value) -> impl Iterator<Item = &mut Value> {
    object.as_object_mut().into_iter().flat_map(|object| object.values_mut())
}
