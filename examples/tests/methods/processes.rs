//! An old and a new version of a program call each other over TLS, as two processes.
//!
//! The child process runs this test program again. It calls its parent back when the parent asks for that.

use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use tokio::process::Command;
use umbel::Node;
use umbel::actors::storage::DirStorage;
use umbel::cluster::{Authority, IssueOptions, NodeConfig, Overwrite};
use umbel::methods::Error;
use umbel::ownership::{Ownership, OwnershipBuilder};

const CHILD: &str = "UMBEL_TEST_OLD_NODE";
const PATIENCE: Duration = Duration::from_secs(120);

mod old {
    use super::*;

    #[derive(Default)]
    pub(super) struct Account(i64);

    #[umbel::actor(entity(key = String))]
    impl Account {
        pub fn withdraw(&mut self, cents: i64) -> i64 {
            self.0 -= cents;
            self.0
        }

        pub fn process(&self) -> u32 {
            std::process::id()
        }

        pub fn fax(&self) {}

        /// Calls an account of the new version. Returns its process, and the outcome of each call.
        pub async fn call_back(&self, account: AccountRef) -> (u32, String) {
            let paid = account.withdraw(10).within(PATIENCE).await;
            let too_much = account.withdraw(500).within(PATIENCE).await.map_err(|why| {
                (why.was_not_handled(), why.to_string().ends_with("too little is left"))
            });
            let fax = account.fax().within(PATIENCE).await;
            let fax = fax.map_err(|why| matches!(why, Error::Unsupported(_)));
            (
                account.process().within(PATIENCE).await.unwrap(),
                format!("{paid:?} {too_much:?} {fax:?}"),
            )
        }
    }

    pub(super) async fn run(folder: &str, seed: &str) {
        let node = node(&Authority::load(folder).unwrap(), "old", Some(seed)).await;
        let owned = ownership(&node).start().await.unwrap();
        let _accounts = owned.entities::<Account>("old-accounts").await.unwrap();
        let account = AccountRef::start(node.system(), Account::default()).await.unwrap();
        account.register(&node, "old").await.unwrap();
        // The input ends with the parent.
        let input = tokio::task::spawn_blocking(|| std::io::read_to_string(std::io::stdin()));
        input.await.unwrap().unwrap();
    }
}

mod new {
    use super::*;

    #[derive(Default)]
    pub(super) struct Account(i64);

    #[umbel::actor(entity(key = String))]
    impl Account {
        pub fn deposit(&mut self, cents: i64) {
            self.0 += cents;
        }

        pub fn call_back(&self, #[name = "account"] _account: AccountRef) -> (u32, String) {
            (std::process::id(), String::new())
        }

        pub fn process(&self) -> u32 {
            std::process::id()
        }

        pub fn withdraw(&mut self, #[default] overdraw: bool, cents: i64) -> Result<i64, String> {
            if cents > self.0 && !overdraw {
                return Err("too little is left".into());
            }
            self.0 -= cents;
            Ok(self.0)
        }
    }

    /// Runs the new version. `old` starts the old one.
    pub(super) async fn run(mut old: Command) {
        let (folder, authority) =
            (tempfile::tempdir().unwrap(), Authority::create("bank".parse().unwrap()).unwrap());
        authority.save(folder.path(), Overwrite::Refuse).unwrap();
        let node = node(&authority, "new", None).await;
        let disk = Arc::new(DirStorage::open(folder.path().join("voter")).await.unwrap());
        let owned = ownership(&node).storage(disk).start().await.unwrap();
        let new_accounts = owned.entities::<Account>("new-accounts").await.unwrap();
        old.env(CHILD, format!("{}|{}", node.address().unwrap(), folder.path().display()));
        let child =
            old.stdin(Stdio::piped()).stdout(Stdio::null()).kill_on_drop(true).spawn().unwrap();

        // The old node registers its actor after it has declared its entities.
        let old_actor = AccountRef::follow(&node, "old");
        old_actor.process().within(PATIENCE).await.unwrap();
        let old_accounts =
            owned.find_any_entities::<_, String>("old-accounts").await.unwrap().unwrap();
        let new_actor = AccountRef::start(node.system(), Account::default()).await.unwrap();
        let entities =
            (AccountRef::entity(&old_accounts, "ada"), AccountRef::entity(&new_accounts, "ada"));
        for (old, new) in [(old_actor, new_actor), entities] {
            assert_eq!(old.process().within(PATIENCE).await.ok(), child.id());
            assert_eq!(old.withdraw(false, 10).within(PATIENCE).await, Ok(-10));
            let method = old.deposit(1).within(PATIENCE).await;
            assert!(matches!(method, Err(Error::Unsupported(_))), "{method:?}");
            let argument = old.withdraw(true, 10).within(PATIENCE).await;
            assert!(matches!(argument, Err(Error::Unsupported(_))), "{argument:?}");
            assert_eq!(old.withdraw(false, 0).within(PATIENCE).await, Ok(-10));

            new.deposit(100).within(PATIENCE).await.unwrap();
            let outcomes = "Ok(90) Err((false, true)) Err(true)".to_owned();
            assert_eq!(
                old.call_back(new).within(PATIENCE).await,
                Ok((std::process::id(), outcomes))
            );
        }
    }
}

async fn node(authority: &Authority, name: &str, seed: Option<&str>) -> Node {
    let credentials = authority.issue(&name.parse().unwrap(), &IssueOptions::new()).unwrap();
    let mut config = NodeConfig::default();
    config.peers.silence_max = PATIENCE;
    let node = Node::builder().credentials(credentials).config(config);
    node.listen("127.0.0.1:0").join(seed).start().await.unwrap()
}

/// The long lease keeps the states of the entities on a machine that stalls.
fn ownership(node: &Node) -> OwnershipBuilder {
    Ownership::builder(node).voters(["new"]).lease(Duration::from_secs(30))
}

#[tokio::test]
async fn an_old_and_a_new_process_call_each_others_actors_and_entities() {
    if let Ok(role) = std::env::var(CHILD) {
        let (seed, folder) = role.split_once('|').unwrap();
        return old::run(folder, seed).await;
    }
    let mut old = Command::new(std::env::current_exe().unwrap());
    old.args(["an_old_and_a_new_process_call_each_others", "--nocapture"]);
    new::run(old).await;
}
