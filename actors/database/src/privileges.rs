//! The privileges on the tables, sequences and functions that Umbel creates in PostgreSQL.
//!
//! A provider's default privileges can give each new table to the roles of its public API. Umbel revokes them. A private
//! schema would need the right to create one, and SQL on `umbel_state` would differ between old and new stores.

use sqlx::{AnyConnection, Executor};

/// Only a role that has default privileges loses any. It is admitted if it can read a history that existed before, and a user other than the owner has its privileges
/// after logging in. The roles of an API are only reached by `SET ROLE`.
///
/// The row that ties an object to its schema is written when the object is created, and `ALTER TABLE` leaves it.
/// PostgreSQL lets `PUBLIC` call each function. Ours run with the caller's privileges, so that alone opens nothing.
const PROTECT: &str = "DO $$
DECLARE
    created oid[] := ARRAY(SELECT objid FROM pg_catalog.pg_depend
        WHERE refclassid = 'pg_catalog.pg_namespace'::regclass AND xmin::text::bigint = txid_current() % 4294967296);
    history oid := 'umbel_migrations'::regclass;
    statement text;
BEGIN
    FOR statement IN
        SELECT DISTINCT format(revocation, name, CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
        FROM (
            SELECT 'REVOKE ALL ON TABLE %s FROM %s', oid::regclass::text, relowner, (aclexplode(relacl)).grantee
            FROM pg_catalog.pg_class WHERE oid = ANY (created)
            UNION ALL
            SELECT 'REVOKE ALL ON ROUTINE %s FROM %s, PUBLIC', oid::regprocedure::text, proowner, grantee
            FROM pg_catalog.pg_proc, aclexplode(proacl) WHERE oid = ANY (created) AND grantee <> 0
        ) granted (revocation, name, owner, grantee)
        WHERE grantee <> owner
        AND grantee IN (SELECT (aclexplode(defaclacl)).grantee FROM pg_catalog.pg_default_acl)
        AND CASE WHEN grantee = 0 OR history = ANY (created) THEN true ELSE
            NOT has_table_privilege(grantee, history, 'SELECT') OR NOT EXISTS (SELECT FROM pg_catalog.pg_roles
                WHERE rolcanlogin AND pg_has_role(oid, grantee, 'USAGE') AND NOT pg_has_role(oid, owner, 'USAGE')) END
    LOOP
        EXECUTE statement;
    END LOOP;
END $$";

/// Closes the objects that the open transaction has created to all roles but their owner and the program's own.
/// It misses objects that were created after a savepoint.
///
/// # Errors
/// Returns the error of the database, which must be PostgreSQL.
pub async fn protect_new_objects(connection: &mut AnyConnection) -> Result<(), sqlx::Error> {
    connection.execute(PROTECT).await.map(drop)
}
