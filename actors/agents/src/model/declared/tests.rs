use serde_json::json;

use super::Declared;

#[test]
fn required_properties_follow_their_declaration_at_any_depth_and_none_is_lost() {
    let properties = json!({ "answer": 1, "note": 2, "reasoning": 3 });
    let required = json!(["reasoning", "missing", "answer", "reasoning", 7]);
    let body = json!([{ "items": { "properties": properties, "required": required } }]);
    let text = serde_json::to_string(&Declared(&body)).unwrap();
    assert!(text.contains(r#"{"reasoning":3,"note":2,"answer":1}"#), "{text}");
    assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), body);
}
