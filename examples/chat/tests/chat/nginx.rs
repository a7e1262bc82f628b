//! The board in Chromium, with the chat's feed.js and behind nginx with the published settings. nginx.cjs has the checks.

use std::net::TcpStream;
use std::time::Duration;
use std::{env, thread};

use tokio::process::Child;
use umbel_testkit::site::{LONG, Site};
use umbel_testkit::until;

use crate::board::board;
use crate::browser::{modules, run_script};
use crate::postgres;

const PUBLISHED: &str = include_str!("../../../../cluster/console/deploy/nginx.conf");

/// The ports and paths of the published settings, and those of this test.
const REPLACED: [(&str, &str); 5] = [
    ("listen 443", "listen 127.0.0.1:8443"),
    (":8080", ":8100"),
    (":8081", ":8101"),
    (":8082", ":8102"),
    ("/etc/ssl/app/", ""),
];

/// The main file of a single process that writes only into its folder. The namespace may have no user but root.
const MAIN: &str = "
daemon off;
master_process off;
user root;
pid nginx.pid;
error_log stderr;
events {}
http {
    access_log off;
    client_body_temp_path body;
    fastcgi_temp_path fastcgi;
    proxy_temp_path proxy;
    scgi_temp_path scgi;
    uwsgi_temp_path uwsgi;
    include app.conf;
}
";

/// The time of a response, which nginx.cjs also has.
const LASTS: Duration = Duration::from_secs(12);

async fn start_nginx(site: &Site) -> Child {
    let mut openssl = site.command("openssl", "nginx.log");
    openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=board"]);
    openssl.args(["-keyout", "key.pem", "-out", "certificate.pem"]);
    assert!(openssl.spawn().unwrap().wait().await.unwrap().success());
    let mut settings = PUBLISHED.to_owned();
    for (published, own) in REPLACED {
        assert!(settings.contains(published), "nginx.conf lacks {published}");
        settings = settings.replace(published, own);
    }
    site.write("app.conf", &settings);
    site.write("nginx.conf", MAIN);
    let mut command = site.command("nginx", "nginx.log");
    let mut nginx = command.args(["-p", ".", "-c", "nginx.conf", "-e", "stderr"]).spawn().unwrap();
    until(LONG, "nginx listens", async || {
        assert_eq!(nginx.try_wait().unwrap(), None, "nginx has not started");
        TcpStream::connect("127.0.0.1:8443").is_ok()
    })
    .await;
    nginx
}

#[tokio::test(flavor = "multi_thread")]
async fn through_a_kill_a_sleep_and_a_logout_behind_nginx_each_event_appears_once_in_a_browser() {
    // The nodes are this test program, which then only serves.
    if env::var_os("TEST_SITE_PROCESS").is_some() {
        return board(LASTS).run().await.unwrap();
    }
    let Some(modules) = modules() else { return };
    let Some(site) = postgres::site().await else { return };
    let (program, test) = (env::current_exe().unwrap(), thread::current());
    let program = [program.to_str().unwrap(), "--exact", test.name().unwrap(), "--nocapture"];
    let mut nodes = site.start_all(&program).await;
    let _nginx = start_nginx(&site).await;
    run_script("nginx.cjs", modules, &site, &program, &mut nodes).await;
}
