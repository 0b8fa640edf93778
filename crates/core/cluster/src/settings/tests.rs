//! Tests of live settings in the metadata, and of their text forms.

use super::*;
use crate::testing::{applied, change, with_tables};
use crate::{Metadata, Selection, Transformation};
use proptest::prelude::*;

fn set(name: &str, value: Option<u64>) -> Transformation {
    Transformation::ChangeSetting {
        name: name.to_owned(),
        value: value.map(|value| ClusterValue {
            value,
            author: Some("ada".to_owned()),
            changed_at_ms: 7,
        }),
    }
}

fn at_level(level: Level) -> Metadata {
    let mut metadata = with_tables();
    metadata.level = level;
    metadata
}

#[test]
fn setting_is_refused_before_finalize() {
    let refused = change(&at_level(Level(3)), &set("slow_query_ms", Some(1))).unwrap_err();
    assert!(refused.to_string().contains("admin finalize"), "{refused}");
}

#[test]
fn setting_is_encoded_and_leaves_the_schema_and_backups_unchanged() {
    let (before, entry) = (at_level(Level::NEWEST), set("slow_query_ms", Some(200)));
    assert_eq!(Level::of_encoded(&entry.encode()), Some(Level(4)));
    assert_eq!(Transformation::decode(&entry.encode()).unwrap(), entry);
    let after = applied(&before, &entry).unwrap();
    assert_eq!(after.settings.get(Setting::SlowQuery).unwrap().value, 200);
    assert_eq!(after.schema_epoch, before.schema_epoch);
    assert_eq!(Metadata::decode(&after.encode()).unwrap(), after);
    assert_eq!(change(&after, &entry), Ok(Change::None));
    assert_eq!(
        after.catalog(&Selection::default(), |_| true).settings,
        before.settings
    );
    let reset = applied(&after, &set("slow_query_ms", None)).unwrap();
    assert_eq!(reset.encode().len(), before.encode().len());
}

#[test]
fn longest_write_timeout_survives_lowering_and_reset() {
    let mut metadata = at_level(Level::NEWEST);
    for value in [Some(20_000), Some(50), None] {
        metadata = applied(&metadata, &set("write_timeout_ms", value)).unwrap();
        metadata = Metadata::decode(&metadata.encode()).unwrap();
        assert_eq!(
            metadata.settings.longest_write_timeout(),
            Duration::from_secs(20),
            "LS2"
        );
    }
}

#[test]
fn stored_value_out_of_range_is_ignored() {
    let metadata = applied(
        &at_level(Level::NEWEST),
        &set("read_timeout_ms", Some(60_000)),
    )
    .unwrap();
    assert_eq!(metadata.settings.get(Setting::ReadTimeout), None, "LS1");
}

#[test]
fn unsafe_and_malformed_values_are_rejected_by_name() {
    for (setting, text) in [
        (Setting::ReadTimeout, "31s"),
        (Setting::WriteTimeout, "0"),
        (Setting::RangeTimeout, "off"),
        (Setting::HintRate, "1"),
        (Setting::RepairInterval, "24"),
        // A fenced replica recognizes the reads of repair by this limit.
        (Setting::TombstoneFail, "4294967295"),
        (Setting::PageSizeFail, "0"),
        (Setting::AllowFiltering, "no\n"),
        (Setting::ReadLevelsWarned, "ONE,MOST"),
    ] {
        let error = setting.parse(text).unwrap_err();
        assert!(
            error.starts_with(setting.name()) && !error.contains('\n'),
            "{error}"
        );
    }
}

#[test]
fn guardrails_are_listed_in_the_order_of_their_discriminants() {
    for (index, guardrail) in Guardrail::ALL.into_iter().enumerate() {
        assert_eq!(guardrail as usize, index);
    }
}

proptest! {
    #[test]
    fn formatted_value_parses_back_if_it_is_valid(value in 0_u64..2_048) {
        for setting in Setting::ALL {
            let valid = if setting.kind().accepts(value) { value } else { setting.default_value() };
            for value in [valid, setting.default_value()] {
                prop_assert_eq!(setting.parse(&setting.format(value)), Ok(value));
            }
        }
    }
}
