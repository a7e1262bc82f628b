//! The limits of network and disk traffic.
//!
//! The tests assert only least durations, which a busy machine cannot break. The benchmark `bandwidth` has the rates.

use std::io::{Read, Write};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;
use umbel_isolation::sandboxes::{
    Bandwidth, Create, Isolation, Keep, PoolOptions, SandboxError, SandboxRef, Template,
};
use umbel_testkit::skip;

use crate::support::{AS_USER, Place, everywhere, open_directory, python, shell, until};

const SECOND: Duration = Duration::from_secs(1);

/// Returns a sandbox of the template `small` with a limited disk, if the host can have one.
async fn with_disk(place: &Place, mb_per_s: f64) -> Option<SandboxRef> {
    let limit = Bandwidth::default().disk_mb_per_s(mb_per_s);
    let mut create = Create::new("ada").template("small").level(place.level).bandwidth(limit);
    if let Some(runtime) = place.runtime {
        create = create.runtime(runtime);
    }
    match place.sandboxes.create(create).await {
        Err(SandboxError::Unsupported(why)) => {
            if place.has_namespaces() && std::env::var_os(AS_USER).is_none() {
                skip("disks", &why);
            }
            None
        }
        created => Some(created.unwrap()),
    }
}

async fn time_to_write(sandbox: &SandboxRef, bytes: u64) -> Duration {
    let began = Instant::now();
    shell(sandbox, &format!("head -c {bytes} /dev/zero >written")).await;
    began.elapsed()
}

#[test]
fn a_limited_disk_slows_writes_and_keeps_its_files_and_its_limit_over_a_hibernation() {
    everywhere(async |place, _| {
        let Some(sandbox) = with_disk(place, 2.0).await else { return };
        assert_eq!(shell(&sandbox, "ls -A").await, "");
        shell(
            &sandbox,
            "mkdir a; cp /bin/echo a; ln -s a/echo b; ln a/echo c; mkfifo d; chmod 500 a",
        )
        .await;
        let code = "import _socket as s, os; a = s.socket(1); a.bind('s'); a.listen(); s.socket(1).connect('s')
f = open('f', 'w+'); os.remove('f'); f.write('tea'); f.seek(0); print(f.read())";
        let done = python(&sandbox, code).await;
        assert_eq!(done.stdout, "tea\n", "{done:?}");
        assert!(time_to_write(&sandbox, 4_000_000).await > SECOND);
        assert!(matches!(sandbox.hibernate(Keep::Memory).await, Err(SandboxError::Unsupported(_))));
        sandbox.hibernate(Keep::Files).await.unwrap();
        assert_eq!(shell(&sandbox, "test -p d; ./b $(./c $(wc -c <written))").await, "4000000");
        assert!(time_to_write(&sandbox, 4_000_000).await > SECOND);
        sandbox.terminate().await.unwrap();
    });
}

#[tokio::test]
async fn a_full_disk_refuses_writes_and_still_resumes() {
    let place = Place::new(|_| {}).await;
    let Some(sandbox) = with_disk(&place, 1000.0).await else { return };
    let error = shell(&sandbox, "! head -c 17M /dev/urandom 2>&1 >full").await;
    assert!(error.contains("No space"), "{error}");
    let sum = shell(&sandbox, "cksum full").await;
    sandbox.hibernate(Keep::Files).await.unwrap();
    assert_eq!(shell(&sandbox, "cksum full").await, sum);
}

#[tokio::test]
async fn a_write_of_minutes_delays_neither_a_restart_nor_the_end_and_the_limit_is_stored() {
    const WRITE: &str = "rm -f large; dd if=/dev/zero of=large bs=14M count=1 >/dev/null 2>&1 &
        until [ $(stat -c %s large || echo 0) = 14680064 ]; do sleep 0.1; done";
    let (root, base) = (open_directory(), open_directory());
    let start = || {
        Place::new(|options| {
            options.state_directory = Some(root.path().into());
            options.host.directory = base.path().into();
        })
    };
    let place = start().await;
    let Some(sandbox) = with_disk(&place, 0.1).await else { return };
    shell(&sandbox, WRITE).await;
    place.sandboxes.shutdown().await;
    let place = start().await;
    let sandbox = place.sandboxes.get(sandbox.id()).unwrap();
    assert_eq!(shell(&sandbox, "wc -c <large").await, "14680064");
    assert!(time_to_write(&sandbox, 200_000).await > SECOND);
    shell(&sandbox, WRITE).await;
    let has_device = || {
        let files = crate::support::entries("/sys/block").into_iter();
        files
            .filter_map(|it| std::fs::read_to_string(it.join("loop/backing_file")).ok())
            .any(|file| file.starts_with(base.path().to_str().unwrap()))
    };
    assert!(has_device());
    sandbox.terminate().await.unwrap();
    umbel_testkit::until(90 * SECOND, "its device is free", async || !has_device()).await;
}

