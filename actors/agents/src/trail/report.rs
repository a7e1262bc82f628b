//! Reports: figures from a verified trail.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::trail::{Query, Reader, Record, TrailError};

/// Maximum number of record numbers, and of groups, in a finding.
const LISTED_MAX: usize = 1000;

/// A list of named queries. A report shows what a trail contains, never that an organisation complies.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Report {
    title: String,
    checks: BTreeMap<String, Query>,
}

/// The result of a [`Report`]. It prints as Markdown. Equal records and anchors give equal bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Findings {
    /// The title of the report.
    pub title: String,
    /// Number of records that were examined.
    pub records: u64,
    /// The extent of the trail, and how much of it is anchored.
    pub verified: crate::trail::Verified,
    /// The findings, by the names of the checks.
    pub checks: BTreeMap<String, Finding>,
}

/// The records that match one check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// Number of records.
    pub count: u64,
    /// Their number by agent kind, resource and approver, for the first 1,000 groups.
    pub groups: BTreeMap<String, u64>,
    /// The numbers of the first 1,000.
    pub numbers: Vec<u64>,
}

impl Report {
    /// Returns the built-in report `hipaa`, `gdpr` or `sox`.
    pub fn named(name: &str) -> Option<Self> {
        let text = match name {
            "hipaa" => include_str!("report/hipaa.toml"),
            "gdpr" => include_str!("report/gdpr.toml"),
            "sox" => include_str!("report/sox.toml"),
            _ => return None,
        };
        Some(Self::from_toml(text).expect("the built-in reports are valid"))
    }

    /// Reads a `title`, and a table `checks` with a [`Query`] under each name.
    ///
    /// # Errors
    /// Returns [`TrailError::InvalidReport`] if the text is invalid, lacks a key, or has an unknown one.
    pub fn from_toml(text: &str) -> Result<Self, TrailError> {
        toml::from_str(text).map_err(|why| TrailError::InvalidReport(why.to_string()))
    }

    /// Runs the checks over the records that `range` selects.
    ///
    /// # Errors
    /// Returns the errors of [`Reader::verify`].
    pub async fn run(&self, reader: &Reader, range: &Query) -> Result<Findings, TrailError> {
        let checks = self.checks.keys().map(|name| (name.clone(), Finding::default())).collect();
        let mut found = Findings {
            title: self.title.clone(),
            records: 0,
            verified: Default::default(),
            checks,
        };
        let mut examine = |record| {
            if range.matches(&record) {
                found.records += 1;
                let checks = self.checks.values().zip(found.checks.values_mut());
                checks
                    .filter(|(query, _)| query.matches(&record))
                    .for_each(|(_, it)| it.add(&record));
            }
        };
        found.verified = reader.scan(&mut examine).await?;
        Ok(found)
    }
}

impl Finding {
    fn add(&mut self, Record { number, entry, .. }: &Record) {
        self.count += 1;
        if self.numbers.len() < LISTED_MAX {
            self.numbers.push(*number);
        }
        let group = format!("{} {} {}", entry.kind, entry.resource, entry.by).trim().to_owned();
        if self.groups.len() < LISTED_MAX || self.groups.contains_key(&group) {
            *self.groups.entry(group).or_default() += 1;
        }
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "# {}\n\n{} records were examined. In the trail, {}.",
            self.title, self.records, self.verified
        )?;
        writeln!(f, "This report is evidence, not a statement of compliance.")?;
        for (name, finding) in &self.checks {
            writeln!(f, "\n## {name}: {}\n", finding.count)?;
            for (group, count) in &finding.groups {
                writeln!(f, "* `{}`: {count}", group.replace('`', "'").escape_debug())?;
            }
            writeln!(f, "* records: {:?}", finding.numbers)?;
        }
        Ok(())
    }
}
