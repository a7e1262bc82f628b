//! The limits of a turn.

use std::ops::AddAssign;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The limits of one turn or one day, including the agents that it delegates to.
///
/// ```
/// use std::time::Duration;
///
/// use umbel::agents::{Agent, Budget};
///
/// let turn = Budget { tokens: 20_000, time: Duration::from_secs(60), ..Budget::default() };
/// let day = Budget { tokens: 2_000_000, ..Budget::UNLIMITED };
/// let desk = Agent::new("desk").budget(turn).daily(day);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Budget {
    /// Input and output tokens of all model calls. Default: 1,000,000, which covers 50 calls with a window of 32,768.
    pub tokens: u64,
    /// Cost in millionths of the currency of the model's prices. Default: no limit.
    pub money_micros: u64,
    /// Number of tool calls. Default: 50.
    pub calls: u64,
    /// Working time, without waits for people and without downtime. Default: 5 minutes.
    pub time: Duration,
}

/// The amounts that a turn has used.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Spent {
    /// Tokens. A call that was interrupted counts with its estimate.
    pub tokens: u64,
    /// Cost in millionths of the currency.
    pub money_micros: u64,
    /// Number of tool calls.
    pub calls: u64,
    /// Working time.
    pub time: Duration,
}

/// One limit of a [`Budget`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Limit {
    /// [`Budget::tokens`].
    Tokens,
    /// [`Budget::money_micros`].
    Money,
    /// [`Budget::calls`].
    Calls,
    /// [`Budget::time`].
    Time,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            tokens: 1_000_000,
            money_micros: u64::MAX,
            calls: 50,
            time: Duration::from_secs(300),
        }
    }
}

impl Budget {
    /// The budget without limits: `Budget { tokens: 1_000_000, ..Budget::UNLIMITED }`.
    pub const UNLIMITED: Self =
        Self { tokens: u64::MAX, money_micros: u64::MAX, calls: u64::MAX, time: Duration::MAX };

    /// Returns whether no step can begin. The model can still answer when only the calls are used up.
    pub(crate) fn is_empty(self) -> bool {
        self.tokens == 0 || self.money_micros == 0 || self.time.is_zero()
    }

    pub(crate) fn less(self, spent: Spent) -> Self {
        Self {
            tokens: self.tokens.saturating_sub(spent.tokens),
            money_micros: self.money_micros.saturating_sub(spent.money_micros),
            calls: self.calls.saturating_sub(spent.calls),
            time: self.time.saturating_sub(spent.time),
        }
    }

    pub(crate) fn within(self, other: Self) -> Self {
        Self {
            tokens: self.tokens.min(other.tokens),
            money_micros: self.money_micros.min(other.money_micros),
            calls: self.calls.min(other.calls),
            time: self.time.min(other.time),
        }
    }
}

impl AddAssign for Spent {
    fn add_assign(&mut self, more: Self) {
        self.tokens = self.tokens.saturating_add(more.tokens);
        self.money_micros = self.money_micros.saturating_add(more.money_micros);
        self.calls = self.calls.saturating_add(more.calls);
        self.time = self.time.saturating_add(more.time);
    }
}

/// The tokens and the money of one model call.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Cost(pub(crate) u64, pub(crate) u64);

impl From<Cost> for Spent {
    fn from(Cost(tokens, money_micros): Cost) -> Self {
        Self { tokens, money_micros, ..Self::default() }
    }
}