#[tokio::test]
async fn a_stored_limit_is_read_from_beside_the_template() {
    let root = open_directory();
    let field = r#""bandwidth":{"network_mb_per_s":2.0},"settings""#;
    let image = crate::restart::store(root.path(), "00000000000000aa", (r#""settings""#, field));
    let place = Place::new(|options| options.state_directory = Some(root.path().into())).await;
    let sandbox = place.sandboxes.of_agent("ada").unwrap();
    assert_eq!(
        place.sandboxes.template_of(sandbox.id()).unwrap().bandwidth.network_mb_per_s,
        Some(2.0)
    );
    sandbox.resume().await.unwrap();
    sandbox.hibernate(Keep::Files).await.unwrap();
    let record = std::fs::read_to_string(image.join("record")).unwrap();
    assert!(record.contains(field) && record.matches("bandwidth").count() == 1, "{record}");
}

#[tokio::test]
async fn outgoing_and_incoming_connections_share_one_limit_for_both_directions() {
    let place = Place::new(|_| {}).await;
    if !place.has_namespaces_or_skips() {
        return;
    }
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = server.local_addr().unwrap();
    std::thread::spawn(move || {
        let (mut socket, mut bytes) = (server.accept().unwrap().0, Vec::new());
        socket.read_to_end(&mut bytes).unwrap();
        socket.write_all(&bytes).unwrap();
    });
    let limit = Bandwidth::default().network_mb_per_s(1.0);
    let create = Create::new("ada").template("small").allow(address.to_string()).bandwidth(limit);
    let sandbox = place.sandboxes.create(create).await.unwrap();
    let relay = format!(
        "import socket as s
a = s.create_server(('127.0.0.1', 80)).accept()[0]; b = s.create_connection(('127.0.0.1', {}))
for source, sink in (a, b), (b, a):
    while chunk := source.recv(65536): sink.sendall(chunk)
    sink.shutdown(1)",
        address.port()
    );
    tokio::join!(python(&sandbox, &relay), async {
        let mut connection = None;
        until("the relay listens", async || {
            connection = sandbox.connect(80).await.ok();
            connection.is_some()
        })
        .await;
        let (mut connection, began) = (connection.unwrap(), Instant::now());
        let (sent, mut received) = (crate::support::all_bytes(600_000), Vec::new());
        connection.write_all(&sent).await.unwrap();
        connection.shutdown().await.unwrap();
        connection.read_to_end(&mut received).await.unwrap();
        assert!(received == sent);
        // Each byte has passed four times.
        assert!(began.elapsed() > 2 * SECOND);
    });
}

#[tokio::test]
async fn a_request_can_only_lower_the_limit_of_its_template_also_with_a_pool() {
    let place = Place::new(|_| {}).await;
    place.register("slow", "bandwidth.network_mb_per_s = 2");
    let limit = |mb_per_s| Bandwidth::default().network_mb_per_s(mb_per_s);
    for (asked, wanted) in [(Bandwidth::default(), 2.0), (limit(3.0), 2.0), (limit(1.0), 1.0)] {
        for size in [0, 1] {
            place.sandboxes.pool("slow", PoolOptions::min(size)).await.unwrap();
            let create = Create::new("ada").template("slow").bandwidth(asked);
            let sandbox = place.sandboxes.create(create).await.unwrap();
            assert_eq!(place.sandboxes.template_of(sandbox.id()).unwrap().bandwidth, limit(wanted));
        }
    }
}

#[tokio::test]
async fn a_limit_that_is_invalid_or_cannot_be_enforced_is_refused() {
    for field in ["bandwidth.network_mb_per_s", "bandwidth.disk_mb_per_s"] {
        for value in ["0", "-1", "nan", "inf"] {
            let error = Template::from_toml(&format!("{field} = {value}")).unwrap_err();
            assert!(error.to_string().contains(field), "{error}");
        }
    }
    let place = Place::new(|options| options.host.isolation = Isolation::Reduced).await;
    let template = Template::from_toml("bandwidth.disk_mb_per_s = 1\npool = 1").unwrap();
    let create = Create::new("ada").template("small").bandwidth(template.bandwidth);
    let error = place.sandboxes.create(create).await.unwrap_err();
    assert!(
        matches!(&error, SandboxError::Unsupported(why) if why.contains("run as root")),
        "{error}"
    );
    assert_eq!(place.sandboxes.templates().register("slow", template), Err(error));
}
