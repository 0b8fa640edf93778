//! Rust code as users of earlier releases of the driver wrote it.
//!
//! `scripts/driver-api.sh` compares the whole API with the latest release.

use quorate_client::{
    CqlType, FailureReason, FromRow, FromValue, Params, Scalar, ToValue, UserType, Value,
};

#[test]
fn scalar_constants_work_as_values_and_patterns() {
    let describe = |cql_type: CqlType| match cql_type {
        CqlType::Int | CqlType::Bigint => "integer",
        CqlType::Text => "text",
        _ => "other",
    };
    assert_eq!(describe(Scalar::Bigint.into()), "integer");
    assert_eq!(describe(CqlType::Text), "text");
    assert_eq!(describe(CqlType::list(Scalar::Int)), "other");

    let borrowed = &CqlType::from(Scalar::Uuid);
    assert!(matches!(*borrowed, CqlType::Uuid));
    assert_eq!(CqlType::EVERY, Scalar::EVERY.map(CqlType::from));
}

#[test]
fn cql_type_methods_return_what_the_first_release_returned() {
    for cql_type in CqlType::EVERY {
        assert_eq!(
            CqlType::from_name(&cql_type.name()).as_ref(),
            Some(&cql_type)
        );
        assert_eq!(
            CqlType::from_code(cql_type.code()).as_ref(),
            Some(&cql_type)
        );
        assert_eq!(cql_type.is_orderable(), cql_type != CqlType::Duration);
    }
    assert_eq!(
        (CqlType::Int.name(), CqlType::Int.code()),
        ("int".into(), 0x09)
    );
    assert!(CqlType::Int.is_numeric() && !CqlType::Text.is_numeric());

    let list = CqlType::Text.list_of().unwrap();
    assert_eq!(
        (list.name(), list.code()),
        ("frozen<list<text>>".into(), 0x20)
    );
    assert!(!list.is_orderable());
    assert_eq!(list.list_of(), None);
    assert_eq!(CqlType::from_code(0x20), None);
    assert_eq!(CqlType::from_system_name("list<text>"), Some(list));
    let map = CqlType::from_system_name("frozen<map<text, blob>>").unwrap();
    assert_eq!(
        (map.name(), map.code()),
        ("frozen<map<text, blob>>".into(), 0x21)
    );
}

#[test]
fn failure_reason_from_code_is_const() {
    const TIMEOUT: FailureReason = FailureReason::from_code(2);
    assert_eq!(TIMEOUT, FailureReason::Timeout);
    for reason in FailureReason::EVERY {
        assert_eq!(FailureReason::from_code(reason as u16), reason);
    }
    assert_eq!(FailureReason::from_code(99), FailureReason::Unknown);
}

/// A generic parameter would break one of these calls: `impl Borrow<CqlType>` rejects the
/// `&Arc<CqlType>`, and a trait that accepts it makes the target of `into` ambiguous.
#[test]
fn to_wire_and_to_text_keep_deref_coercion_and_inference() {
    let value = Value::from(7);
    let CqlType::List(element) = &CqlType::list(Scalar::Int) else {
        panic!("expected a list");
    };
    let wire = Ok(Some(vec![0, 0, 0, 7].into()));
    assert_eq!(value.to_wire(element), wire);
    assert_eq!(value.to_wire(&Scalar::Int.into()), wire);
    assert_eq!(value.to_text(element).as_deref(), Some("7"));
    assert_eq!(value.to_text(&Scalar::Int.into()).as_deref(), Some("7"));
}

/// The API check cannot see the attributes that a derive macro accepts, or the traits that it implements.
#[test]
fn derive_macros_accept_the_attributes_of_release_0_5_0() {
    #[derive(Debug, PartialEq, UserType, FromRow, Params)]
    struct User {
        #[quorate(rename = "login")]
        name: String,
        #[quorate(skip)]
        visits: u8,
    }
    fn has_released_traits<T: FromRow + Params + FromValue + ToValue>(value: T) -> T {
        value
    }
    let user = has_released_traits(User {
        name: "ada".to_owned(),
        visits: 1,
    });
    assert_eq!((user.name.as_str(), user.visits), ("ada", 1));
}
