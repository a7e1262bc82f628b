//! No error or log line has a part of a secret, however its input is damaged. The database's crate tests its own inputs.

use std::fmt::{Debug, Display};
use std::fs;

use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{RngSeed, TestRunner};
use tempfile::tempdir;
use umbel::agents::ToolSource;
use umbel::agents::mcp::{Mcp, McpServer, Pins};
use umbel::agents::models::OpenAi;
use umbel::cluster::{Authority, Credentials, IssueOptions, Overwrite};
use umbel::http::Bearer;
use umbel::modules::RuntimeConfig;
use umbel::services::ConfigFormat;
use umbel_cluster::__private::SecretRoots;
use umbel_testkit::log::Warnings;

const SECRET: &str = "Tq81xLm7Z0k4Vw29Hd65Pn3Rb8s1Jc47Yf0G";

/// The number of successive characters that count as a part of a secret.
const PART: usize = 8;

/// Characters that mean something in one of the formats, or that editors add.
const NOISE: &[&str] = &[
    "\n", "\n  ", "\r", "\t", " ", "\"", "'", "\\", "\\n", ",", ", ", ":", ": ", "=", " = ", "/",
    "?", "#", "@", "&", "*", "!", "%", "$", "${", "{", "}", "[", "]", ".", "-", "-----", "\0",
    "\u{a0}", "\u{feff}",
];

#[derive(Clone, Debug)]
enum Damage {
    Insert(Index, &'static str),
    Remove(Index, usize),
    CutOff(Index),
    /// Replaces each of the first by the second.
    Replace(&'static str, &'static str),
}

impl Damage {
    fn any() -> impl Strategy<Value = Self> {
        let noise = || select(NOISE);
        prop_oneof![
            4 => (any::<Index>(), noise()).prop_map(|(at, it)| Self::Insert(at, it)),
            3 => (any::<Index>(), 1..12_usize).prop_map(|(at, count)| Self::Remove(at, count)),
            1 => any::<Index>().prop_map(Self::CutOff),
            2 => (select(&["\n", "\"", " ", ":", "="][..]), prop_oneof![Just(""), noise()])
                .prop_map(|(old, new)| Self::Replace(old, new)),
        ]
    }

    fn apply(&self, text: String) -> String {
        let boundary = |at: usize| text.floor_char_boundary(at);
        let split = |at: &Index| text.split_at(boundary(at.index(text.len() + 1)));
        match self {
            Self::Insert(at, noise) => [split(at).0, noise, split(at).1].concat(),
            Self::Remove(at, count) => {
                let before = split(at).0;
                [before, &text[boundary(before.len() + count)..]].concat()
            }
            Self::CutOff(at) => split(at).0.to_owned(),
            Self::Replace(old, new) => text.replace(old, new),
        }
    }
}

fn error<T, E: Debug + Display>(result: Result<T, E>) -> String {
    result.err().map(|why| format!("{why}\n{why:?}\n")).unwrap_or_default()
}

fn part_in<'a>(shown: &str, secret: &'a str) -> Option<&'a str> {
    let shown = shown.to_lowercase();
    let mut parts = (PART..=secret.len()).map(|end| &secret[end - PART..end]);
    parts.find(|part| shown.contains(&part.to_lowercase()))
}

/// Lets `read` read damaged forms of `input`, and searches its errors and its log for `secret`.
fn keeps(secret: &str, input: &str, read: impl Fn(&str) -> String) {
    let log = Warnings::record();
    assert_eq!(read(input), "", "the clean input is accepted");
    let mut runner = TestRunner::new(ProptestConfig {
        cases: umbel_testkit::size(1000, 20_000),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    });
    let refusals = std::cell::Cell::new(0);
    let checked = runner.run(&prop::collection::vec(Damage::any(), 1..=3), |damages| {
        let damaged = damages.iter().fold(input.to_owned(), |text, it| it.apply(text));
        let shown = read(&damaged);
        refusals.update(|it| it + u32::from(!shown.is_empty()));
        prop_assert_eq!(part_in(&shown, secret), None, "{:?} gives: {}", damaged, shown);
        Ok(())
    });
    checked.unwrap_or_else(|why| panic!("{why}"));
    assert!(refusals.get() > 10, "the damage has an effect");
    assert_eq!(part_in(&log.text(), secret), None, "{}", log.text());
}

#[test]
fn no_error_of_a_damaged_file_of_settings_has_a_part_of_a_secret() {
    let url = format!("postgres://shop:{SECRET}@db/shop");
    let files = [
        (ConfigFormat::Toml, format!("[cluster]\nsecret = \"{SECRET},{SECRET}\"\nnode = \"a\"\n")),
        (
            ConfigFormat::Toml,
            format!("http = {{ listen = \"a:1\", admin = {{ token = \"{SECRET}\" }} }}"),
        ),
        (
            ConfigFormat::Toml,
            format!("[app]\nmode = \"production\"\n[database]\nurl = \"{url}\"\n"),
        ),
        (ConfigFormat::Yaml, format!("cluster:\n  secret: {SECRET}\napp:\n  mode: production\n")),
        (ConfigFormat::Yaml, format!("app:\n  mode: production\ndatabase:\n  url: {url}\n")),
        (ConfigFormat::Yaml, format!("cluster: {{ secret: \"{SECRET},{SECRET}\", node: a }}")),
    ];
    for (format, file) in files {
        keeps(SECRET, &file, |text| error(RuntimeConfig::parse(text, format, [])));
    }
}

