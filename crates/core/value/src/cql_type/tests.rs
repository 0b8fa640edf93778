//! Tests for composite types: names, validation and order.

use super::*;
use crate::composite::encode_parts;
use crate::strategies;
use bytes::Bytes;
use proptest::prelude::*;

/// The parts of a value that is made of ints.
fn ints(numbers: &[Option<i32>]) -> Vec<Option<Bytes>> {
    let wire = |number: i32| Bytes::copy_from_slice(&number.to_be_bytes());
    numbers.iter().map(|number| number.map(wire)).collect()
}

fn address() -> CqlType {
    let fields = [("street", Scalar::Text), ("number", Scalar::Int)];
    CqlType::UserType(Arc::new(UserType {
        keyspace: "ks".to_owned(),
        name: "address".to_owned(),
        fields: fields
            .map(|(name, scalar)| (name.to_owned(), scalar.into()))
            .into(),
    }))
}

/// As Apache Cassandra 5.0.9 writes them.
/// **VT1**.
#[test]
fn type_names_show_frozen() {
    let list = CqlType::list(Scalar::Int);
    for (cql_type, name) in [
        (list.clone(), "list<int>"),
        (list.clone().frozen(), "frozen<list<int>>"),
        (
            CqlType::map(Scalar::Int, list.clone()),
            "map<int, frozen<list<int>>>",
        ),
        (
            CqlType::set(CqlType::tuple([Scalar::Int.into(), list.clone()])),
            "set<frozen<tuple<int, frozen<list<int>>>>>",
        ),
        (CqlType::vector(Scalar::Float, 3), "vector<float, 3>"),
        (CqlType::vector(list, 2), "vector<frozen<list<int>>, 2>"),
    ] {
        assert_eq!(cql_type.to_string(), name);
        assert_eq!(CqlType::from_name(name), Some(cql_type));
    }
    assert_eq!(address().to_string(), "address");
    assert_eq!(
        CqlType::list(address()).to_string(),
        "list<frozen<address>>"
    );
}

#[test]
fn malformed_type_names_are_rejected() {
    let deep = |depth: usize| format!("{}int{}", "list<".repeat(depth), ">".repeat(depth));
    assert!(CqlType::from_name(&deep(DEPTH_MAX)).is_some());
    assert!(CqlType::from_name(&deep(100_000)).is_none());
    for name in [
        "vector<float, 0>",
        "",
        "list<>",
        "list<int",
        "map<int>",
        "vector<int, -1>",
        "address",
        "int>",
    ] {
        assert_eq!(CqlType::from_name(name), None, "{name}");
    }
}

#[test]
fn parts_are_compared_one_by_one_null_first() {
    let pair = CqlType::tuple([Scalar::Int.into(), Scalar::Int.into()]);
    let sorted: [&[Option<i32>]; 5] = [
        &[],
        &[None, Some(1)],
        &[Some(-1)],
        &[Some(-1), Some(0)],
        &[Some(2), Some(-5)],
    ];
    let sorted = sorted.map(|numbers| encode_parts(&pair, &ints(numbers)));
    let lists: [&[Option<i32>]; 4] = [&[], &[Some(1)], &[Some(1), Some(1)], &[Some(2)]];
    let lists = lists.map(|numbers| encode_parts(&CqlType::list(Scalar::Int), &ints(numbers)));
    let is_sorted = |cql_type: &CqlType, wires: &[Bytes]| {
        wires.is_sorted_by(|a, b| cql_type.compare(a, b).is_lt())
    };
    assert!(is_sorted(&pair, &sorted));
    assert!(is_sorted(&CqlType::list(Scalar::Int), &lists));
    // Missing trailing components are null.
    let short = encode_parts(&pair, &ints(&[Some(1)]));
    let long = encode_parts(&pair, &ints(&[Some(1), None]));
    assert_eq!(pair.compare(&short, &long), Ordering::Equal);
}

proptest! {
    #[test]
    fn generated_values_are_valid_and_ordered(
        (cql_type, wires) in strategies::any_tree().prop_flat_map(|cql_type| {
            let wires = proptest::collection::vec(strategies::of_tree(&cql_type), 3);
            (Just(cql_type), wires)
        }),
    ) {
        for wire in &wires {
            prop_assert_eq!(cql_type.validate(wire), Ok(()));
        }
        let mut sorted = wires.clone();
        sorted.sort_by(|a, b| cql_type.compare(a, b));
        prop_assert_ne!(cql_type.compare(&sorted[0], &sorted[2]), Ordering::Greater);
        prop_assert_eq!(
            cql_type.compare(&wires[0], &wires[1]),
            cql_type.compare(&wires[1], &wires[0]).reverse()
        );
    }

    #[test]
    fn names_are_read_as_they_are_written(cql_type in strategies::any_tree()) {
        prop_assert_eq!(CqlType::from_name(&cql_type.to_string()), Some(cql_type));
    }

    #[test]
    fn any_bytes_are_a_value_or_refused(
        cql_type in strategies::any_tree(),
        wire in strategies::bytes(),
    ) {
        let _ = cql_type.validate(&wire);
        prop_assert_eq!(cql_type.compare(&wire, &wire), Ordering::Equal);
    }
}
