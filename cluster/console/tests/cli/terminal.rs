//! The demo and `umbel top` in a terminal, which `script` of util-linux provides.

use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use tempfile::TempDir;
use umbel::database::{Database, DatabaseUrl, sqlx};
use umbel::durable::store::shard_of;

use crate::shop::{MARKUP, Shop};
use crate::support::{http, until, until_text};

struct Terminal(Child, Arc<Mutex<Vec<u8>>>);

impl Terminal {
    fn run(arguments: &str, sockets: &TempDir) -> Self {
        let line =
            format!("stty rows 60 cols 200; \"$PROGRAM\" {arguments}; echo status $?; stty -a");
        let mut command = Command::new("script");
        command.args(["-qc", &line, "/dev/null"]).env("UMBEL_RUN_DIR", sockets.path());
        command.env("TMPDIR", sockets.path()).envs([
            ("PROGRAM", env!("CARGO_BIN_EXE_umbel")),
            ("SHELL", "/bin/sh"),
            ("TERM", "xterm"),
            ("NO_COLOR", "1"),
        ]);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("`script` is installed");
        let (mut output, shown) = (child.stdout.take().unwrap(), Arc::<Mutex<Vec<u8>>>::default());
        let (shared, mut bytes) = (shown.clone(), [0; 4096]);
        std::thread::spawn(move || {
            while let Ok(read @ 1..) = output.read(&mut bytes) {
                shared.lock().unwrap().extend(&bytes[..read]);
            }
        });
        Self(child, shown)
    }

    fn press(&mut self, keys: &str, shows: &[&str]) -> String {
        self.0.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
        until_text(shows, || String::from_utf8_lossy(&self.1.lock().unwrap()).into_owned())
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn the_demo_survives_its_users_kill_and_pause_and_counts_right() {
    let sockets = TempDir::new().unwrap();
    let mut terminal = Terminal::run("demo --kill none", &sockets);
    terminal.press("", &["Your turn", "?token="]);
    terminal.press("K", &["node-4 replaced it", "node-1 is down"]);
    terminal.press("P", &["node-2 was paused"]);
    terminal.press("q", &["all counts match", "status 0", " icanon"]);
    assert_eq!(sockets.path().read_dir().unwrap().count(), 0);
}

#[test]
fn the_demo_of_accounts_counts_three_nodes_and_names_their_durable_kind() {
    let folder = TempDir::new().unwrap();
    let mut terminal = Terminal::run("demo accounts --kill none", &folder);
    terminal.press("", &["Your turn", "3 up", "1 coordinator", "account (shards)"]);
    let shown = terminal.press("q", &["status 0"]);
    assert!(!shown.contains(" 4 up") && !shown.contains("Worker<"), "{shown}");
}

#[test]
fn when_a_deposit_appears_from_nowhere_both_screens_show_a_wrong_sum_and_the_demo_fails() {
    let folder = TempDir::new().unwrap();
    let mut terminal = Terminal::run("demo accounts --kill none", &folder);
    let shown = terminal.press("", &["Your turn", "$100,000 as at the start", "Hana", "?token="]);
    let url = shown.split_once("http://").unwrap().1;
    let (address, token) = url.split_once("/?token=").unwrap();
    let bearer = format!("authorization: Bearer {}", &token[..32]);
    let headers = [&*bearer, "host: localhost"];

    let mut files =
        folder.path().read_dir().unwrap().map(|it| it.unwrap().path().join("accounts.db"));
    let file = DatabaseUrl::file(files.find(|it| it.exists()).unwrap());
    let forge = async || {
        let deposit = r#"{"deposit":{"number":1,"dollars":7}}"#;
        let insert =
            "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, layout)
                      VALUES ('account', $1, 0, 1, 0, 0, 'Ada', $2, 3)";
        let database = Database::open_with(file.clone()).await.map_err(|why| why.to_string())?;
        let insert = sqlx::query(insert).bind(i64::from(shard_of("Ada"))).bind(deposit);
        insert.execute(database.pool()).await.map_err(|why| why.to_string())
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    until(|| runtime.block_on(forge()));

    terminal.press("", &["$100,007 NOT the $100,000 of the start"]);
    until_text(&["$100,007 <small>NOT"], || http(address, "GET /cluster", (&headers, "")));
    terminal.press("q", &["do NOT match", "status 1"]);
}

#[test]
fn top_shows_awkward_names_as_text_and_restores_the_terminal_after_ctrl_c() {
    let shop = Shop::start(3);
    let mut terminal = Terminal::run("top", &shop.directory);
    terminal.press("", &["3 up"]);
    terminal.press("2", &["uploads on b", MARKUP]);
    terminal.press("/invoices\r", &["What to do"]);
    let shown = terminal.press("\x03", &["status 130", " icanon"]);
    // Lines wrap again, the cursor is visible, and the first screen is back.
    assert!(shown.contains("\x1b[?7h\x1b[?25h\x1b[?1049l"), "{shown}");
    assert!(!shown.contains("\x1b[2J") && !shown.contains("\x1b[31m"));
}
