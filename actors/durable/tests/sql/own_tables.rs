//! Copies of a program's own tables. The site of each case is the target.

use umbel::database::Migration;
use umbel::durable::{Copied, CopyError, CopyOptions, SqlStore};

use crate::site::Site;

const SHOP: &[Migration] = &[Migration::new(
    1,
    "shop",
    r#"CREATE TABLE Person (id INTEGER PRIMARY KEY AUTOINCREMENT, boss INTEGER REFERENCES Person, "order" TEXT);
    CREATE TABLE audit (person INTEGER REFERENCES Person, twice INTEGER AS (person * 2));
    CREATE INDEX by_person ON audit (person);
    CREATE TRIGGER added AFTER INSERT ON Person BEGIN INSERT INTO audit VALUES (new.id); END;
    INSERT INTO Person ("order") VALUES ('first')"#,
)
.on_postgres(
    r#"CREATE TABLE Person (id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY, boss BIGINT REFERENCES Person, "order" TEXT);
    CREATE TABLE audit (person BIGINT REFERENCES Person, twice BIGINT GENERATED ALWAYS AS (person * 2) STORED);
    CREATE INDEX by_person ON audit (person);
    CREATE FUNCTION added() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO audit VALUES (new.id); RETURN new; END $$;
    CREATE TRIGGER added AFTER INSERT ON Person FOR EACH ROW EXECUTE FUNCTION added();
    INSERT INTO Person ("order") VALUES ('first')"#,
)];

const VALUES: &[Migration] = &[Migration::new(
    1,
    "values",
    "CREATE TABLE item (paid BOOLEAN, ratio DOUBLE PRECISION, short REAL, price NUMERIC(10, 2), code VARCHAR(3),
        seen TIMESTAMPTZ, since DATE, facts JSONB, png BYTEA, id UUID)",
)];

/// Migrates a new file and the target, and fills the file. Returns the URL of a backup, which no connection has open.
async fn source(site: &Site, migrations: &[Migration], fill: &str) -> (Site, String) {
    let source = Site::sqlite().await.unwrap();
    drop(source.open().await);
    source.admin.migrate("shop", migrations).await.unwrap();
    site.admin.migrate("shop", migrations).await.unwrap();
    let path = source.file("backup.db").unwrap();
    source.execute(&format!("{fill}; VACUUM INTO '{}'", path.display())).await;
    (source, format!("sqlite:{}", path.display()))
}

async fn copy(from: &str, site: &Site) -> Result<Copied, CopyError> {
    SqlStore::copy(from, &site.url, CopyOptions::default()).await
}

on!(postgres, pgbouncer: keys_triggers_and_sequences_continue_after_the_rows_of_migrations_are_replaced);
async fn keys_triggers_and_sequences_continue_after_the_rows_of_migrations_are_replaced(
    site: &Site,
) {
    let fill = "INSERT INTO Person (id) VALUES (2), (9); UPDATE Person SET boss = 2 WHERE id = 1;
        DELETE FROM audit WHERE person = 9; DELETE FROM Person WHERE id = 9";
    let (_source, from) = source(site, SHOP, fill).await;
    let refused = copy(&from, site).await;
    assert!(
        matches!(&refused, Err(CopyError::OwnRows(it)) if *it == ["Person", "audit"]),
        "{refused:?}"
    );

    let mut options = CopyOptions::default();
    options.replace = vec!["Person".into(), "audit".into()];
    let copied = SqlStore::copy(&from, &site.url, options).await.unwrap();
    assert_eq!((copied.rows["Person"], copied.rows["audit"], copied.left_out.len()), (2, 2, 0));
    assert_eq!(site.number("SELECT boss FROM person WHERE id = 1").await, 2);
    assert_eq!(site.number("INSERT INTO person DEFAULT VALUES RETURNING id").await, 10);
    assert_eq!(site.number("SELECT max(twice) FROM audit").await, 20);
    assert_eq!(site.number("SELECT count(*) FROM pg_constraint WHERE condeferrable").await, 0);
}

