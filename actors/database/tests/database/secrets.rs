//! Seeded tests that damage each input with a secret, and search all output for its parts.

use std::error::Error;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;
use umbel_database::{Database, DatabaseOptions, DatabaseUrl, Migration};
use umbel_testkit::postgres::Server;
use umbel_testkit::{size, this_test};

use crate::support::access::{Authority, write};
use crate::support::log_of;

const SIGNS: &[u8] = b"/?#@:&=%+,;'\"\\[] \n";

/// The forms of a URL. `$` stands for the password.
const FORMS: &[&str] = &[
    "postgres://shop:$@db.example.test/shop",
    "postgres://shop:$@one.example.test:5432,two.example.test/shop?sslmode=require",
    "postgresql://shop:$@/shop?host=/run/postgresql",
    "postgres://db.example.test/shop?password=$&user=shop",
    "postgres://db.example.test:5432?user=shop&password=$",
    "host=db.example.test user=shop password=$ dbname=shop",
    "dbname=shop password='$' host=db.example.test",
];

/// Returns a password of words that occur nowhere else, with signs around them.
fn password(random: &mut StdRng, signs: &[u8]) -> String {
    let mut password = String::new();
    for _ in 0..random.random_range(1..5) {
        for _ in 0..random.random_range(0..3) {
            password.push(char::from(*signs.choose(random).unwrap()));
        }
        password.extend((0..6).map(|_| char::from(*b"jqzJQZ".choose(random).unwrap())));
    }
    password
}

/// Damages a text once. It spares the character at `spared`.
fn damage(random: &mut StdRng, text: &str, spared: Option<usize>) -> String {
    let signs = text.match_indices(|it: char| !it.is_alphanumeric()).map(|(at, _)| at);
    let signs: Vec<_> = signs.filter(|at| Some(*at) != spared).collect();
    let at = *signs.choose(random).unwrap();
    let (before, after) = (&text[..at], &text[at + 1..]);
    let sign = char::from(*SIGNS.choose(random).unwrap());
    match random.random_range(0..8) {
        0 => format!("{before}{after}"),
        1 => format!("{before}{sign}{after}"),
        2 => format!("{}{}", &text[..=at], &text[at..]),
        3 => text[..random.random_range(0..text.len())].to_owned(),
        4 => text[random.random_range(0..text.len())..].to_owned(),
        5 => text.repeat(2),
        6 => format!("{sign}{text}{sign}"),
        _ => text.replace('\n', [" ", "", "\\n", "\r\n", "\n\n"].choose(random).unwrap()),
    }
}

/// Returns all texts of an error and of its sources.
fn texts(why: &(dyn Error + 'static)) -> String {
    let chain = std::iter::successors(Some(why), |it| (*it).source());
    chain.map(|it| format!("{it} {it:?} {it:#?} ")).collect()
}

#[track_caller]
fn assert_hidden(secret: &str, part_bytes: usize, shown: &str, input: &str) {
    let shown = shown.to_lowercase();
    for word in secret.to_lowercase().split(|it: char| !it.is_alphanumeric()) {
        for part in word.as_bytes().windows(part_bytes).map(|it| str::from_utf8(it).unwrap()) {
            assert!(!shown.contains(part), "{input:?} is shown as: {shown}");
        }
    }
}

/// Tries to open a database whose server does not exist, and returns the error and the log.
async fn output_of(url: &str) -> String {
    let mut output = String::new();
    let open = async {
        let mut options = match url.parse() {
            Ok(url) => DatabaseOptions::new(url),
            Err(why) => return output = texts(&why),
        };
        // The first pause would end after this time, so there is one attempt.
        options.open_within = Duration::from_millis(10);
        output = format!("{options:?}") + &texts(&Database::open_with(options).await.unwrap_err());
    };
    let log = log_of(open).await;
    output + &log
}

#[test]
fn no_part_of_a_password_is_shown_however_its_url_is_damaged() {
    let mut random = StdRng::seed_from_u64(1);
    // Two kinds of damage give a valid URL with another meaning: a password that joins the user's
    // name, and the loss of the last `@` if the password has another one.
    let without_at: Vec<_> = SIGNS.iter().copied().filter(|it| *it != b'@').collect();
    for _ in 0..size(10_000, 300_000) {
        let form = FORMS.choose(&mut random).unwrap();
        let is_damaged = random.random_bool(0.7);
        let secret = password(&mut random, if is_damaged { &without_at } else { SIGNS });
        let mut text = form.replace('$', &secret);
        if is_damaged {
            text = damage(&mut random, &text, form.find(":$"));
        }
        let shown = match text.parse::<DatabaseUrl>() {
            Ok(url) => format!("{url} {:#?}", DatabaseOptions::new(url.clone())),
            Err(why) => texts(&why),
        };
        assert_hidden(&secret, 2, &shown, &text);
    }
}

#[tokio::test]
async fn no_part_of_a_password_is_shown_however_its_file_is_damaged() {
    let Ok(file) = std::env::var("UMBEL_TEST_PASSFILE") else {
        let folder = TempDir::new().unwrap();
        let file = write(&folder, "pgpass", "");
        let variables = [("UMBEL_TEST_PASSFILE", &file), ("PGPASSFILE", &file)];
        let child = this_test().envs(variables).output().unwrap();
        let report = String::from_utf8_lossy(&child.stdout);
        return assert!(report.contains("test result: ok. 1 passed;"), "{report}");
    };
    let mut random = StdRng::seed_from_u64(2);
    for _ in 0..size(200, 5_000) {
        let secret = password(&mut random, SIGNS);
        let text = damage(&mut random, &format!("*:*:*:shop:{secret}\n"), None);
        std::fs::write(&file, &text).unwrap();
        assert_hidden(&secret, 6, &output_of("postgres://shop@%2Fnowhere/shop").await, &text);
    }
}

#[tokio::test]
async fn the_text_of_a_slow_migration_is_not_in_a_warning() {
    let Some(server) = Server::start() else { return };
    let database = Database::open(server.url("postgres").as_str()).await.unwrap();
    let slow = Migration::new(1, "role", "CREATE ROLE bob PASSWORD 'hush'; SELECT pg_sleep(1.1)");
    let log = log_of(async { drop(database.migrate("shop", &[slow]).await.unwrap()) }).await;
    let entries: Vec<_> = log.lines().filter(|it| it.contains("slow statement")).collect();
    assert!(!entries.is_empty() && entries.iter().all(|it| it.contains("DEBUG")), "{log}");
}

#[tokio::test]
async fn no_part_of_a_key_is_shown_however_its_file_or_its_option_is_damaged() {
    let (mut random, folder) = (StdRng::seed_from_u64(3), TempDir::new().unwrap());
    let (certificate, key) = Authority::new().issue("clerk");
    let certificate = write(&folder, "client.pem", certificate);
    let secret: String = key.lines().filter(|it| !it.starts_with('-')).collect();
    for _ in 0..size(200, 5_000) {
        let text = damage(&mut random, &key, None);
        let value = match random.random_range(0..3) {
            0 => write(&folder, "client.key", &text),
            1 => url::form_urlencoded::byte_serialize(text.as_bytes()).collect(),
            _ => text.clone(),
        };
        // With two consecutive dots, the name is invalid, so no DNS server is asked for it.
        let url = format!("postgres://not..there/shop?sslcert={certificate}&sslkey={value}");
        assert_hidden(&secret, 8, &output_of(&url).await, &text);
    }
}
