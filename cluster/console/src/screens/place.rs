//! The relative URL of a request. Every view has one.

use umbel_cluster::observe::schema::Request;

pub(crate) fn url(request: &Request) -> String {
    let at = request.at.map(|at| at.to_string()).unwrap_or_default();
    let all = if request.all { "true" } else { "" };
    let fields = [
        ("name", &*request.name),
        ("node", &request.node),
        ("by", &request.by),
        ("kinds", &request.kinds.join(",")),
        ("key", &request.key),
        ("page", &request.page),
        ("all", all),
        ("at", &at),
    ];
    let mut query = form_urlencoded::Serializer::new(String::new());
    let query = query.extend_pairs(fields.iter().filter(|(_, value)| !value.is_empty())).finish();
    format!("{}{}{query}", request.get, if query.is_empty() { "" } else { "?" })
}

/// Returns a field of a query or form, or an empty text.
pub(crate) fn field(query: &str, name: &str) -> String {
    let found = form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == name);
    found.map(|(_, value)| value.into_owned()).unwrap_or_default()
}

/// Encodes a key for a hidden field. A page escapes control characters, and a browser changes line breaks.
pub(crate) fn encoded_key(key: &str) -> String {
    form_urlencoded::byte_serialize(key.as_bytes()).collect()
}

/// Reverses [`encoded_key`].
pub(crate) fn decoded_key(encoded: &str) -> String {
    field(&format!("key={encoded}"), "key")
}

/// Returns whether a key from an answer is certainly not escaped or cut. Any other could lead to another actor.
pub(crate) fn is_exact_key(shown: &str) -> bool {
    !shown.ends_with('…') && ![r"\n", r"\r", r"\t", r"\u{"].iter().any(|it| shown.contains(it))
}

/// Reads a request that changes nothing.
pub(crate) fn request(kind: &str, query: &str) -> Result<Request, &'static str> {
    let time = |name| {
        Some(field(query, name)).filter(|it| !it.is_empty()).map(|it| it.parse()).transpose()
    };
    let mut request =
        Request::get(kind).named(field(query, "name").trim()).on(&field(query, "node"));
    (request.by, request.all) = (field(query, "by"), field(query, "all") == "true");
    request.key = field(query, "key");
    request.page = field(query, "page");
    request.kinds = field(query, "kinds").split_terminator(',').map(str::to_owned).collect();
    (request.at, request.since) = (time("at")?, time("since")?);
    Ok(request)
}