on!(postgres, pgbouncer: values_arrive_in_the_types_of_the_target);
async fn values_arrive_in_the_types_of_the_target(site: &Site) {
    let fill = r#"INSERT INTO item (paid) VALUES (NULL); INSERT INTO item VALUES (1, 0.1 + 0.2, 0.1, 1.5, 'ü''\',
        '2026-01-02 03:04:05', '2026-01-02', '{"b":1, "a":2}', x'00ff', x'000102030405060708090a0b0c0d0e0f')"#;
    let (_source, from) = source(site, VALUES, fill).await;
    site.set("TimeZone = 'Asia/Tokyo'").await;
    assert_eq!(copy(&from, site).await.unwrap().rows["item"], 2);
    let equal = r#"SELECT count(*) FROM item WHERE paid AND ratio = 0.1::float8 + 0.2::float8 AND short = 0.1::real
        AND price = 1.5 AND code = 'ü''\' AND seen = '2026-01-02 03:04:05Z' AND since = '2026-01-02'
        AND facts = '{"a":2,"b":1}' AND png = '\x00ff' AND id = '00010203-0405-0607-0809-0a0b0c0d0e0f'"#;
    assert_eq!(site.number(equal).await, 1);
}

on!(postgres: a_value_that_its_column_would_change_fails_the_copy);
async fn a_value_that_its_column_would_change_fails_the_copy(site: &Site) {
    for (column, value) in [
        ("short", "0.123456789"),
        ("price", "1.005"),
        ("code", "'long'"),
        ("code", "x''"),
        ("since", "'2026-01-02 03:04:05'"),
        ("paid", "2"),
    ] {
        let fill = format!("INSERT INTO item ({column}) VALUES ({value})");
        let (_source, from) = source(site, VALUES, &fill).await;
        assert!(copy(&from, site).await.is_err(), "{fill}");
        assert_eq!(site.number("SELECT count(*) FROM item").await, 0);
    }
}

on!(postgres: an_object_that_the_target_lacks_is_left_out_only_by_its_name);
async fn an_object_that_the_target_lacks_is_left_out_only_by_its_name(site: &Site) {
    let fill = "CREATE TABLE draft (body TEXT); CREATE INDEX by_body ON draft (body); CREATE INDEX by_code ON item (code);
        ALTER TABLE item ADD note TEXT; INSERT INTO item (paid) VALUES (1);
        INSERT INTO umbel_migrations (module, version, name, checksum) VALUES ('old', 1, '', '')";
    let (_source, from) = source(site, VALUES, fill).await;
    let lacking = ["table draft", "column item.note", "index by_code", "module old"];
    let refused = copy(&from, site).await;
    assert!(matches!(&refused, Err(CopyError::OwnObjects(it)) if *it == lacking), "{refused:?}");

    let mut options = CopyOptions::default();
    options.leave_out = ["draft", "item.note", "by_code", "old"].map(String::from).to_vec();
    let copied = SqlStore::copy(&from, &site.url, options).await.unwrap();
    assert_eq!(copied.left_out, lacking);
    assert_eq!(copied.rows["item"], 1);
}

on!(postgres: a_target_with_a_further_migration_is_refused);
async fn a_target_with_a_further_migration_is_refused(site: &Site) {
    let (_source, from) = source(site, VALUES, "INSERT INTO item (price) VALUES (1)").await;
    let cents = Migration::new(2, "cents", "UPDATE item SET price = price * 100");
    site.admin.migrate("shop", &[VALUES[0], cents]).await.unwrap();
    let refused = copy(&from, site).await;
    assert!(matches!(&refused, Err(CopyError::Migrations(it)) if it == "shop"), "{refused:?}");
}

on!(postgres: an_interrupted_copy_of_own_tables_can_be_repeated);
async fn an_interrupted_copy_of_own_tables_can_be_repeated(site: &Site) {
    let (_source, from) = source(site, VALUES, "INSERT INTO item (price) VALUES (1)").await;
    let hook = "CREATE FUNCTION hook() RETURNS trigger LANGUAGE plpgsql
        AS $$ BEGIN PERFORM pg_terminate_backend(pg_backend_pid()); RETURN NEW; END $$;
        CREATE TRIGGER hook AFTER INSERT ON item FOR EACH ROW EXECUTE FUNCTION hook()";
    site.execute(hook).await;
    let interrupted = copy(&from, site).await;
    assert!(matches!(interrupted, Err(CopyError::Target(_))), "{interrupted:?}");
    site.execute("DROP TRIGGER hook ON item").await;
    assert_eq!(copy(&from, site).await.unwrap().rows["item"], 1);
}
