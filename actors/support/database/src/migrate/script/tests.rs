use super::Script;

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
        assert!(Script::read(sql).switches_foreign_keys_off(), "{sql}");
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
        "INSERT INTO a VALUES ('never closed; PRAGMA foreign_keys=OFF;",
    ] {
        assert!(!Script::read(sql).switches_foreign_keys_off(), "{sql}");
    }
}

#[test]
fn dropped_tables_are_distinguished_from_replaced_ones() {
    let script = Script::read(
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
    assert!(!Script::read("DROP INDEX a; ALTER TABLE a RENAME TO b").drops());
}

#[test]
fn a_foreign_key_to_a_removed_table_is_found() {
    for (sql, refers) in [
        ("CREATE TABLE b (a REFERENCES A (id)); DROP TABLE a", true),
        ("ALTER TABLE b ADD COLUMN a references \"a\"; DROP TABLE a", true),
        ("CREATE TABLE b (a REFERENCES a); DROP TABLE c", false),
        ("INSERT INTO b VALUES ('REFERENCES', a); DROP TABLE a", false),
    ] {
        assert_eq!(Script::read(sql).refers_to_removed(), refers, "{sql}");
    }
}

#[test]
fn a_change_of_the_journal_mode_is_found() {
    for (sql, leaves) in [
        ("PRAGMA journal_mode = DELETE", true),
        ("PRAGMA main.journal_mode(off)", true),
        ("PRAGMA journal_mode=WAL", false),
        ("PRAGMA journal_mode", false),
    ] {
        assert_eq!(Script::read(sql).leaves_wal(), leaves, "{sql}");
    }
}
