//! The REST API, through a real client.

use serde_json::{Value, json};
use umbel_http::{HttpServer, Routes};
use umbel_isolation::sandboxes::{Isolation, Tools};

use crate::support::Place;

struct Client(HttpServer, reqwest::Client);

impl Client {
    async fn start() -> Self {
        let place = Place::new(|options| {
            (options.sandboxes_max, options.tools, options.host.isolation) =
                (2, Tools::Wanted, Isolation::Reduced);
        });
        let routes = Routes::new();
        place.await.sandboxes.mount(&routes, "sesame".into()).unwrap().keep();
        Self(
            HttpServer::builder(routes).listen("127.0.0.1:0").start().await.unwrap(),
            reqwest::Client::builder().no_proxy().build().unwrap(),
        )
    }

    fn request(&self, route: &str) -> reqwest::RequestBuilder {
        let (method, path) = route.split_once(' ').unwrap();
        self.1.request(
            method.to_uppercase().parse().unwrap(),
            format!("http://{}/api/runtime{path}", self.0.addresses()[0]),
        )
    }

    async fn send(&self, route: &str, body: &str) -> reqwest::Response {
        self.request(route).bearer_auth("sesame").body(body.to_owned()).send().await.unwrap()
    }

    /// Creates a sandbox, and returns its path.
    async fn create(&self) -> String {
        let created = self.send("POST /sandboxes", ADA).await;
        created.headers()["location"].to_str().unwrap().strip_prefix("/api/runtime").unwrap().into()
    }
}

const ON_RUNC: &str = r#"{"name": "a", "template": {"isolation": "container", "runtime": "runc"}}"#;
const ADA: &str = r#"{"agent_id": "ada", "template_name": "basic-agent"}"#;

