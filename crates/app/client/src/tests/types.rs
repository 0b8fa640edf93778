//! Conversions between Rust types and CQL types. `scripts/driver-api.sh features` runs those of optional features.

use crate::{CqlDuration, CqlType, FromValue, Scalar, ToValue, UserType, Value};
use quorate_value::text::parse_text;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

fn cql_type(name: &str) -> CqlType {
    let fields = [
        ("zip", Scalar::Int),
        ("note", Scalar::Text),
        ("city", Scalar::Text),
    ];
    let address = Arc::new(quorate_value::UserType {
        keyspace: "shop".to_owned(),
        name: "address".to_owned(),
        fields: fields
            .map(|(name, scalar)| (name.to_owned(), scalar.into()))
            .into(),
    });
    CqlType::from_name_with(name, &|_| Some(Arc::clone(&address))).unwrap()
}

/// Checks binding, and reading from packed and unpacked rows, against the server's parser.
fn check<T: ToValue + FromValue + PartialEq + Debug>(value: &T, type_name: &str, literal: &str) {
    let cql_type = cql_type(type_name);
    let wire = parse_text(&cql_type, literal).unwrap();
    assert_eq!(
        value
            .to_cql_value(&cql_type)
            .unwrap()
            .to_wire(&cql_type)
            .unwrap()
            .unwrap(),
        wire,
        "{literal}"
    );
    assert_eq!(
        T::from_cql_bytes(Some(&wire), &cql_type).as_ref(),
        Ok(value)
    );
    let decoded = Value::from_cql_bytes(Some(&wire), &cql_type).unwrap();
    assert_eq!(T::from_value(&decoded, &cql_type).as_ref(), Ok(value));
    assert_eq!(T::check_cql_type(&cql_type), Ok(()), "{type_name}");

    let other = Scalar::Inet.into();
    assert!(
        T::check_cql_type(&other)
            .unwrap_err()
            .starts_with("expected ")
    );
    assert!(
        value
            .to_cql_value(&other)
            .unwrap_err()
            .ends_with(" to inet")
    );
    assert!(
        T::from_cql_bytes(Some(&[0; 4]), &other)
            .unwrap_err()
            .ends_with("type inet")
    );
}

#[test]
fn type_check_agrees_with_the_conversion_of_a_value() {
    fn compare<T: FromValue>() {
        for (type_name, literal) in [
            ("ascii", "a"),
            ("bigint", "1"),
            ("blob", "0x01"),
            ("boolean", "true"),
            ("counter", "1"),
            ("date", "2024-02-29"),
            ("decimal", "1.5"),
            ("double", "1.5"),
            ("duration", "1s"),
            ("float", "1.5"),
            ("inet", "10.0.0.1"),
            ("int", "1"),
            ("smallint", "1"),
            ("text", "a"),
            ("time", "01:02:03"),
            ("timestamp", "2024-02-29T01:02:03Z"),
            ("timeuuid", "50554d6e-29bb-11e5-b345-feff819cdc9f"),
            ("tinyint", "1"),
            ("uuid", "550e8400-e29b-41d4-a716-446655440000"),
            ("varint", "1"),
            ("list<int>", "[1]"),
            ("set<text>", "{'a'}"),
            ("map<int, text>", "{1: 'a'}"),
            ("map<int, int>", "{1: 2}"),
            ("tuple<int>", "(1)"),
            ("tuple<int, text>", "(1, 'a')"),
            ("tuple<int, int>", "(1, 2)"),
        ] {
            let cql_type = cql_type(type_name);
            let wire = parse_text(&cql_type, literal).unwrap();
            assert_eq!(
                T::check_cql_type(&cql_type).is_ok(),
                T::from_cql_bytes(Some(&wire), &cql_type).is_ok(),
                "{type_name} as {}",
                std::any::type_name::<T>()
            );
        }
    }
    compare::<bool>();
    compare::<i64>();
    compare::<f32>();
    compare::<Option<String>>();
    compare::<Vec<u8>>();
    compare::<uuid::Uuid>();
    compare::<std::net::IpAddr>();
    compare::<std::time::SystemTime>();
    compare::<Duration>();
    compare::<Vec<i32>>();
    compare::<BTreeMap<i32, String>>();
    compare::<(i32, String)>();
    compare::<(i32, Option<String>)>();
    compare::<Value>();
    compare::<quorate_value::Value>();
}

