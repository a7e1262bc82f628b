//! The copy of one of the program's tables, whose columns can have other types in the target.
//!
//! Equal values can have different texts in the two databases, such as `1` and `true`. So PostgreSQL also reads each
//! value as the widest type of its family, which neither rounds nor cuts it. The stored value must equal that one.

use futures_util::TryStreamExt;
use umbel_database::sqlx::any::AnyRow;
use umbel_database::sqlx::{self, AnyConnection, AssertSqlSafe, Executor, Row};

use super::error::CopyError;
use super::table::{BATCH_BYTES, Checksum, records, values};
use crate::sql::statement::{Argument, Route};

/// Returns the fields of a [`Column`] for each column of the table `$1`, and whether it is generated.
const COLUMNS: &str = "SELECT attname::text, format_type(base, -1),
        CASE WHEN typcategory = 'S' THEN 'text'
            WHEN base IN ('float4'::regtype, 'numeric'::regtype) THEN 'numeric'
            WHEN base IN ('date'::regtype, 'timestamp'::regtype) THEN 'timestamptz'
            ELSE format_type(base, -1) END,
        CASE WHEN typcategory = 'N' THEN coalesce(pg_get_serial_sequence($1, attname), (
            SELECT min(seqrelid::regclass::text) FROM pg_attrdef d
            JOIN pg_depend ON (classid, objid) = ('pg_attrdef'::regclass, d.oid) JOIN pg_sequence ON seqrelid = refobjid
            WHERE (adrelid, adnum) = (attrelid, attnum)), '') ELSE '' END,
        attgenerated::text
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid, coalesce(nullif(typbasetype, 0), atttypid) base
    WHERE attrelid = $1::text::regclass AND attnum > 0 AND NOT attisdropped";

/// The value of `hidden` for an ordinary column of SQLite. A virtual table's own columns have 1, and generated ones more.
const ORDINARY: &str = "0";

/// A table that both databases have.
pub(super) struct OwnTable {
    pub(super) name: String,
    /// The name in the target, quoted if it needs that.
    pub(super) in_target: String,
    columns: Vec<Column>,
}

struct Column {
    /// The quoted name in the source.
    from: String,
    /// The quoted name in the target.
    to: String,
    /// The type in the target, without a length or a precision.
    stored_as: String,
    compared_as: String,
    /// The sequence that numbers new rows, or the empty text.
    sequence: String,
}

impl OwnTable {
    /// Pairs the columns of a table, and also returns those that the target lacks or should not get.
    pub(super) async fn pair(
        source: &mut AnyConnection,
        target: &mut AnyConnection,
        name: &str,
        in_target: &str,
        leave_out: &[String],
    ) -> Result<(Self, Vec<String>), CopyError> {
        let query = format!(
            "SELECT name, CAST(hidden AS TEXT) FROM pragma_table_xinfo({}) WHERE hidden <> 1",
            literal(name)
        );
        let wanted = records::<2>(source, &query).await.map_err(CopyError::unreadable)?;
        let query = COLUMNS.replace("$1", &literal(in_target));
        let found = records::<5>(target, &query).await.map_err(CopyError::target)?;
        let mut columns = Vec::new();
        let mut lacking = Vec::new();
        for [column, hidden] in wanted {
            let path = format!("{name}.{column}");
            let twin = found.iter().find(|it| is_same_name(&column, &it[0]));
            match twin.filter(|_| !leave_out.contains(&path)) {
                None => lacking.push(format!("column {path}")),
                Some([.., generated]) if hidden != ORDINARY && !generated.is_empty() => {}
                Some([to, stored_as, compared_as, sequence, _]) => columns.push(Column {
                    from: quoted(&column),
                    to: quoted(to),
                    stored_as: stored_as.clone(),
                    compared_as: compared_as.clone(),
                    sequence: sequence.clone(),
                }),
            }
        }
        Ok((Self { name: name.to_owned(), in_target: in_target.to_owned(), columns }, lacking))
    }

