//! The agent of the post. It pays, and then tries to ship until the gate opens. Neither tool is idempotent.

use umbel::App;
use umbel::agents::{Agent, Budget, Prompt, Rules, Script};
use umbel::app::AppBuilder;
use umbel::services::{Failure, ServiceHost};

use super::{Event, RELEASE, is_open, report};
use crate::Result;

const ORDER: u64 = 7;

struct Shop;

#[umbel::actor(tools)]
impl Shop {
    /// Pays for an order.
    pub fn pay(&self, order: u64) -> String {
        effect(format!("paid order {order}"))
    }

    /// Ships an order.
    pub fn ship(&self, order: u64) -> Result<String, Failure> {
        if !is_open() {
            report(&Event::ToolClosed);
            return Err(Failure::new("the store is closed").transient());
        }
        Ok(effect(format!("shipped order {order}")))
    }
}

pub(super) fn add(post: AppBuilder) -> AppBuilder {
    post.service(ServiceHost::new("shop", || Shop)).agents(|agents| {
        let model =
            Script::new().calls(shop::Pay { order: ORDER }).calls(shop::Ship { order: ORDER });
        let desk = Agent::new("desk").tool::<shop::Pay>("shop").tool::<shop::Ship>("shop");
        agents
            .model(model.echoes())
            .policy(Rules::new().allow::<shop::Pay>().allow::<shop::Ship>())
            .agent(desk.budget(Budget::UNLIMITED))
    })
}

pub(super) async fn begin(app: &App) -> Result<()> {
    app.agent("desk", "ada")?.begin(prompt()).await?.detach();
    Ok(())
}

pub(super) async fn await_outcome(app: &App) -> Result<()> {
    let outcome = app.agent("desk", "ada")?.ask(prompt()).await?;
    effect(format!("{:?} with `{}`", outcome.end, outcome.text));
    Ok(())
}

fn prompt() -> Prompt {
    Prompt::new("Send me my order.").id("order")
}

/// Reports an effect, and returns its text.
fn effect(text: String) -> String {
    report(&Event::Effect(format!("{RELEASE}: {text}")));
    text
}
