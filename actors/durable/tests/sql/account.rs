//! The actor of the tests that run the whole runtime.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use umbel::System;
use umbel::durable::{Actors, Durables, Options, SqlStore, Turn, When};

use crate::site::LONG;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account {
    cents: i64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    email: Option<String>,
}

#[umbel::actor(durable)]
impl Account {
    pub fn balance(&self) -> i64 {
        self.cents
    }

    pub fn deposit(&mut self, cents: i64, turn: &mut Turn<Self>) -> i64 {
        self.cents += cents;
        turn.record(&cents);
        self.cents
    }

    pub fn transfer(
        &mut self,
        to: String,
        cents: i64,
        turn: &mut Turn<Self>,
    ) -> Result<(), String> {
        if cents > self.cents {
            return Err("too little is left".into());
        }
        self.cents -= cents;
        turn.send(turn.to::<Account>(to).deposit(cents));
        Ok(())
    }

    /// Ends a child process of a test. In the test's own process it stands for the mended method.
    pub fn overflow(&mut self) {
        if std::env::var_os(CHILD_URL).is_some() {
            std::process::abort();
        }
        self.cents *= 2;
    }

    pub fn register(&mut self, email: String) {
        self.email = Some(email);
    }

    pub fn subscribe(&mut self, turn: &mut Turn<Self>) {
        let year = Duration::from_secs(365 * 24 * 3600);
        turn.remind("interest", When::Every(year), turn.me().deposit(100));
        turn.remind("gift", When::cron("0 0 29 2 *", "Europe/Berlin"), turn.me().deposit(1000));
    }
}

/// A process that runs the accounts.
pub(crate) struct Bank {
    system: System,
    pub(crate) accounts: Actors<Account>,
}

impl Bank {
    pub(crate) async fn start(store: &SqlStore) -> Self {
        Self::start_with(store, Options::new()).await
    }

    pub(crate) async fn start_with(store: &SqlStore, options: Options) -> Self {
        let system = System::new("bank");
        let durables = Durables::start(&system, store.clone()).await.unwrap();
        let accounts = durables.run_with::<Account>(options).await.unwrap().within(LONG);
        Self { system, accounts }
    }

    pub(crate) async fn stop(self) {
        self.system.shutdown(LONG).await;
    }
}

/// The variable that gives a child process its database.
pub(crate) const CHILD_URL: &str = "UMBEL_TEST_URL";

/// The query of the number of stored messages.
pub(crate) const MAIL: &str = "SELECT count(*) FROM umbel_mail";
