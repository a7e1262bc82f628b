//! The actors of the billing, in two versions.

use std::time::{Duration, SystemTime};

use serde::{Deserialize, Serialize};
use umbel::durable::{Failure, Turn, When};

use super::bank::{Charge, Client};

const PERIOD: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Version {
    One,
    Two,
}

pub(super) fn customers() -> impl Iterator<Item = String> {
    (0..umbel_testkit::size(10, 100)).map(|number| format!("customer-{number}"))
}

/// The actor that charges one customer at the bank.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Collector;

#[umbel::actor(durable)]
impl Collector {
    pub async fn charge(&self, period: u64, turn: &mut Turn<Self>) -> Result<(), Failure> {
        let charge = Charge { key: turn.id(), customer: turn.key().into(), period };
        let bank = turn.resource::<Client>()?;
        bank.charge(&charge).await?;
        turn.send(turn.to::<v1::Subscription>(turn.key()).paid(period));
        Ok(())
    }

    pub fn abort(&self) {
        std::process::abort();
    }
}

/// The permission for a debit. Only version 2 knows it.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Mandate {
    reference: String,
}

impl Mandate {
    pub(super) fn of(customer: &str) -> Self {
        Self { reference: format!("mandate of {customer}") }
    }
}

/// Defines a version of the subscription. A second argument names the field for the mandate.
macro_rules! version {
    ($module:ident $(, $mandate:ident)?) => {
        pub(super) mod $module {
            use super::*;

            #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
            #[serde(tag = "type")]
            pub(crate) enum Payment {
                #[default]
                Invoice,
                Debit { account: String, $($mandate: Option<Mandate>)? },
            }

            #[derive(Default, Serialize, Deserialize)]
            pub(crate) struct Subscription {
                start: Option<SystemTime>,
                end: Option<SystemTime>,
                /// The period of the latest renewal, from 1.
                pub(crate) period: u64,
                /// The highest period that the bank has confirmed.
                pub(crate) paid_period: u64,
                pub(crate) receipts: u64,
                pub(crate) payment: Payment,
            }

            #[umbel::actor(durable)]
            impl Subscription {
                pub fn subscribe(&mut self, turn: &mut Turn<Self>) {
                    self.start = Some(turn.now());
                    self.payment = Payment::Debit { account: turn.key().into(), $($mandate: None)? };
                    turn.remind("renew", When::Every(PERIOD), turn.me().renew());
                }

                pub fn renew(&mut self, turn: &mut Turn<Self>) {
                    let age = turn.due_at().duration_since(self.start.unwrap()).unwrap();
                    self.period = age.as_secs() / PERIOD.as_secs();
                    turn.send(turn.to::<Collector>(turn.key()).charge(self.period));
                    if self.end.is_some_and(|end| end <= turn.due_at()) {
                        turn.forget("renew");
                    }
                }

                pub fn paid(&mut self, period: u64) {
                    self.paid_period = self.paid_period.max(period);
                    self.receipts += 1;
                }

                /// Ends the subscription after two renewals that are not due yet.
                pub fn cancel(&mut self, turn: &mut Turn<Self>) {
                    self.end = Some(turn.now() + PERIOD);
                }

                $(pub fn sign(&mut self, turn: &mut Turn<Self>) {
                    if let Payment::Debit { $mandate, .. } = &mut self.payment {
                        *$mandate = Some(Mandate::of(turn.key()));
                    }
                })?
            }
        }
    };
}

version!(v1);
version!(v2, mandate);
