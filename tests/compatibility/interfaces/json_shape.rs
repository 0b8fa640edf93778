//! Describes a JSON document by the path and type of each value.

use super::baseline;
use super::baseline::Facts;
use anyhow::Context;
use serde_json::Value;

/// Returns one fact for each value in `text`, such as `SOURCE: $.nodes[].up boolean`.
pub(super) fn shape(source: &str, text: &str) -> anyhow::Result<Facts> {
    let document =
        serde_json::from_str(text).with_context(|| format!("{source} is not JSON: {text}"))?;
    let mut facts = Facts::new();
    add(&mut facts, &format!("{source}: $"), &document);
    Ok(facts)
}

fn add(facts: &mut Facts, path: &str, value: &Value) {
    let json_type = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "float",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(elements) => {
            for element in elements {
                add(facts, &format!("{path}[]"), element);
            }
            "array"
        }
        Value::Object(members) => {
            for (key, member) in members {
                add(facts, &format!("{path}.{key}"), member);
            }
            "object"
        }
    };
    facts.insert(format!("{path} {json_type}"));
}

#[test]
fn changed_keys_and_types_are_breaks_and_new_keys_are_not() -> anyhow::Result<()> {
    let released = shape("status", r#"{"epoch": 1, "nodes": [{"up": true}]}"#)?;
    for (current, expected) in [
        (
            r#"{"epoch": 7, "new": 1, "nodes": [{"up": false, "new": 1}]}"#,
            None,
        ),
        (
            r#"{"nodes": [{"up": true}]}"#,
            Some("status: $.epoch integer"),
        ),
        (
            r#"{"epoch": "1", "nodes": [{"up": true}]}"#,
            Some("status: $.epoch integer"),
        ),
        (
            r#"{"epoch": 1.5, "nodes": [{"up": true}]}"#,
            Some("status: $.epoch integer"),
        ),
        (
            r#"{"epoch": 1, "nodes": [{"is_up": true}]}"#,
            Some("status: $.nodes[].up boolean"),
        ),
    ] {
        let missing = baseline::missing(&released, &shape("status", current)?);
        assert_eq!(missing, expected.as_slice(), "{current}");
    }
    Ok(())
}
