//! Budgets, compared with a bill that the model keeps.

use std::sync::Arc;

use parking_lot::Mutex;
use proptest::prelude::*;
use serde_json::json;
use umbel_agents::*;
use umbel_testkit::agents::*;

const PRICES: Usage = Usage { input: 2, output: 7 };

/// One answer of the model.
#[derive(Clone, Copy, Debug)]
struct Step {
    /// The input tokens that the server counts beyond the estimate.
    error: u64,
    /// The output tokens that the model writes, unless the request allows fewer.
    output: u64,
    payments: usize,
    delegates: bool,
}

/// The real cost of all model calls of a turn and its delegates.
#[derive(Debug, Default)]
struct Bill {
    calls: usize,
    tokens: u64,
    money: u64,
    /// The tokens and the money before the last call, and the error of its estimate.
    last: (u64, u64, u64),
}

/// Returns a model that repeats its steps and never ends a turn.
fn model(steps: Vec<Step>, bill: Arc<Mutex<Bill>>) -> Script {
    let answer = move |request: &ModelRequest| {
        let mut bill = bill.lock();
        let (number, step) = (bill.calls, steps[bill.calls % steps.len()]);
        let input = request.bytes().div_ceil(4) as u64 + step.error;
        let output = step.output.min(request.output_tokens_max);
        *bill = Bill {
            calls: number + 1,
            tokens: bill.tokens + input + output,
            money: bill.money + input * PRICES.input + output * PRICES.output,
            last: (bill.tokens, bill.money, step.error),
        };
        let pay = |at| Answer::call("pay", json!({ "cents": 4 * number + at }));
        let task = step.delegates.then(|| Answer::call("ask_clerk", json!({ "task": "go on" })));
        let calls = (0..step.payments).map(pay).chain(task).flat_map(|it| it.calls).collect();
        Ok(Answer { calls, usage: Some(Usage { input, output }), ..Answer::default() })
    };
    let (input_price, output_price) = (PRICES.input as f64, PRICES.output as f64);
    Script::new().then(answer).limits(About { input_price, output_price, ..About::default() })
}

async fn spend(budget: Budget, steps: Vec<Step>) {
    let (place, bill) = (Place::new().await, Arc::<Mutex<Bill>>::default());
    let builder = place.builder(model(steps, bill.clone()));
    let builder = builder.agent(Agent::new("clerk").tool::<Pay>("shop"));
    let (_, ada) = start(builder, desk().delegates_to("clerk")).await;
    let Outcome { end, spent, .. } = ada.ask(Prompt::new("go").budget(budget)).await.unwrap();
    let Bill { calls, tokens, money, last: (tokens_before, money_before, error) } = *bill.lock();
    assert!(matches!(end, End::OutOfBudget(_)), "{end:?}");
    assert_eq!((spent.tokens, spent.money_micros), (tokens, money));
    assert!(calls == 0 || (tokens_before < budget.tokens && money_before < budget.money_micros));
    assert!(tokens <= budget.tokens + error, "{tokens}");
    assert!(money <= budget.money_micros + error * PRICES.input, "{money}");
    assert!(place.paid().len() as u64 <= spent.calls && spent.calls <= budget.calls, "{spent:?}");
}

fn step() -> impl Strategy<Value = Step> {
    (prop_oneof![Just(0), 0..300_u64], 0..600_u64, 1..4_usize, prop::bool::weighted(0.2)).prop_map(
        |(error, output, payments, delegates)| Step { error, output, payments, delegates },
    )
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(size("TEST_CASES", 48) as u32) })]
    #[test]
    fn no_call_begins_at_zero_and_a_turn_exceeds_its_budget_only_by_the_error_of_one_estimate(
        (tokens, money_micros, calls) in (0..8000_u64, 0..30_000_u64, 0..30_u64),
        steps in prop::collection::vec(step(), 1..6),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(spend(Budget { tokens, money_micros, calls, ..Budget::default() }, steps));
    }
}
