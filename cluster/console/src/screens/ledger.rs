//! The accounts of the demo, and their place in the overview.

use tokio::time::Instant;
use umbel_cluster::observe::schema::Data;
use umbel_cluster::observe::text::{number, span};

use crate::screens::screen::{Body, Cell, Chart, Row, Screen, Section, Tone, chart, soft, text};

/// Age in milliseconds from which a reading is marked as old.
const OLD_MS: u64 = 2000;

/// The accounts of the demo, as its database had them at one moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    /// The accounts.
    pub(crate) accounts: Vec<LedgerRow>,
    /// The dollars with which all accounts together were opened.
    pub(crate) opened_with: u64,
    /// The time of the reading, unless there was none yet.
    pub(crate) read_at: Option<Instant>,
}

/// One account of a [`Ledger`].
#[derive(Clone, Debug, Default)]
pub(crate) struct LedgerRow {
    /// The key of the account.
    pub(crate) name: String,
    /// The dollars that it has.
    pub(crate) balance: u64,
    /// The dollars that have left other accounts for it, and have not arrived.
    pub(crate) in_transit: u64,
    /// The node that has last changed it.
    pub(crate) node: String,
}

/// Returns an amount of money as text.
#[must_use]
pub(crate) fn dollars(amount: u64) -> String {
    format!("${}", number(amount))
}

impl Ledger {
    /// Returns the dollars in the accounts, and those in transit.
    #[must_use]
    pub(crate) fn parts(&self) -> [u64; 2] {
        let total =
            |of: fn(&LedgerRow) -> u64| self.accounts.iter().map(of).fold(0, u64::saturating_add);
        [total(|it| it.balance), total(|it| it.in_transit)]
    }

    /// Returns the dollars in the accounts and in transit together.
    #[must_use]
    pub(crate) fn sum(&self) -> u64 {
        let [held, in_transit] = self.parts();
        held.saturating_add(in_transit)
    }

    /// Puts the sum and the accounts before the nodes of the overview.
    pub(crate) fn add_to(&self, screen: &mut Screen, data: &Data) {
        let (Some(read_at), Some(column)) = (self.read_at, screen.columns.get_mut(1)) else {
            return;
        };
        // The map shows the same traffic, and the page has no room for both.
        column.retain(|section| section.title != "Links");
        column.splice(..0, [self.equation(read_at), self.table(data)]);
    }

    fn equation(&self, read_at: Instant) -> Section {
        let [held, in_transit] = self.parts();
        let term = |amount, aside: &str| Cell { aside: aside.to_owned(), ..text(&dollars(amount)) };
        let mut sum = match self.sum() == self.opened_with {
            true => Cell { tone: Tone::Strong, ..term(self.sum(), "as at the start") },
            false => Cell {
                tone: Tone::Critical,
                ..term(self.sum(), &format!("NOT the {} of the start", dollars(self.opened_with)))
            },
        };
        let age_ms = read_at.elapsed().as_millis() as u64;
        if age_ms >= OLD_MS {
            sum.aside += &format!(", read {} ago", span(age_ms));
        }
        let (held, in_transit) = (term(held, "in the accounts"), term(in_transit, "in transit"));
        Section::new("The sum", Body::Figures(vec![held, soft("+"), in_transit, soft("="), sum]))
            .noted("read from the database, in one snapshot")
    }

    fn table(&self, data: &Data) -> Section {
        let most = self.accounts.iter().map(|it| it.balance).max().unwrap_or(0);
        let row = |account: &LedgerRow| {
            let member = data.members.iter().find(|it| it.node == account.node);
            let state = member.map_or("up", |it| &it.state);
            let node = match state {
                "up" => text(&account.node),
                state => text(&format!("{}, which is {state}", account.node)),
            };
            let in_transit = match account.in_transit {
                0 => soft("–"),
                amount => text(&dollars(amount)),
            };
            let (balance, bar) =
                (text(&dollars(account.balance)), Chart::Meter(account.balance, most));
            let cells = vec![text(&account.name), balance, chart(bar), in_transit, node];
            Row { cells, tone: Tone::of(state), ..Row::default() }
        };
        let columns = "Account|>Balance||>In transit to it|Last changed on";
        Section::table("Accounts", columns, &mut self.accounts.iter().map(row))
            .noted("each is a durable actor")
    }
}
