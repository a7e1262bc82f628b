//! Versions of a shop with a kind, a reminder, a projection and a subscription.

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use umbel::App;
use umbel::app::{AppBuilder, Delivery, Register, StoredEvent};
use umbel::database::Migration;
use umbel::database::sqlx::{self, AnyConnection};
use umbel::durable::{self, Page};
use umbel::modules::{Failure, Module, Registration};
use umbel_testkit::until;

use crate::fixture::PATIENCE;

const TABLES: &[Migration] = &[Migration::new(
    1,
    "sums",
    "CREATE TABLE invoice (cents BIGINT); CREATE TABLE sale (cents BIGINT)",
)];

/// One version of the program.
#[derive(Clone, Copy)]
pub(super) struct Shop {
    pub(super) kind: Kind,
    pub(super) projection: Option<&'static str>,
    /// The name of the module that subscribes.
    pub(super) module: Option<&'static str>,
    pub(super) subscribe: fn(&mut Registration),
    pub(super) more: fn(AppBuilder) -> AppBuilder,
}

/// One version of the customers.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    add: fn(AppBuilder, Option<&str>) -> AppBuilder,
    buy: fn(&App) -> BoxFuture<'_, i64>,
}

#[derive(Clone)]
pub(super) struct Subscriber(pub(super) &'static str, pub(super) fn(&mut Registration));

impl Module for Subscriber {
    fn name(&self) -> &str {
        self.0
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        self.1(module);
        Ok(())
    }
}

impl Shop {
    pub(super) const FIRST: Self = Self {
        kind: first::KIND,
        projection: Some("sales"),
        module: Some("billing"),
        subscribe: |it| _ = it.on_stored_event(|it: Placed, by| bill(it.cents, by)),
        more: |it| it,
    };

    pub(super) fn add_to(self, app: AppBuilder) -> AppBuilder {
        let app = (self.more)((self.kind.add)(app.migrations(TABLES), self.projection));
        match self.module {
            Some(name) => app.module(move || Subscriber(name, self.subscribe)),
            None => app,
        }
    }

    /// Lets a customer of the first version buy for 100 cents, and sets a reminder.
    pub(super) async fn fill(app: &App) {
        app.get::<first::Customer>("ada").plan().await.unwrap();
        assert_eq!(Self::FIRST.buy(app).await, [100; 3]);
    }

    /// Buys for 100 cents. Returns the debt, the sum of the invoices and that of the sales.
    pub(super) async fn buy(self, app: &App) -> [i64; 3] {
        let debt = (self.kind.buy)(app).await;
        let sum = async |sql| -> i64 {
            sqlx::query_scalar(sql).fetch_one(app.database().pool()).await.unwrap()
        };
        let invoiced = || sum("SELECT CAST(coalesce(sum(cents), 0) AS BIGINT) FROM invoice");
        let sold = || sum("SELECT CAST(coalesce(sum(cents), 0) AS BIGINT) FROM sale");
        until(PATIENCE, "the sums have the purchase", async || {
            (self.module.is_none() || invoiced().await >= debt)
                && (self.projection.is_none() || sold().await >= debt)
        })
        .await;
        [debt, invoiced().await, sold().await]
    }
}

/// Declares a version of the stored event.
macro_rules! placed {
    ($name:ident, $topic:literal, { $($field:ident: $of:ty),* }) => {
        #[derive(Serialize, Deserialize)]
        pub(super) struct $name { pub(super) cents: i64, $($field: $of),* }

        impl StoredEvent for $name {
            const TOPIC: &str = $topic;
        }
    };
}

placed!(Placed, "placed", { discount: Option<u8> });
placed!(WithRebate, "placed", { rebate: Option<u8> });
placed!(WithNote, "placed", { discount: Option<u8>, note: Option<String> });
placed!(OnlyCents, "placed", {});
placed!(Ordered, "ordered", { discount: Option<u8> });

pub(super) async fn bill(cents: i64, delivery: Delivery) -> Result<(), Failure> {
    let insert = sqlx::query("INSERT INTO invoice VALUES ($1)").bind(cents);
    delivery.transact(async |connection| Ok(insert.execute(connection).await.map(drop)?)).await
}

async fn sales(connection: &mut AnyConnection, page: &Page) -> Result<(), durable::Failure> {
    for event in &page.events {
        let insert = sqlx::query("INSERT INTO sale VALUES ($1)").bind(event.decode::<i64>()?);
        insert.execute(&mut *connection).await?;
    }
    Ok(())
}

pub(super) async fn ignore(_: &mut AnyConnection, _: &Page) -> Result<(), durable::Failure> {
    Ok(())
}

/// Declares a version of the customers, with the options and the methods that differ.
macro_rules! customers {
    ($module:ident::$kind:ident, ($($options:tt)*), { $($methods:tt)* }) => {
        pub(super) mod $module {
            use umbel::app::Publish;
            use umbel::durable::Turn;

            pub(in super::super) const KIND: super::Kind = super::Kind {
                add: |app, projection| match projection {
                    Some(name) => app.durable::<$kind>().projection::<$kind>(name, super::sales),
                    None => app.durable::<$kind>(),
                },
                buy: |app| Box::pin(async { app.get::<$kind>("ada").buy().await.unwrap() }),
            };

            #[derive(Default, serde::Serialize, serde::Deserialize)]
            pub(crate) struct $kind {
                debt: i64,
            }

            #[umbel::actor(durable, $($options)*)]
            impl $kind {
                pub fn buy(&mut self, turn: &mut Turn<Self>) -> i64 {
                    self.debt += 100;
                    turn.record(&100);
                    turn.publish(super::Placed { cents: 100, discount: Some(5) });
                    self.debt
                }

                $($methods)*
            }
        }
    };
}

customers!(first::Customer, (event = u32), {
    pub fn dun(&self, fee: u8) -> u8 {
        fee
    }

    pub fn plan(&self, turn: &mut Turn<Self>) {
        let tomorrow = umbel::durable::When::After(std::time::Duration::from_secs(86_400));
        turn.remind("dun", tomorrow, turn.me().dun(5));
    }
});
customers!(client::Client, (event = u32), {
    pub fn dun(&self, fee: u8) -> u8 {
        fee
    }
});
customers!(kept_names::Client, (event = u64, name = "Customer"), {
    #[name = "dun"]
    pub fn remind(&self, #[name = "fee"] charge: u16, #[default] more: u16) -> u16 {
        charge + more
    }

    pub fn pay(&self, cents: i64) -> i64 {
        cents
    }
});
customers!(other_method::Customer, (event = u32), {
    pub fn remind(&self, fee: u8) -> u8 {
        fee
    }
});
customers!(other_argument::Customer, (event = u32), {
    pub fn dun(&self, charge: u8) -> u8 {
        charge
    }
});
customers!(more_arguments::Customer, (event = u32), {
    pub fn dun(&self, fee: u8, more: u8) -> u8 {
        fee + more
    }
});
customers!(corrected::Customer, (event = u32), {
    pub fn dun(&self, fee: u16, #[default] more: u16) -> u16 {
        fee + more
    }
});
customers!(no_method::Customer, (event = u32), {});
customers!(narrow_event::Customer, (event = u8), {
    pub fn dun(&self, fee: u8) -> u8 {
        fee
    }
});

/// A kind that has nothing in common with the customers.
pub(super) mod ticket {
    #[derive(Default, serde::Serialize, serde::Deserialize)]
    pub(crate) struct Ticket {
        is_open: bool,
    }

    #[umbel::actor(durable)]
    impl Ticket {
        pub fn open(&mut self) {
            self.is_open = true;
        }
    }
}
