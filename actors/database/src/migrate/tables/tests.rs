use super::Tables;
use crate::migrate::script::{Mode, Script};
use crate::url::DatabaseKind::Sqlite;

fn read(sql: &str) -> Tables {
    Tables::of(&Script::read(sql, Sqlite, Mode::Transaction).unwrap())
}

#[test]
fn the_foreign_keys_pragma_is_found_in_each_form() {
    for sql in [
        "PRAGMA foreign_keys=OFF",
        "-- no keys\npragma Foreign_Keys = off;",
        "/* a; * / b **/ SELECT 1; PRAGMA main.foreign_keys(0);",
        "SELECT 'it''s; --'; PRAGMA \"foreign_keys\" = 'no'",
        "PRAGMA foreign_keys = false;\r\nCREATE TABLE a (b)",
        "PRAGMA foreign_keys=OFF; DROP TABLE a; PRAGMA foreign_keys=ON",
    ] {
        assert!(read(sql).switches_foreign_keys_off(), "{sql}");
    }
    for sql in [
        "",
        "PRAGMA",
        "PRAGMA foreign_keys",
        "PRAGMA foreign_keys=ON",
        "PRAGMA foreign_keys(1)",
        "PRAGMA foreign_key_check",
        "PRAGMA defer_foreign_keys=OFF",
        "-- PRAGMA foreign_keys=OFF",
        "/* PRAGMA foreign_keys=OFF; */ SELECT 1",
        "INSERT INTO a VALUES ('; PRAGMA foreign_keys=OFF;')",
    ] {
        assert!(!read(sql).switches_foreign_keys_off(), "{sql}");
    }
}

#[test]
fn dropped_tables_are_distinguished_from_replaced_ones() {
    let script = read(
        "CREATE TABLE new_item (a); DROP TABLE \"Item\"; ALTER TABLE new_item RENAME TO item;
         drop table if exists main.[old ones]; ALTER TABLE töpfe RENAME TO `pots`;
         ALTER TABLE kept RENAME COLUMN a TO b; DROP INDEX by_name",
    );
    assert!(script.drops());
    for (table, removed, gone) in [
        ("item", true, false),
        ("ITEM", true, false),
        ("new_item", true, false),
        ("old ones", true, true),
        ("töpfe", true, false),
        ("pots", false, false),
        ("kept", false, false),
        ("by_name", false, false),
    ] {
        assert_eq!((script.removes(table), script.ends_without(table)), (removed, gone), "{table}");
    }
    assert!(!read("DROP INDEX a; ALTER TABLE a RENAME TO b").drops());
}

#[test]
fn a_foreign_key_to_a_removed_table_is_found() {
    for (sql, refers) in [
        ("CREATE TABLE b (a REFERENCES A (id)); DROP TABLE a", true),
        ("ALTER TABLE b ADD COLUMN a references \"a\"; DROP TABLE a", true),
        ("CREATE TABLE b (a REFERENCES a); DROP TABLE c", false),
        ("INSERT INTO b VALUES ('REFERENCES', a); DROP TABLE a", false),
    ] {
        assert_eq!(read(sql).refers_to_removed(), refers, "{sql}");
    }
}
