use super::{Ahead, Applied, MIGRATIONS_MAX, NAME_BYTES_MAX, Next, Plan, SQL_BYTES_MAX};
use crate::migrate::MigrateError;
use crate::migration::Migration;
use crate::url::DatabaseKind::{self, Postgres, Sqlite};

const THREE: [Migration; 3] = [
    Migration::new(1, "items", "CREATE TABLE item (name TEXT)"),
    Migration::new(2, "prices", "ALTER TABLE item ADD COLUMN price BIGINT"),
    Migration::new(5, "pictures", "CREATE TABLE picture (png BLOB)")
        .on_postgres("CREATE TABLE picture (png BYTEA)"),
];

fn plan(migrations: &[Migration], kind: DatabaseKind) -> Result<Plan<'_>, MigrateError> {
    Plan::new("catalog", migrations, kind)
}

fn applied(migrations: &[Migration], kind: DatabaseKind) -> Vec<Applied> {
    let note = |it: &Migration| Applied::new(it.version(), it.name().into(), it.checksum(kind));
    migrations.iter().map(note).collect()
}

/// Returns the number of the next migration and those that only the database has, or the text of
/// the error.
fn look(
    migrations: &[Migration],
    applied: &[Applied],
    ahead: Ahead,
) -> Result<(Option<u32>, Vec<u32>), String> {
    let plan = plan(migrations, Sqlite).map_err(|why| why.to_string())?;
    let Next { migration, ahead } = plan.next(applied, ahead).map_err(|why| why.to_string())?;
    Ok((migration.map(Migration::version), ahead.iter().map(Applied::version).collect()))
}

/// Returns the number of the next migration, or the text of the error. A database that is ahead is
/// an error.
fn next(migrations: &[Migration], applied: &[Applied]) -> Result<Option<u32>, String> {
    look(migrations, applied, Ahead::Refuse).map(|(next, _)| next)
}

#[test]
fn each_migration_is_selected_once_and_in_order() {
    for (ran, wanted) in [(0, Some(1)), (1, Some(2)), (2, Some(5)), (3, None)] {
        assert_eq!(next(&THREE, &applied(&THREE[..ran], Sqlite)), Ok(wanted));
    }
    assert_eq!(next(&[], &[]), Ok(None));
}

#[test]
fn a_changed_migration_is_refused_by_name() {
    let changed = [Migration::new(1, "items", "CREATE TABLE item (name BLOB)"), THREE[1], THREE[2]];
    let text = next(&changed, &applied(&THREE[..2], Sqlite)).unwrap_err();
    assert!(text.contains("migration 1 (items) of module 'catalog' was changed"), "{text}");
    let renamed = [Migration::new(1, "other words", THREE[0].sql(Sqlite)), THREE[1], THREE[2]];
    assert_eq!(
        next(&renamed, &applied(&THREE[..2], Sqlite)),
        Ok(Some(5)),
        "only the SQL is compared"
    );
}

#[test]
fn an_older_program_is_accepted_and_gets_the_migrations_it_lacks() {
    let ran = applied(&THREE, Sqlite);
    assert_eq!(look(&THREE[..2], &ran, Ahead::Accept), Ok((None, vec![5])));
    assert_eq!(look(&THREE[..1], &ran, Ahead::Accept), Ok((None, vec![2, 5])));
    assert_eq!(look(&[], &ran, Ahead::Accept), Ok((None, vec![1, 2, 5])));
    assert_eq!(look(&THREE, &ran, Ahead::Accept), Ok((None, vec![])));
}

#[test]
fn an_older_program_is_refused_if_its_own_migrations_do_not_match() {
    let refused = |list: &[Migration], ran: &[Migration]| {
        look(list, &applied(ran, Sqlite), Ahead::Accept).unwrap_err()
    };
    let changed = [Migration::new(1, "items", "CREATE TABLE item (name BLOB)")];
    let text = refused(&changed, &THREE);
    assert!(text.contains("migration 1 (items) of module 'catalog' was changed"), "{text}");
    let text = refused(&[THREE[0], THREE[2]], &THREE);
    assert!(text.contains("migration 2 (prices) of module 'catalog' has run"), "{text}");
    let text = refused(&THREE[..2], &[THREE[0], THREE[2]]);
    assert!(text.contains("migration 2 (prices) of module 'catalog' has not run, but 5"), "{text}");
}

