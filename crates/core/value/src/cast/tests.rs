//! Casts of every pair of types.

use super::*;
use crate::strategies;
use crate::strategies::{format_text, parse_text};
use proptest::prelude::*;

fn check(from: Scalar, text: &str, to: Scalar, result: &str) {
    let wire = parse_text(from, text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let shown = match cast(from, to, &wire) {
        Ok(wire) => format_text(to, &wire),
        Err(InvalidValue(message)) => message,
    };
    assert_eq!(shown, result, "{from} {text} as {to}");
}

#[test]
fn narrowing_wraps() {
    check(Scalar::Int, "300", Scalar::Tinyint, "44");
    check(Scalar::Bigint, "4294967297", Scalar::Int, "1");
    check(Scalar::Counter, "65537", Scalar::Smallint, "1");
    check(
        Scalar::Varint,
        "99999999999999999999",
        Scalar::Bigint,
        "7766279631452241919",
    );
    check(Scalar::Varint, "-300", Scalar::Tinyint, "-44");
    check(Scalar::Decimal, "300.99", Scalar::Tinyint, "44");
    check(
        Scalar::Decimal,
        "99999999999999999999.5",
        Scalar::Varint,
        "7766279631452241919",
    );
    check(Scalar::Decimal, "1e2147483647", Scalar::Bigint, "0");
    check(Scalar::Decimal, "1e-2147483647", Scalar::Bigint, "0");
}

#[test]
fn fractions_are_truncated_toward_zero() {
    for from in [Scalar::Float, Scalar::Double, Scalar::Decimal] {
        check(from, "-1.9", Scalar::Int, "-1");
        check(from, "1.9", Scalar::Bigint, "1");
        check(from, "-1.9", Scalar::Varint, "-1");
        check(from, "-1.9", Scalar::Tinyint, "-1");
    }
}

#[test]
fn float_to_integer_cast_saturates() {
    check(
        Scalar::Double,
        "1e300",
        Scalar::Bigint,
        "9223372036854775807",
    );
    check(Scalar::Double, "-1e300", Scalar::Int, "-2147483648");
    check(Scalar::Double, "1e300", Scalar::Tinyint, "-1");
    check(Scalar::Double, "300", Scalar::Tinyint, "44");
    // Saturated to 32 bits first, and only then truncated to 8 or 16.
    for from in [Scalar::Float, Scalar::Double] {
        check(from, "4294967296", Scalar::Tinyint, "-1");
        check(from, "4294967296", Scalar::Smallint, "-1");
    }
    check(Scalar::Float, "NaN", Scalar::Int, "0");
}

#[test]
fn numbers_become_floats_rounded() {
    check(
        Scalar::Varint,
        "9007199254740993",
        Scalar::Double,
        "9007199254740992",
    );
    check(Scalar::Decimal, "0.1", Scalar::Double, "0.1");
    check(Scalar::Decimal, "1e400", Scalar::Double, "Infinity");
    check(Scalar::Decimal, "1e-2147483647", Scalar::Float, "0");
    check(Scalar::Double, "0.1", Scalar::Float, "0.1");
}

#[test]
fn floats_become_decimals_by_their_shortest_digits() {
    check(Scalar::Float, "5.2", Scalar::Decimal, "5.2");
    check(Scalar::Double, "1", Scalar::Decimal, "1.0");
    check(Scalar::Int, "7", Scalar::Decimal, "7");
    check(
        Scalar::Varint,
        "99999999999999999999",
        Scalar::Decimal,
        "99999999999999999999",
    );
    check(
        Scalar::Double,
        "NaN",
        Scalar::Decimal,
        "NaN cannot be converted into a decimal",
    );
}

#[test]
fn cast_to_text_matches_unquoted_literal() {
    for (from, text, result) in [
        (
            Scalar::Timestamp,
            "2024-02-29 11:34:56.789+0000",
            "2024-02-29T11:34:56.789Z",
        ),
        (Scalar::Date, "2024-02-29", "2024-02-29"),
        (Scalar::Time, "08:12:54.5", "08:12:54.500000000"),
        (Scalar::Boolean, "TRUE", "true"),
        (Scalar::Inet, "10.0.0.1", "10.0.0.1"),
        (Scalar::Inet, "::1", "0:0:0:0:0:0:0:1"),
        (Scalar::Double, "1e10", "1.0E10"),
        (Scalar::Float, "1.5", "1.5"),
        (Scalar::Decimal, "1E+3", "1E+3"),
        (Scalar::Int, "-5", "-5"),
        (
            Scalar::Uuid,
            "123E4567-e89b-42d3-a456-426614174000",
            "123e4567-e89b-42d3-a456-426614174000",
        ),
    ] {
        check(from, text, Scalar::Text, result);
        check(from, text, Scalar::Ascii, result);
    }
    check(Scalar::Ascii, "a", Scalar::Text, "a");
    check(
        Scalar::Decimal,
        "1e2147483647",
        Scalar::Text,
        "1E+2147483647",
    );
}

#[test]
fn casts_between_timeuuid_timestamp_and_date() {
    let uuid = "2a92d750-d8dc-11e6-a2de-cf8ecd4cf053";
    check(
        Scalar::Timeuuid,
        uuid,
        Scalar::Timestamp,
        "2017-01-12 15:31:20.005000+0000",
    );
    check(Scalar::Timeuuid, uuid, Scalar::Date, "2017-01-12");
    check(Scalar::Timestamp, "-1", Scalar::Date, "1969-12-31");
    check(
        Scalar::Date,
        "2024-02-29",
        Scalar::Timestamp,
        "2024-02-29 00:00:00.000000+0000",
    );
    check(
        Scalar::Timestamp,
        "9223372036854775807",
        Scalar::Date,
        "the timestamp 9223372036854775807 is out of range for a date",
    );
}

#[test]
fn other_casts_are_refused() {
    check(Scalar::Text, "1", Scalar::Int, "text cannot be cast to int");
    check(
        Scalar::Int,
        "1",
        Scalar::Counter,
        "int cannot be cast to counter",
    );
    check(
        Scalar::Text,
        "a",
        Scalar::Ascii,
        "text cannot be cast to ascii",
    );
    check(
        Scalar::Duration,
        "1d",
        Scalar::Text,
        "duration cannot be cast to text",
    );
    check(
        Scalar::Blob,
        "0x00",
        Scalar::Text,
        "blob cannot be cast to text",
    );
    let casts: usize = Scalar::EVERY
        .into_iter()
        .map(|from| {
            Scalar::EVERY
                .into_iter()
                .filter(|to| can_cast(from, *to))
                .count()
        })
        .sum();
    // Identities; numbers to numbers; numbers to text; other types to text; casts from date and
    // time types.
    assert_eq!(casts, 20 + (9 * 8 - 8) + 9 * 2 + (1 + 7 * 2) + 6);
}

proptest! {
    #[test]
    fn casts_give_values_of_the_type(
        (from, wire) in strategies::any_type()
            .prop_flat_map(|cql_type| (Just(cql_type), strategies::wire(cql_type))),
        to in strategies::any_type(),
    ) {
        match cast(from, to, &wire) {
            Ok(result) if result.is_empty() => prop_assert!(wire.is_empty()),
            Ok(result) => {
                prop_assert!(can_cast(from, to));
                prop_assert_eq!(to.validate(&result), Ok(()));
                if from == to {
                    prop_assert_eq!(result, wire);
                }
            }
            Err(_) => {
                let exists = can_cast(from, to);
                // These casts fail for NaN and for decimals and timestamps that are out of range.
                let partial = matches!(
                    from,
                    Scalar::Float | Scalar::Double | Scalar::Decimal | Scalar::Timestamp
                );
                prop_assert!(!exists || partial);
            }
        }
    }

    #[test]
    fn garbage_is_refused_not_cast(
        from in strategies::any_type(),
        to in strategies::any_type(),
        wire in proptest::collection::vec(any::<u8>(), 0..17),
    ) {
        prop_assert!(cast(from, to, &wire).is_err() || from.validate(&wire).is_ok());
    }
}
