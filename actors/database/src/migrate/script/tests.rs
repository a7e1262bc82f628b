use super::{Mode, Script};
use crate::url::DatabaseKind::{self, Postgres, Sqlite};

fn request(sql: &str, kind: DatabaseKind) -> String {
    Script::read(sql, kind, Mode::Transaction).expect(sql).request()
}

#[test]
fn a_request_keeps_the_lines_of_its_statements() {
    let sql =
        "\u{feff}-- a\nBEGIN;\nA -- b\n; B;\nCOPY t (a) FROM stdin;\n1\n\\N\n\\.\nC\nD;\nCOMMIT";
    let rows = "INSERT INTO t ( a ) OVERRIDING SYSTEM VALUE VALUES\n(E'1'),\n(NULL);";
    assert_eq!(request(sql, Postgres), format!("\n\nA;\nB;\n{rows}\n\nC\nD;"));
}

#[test]
fn the_end_of_a_body_is_no_commit() {
    for (sql, kind) in [
        (
            "CREATE TEMP TRIGGER t AFTER DELETE ON a BEGIN SELECT CASE WHEN 1 THEN 2 END; END",
            Sqlite,
        ),
        ("CREATE PROCEDURE p() BEGIN ATOMIC SELECT 1 AS end; END", Postgres),
        ("CREATE PROCEDURE p() BEGIN ATOMIC END", Postgres),
        ("SELECT 1 case, begin atomic", Postgres),
        ("SELECT [a;], `b;`, 'c\\'", Sqlite),
        ("DROP TRIGGER t", Sqlite),
    ] {
        assert_eq!(request(&format!("BEGIN;{sql};END"), kind), format!("{sql};"));
    }
}

#[test]
fn a_comment_within_a_statement_is_no_heading() {
    let sql = "CREATE TABLE vote (\nyes INT, -- up\nno INT -- down\n);";
    assert_eq!(request(sql, Sqlite), sql);
}

#[test]
fn a_heading_of_a_down_part_without_statements_is_a_comment() {
    assert_eq!(request("A;\n-- Down migration\n-- DROP TABLE t;", Postgres), "A;");
}

#[test]
fn no_beginning_of_a_dump_causes_a_panic() {
    let postgres = include_str!("../../../tests/database/dumps/postgres.sql");
    let sqlite = include_str!("../../../tests/database/dumps/sqlite.sql");
    for (end, _) in postgres.char_indices() {
        drop(Script::read(&postgres[..end], Postgres, Mode::Outside));
    }
    let first = sqlite.find("CREATE").unwrap() + 1;
    for (end, _) in sqlite[..sqlite.rfind("COMMIT").unwrap()].char_indices().skip(first) {
        Script::read(&sqlite[..end], Sqlite, Mode::Transaction).expect_err("the dump is cut off");
    }
}
