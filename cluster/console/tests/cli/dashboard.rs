//! `umbel dashboard`.

use std::net::TcpStream;
use std::process::Command;

use crate::shop::Shop;
use crate::support::{http, until_text};

#[test]
fn only_requests_with_the_token_from_a_known_host_and_origin_are_served() {
    let shop = Shop::start(3);
    let (_running, url) = shop.dashboard();
    let (address, token) = url["http://".len()..].split_once("/tools/umbel/?token=").unwrap();
    let _idle: Vec<_> = (0..140).map(|_| TcpStream::connect(address)).collect();
    let get = |path: &str, headers: &[&str]| {
        http(address, &format!("GET /tools/umbel/{path}"), (headers, ""))
    };
    let (host, bearer) = (&*format!("host: {address}"), &*format!("authorization: Bearer {token}"));
    let welcome = get(&format!("?token={token}"), &[host]);
    assert!(
        welcome.starts_with("303")
            && welcome.contains("HttpOnly; SameSite=Lax")
            && welcome.contains("default-src 'self'")
    );
    let cookie = welcome.split_once("\nset-").unwrap().1.split_once(';').unwrap().0;
    // A browser sends the cookie to each port, but only below its path.
    let folder = welcome.split_once("; Path=/tools/umbel/").unwrap().1.split_once(';').unwrap().0;
    assert!(folder.len() > 32 && !welcome.contains(token), "{welcome}");
    assert!(welcome.contains(&format!("location: /tools/umbel/{folder}cluster")), "{welcome}");
    for (path, headers, status) in [
        (&*format!("{folder}style.css"), &[host][..], "401"),
        (&format!("{folder}style.css"), &[host, cookie], "200"),
        ("cluster", &[host], "401"),
        ("?token=wrong", &[host], "401"),
        ("style.css", &["host: other.example", bearer], "403"),
        ("style.css", &[host, cookie, "origin: http://127.0.0.1:1"], "403"),
        ("style.css", &["host: ops.example", cookie], "200"),
        ("change?change=restart&name=shop/mail&confirm=shop/mail", &[host, cookie], "405"),
        ("history?at=noon", &[host, cookie], "400"),
    ] {
        assert_eq!(&get(path, headers)[..3], status, "{path} {headers:?}");
    }
    assert!(get("api/v1/nothing", &[host, bearer]).contains(r#""error":"the views are"#));
    let form = "change=restart&name=shop/mail&confirm=shop/mail";
    assert!(http(address, "POST /tools/umbel/change", (&[host, cookie], form)).starts_with("405"));
    until_text(&[r#""data":[{"node":"a""#], || get("api/v1/members", &[host, bearer]));
    until_text(&["% of a core"], || get("cluster", &[host, cookie]));
    for view in [
        "cluster",
        "tree",
        "actors",
        "registry",
        "topics",
        "letters",
        "modules",
        "owned",
        "events",
        "why?name=%3Cimg",
    ] {
        let page = until_text(&["&#60;img"], || get(view, &[host, cookie]));
        assert!(page.len() < 100_000 && !page.contains("<img") && !page.contains('\x1b'), "{view}");
    }
    shop.until(&["dashboard", "--listen", "0.0.0.0:0"], &["give --token-file"]);
}

#[test]
fn in_a_browser_every_view_is_accessible_current_and_self_contained() {
    let Some(modules) = std::env::var_os("TEST_BROWSER_MODULES") else {
        return umbel_testkit::skip("browser", "run .ci/console");
    };
    for (nodes, part) in [(3, "small"), (14, "large")] {
        let shop = Shop::start(nodes);
        let (_running, url) = shop.dashboard();
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/browser.cjs");
        let mut browser = Command::new("node");
        browser.args([script, &url, part]).arg(shop.nodes[1].observer().unwrap().socket().unwrap());
        assert!(browser.env("NODE_PATH", &modules).status().unwrap().success());
    }
}
