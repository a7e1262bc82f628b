//! Tables in Markdown, and the figures in their cells.

use std::fmt;

/// A table of texts.
pub(crate) struct Table {
    /// The name by which the markers of a page select this table.
    pub(crate) name: &'static str,
    header: Vec<String>,
    pub(crate) rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new(name: &'static str, header: &[&str]) -> Self {
        Self { name, header: header.iter().map(|it| it.to_string()).collect(), rows: Vec::new() }
    }

    pub(crate) fn add(&mut self, cells: &[&dyn fmt::Display]) {
        self.rows.push(cells.iter().map(ToString::to_string).collect());
    }
}

impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| {} |\n|{}", self.header.join(" | "), "---|".repeat(self.header.len()))?;
        self.rows.iter().try_for_each(|row| writeln!(f, "| {} |", row.join(" | ")))
    }
}

/// A measured value. Its text has two significant digits, because runs differ by more than that.
#[derive(Clone, Copy)]
pub(crate) enum Figure {
    PerSecond(f64),
    Seconds(f64),
    Bytes(f64),
    Number(f64),
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut value, units): (f64, &[&str]) = match *self {
            Self::PerSecond(rate) => (rate, &["/s"]),
            Self::Seconds(seconds) => (seconds * 1e6, &[" µs", " ms", " s"]),
            Self::Bytes(bytes) => (bytes, &[" B", " KB", " MB", " GB"]),
            Self::Number(number) => (number, &[""]),
        };
        value = format!("{value:.1e}").parse().expect("a float can be read back");
        let mut unit = 0;
        while value >= 1000.0 && unit + 1 < units.len() {
            value /= 1000.0;
            unit += 1;
        }
        let decimals = [10.0, 1.0, 0.1].iter().filter(|it| value > 0.0 && value < **it).count();
        let mut text = format!("{value:.decimals$}");
        if value >= 1000.0 {
            for at in (1..text.len() - 2).rev().step_by(3) {
                text.insert(at, ',');
            }
        }
        write!(f, "{text}{}", units[unit])
    }
}
