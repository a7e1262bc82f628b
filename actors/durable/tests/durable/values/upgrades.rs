//! Values on their way through `upgrade`.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use umbel::durable::Failure;

use super::stored;

#[derive(Default, Serialize, Deserialize)]
struct Ledger {
    moved: Vec<u128>,
    signed: Vec<i128>,
    float: f64,
    label: String,
    phase: Option<Phase>,
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Phase {
    Open,
}

#[umbel::actor(durable, name = "value")]
impl Ledger {
    const FORMAT: u32 = 2;

    fn upgrade(_: u32, state: &mut Value) -> Result<(), Failure> {
        state["moved"] = state.as_object_mut().and_then(|it| it.remove("ids")).ok_or("no ids")?;
        state["label"] = format!("№ {}", state["moved"][1]).into();
        Ok(())
    }

    pub fn touch(&mut self) {}
}

#[tokio::test(start_paused = true)]
async fn a_higher_format_keeps_each_digit_of_wide_integers_and_drops_a_removed_field() {
    let ids = [u128::MAX, u128::MAX - 1, 1 << 64, (1 << 64) - 1, 10_u128.pow(20), u128::MAX, 0];
    let signed = [i128::MIN, i128::MAX, -(1 << 63) - 1, -(1 << 63), (1 << 63) + 1, -(1 << 64)];
    let rest = r#""float":1e20,"phase":{"type":"Open","removed":1}"#;
    let bench = stored(&format!(r#"{{"ids":{ids:?},"signed":{signed:?},{rest}}}"#)).await;
    let (_system, durables) = bench.start().await;
    durables.run::<Ledger>().await.unwrap().get("a").touch().await.unwrap();
    let expected = Ledger {
        moved: ids.into(),
        signed: signed.into(),
        float: 1e20,
        label: format!("№ {}", ids[1]),
        phase: Some(Phase::Open),
    };
    assert_eq!(
        bench.state("value", "a").unwrap().trim_end(),
        serde_json::to_string(&expected).unwrap()
    );
}

#[tokio::test(start_paused = true)]
async fn a_check_names_a_renamed_field_unless_upgrade_converts_it() {
    let bench = stored(r#"{"ids":[1,2],"signed":[],"float":0.5,"stage":{"type":"Open"}}"#).await;
    let (_system, durables) = bench.start().await;
    let checked = durables.actors::<Ledger>().check().await.unwrap();
    assert_eq!((checked.states, checked.unreadable), (1, 0));
    assert_eq!(Vec::from_iter(checked.unknown_fields), ["stage"]);
}
