//! Contenders that take turns, and the ratios of their costs.

use anyhow::{Context, Result};

use crate::options::Options;
use crate::table::{Figure, Table};

/// The figures of Umbel, which is the first contender, and of its peers.
pub(crate) struct Comparison<'a> {
    /// The name of its table.
    pub(crate) name: &'static str,
    title: &'static str,
    contenders: Vec<&'static str>,
    rows: Vec<Row>,
    options: &'a Options,
}

struct Row {
    name: String,
    medians: Vec<Figure>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(
        name: &'static str,
        title: &'static str,
        contenders: &[&'static str],
        options: &'a Options,
    ) -> Self {
        Self { name, title, contenders: contenders.into(), rows: Vec::new(), options }
    }

    /// Adds a row, if the options select it. `turn` measures the contender with this index once.
    pub(crate) async fn measure(
        &mut self,
        name: &str,
        mut turn: impl AsyncFnMut(usize) -> Result<Figure>,
    ) -> Result<()> {
        if !self.options.selects(name) {
            return Ok(());
        }
        eprintln!("{}: {name}", self.title);
        let count = self.contenders.len();
        let mut figures = vec![Vec::new(); count];
        for index in self.options.turns(count) {
            let failed = || format!("cannot measure `{name}` for {}", self.contenders[index]);
            figures[index].push(turn(index).await.with_context(failed)?);
        }
        self.add(name, figures);
        Ok(())
    }

    /// Adds a row. For each contender, `figures` has those of its rounds.
    pub(crate) fn add(&mut self, name: &str, figures: Vec<Vec<Figure>>) {
        let medians = figures.into_iter().map(median).collect();
        self.rows.push(Row { name: name.into(), medians });
    }

    pub(crate) fn table(&self) -> Table {
        let mut table = Table::new(self.name, &[&[self.title], &self.contenders[..]].concat());
        for row in &self.rows {
            let mut cells = vec![row.name.clone(), row.medians[0].to_string()];
            for (peer, figure) in row.medians.iter().enumerate().skip(1) {
                cells.push(format!("{figure} ({})", ratio_text(row.ratio(peer))));
            }
            table.rows.push(cells);
        }
        table
    }

    /// Adds a row for each peer, with the geometric mean of the ratios, and with the worst one.
    pub(crate) fn summarize(&self, table: &mut Table) {
        for (peer, name) in self.contenders.iter().enumerate().skip(1) {
            let worst = self.rows.iter().max_by(|a, b| a.ratio(peer).total_cmp(&b.ratio(peer)));
            let Some(worst) = worst else { return };
            let product: f64 = self.rows.iter().map(|row| row.ratio(peer)).product();
            let mean = ratio_text(product.powf(1.0 / self.rows.len() as f64));
            let title = if peer == 1 { self.title } else { "" };
            table.add(&[&title, name, &mean, &ratio_text(worst.ratio(peer)), &worst.name]);
        }
    }
}

impl Row {
    /// Returns Umbel's cost divided by that of a peer.
    fn ratio(&self, peer: usize) -> f64 {
        cost(self.medians[0]) / cost(self.medians[peer])
    }
}

fn cost(figure: Figure) -> f64 {
    match figure {
        Figure::PerSecond(rate) => 1.0 / rate,
        Figure::Seconds(cost) | Figure::Bytes(cost) | Figure::Number(cost) => cost,
    }
}

fn median(mut figures: Vec<Figure>) -> Figure {
    figures.sort_by(|a, b| cost(*a).total_cmp(&cost(*b)));
    figures[figures.len() / 2]
}

/// Returns a ratio as text, which is bold if it shows more than 1.0.
fn ratio_text(ratio: f64) -> String {
    let mark = if ratio >= 1.05 { "**" } else { "" };
    format!("{mark}{}{mark}", Figure::Number(ratio))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_ratio_is_umbels_cost_over_the_peers_for_rates_and_for_times() {
        let options = Options::parse(&[]).unwrap();
        let mut comparison = Comparison::new("name", "work", &["Umbel", "peer"], &options);
        let mut rates = [vec![9e9, 1.0, 1_204_000.0], vec![150_500.0; 3]];
        let rate = async |it: usize| Ok(Figure::PerSecond(rates[it].pop().unwrap()));
        comparison.measure("rate", rate).await.unwrap();
        let time = async |it: usize| Ok(Figure::Seconds([0.9998, 0.3125][it]));
        comparison.measure("time", time).await.unwrap();
        let mut table = comparison.table();
        comparison.summarize(&mut table);
        assert_eq!(table.rows[0][..2], ["rate", "1,200,000/s"]);
        assert_eq!(table.rows[1], ["time", "1.0 s", "310 ms (**3.2**)"]);
        assert_eq!(table.rows[2], ["work", "peer", "0.63", "**3.2**", "time"]);
    }
}