    /// Inserts all rows of the source into the target, and returns the checksum that they should have there.
    pub(super) async fn copy(
        &self,
        source: &mut AnyConnection,
        target: &mut AnyConnection,
        route: Route,
    ) -> Result<Checksum, CopyError> {
        let unreadable = |why: sqlx::Error| CopyError::Source(format!("{}: {why}", self.name));
        let refused = |why: sqlx::Error| CopyError::Target(format!("{}: {why}", self.name));
        let insert = self.insert();
        if route == Route::Pooled && insert.matches('$').count() > 1 {
            let why = format!("{} has a name with `$`; connect without PgBouncer", self.name);
            return Err(CopyError::Target(why));
        }
        // SQLite's own text of a real number lacks the last digits.
        let select = self.list(|_, Column { from, .. }| {
            format!(
                "typeof({from}), CASE typeof({from}) WHEN 'real' THEN {from} WHEN 'blob' THEN hex({from})
                ELSE CAST({from} AS TEXT) END"
            )
        });
        let select = format!("SELECT {select} FROM {}", quoted(&self.name));
        let mut rows = source.fetch(AssertSqlSafe(select));
        let mut checksum = Checksum::default();
        loop {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while bytes < BATCH_BYTES
                && let Some(row) = rows.try_next().await.map_err(unreadable)?
            {
                let inputs = self.inputs(&row).map_err(unreadable)?;
                bytes +=
                    size_of_val(&*inputs) + inputs.iter().flatten().map(String::len).sum::<usize>();
                batch.push(inputs);
            }
            let insert = route.statement(AssertSqlSafe(&*insert), vec![Argument::list(batch)]);
            for row in target.fetch_all(insert).await.map_err(refused)? {
                checksum.add(&values(&row).map_err(refused)?);
            }
            if bytes < BATCH_BYTES {
                return Ok(checksum);
            }
        }
    }

    /// Compares the rows of the target with the expected checksum, and returns their number.
    pub(super) async fn verify(
        &self,
        target: &mut AnyConnection,
        expected: Checksum,
    ) -> Result<u64, CopyError> {
        let stored = self.list(|_, it| it.comparable(&it.to));
        let select = format!("SELECT {stored} FROM {}", self.in_target);
        expected.verify(target, AssertSqlSafe(select), &self.name).await
    }

    /// Lets each sequence continue after the copied rows, and after `last`, the last number of `AUTOINCREMENT`.
    pub(super) async fn continue_sequences(
        &self,
        target: &mut AnyConnection,
        last: i64,
    ) -> Result<(), CopyError> {
        for Column { to, sequence, .. } in &self.columns {
            if sequence.is_empty() {
                continue;
            }
            let advance = format!(
                "SELECT setval({}, n) FROM (SELECT greatest(max({to})::bigint, {last}) AS n FROM {}) used
                WHERE n >= (SELECT last_value FROM {sequence})",
                literal(sequence),
                self.in_target
            );
            target.execute(AssertSqlSafe(advance)).await.map_err(CopyError::target)?;
        }
        Ok(())
    }

    /// Returns the statement that inserts a JSON list of rows, and returns the values that they should have.
    fn insert(&self) -> String {
        format!(
            "WITH umbel_rows AS (SELECT w FROM jsonb_array_elements($1::jsonb) w),
            umbel_inserted AS (INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE SELECT {} FROM umbel_rows)
            SELECT {} FROM umbel_rows",
            self.in_target,
            self.list(|_, it| it.to.clone()),
            self.list(|at, it| format!("(w->>{at})::{}", it.stored_as)),
            self.list(|at, it| it.comparable(&format!("(w->>{at})")))
        )
    }

    /// Returns the values of a row of the source, in the form that PostgreSQL reads.
    fn inputs(&self, row: &AnyRow) -> Result<Vec<Option<String>>, sqlx::Error> {
        let mut inputs = Vec::new();
        for (at, column) in self.columns.iter().enumerate() {
            let class: String = row.try_get(2 * at)?;
            let text = || row.try_get::<String, _>(2 * at + 1);
            inputs.push(match (class.as_str(), column.stored_as.as_str()) {
                ("null", _) => None,
                ("real", _) => Some(row.try_get::<f64, _>(2 * at + 1)?.to_string()),
                ("blob", "bytea") => Some(format!("\\x{}", text()?)),
                ("blob", "uuid") => Some(text()?),
                ("blob", other) => {
                    let why = format!("{} has a blob, but is {other} in the target", column.from);
                    return Err(sqlx::Error::Decode(why.into()));
                }
                (_, "bytea") => Some(text()?.replace('\\', "\\\\")),
                _ => Some(text()?),
            });
        }
        Ok(inputs)
    }

    /// Returns one expression for each column, with commas between them.
    fn list(&self, expression: impl Fn(usize, &Column) -> String) -> String {
        let columns = self.columns.iter().enumerate();
        columns.map(|(at, it)| expression(at, it)).collect::<Vec<_>>().join(", ")
    }
}

impl Column {
    /// Returns an expression whose text is the same for equal values.
    fn comparable(&self, value: &str) -> String {
        match self.compared_as.as_str() {
            "numeric" => format!("trim_scale({value}::text::numeric)::text"),
            wide => format!("{value}::text::{wide}::text"),
        }
    }
}

/// Returns whether a name in SQLite is this one in PostgreSQL, which writes unquoted names in lower case.
pub(super) fn is_same_name(in_source: &str, in_target: &str) -> bool {
    in_source == in_target || in_source.to_ascii_lowercase() == in_target
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
