//! The module `purchasing`: after each sale, an agent orders the pieces again. Its tool is a durable actor.

use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use umbel::App;
use umbel::agents::{self, Agent, ChatMessage, Prompt, Rules, Script};
use umbel::app::{Delivery, Register, StoredEvent};
use umbel::durable::{serde_json::json, serve};
use umbel::modules::{Failure, Module, Registration};

use crate::Answer;
use crate::order::Sold;

const CONFIRMATION: &str = "The pieces are ordered.";

pub(crate) struct Purchasing;

impl Module for Purchasing {
    fn name(&self) -> &str {
        "purchasing"
    }

    fn on_register(&self, module: &mut Registration) -> Result<(), Failure> {
        let app = App::of(module.context())?;
        module.durable::<Supply>().service(serve("supplies", app.actors::<Supply>()));
        module.on_stored_event(reorder).agents(|agents| {
            let buyer = Agent::new("buyer")
                .instructions("Order the pieces that were sold again.")
                .expire_after(Sold::KEEP);
            let policy = Rules::new().allow::<supply::Reorder>();
            agents.model(model()).policy(policy).agent(buyer.tool::<supply::Reorder>("supplies"))
        });
        module.routes(Router::new().route("/shop/reorders/{item}", get(pieces)).with_state(app));
        Ok(())
    }
}

/// The pieces to buy from the supplier. Its key is the item's name.
#[derive(Default, Serialize, Deserialize)]
struct Supply {
    pieces: u64,
}

#[umbel::actor(durable, tools, name = "supply")]
impl Supply {
    /// Orders pieces from the supplier. The key is the item's name.
    pub fn reorder(&mut self, quantity: u16) -> String {
        self.pieces += u64::from(quantity);
        CONFIRMATION.into()
    }

    pub fn pieces(&self) -> u64 {
        self.pieces
    }
}

/// Returns a stand-in for a language model, which passes its prompt to the tool and repeats the result.
fn model() -> Script {
    let script = Script::new().then(|request| {
        Ok(agents::Answer::call("reorder", request.messages.last().map_or("", ChatMessage::text)))
    });
    script.echoes()
}

/// Runs at least once for each sale. The id lets the agent recognize a repetition.
async fn reorder(sold: Sold, delivery: Delivery) -> Result<(), Failure> {
    let sale = json!({ "key": sold.item, "quantity": sold.quantity });
    let buyer = delivery.app().agent("buyer", &delivery.id())?;
    let outcome = buyer.ask(Prompt::new(sale.to_string()).id(delivery.id())).await?;
    if outcome.text != CONFIRMATION {
        return Err(Failure::new(format!(
            "no confirmation from the buyer: {:?}: {}",
            outcome.end, outcome.text
        )));
    }
    Ok(())
}

async fn pieces(app: State<App>, Path(key): Path<String>) -> Answer<u64> {
    Ok(Json(app.services().call("supplies", supply::Pieces { key }).await?))
}
