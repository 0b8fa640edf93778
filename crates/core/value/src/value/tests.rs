//! Decoded values encode to the same bytes.

use super::*;
use crate::strategies;
use proptest::prelude::*;

#[test]
fn wire_bytes_are_those_of_the_native_protocol() {
    for (value, wire) in [
        (Value::Varint(128.into()), &[0x00, 0x80][..]),
        (Value::Varint((-128).into()), &[0x80]),
        (Value::Varint((-129).into()), &[0xFF, 0x7F]),
        (Value::Varint(0.into()), &[0]),
        (Value::Date(1 << 31), &[0x80, 0, 0, 0]),
        (
            Value::Decimal {
                scale: 2,
                unscaled: 150.into(),
            },
            &[0, 0, 0, 2, 0, 150],
        ),
        (
            Value::Duration(Duration {
                months: 1,
                days: 2,
                nanos: 3,
            }),
            &[2, 4, 6],
        ),
    ] {
        assert_eq!(value.encode(), wire);
        assert_eq!(Value::decode(value.scalar(), wire), Ok(Some(value)));
    }
}

#[test]
fn the_empty_value_is_none_unless_it_is_text() {
    assert_eq!(Value::decode(Scalar::Int, &[]), Ok(None));
    assert_eq!(Value::decode(Scalar::Inet, &[]), Ok(None));
    assert_eq!(
        Value::decode(Scalar::Text, &[]),
        Ok(Some(Value::Text(String::new())))
    );
    assert_eq!(
        Value::decode(Scalar::Blob, &[]),
        Ok(Some(Value::Blob(Bytes::new())))
    );
}

proptest! {
    #[test]
    fn decoded_values_keep_their_type_and_round_trip(
        (cql_type, wire) in strategies::any_type()
            .prop_flat_map(|cql_type| (Just(cql_type), strategies::filled(cql_type))),
    ) {
        let value = Value::decode(cql_type, &wire).expect("it is valid").expect("it is filled");
        prop_assert_eq!(value.scalar(), cql_type);
        let encoded = value.encode();
        prop_assert_eq!(cql_type.compare(&encoded, &wire), std::cmp::Ordering::Equal);
        let decoded = Value::decode(cql_type, &encoded).expect("just encoded").expect("filled");
        prop_assert_eq!(decoded.encode(), encoded);
    }
}