#[test]
fn no_error_of_a_damaged_variable_has_a_part_of_a_secret() {
    for (name, value) in [
        ("CLUSTER", format!("{{secret = \"{SECRET},{SECRET}\", node = a}}")),
        ("HTTP", format!("{{listen = \"a:1\", admin = {{token = {SECRET}}}}}")),
        ("DATABASE__URL", format!("postgres://shop:{SECRET}@db/shop?sslmode=require")),
    ] {
        keeps(SECRET, &value, |text| {
            let variable = (format!("UMBEL_RUNTIME_{name}"), text.to_owned());
            error(RuntimeConfig::parse("", ConfigFormat::Toml, [variable]))
        });
    }
}

#[test]
fn no_error_of_a_damaged_token_or_secret_of_a_cluster_has_a_part_of_it() {
    keeps(SECRET, SECRET, |text| error(Bearer::new(text.into())));
    keeps(SECRET, &format!("{SECRET},{SECRET}"), |text| {
        error(SecretRoots::derive("shop".parse().unwrap(), text))
    });
}

#[test]
fn no_error_of_a_damaged_private_key_has_a_part_of_it() {
    let folder = tempdir().unwrap();
    let [certificates, certificate, key, trusted, authority_key] =
        ["", "a.pem", "a-key.pem", "ca.pem", "ca-key.pem"]
            .map(|it| folder.path().join("a").join(it));
    let authority = Authority::create("shop".parse().unwrap()).unwrap();
    authority.save(&certificates, Overwrite::Refuse).unwrap();
    let credentials = authority.issue(&"a".parse().unwrap(), &IssueOptions::new()).unwrap();
    credentials.save(&certificates, Overwrite::Refuse).unwrap();
    let base64 = |pem: &str| String::from_iter(pem.lines().filter(|it| !it.starts_with('-')));

    let clean = fs::read_to_string(&key).unwrap();
    keeps(&base64(&clean), &clean, |text| {
        fs::write(&key, text).unwrap();
        let refusal = error(Credentials::load(&certificate, &key, &trusted));
        if refusal.is_empty() {
            return refusal;
        }
        // The key in the place of the certificate, and in the place of its own path.
        refusal
            + &error(Credentials::load(&key, &key, &key))
            + &error(Credentials::load(&certificate, text, &trusted))
    });
    let clean = fs::read_to_string(&authority_key).unwrap();
    keeps(&base64(&clean), &clean, |text| {
        fs::write(&authority_key, text).unwrap();
        error(Authority::load(&certificates))
    });
}

#[test]
fn no_error_of_a_damaged_list_of_mcp_servers_has_a_part_of_a_secret() {
    for server in [
        format!(r#""command": "npx", "args": ["--key", "{SECRET}"]"#),
        format!(r#""command": "npx", "env": {{"KEY": "{SECRET}"}}"#),
        format!(r#""url": "https://mcp/?key={SECRET}", "headers": {{"a": "Bearer {SECRET}"}}"#),
    ] {
        let file = format!(r#"{{"mcpServers": {{"a": {{{server}}}}}}}"#);
        keeps(SECRET, &file, |text| error(McpServer::from_json(text)));
    }
    for key in ["args", "env", "headers"] {
        let file = format!(r#"{{"mcpServers": {{"a": {{"{key}": "KEY={SECRET}"}}}}}}"#);
        let refusal = error(McpServer::from_json(&file));
        assert!(refusal.contains("expected") && part_in(&refusal, SECRET).is_none(), "{refusal}");
    }
}

#[tokio::test]
async fn an_mcp_server_whose_command_has_its_arguments_is_reported_without_them() {
    let log = Warnings::record();
    let folder = tempdir().unwrap();
    let command = format!("{}/server --key {SECRET}", folder.path().display());
    let server = McpServer::command("a", &command, [""; 0]);
    let mut shown = format!("{server:?}");
    let pins = Pins::open(folder.path().join("pins.json")).unwrap();
    let mcp = Mcp::start(&umbel::System::new("shop"), pins, [server]).await.unwrap();
    shown += &format!("{:?}{}", mcp.problems(), log.text());
    assert!(shown.contains("belong in `args`") && part_in(&shown, SECRET).is_none(), "{shown}");
}

#[test]
fn no_error_of_a_damaged_url_of_a_model_has_a_part_of_its_key() {
    let url = format!("http://model/v1?key={SECRET}");
    keeps(SECRET, &url, |text| error(OpenAi::at(text)));
    let client = OpenAi::at(&url).unwrap().key(SECRET).header(&format!("x-key: {SECRET}"), "");
    assert_eq!(part_in(&format!("{client:?}"), SECRET), None);
}