#[tokio::test]
async fn every_operation_of_the_openapi_page_answers_its_example_as_described() {
    let client = Client::start().await;
    let page: Value = client.send("GET /openapi.json", "").await.json().await.unwrap();
    let schema = |of: &Value| {
        of["content"]["application/json"]["schema"]["$ref"]
            .as_str()
            .map_or(&Value::Null, |name| page.pointer(&name[1..]).unwrap())
    };
    let mut operations = 0;
    for (path, methods) in page["paths"].as_object().unwrap() {
        let sandbox = client.create().await;
        let job = client.send(&format!("POST {sandbox}/jobs"), r#"{"command": ["cat"]}"#).await;
        let job: Value = job.json().await.unwrap();
        let job = job["id"].as_str().unwrap();
        if !path.ends_with("/input") {
            client.send(&format!("DELETE {sandbox}/jobs/{job}"), "").await;
        }
        client.send(&format!("PUT {sandbox}/files?path=notes"), "tea").await;
        let path = path
            .replace("/sandboxes/{id}", &sandbox)
            .replace("{job}", job)
            .replace("/files", "/files?path=notes")
            .replace("/directory", "/directory?path=.");
        // These routes need namespaces, and have tests of their own.
        if path.contains("/ports/") || path.ends_with("/size") {
            client.send(&format!("DELETE {sandbox}"), "").await;
            continue;
        }
        for method in ["get", "put", "post", "patch", "delete"] {
            let route = format!("{method} {path}");
            assert_eq!(client.request(&route).send().await.unwrap().status(), 401);
            let example =
                schema(&methods[method]["requestBody"])["examples"].get(0).map(Value::to_string);
            let response = client.send(&route, &example.unwrap_or_default()).await;
            let Some(operation) = methods.get(method) else {
                assert_eq!(response.status(), 405, "{route}");
                continue;
            };
            let described = &operation["responses"][response.status().as_str()];
            let is_json = response
                .headers()
                .get("content-type")
                .is_some_and(|kind| kind == "application/json");
            let answer: Value = if is_json { response.json().await.unwrap() } else { Value::Null };
            assert!(described.is_object(), "{route}: {answer}");
            let keys = |object: &Value| {
                object
                    .as_object()
                    .map(|object| std::collections::BTreeSet::from_iter(object.keys().cloned()))
            };
            // The schema of a run extends that of its outcome by optional fields.
            let base = schema(described)["allOf"][0]["$ref"].as_str();
            let schema = base.map_or(schema(described), |name| page.pointer(&name[1..]).unwrap());
            assert_eq!(keys(&answer), keys(&schema["properties"]), "{route}");
            operations += 1;
        }
        client.send(&format!("DELETE {sandbox}"), "").await;
    }
    assert_eq!(operations, 22);
}

#[tokio::test]
async fn repeated_conflicting_and_invalid_requests_get_their_status() {
    let client = Client::start().await;
    let own = |field: &str, value: Value| {
        let mut body: Value = ADA.parse().unwrap();
        body[field] = value;
        body.to_string()
    };
    let with = |field: &str, value: &str| own(field, value.into());
    let template = |template| json!({ "name": "small", "template": template }).to_string();
    let sandbox = client.create().await;
    for (route, body, status, text) in [
        ("POST /agents", with("agent_id", "bob"), 201, "bob"),
        ("POST /agents", ADA.into(), 200, "ada"),
        ("POST /agents", with("template_name", "small"), 409, "basic-agent"),
        ("POST /agents", String::new(), 400, "agent_id"),
        ("POST /agents", r#"{"agent_id": 1}"#.into(), 400, "agent_id: invalid type"),
        ("POST /sandboxes", with("agent_id", ""), 400, "agent_id"),
        ("POST /sandboxes", with("agent_id", "a\n"), 400, "agent_id"),
        ("POST /sandboxes", with("agent_id", &"a".repeat(129)), 400, "agent_id"),
        ("POST /sandboxes", with("agent_id", &"a".repeat(65_536)), 413, "65536 bytes"),
        ("POST /sandboxes", with("template_name", "none"), 404, "web-navigator"),
        ("POST /sandboxes", with("isolation_level", "jail"), 400, "`process`, `container`, `vm`"),
        ("POST /sandboxes", with("runtime", "runc"), 400, "unknown field `runtime`"),
        ("POST /templates", ON_RUNC.into(), 400, "cannot be chosen over REST"),
        ("POST /sandboxes", with("isolation_level", "vm"), 501, "level vm needs"),
        ("POST /sandboxes", with("directory", "/usr/work"), 400, "working directory /usr/work"),
        ("POST /sandboxes", own("allow", json!(["a.test"])), 400, "host:port"),
        ("POST /sandboxes", own("env", json!({ "a=": "" })), 400, "env: a name"),
        ("POST /sandboxes", own("bandwidth", json!({ "network_mb_per_s": 0 })), 400, "from 0.1"),
        ("POST /sandboxes", own("bandwidth", json!({ "disk_mb_per_s": 1 })), 501, "run as root"),
        ("POST /sandboxes", own("lifetime_ms", json!(0)), 400, "lifetime must be"),
        ("POST /sandboxes", ADA.into(), 201, "running"),
        ("POST /sandboxes", ADA.into(), 429, "limit of 2"),
        ("POST /templates", template(json!({ "resources": { "cpu": 0 } })), 400, "resources.cpu"),
        ("POST /templates", template(json!({ "readable": ["/srv"] })), 400, "over REST"),
        ("POST /templates", template(json!({ "image": "/srv" })), 400, "over REST"),
        ("POST /templates", template(json!({})), 409, "exists"),
        ("POST @/run", r#"{"command": []}"#.into(), 400, "program"),
        ("POST @/jobs", r#"{"command": ["ls"], "timeout_ms": 0}"#.into(), 400, "time limit"),
        ("GET @/jobs/none/output", String::new(), 404, "no such job"),
        ("PUT @/files?path=../x", String::new(), 400, "leaves"),
        ("GET @/files?path=none", String::new(), 404, "does not exist"),
        ("GET @/files", String::new(), 400, "path"),
        ("GET @/ports/80/", String::new(), 501, "namespaces"),
        ("GET /sandboxes?agent_id=ada", String::new(), 200, "running"),
        ("GET /sandboxes?agent_id=zed", String::new(), 200, "[]"),
        ("GET /sandboxes?agent=ada", String::new(), 400, "agent_id"),
        ("POST /templates", template(json!("pool = 1")), 400, "an object"),
        ("PUT @/hibernate", r#"{"keep": "memory"}"#.into(), 501, "keep only the files"),
        ("PUT @/hibernate", String::new(), 200, "hibernated"),
        ("PUT @/resume", String::new(), 200, "running"),
        ("PUT @/pause", String::new(), 200, "paused"),
        ("PUT @/hibernate", r#"{"keep": "files"}"#.into(), 200, "hibernated"),
        ("PUT @/pause", String::new(), 409, r#""state":"hibernated""#),
        ("PUT @/resume", String::new(), 200, "running"),
        ("DELETE @", String::new(), 204, ""),
        ("DELETE @", String::new(), 204, ""),
        ("GET @", String::new(), 404, "no such sandbox"),
        ("DELETE /sandboxes/none", String::new(), 404, "no such sandbox"),
        ("GET /audit?agent_id=ada&limit=1", String::new(), 200, r#""by":"http""#),
    ] {
        let response = client.send(&route.replace('@', &sandbox), &body).await;
        assert_eq!(response.headers().contains_key("retry-after"), status == 429);
        let (got, answer) = (response.status(), response.text().await.unwrap());
        assert!(got == status && answer.contains(text), "{route}: {got} {answer}");
    }
}
