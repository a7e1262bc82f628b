//! Sessions and notes on a PostgreSQL whose connections go silent, or whose defaults are unfit.

use std::time::Duration;

use tokio::time::{advance, pause, resume, timeout};
use umbel_agents::memory::{DatabaseSessions, Memory};
use umbel_agents::*;
use umbel_database::sqlx::{Executor, query_scalar};
use umbel_database::{Database, DatabaseOptions};
use umbel_testkit::agents::*;
use umbel_testkit::relay::{Moment, Relay};

use crate::on_postgres;

async fn open(url: &str, operation_within: Duration) -> Database {
    let mut options = DatabaseOptions::new(url.parse().unwrap());
    (options.operation_within, options.acquire_within) = (operation_within, MINUTE);
    Database::open_with(options).await.unwrap()
}

/// Runs `work` until its connection is silent, lets a minute pass at once, and returns its error.
async fn silenced<T>(
    relay: &Relay,
    moment: Moment,
    work: impl Future<Output = Result<T, StoreError>>,
) -> StoreError {
    let silent = relay.silence_at(moment);
    let skip = async {
        silent.await;
        pause();
        advance(MINUTE).await;
        resume();
    };
    let both = timeout(2 * MINUTE, async { tokio::join!(work, skip).0 });
    both.await.expect("the call has a deadline").err().expect("the call fails")
}

#[tokio::test]
async fn when_a_node_vanishes_in_a_write_another_one_takes_the_session() {
    on_postgres("vanished", async |url| {
        let survivor = DatabaseSessions::open(&open(url, MINUTE).await).await.unwrap();
        survivor.open("a/b").await.unwrap().0.append(vec!["kept".into()]).await.unwrap();
        let relay = Relay::start(url).await;
        let victim = open(&relay.url, Duration::from_secs(1)).await;
        // A slow machine can reach the short limits before the moment, so each step is repeated.
        let victim = loop {
            if let Ok(it) = DatabaseSessions::open(&victim).await {
                break it;
            }
        };
        let silent = relay.silence_at(Moment::Before("COMMIT\0"));
        let write = async {
            loop {
                drop(victim.open("a/b").await);
            }
        };
        tokio::select! { () = silent => {}, () = write => {} }
        let opened = timeout(MINUTE, survivor.open("a/b")).await.expect("the lock is freed");
        assert_eq!(opened.unwrap().1, ["kept"]);
    })
    .await;
}

#[tokio::test]
async fn each_call_on_a_silent_connection_fails_and_reports_whether_it_may_have_written() {
    on_postgres("silent", async |url| {
        let relay = Relay::start(url).await;
        let database = open(&relay.url, MINUTE).await;
        let store = DatabaseSessions::open(&database).await.unwrap();
        let (memory, spaces) = (Memory::open(&database).await.unwrap(), ["s".to_owned()]);
        let log = async || store.open("a/b").await.unwrap().0;
        let (begin, read) = (Moment::Before("BEGIN"), Moment::Before("FROM agent_"));
        for why in [
            silenced(&relay, begin, store.open("a/b")).await,
            silenced(&relay, begin, store.remove("a/b")).await,
            silenced(&relay, begin, log().await.append(vec!["lost".into()])).await,
            silenced(&relay, begin, log().await.replace("lost".into())).await,
            silenced(&relay, begin, log().await.rest(None)).await,
            silenced(&relay, begin, memory.remember(Note::new("s", "1", "tea"))).await,
        ] {
            has(why, "nothing was written");
        }
        for why in [
            silenced(&relay, read, store.busy()).await,
            silenced(&relay, read, store.dated(1)).await,
            silenced(&relay, read, memory.recall(&spaces, "tea")).await,
            silenced(&relay, read, memory.forget("ada")).await,
            silenced(&relay, read, memory.expire(MINUTE)).await,
        ] {
            has(why, "did not respond within 60s");
        }
        let commit = Moment::After("COMMIT\0");
        let why = silenced(&relay, commit, log().await.append(vec!["kept".into()])).await;
        has(why, "may have taken effect");
        until(async || store.open("a/b").await.unwrap().1 == ["kept"]).await;
    })
    .await;
}