#[test]
fn standard_types_convert() {
    check(&true, "boolean", "true");
    check(&-3_i8, "tinyint", "-3");
    check(&300_u16, "smallint", "300");
    check(&Some(i64::MIN), "bigint", "-9223372036854775808");
    check(&0.1_f64, "double", "0.1");
    check(&String::new(), "text", "");
    check(&vec![0.5_f32, -1.0], "vector<float, 2>", "[0.5, -1]");
    check(
        &BTreeMap::from([(1, (2, None::<bool>))]),
        "map<int, frozen<tuple<int, boolean>>>",
        "{1: (2, null)}",
    );
    check(
        &(UNIX_EPOCH - Duration::from_millis(1)),
        "timestamp",
        "1969-12-31T23:59:59.999Z",
    );
    check(&Duration::from_secs(90), "duration", "1m30s");
    check(&CqlDuration::new(-1, -2, -3), "duration", "-1mo2d3ns");
    let just_before = UNIX_EPOCH - Duration::from_nanos(1);
    assert_eq!(
        just_before.to_cql_value(&cql_type("timestamp")),
        Ok(Value::Integer(-1))
    );
}

#[test]
fn user_type_converts_by_field_name() {
    #[derive(Debug, PartialEq, UserType)]
    struct Address<Z> {
        city: Option<String>,
        zip: Z,
    }
    #[derive(UserType)]
    struct Street {
        street: i32,
    }
    let address = cql_type("address");
    check(
        &vec![Address {
            city: Some("Oslo".to_owned()),
            zip: 7,
        }],
        "list<frozen<address>>",
        "[{zip: 7, city: 'Oslo'}]",
    );
    let short = Value::from((7,));
    assert_eq!(
        Address::from_value(&short, &address),
        Ok(Address { city: None, zip: 7 })
    );
    assert!(
        Address::<bool>::from_value(&short, &address)
            .unwrap_err()
            .starts_with("field 'zip': cannot read int as bool")
    );
    assert_eq!(
        Address {
            city: None,
            zip: true
        }
        .to_cql_value(&address)
        .unwrap_err(),
        "field 'zip': cannot bind bool to int"
    );
    assert_eq!(
        Street { street: 1 }.to_cql_value(&address).unwrap_err(),
        "type address has no field 'street'"
    );
}

/// Checks the types of a library. The arguments are the moment 1968-02-29 01:02:03.004 UTC and its parts.
#[cfg(any(
    feature = "chrono",
    feature = "jiff",
    feature = "jiff-1",
    feature = "time"
))]
fn check_calendar<S, D, T>(timestamp: &S, date: &D, time: &T)
where
    S: ToValue + FromValue + PartialEq + Debug,
    D: ToValue + FromValue + PartialEq + Debug,
    T: ToValue + FromValue + PartialEq + Debug,
{
    check(timestamp, "timestamp", "1968-02-29T01:02:03.004Z");
    check(date, "date", "1968-02-29");
    check(time, "time", "01:02:03.004");
    for (number, day) in [(i64::MIN, [0; 4]), (i64::MAX, [255; 4])] {
        let errors = [
            S::from_value(&number.into(), &cql_type("timestamp")).unwrap_err(),
            D::from_cql_bytes(Some(&day), &cql_type("date")).unwrap_err(),
            T::from_value(&number.into(), &cql_type("time")).unwrap_err(),
        ];
        assert_eq!(errors, ["the value is out of range"; 3]);
    }
}

#[cfg(feature = "chrono")]
#[test]
fn chrono_types_convert() {
    let moment: chrono::DateTime<chrono::Utc> = "1968-02-29T01:02:03.004Z".parse().unwrap();
    check_calendar(&moment, &moment.date_naive(), &moment.time());
}

#[cfg(feature = "jiff")]
#[test]
fn jiff_0_2_types_convert() {
    let moment: jiff02::Zoned = "1968-02-29T01:02:03.004[UTC]".parse().unwrap();
    check_calendar(&moment.timestamp(), &moment.date(), &moment.time());
}

#[cfg(feature = "jiff-1")]
#[test]
fn jiff_types_convert() {
    let moment: jiff::ZonedDateTime = "1968-02-29T01:02:03.004[UTC]".parse().unwrap();
    check_calendar(&moment.timestamp(), &moment.date(), &moment.time());
}

#[cfg(feature = "time")]
#[test]
fn time_types_convert() {
    let date = time::Date::from_ordinal_date(1968, 60).unwrap();
    let moment = date.with_hms_milli(1, 2, 3, 4).unwrap().assume_utc();
    check_calendar(&moment, &date, &moment.time());
}

#[cfg(all(feature = "bigdecimal", feature = "num-bigint"))]
#[test]
fn large_numbers_convert() {
    for literal in ["0", "128", "-123456789012345678901234567890123456789012"] {
        check(
            &literal.parse::<num_bigint::BigInt>().unwrap(),
            "varint",
            literal,
        );
    }
    for literal in ["0.00", "-12.50", "1.5E+300"] {
        check(
            &literal.parse::<bigdecimal::BigDecimal>().unwrap(),
            "decimal",
            literal,
        );
    }
}
