//! Durable actors with a distant database, with many stored actors, and with many kinds and nodes.
//!
//! Each column has a PostgreSQL of its own. In the end, the stored counts must add up to the confirmed writes.

mod counter;
mod distance;
mod node;
mod nodes;
mod site;
mod stored;

use anyhow::Result;

pub(crate) use self::node::child;
use self::site::Column;
use crate::options::Options;
use crate::table::{Figure, Table};

/// Measures the tables of `docs/operations/sizing.md`.
pub(crate) async fn run(options: &Options) -> Result<Vec<Table>> {
    let mut tables = Vec::new();
    if options.selects("distance") {
        let columns = [
            ("same machine".into(), distance::measure(options, None).await?),
            ("2 ms added".into(), distance::measure(options, Some(distance::DELAY)).await?),
        ];
        tables.push(table("scale-distance", &columns));
    }
    if options.selects("stored") {
        let mut columns = Vec::new();
        for actors in options.size(vec![10_000], vec![10_000, 10_000_000]) {
            let title = format!("{} actors", Figure::Number(actors as f64));
            columns.push((title, stored::measure(options, actors).await?));
        }
        tables.push(table("scale-stored", &columns));
    }
    if options.selects("nodes") {
        let mut columns = Vec::new();
        for (kinds, nodes) in options.size(vec![(2, 3)], vec![(1, 3), (30, 3), (30, 10)]) {
            let title =
                format!("{kinds} {}, {nodes} nodes", if kinds == 1 { "kind" } else { "kinds" });
            columns.push((title, nodes::measure(options, kinds, nodes).await?));
        }
        tables.push(table("scale-nodes", &columns));
    }
    Ok(tables)
}

/// Puts columns with the same rows side by side.
fn table(name: &'static str, columns: &[(String, Column)]) -> Table {
    let mut header = vec!["measured"];
    header.extend(columns.iter().map(|(title, _)| title.as_str()));
    let mut table = Table::new(name, &header);
    for (row, (label, _)) in columns[0].1.iter().enumerate() {
        let mut cells = vec![label.to_string()];
        cells.extend(columns.iter().map(|(_, column)| column[row].1.to_string()));
        table.rows.push(cells);
    }
    table
}