#[tokio::test]
async fn writes_are_synced_and_read_committed_whatever_the_defaults_of_the_server() {
    on_postgres("defaults", async |url| {
        let mut unfit = url::Url::parse(url).unwrap();
        let defaults = "-c default_transaction_isolation=serializable -c synchronous_commit=off";
        unfit.query_pairs_mut().append_pair("options", defaults);
        let store =
            DatabaseSessions::open(&open(unfit.as_str(), Duration::MAX).await).await.unwrap();
        store.open("a/b").await.unwrap().0.append(vec!["one".into()]).await.unwrap();

        let other = open(url, MINUTE).await;
        let mut write = other.begin().await.unwrap();
        write.execute("UPDATE agent_session SET busy = 0").await.unwrap();
        let commit = async {
            let waiting = "SELECT COUNT(*) FROM pg_stat_activity
                WHERE datname = current_database() AND wait_event_type = 'Lock'";
            let waiting = || query_scalar::<_, i64>(waiting).fetch_one(other.pool());
            until(async || waiting().await.unwrap() > 0).await;
            write.commit().await.unwrap();
        };
        let (mut log, _) = tokio::join!(store.open("a/b"), commit).0.unwrap();

        let synced = "ALTER TABLE agent_record
            ADD CHECK (current_setting('synchronous_commit') = 'on') NOT VALID";
        other.pool().execute(synced).await.unwrap();
        log.append(vec!["two".into()]).await.unwrap();
    })
    .await;
}

/// A limit on silence. The server's own clock takes part, so it is real, and long enough for a busy machine.
const SILENCE_MAX: Duration = Duration::from_secs(9);

#[tokio::test]
async fn calls_outlast_the_deadline_while_the_server_works_on_them_even_if_the_pool_is_exhausted() {
    on_postgres("slow", async |url| {
        let mut options = DatabaseOptions::new(url.parse().unwrap());
        (options.operation_within, options.acquire_within) = (SILENCE_MAX, MINUTE);
        options.connections_max = 3;
        let database = Database::open_with(options).await.unwrap();
        let store = DatabaseSessions::open(&database).await.unwrap();
        let (memory, spaces) = (Memory::open(&database).await.unwrap(), ["s".to_owned()]);
        memory.remember(Note::new("s", "1", "tea")).await.unwrap();
        let mut log = store.open("a/b").await.unwrap().0;

        let other = open(url, MINUTE).await;
        let slow = "ALTER TABLE agent_record ADD CHECK (pg_sleep(0.1)::text = '')";
        other.pool().execute(slow).await.unwrap();
        let mut maintenance = other.begin().await.unwrap();
        maintenance.execute("LOCK TABLE agent_note").await.unwrap();
        let append = async {
            let appended = log.append(vec!["slow".into(); 110]).await;
            maintenance.commit().await.unwrap();
            appended
        };
        let note = Note::new("s", "2", "coffee");
        let (appended, written, read) =
            tokio::join!(append, memory.remember(note), memory.recall(&spaces, "tea"));
        assert_eq!((appended, written, read.map(|it| it.notes.len())), (Ok(()), Ok(()), Ok(1)));
        assert_eq!(store.open("a/b").await.unwrap().1.len(), 110);
    })
    .await;
}

#[tokio::test]
async fn a_call_on_a_silent_connection_fails_although_the_server_answers_on_others() {
    on_postgres("half", async |url| {
        let relay = Relay::start(url).await;
        let store = DatabaseSessions::open(&open(&relay.url, SILENCE_MAX).await).await.unwrap();
        drop(relay.silence_at(Moment::After("FROM agent_")));
        has(timeout(MINUTE, store.busy()).await.unwrap().unwrap_err(), "did not respond within 9s");
        store.busy().await.unwrap();
    })
    .await;
}