#[test]
fn with_ahead_refuse_an_older_program_is_refused() {
    let text = next(&THREE[..1], &applied(&THREE[..2], Sqlite)).unwrap_err();
    assert!(text.contains("migration 2 (prices) of module 'catalog' has run"), "{text}");
    assert!(text.contains("another version of the program"), "{text}");
    let text = next(&[], &applied(&THREE[..1], Sqlite)).unwrap_err();
    assert!(text.contains("migration 1 (items)"), "{text}");
}

#[test]
fn a_late_migration_is_refused_by_name() {
    let ran = [THREE[0], THREE[2]];
    let text = next(&THREE, &applied(&ran, Sqlite)).unwrap_err();
    assert!(
        text.contains("migration 2 (prices) of module 'catalog' has not run, but 5 has"),
        "{text}"
    );
}

#[test]
fn the_checksum_covers_the_sql_of_the_current_database() {
    assert_ne!(THREE[2].checksum(Sqlite), THREE[2].checksum(Postgres));
    assert_eq!(THREE[0].checksum(Sqlite), THREE[0].checksum(Postgres));
    let postgres = plan(&THREE, Postgres).unwrap();
    let ran = applied(&THREE, Postgres);
    assert_eq!(postgres.next(&ran, Ahead::Refuse).unwrap().migration, None);
    assert!(postgres.next(&applied(&THREE, Sqlite), Ahead::Refuse).is_err());
}

#[test]
fn line_endings_do_not_change_the_checksum() {
    let unix = Migration::new(1, "a", "CREATE TABLE a\n(b TEXT)");
    let windows = Migration::new(1, "a", "CREATE TABLE a\r\n(b TEXT)");
    assert_eq!(unix.checksum(Sqlite), windows.checksum(Sqlite));
}

#[test]
fn a_checksum_stays_the_same_in_every_build() {
    // The SHA-256 of "abc" from FIPS 180-2.
    let expected = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    assert_eq!(Migration::new(1, "a", "abc").checksum(Sqlite), expected);
}

#[test]
fn an_invalid_list_is_refused() {
    let one = |version| Migration::new(version, "a", "SELECT 1");
    for (list, expected) in [
        (vec![one(0)], "begin at 1"),
        (vec![one(1), one(1)], "1 follows 1"),
        (vec![one(3), one(2)], "2 follows 3"),
        (vec![Migration::new(1, "", "SELECT 1")], "the name of 1"),
        (vec![Migration::new(1, "a\nb", "SELECT 1")], "the name of 1"),
        (vec![Migration::new(7, "a", " \n")], "the SQL of 7"),
        (vec![Migration::new(7, "a", "SELECT '\0'")], "the SQL of 7"),
    ] {
        let text = next(&list, &[]).unwrap_err();
        assert!(text.contains(expected) && text.contains("'catalog'"), "{text}");
    }
    for module in ["", "a\0b"] {
        assert!(matches!(Plan::new(module, &THREE, Sqlite), Err(MigrateError::List { .. })));
    }
}

#[test]
fn the_limits_themselves_are_accepted_and_one_more_is_refused() {
    let text = |length: usize| &*"x".repeat(length).leak();
    let list = |length| (1..=length).map(|it| Migration::new(it, "a", "b")).collect::<Vec<_>>();
    let most = u32::try_from(MIGRATIONS_MAX).unwrap();
    assert!(plan(&list(most), Sqlite).is_ok());
    assert!(plan(&list(most + 1), Sqlite).is_err());
    assert!(plan(&[Migration::new(1, text(NAME_BYTES_MAX), "b")], Sqlite).is_ok());
    assert!(plan(&[Migration::new(1, text(NAME_BYTES_MAX + 1), "b")], Sqlite).is_err());
    assert!(plan(&[Migration::new(1, "a", text(SQL_BYTES_MAX))], Sqlite).is_ok());
    assert!(plan(&[Migration::new(1, "a", text(SQL_BYTES_MAX + 1))], Sqlite).is_err());
    assert!(Plan::new(text(NAME_BYTES_MAX), &[], Sqlite).is_ok());
    assert!(Plan::new(text(NAME_BYTES_MAX + 1), &[], Sqlite).is_err());
}
