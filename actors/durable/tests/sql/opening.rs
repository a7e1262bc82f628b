//! The opening of a store, and the deployments that it serves.

use futures_util::future::join_all;
use tokio::join;
use umbel::database::Database;
use umbel::database::sqlx::Executor;
use umbel::durable::store::Deployment::{Alone, Development, Production};
use umbel::durable::{OpenStoreError, SqlStore, Store};
use umbel_testkit::log::Warnings;
use umbel_testkit::postgres::Server;

use crate::account::Bank;
use crate::locks::hold;
use crate::site::{Site, database, options};

on!(sqlite, postgres, pgbouncer: a_state_and_a_receipt_outlive_their_system);
async fn a_state_and_a_receipt_outlive_their_system(site: &Site) {
    let store = site.open().await;
    for expected in [5, 10] {
        let bank = Bank::start(&store).await;
        assert_eq!(bank.accounts.get("ada").deposit(5).await, Ok(expected));
        assert_eq!(bank.accounts.get("bob").deposit(1).once("first").await, Ok(1));
        bank.stop().await;
    }
}

on!(sqlite, postgres, pgbouncer, unfit_postgres: six_nodes_open_an_empty_database_at_once);
async fn six_nodes_open_an_empty_database_at_once(site: &Site) {
    let stores = join_all((0..6).map(|_| site.open())).await;
    for (store, version) in stores.iter().zip(1..) {
        assert_eq!(store.claim("order", &[0], version).await.unwrap()[0].version, version);
    }
}

on!(postgres, pgbouncer, unfit_postgres: a_node_takes_the_identity_that_another_one_stores_during_its_start);
async fn a_node_takes_the_identity_that_another_one_stores_during_its_start(site: &Site) {
    site.open().await;
    site.execute("DELETE FROM umbel_identity").await;
    let other = hold(site, "INSERT INTO umbel_identity VALUES (1, 4711)").await;
    let (store, ()) = join!(site.open(), async {
        site.until_blocked(1).await;
        other.commit().await.unwrap();
    });
    assert_eq!(store.identity(), 4711);
}

on!(postgres, unfit_postgres: a_node_builds_a_missing_index_although_another_one_asks_for_its_turn_at_once);
async fn a_node_builds_a_missing_index_although_another_one_asks_for_its_turn_at_once(site: &Site) {
    const WAITS_FOR_A_ROW: &str = "SELECT count(*) FROM pg_stat_activity
        WHERE datname = current_database() AND wait_event = 'transactionid'";
    site.open().await;
    site.execute("DROP INDEX umbel_mail_plain").await;
    // The lock makes the node build concurrently.
    let asking = "LOCK umbel_mail IN ROW EXCLUSIVE MODE;
        INSERT INTO umbel_rate (name, until) VALUES ('$umbel/indexes', 0)";
    let other = hold(site, asking).await;
    join!(site.open(), async {
        site.until(WAITS_FOR_A_ROW, 1).await;
        other.commit().await.unwrap();
    });
    let built = "SELECT count(*) FROM pg_indexes WHERE indexname = 'umbel_mail_plain'";
    assert_eq!(site.number(built).await, 1);
}

on!(sqlite, postgres: tables_of_a_later_release_are_refused);
async fn tables_of_a_later_release_are_refused(site: &Site) {
    site.open().await;
    let later = "INSERT INTO umbel_migrations (module, version, name, checksum)
        VALUES ('umbel-durable', 4, 'later', '')";
    site.execute(later).await;
    let opened = SqlStore::new(database(&site.url).await).await;
    assert!(matches!(opened, Err(OpenStoreError::Newer(4))), "{opened:?}");
}

on!(postgres: a_database_in_another_encoding_is_refused);
async fn a_database_in_another_encoding_is_refused(site: &Site) {
    let (mut url, name) =
        (url::Url::parse(&site.url).unwrap(), format!("latin_{}", std::process::id()));
    site.execute(&format!("CREATE DATABASE {name} TEMPLATE template0 ENCODING LATIN1 LOCALE 'C'"))
        .await;
    url.set_path(&name);
    let opened = SqlStore::new(database(url.as_str()).await).await;
    site.execute(&format!("DROP DATABASE {name} WITH (FORCE)")).await;
    assert!(matches!(&opened, Err(OpenStoreError::Encoding(it)) if it == "LATIN1"), "{opened:?}");
}

on!(sqlite: a_file_serves_one_process_or_development_nodes);
async fn a_file_serves_one_process_or_development_nodes(site: &Site) {
    let [first, second, third] = [site.open().await, site.open().await, site.open().await];
    assert!(first.attach(Production).unwrap_err().ends_with("use PostgreSQL"));
    assert_eq!(first.attach(Alone), Ok(()));
    for deployment in [Alone, Development] {
        assert!(second.attach(deployment).unwrap_err().starts_with("another process"));
    }
    drop(first);
    assert_eq!((second.attach(Development), third.attach(Development)), (Ok(()), Ok(())));
    assert!(site.open().await.attach(Alone).is_err());
}

on!(postgres, pgbouncer: a_sequence_of_mail_is_advanced_only_if_it_is_behind_its_rows);
async fn a_sequence_of_mail_is_advanced_only_if_it_is_behind_its_rows(site: &Site) {
    let post = async |id: i64| {
        let insert = format!(
            "INSERT INTO umbel_mail (kind, shard, due, id, sent, attempts, key, message, layout)
            VALUES ('order', 9, 0, {id}, 1, 0, 'ada', '0', 3)"
        );
        site.open().await;
        site.execute(&insert).await;
        site.number(&format!("SELECT n FROM umbel_mail WHERE id = {id}")).await
    };
    let warnings = Warnings::record();
    assert_eq!([post(1).await, post(2).await], [1, 2]);
    assert!(!warnings.text().contains("sequence"));
    site.execute("ALTER TABLE umbel_mail ALTER n RESTART").await;
    assert!(post(3).await > 2);
    assert!(warnings.text().contains("the sequence of `umbel_mail` was behind"));
}

on!(postgres: a_server_serves_every_deployment);
async fn a_server_serves_every_deployment(site: &Site) {
    for deployment in [Alone, Development, Production] {
        assert_eq!(site.open().await.attach(deployment), Ok(()));
    }
}

on!(postgres: statements_are_prepared_if_no_pooler_shares_the_connection);
async fn statements_are_prepared_if_no_pooler_shares_the_connection(site: &Site) {
    let mut options = options(&site.url);
    options.connections_max = 1;
    let store = SqlStore::new(Database::open_with(options).await.unwrap()).await.unwrap();
    store.claim("order", &[0], 1).await.unwrap();
    let prepared = "SELECT 1 FROM pg_prepared_statements WHERE statement LIKE 'SELECT * FROM umbel_claim_2($1,%'";
    assert_eq!(store.database().pool().fetch_all(prepared).await.unwrap().len(), 1);
}

#[tokio::test]
async fn local_commits_log_a_warning_only_if_the_server_names_a_synchronous_standby() {
    let Some(mut server) = Server::start() else { return };
    let url = server.url("postgres");
    for (change, warns) in [
        ("ALTER SYSTEM SET synchronous_commit = 'local'", false),
        ("ALTER SYSTEM SET synchronous_standby_names = 'away'", true),
    ] {
        database(url.as_str()).await.pool().execute(change).await.unwrap();
        server.stop();
        server.start_process();
        let warnings = Warnings::record();
        SqlStore::new(database(url.as_str()).await).await.unwrap();
        assert_eq!(warnings.text().contains("`synchronous_commit` is `local`"), warns);
    }
}
