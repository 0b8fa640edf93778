//! The cases of all functions and operators. The expected results are written down or computed here, and never come
//! from the product.

use super::notation::{Case, Place};
use quorate_cql::ast::{ArithmeticOperator, CellMetadata, Operator};
use quorate_query::function_names;

/// Lists the variants of an enum, and fails to compile if one is missing.
macro_rules! variants {
    ($kind:ident: $($variant:ident),+) => {{
        let variants = [$($kind::$variant),+];
        let [$($kind::$variant)|+, ..] = variants;
        variants
    }};
}

const INTEGERS: [(&str, u32); 4] = [
    ("tinyint", 8),
    ("smallint", 16),
    ("int", 32),
    ("bigint", 64),
];

const CALLS: &[&str] = &[
    "token(`text 'a'`) => bigint -8839064797231613815",
    "uuid() => uuid any",
    "now() => timeuuid any",
    "current_timeuuid() => timeuuid any",
    "current_timestamp() => timestamp any",
    "current_date() => date any",
    "current_time() => time any",
    "min_timeuuid(`timestamp -12219292800000`) => timeuuid 00000000-0000-1000-8080-808080808080",
    "min_timeuuid(`timestamp 9223372036854775807`) => timeuuid error",
    "max_timeuuid(`timestamp -12219292800000`) => timeuuid 0000270f-0000-1000-7f7f-7f7f7f7f7f7f",
    "max_timeuuid(`timestamp -9223372036854775808`) => timeuuid error",
    "to_date(`timestamp -1`) => date '1969-12-31'",
    "to_date(`timestamp 9223372036854775807`) => date error",
    "to_timestamp(`date 4294967295`) => timestamp 185542587100800000",
    "to_timestamp(`timeuuid ffffffff-ffff-1fff-8080-808080808080`) => timestamp 103072857660684",
    "to_unix_timestamp(`date 0`) => bigint -185542587187200000",
    "to_unix_timestamp(`timestamp 9223372036854775807`) => bigint 9223372036854775807",
    "floor(`timestamp 9223372036854775807`, 1s) => timestamp 9223372036854775000",
    "floor(`time '23:59:59.999999999'`, 1h) => time '23:00:00'",
    "abs(`double -1.7976931348623157e308`) => double 1.7976931348623157e308",
    "abs(`varint -9223372036854775808`) => varint 9223372036854775808",
    "exp(`double -1.7976931348623157e308`) => double 0",
    "exp(`double 710`) ~> double Infinity",
    "exp(`float 89`) ~> float Infinity",
    "exp(`int 21`) => int 1318815734",
    "exp(`int 22`) ~> int 2147483647",
    "log(`bigint 9223372036854775807`) => bigint 43",
    "log(`double 0`) ~> double -Infinity",
    "log(`double -1`) ~> double NaN",
    "log10(`int 2147483647`) => int 9",
    "log10(`double 0`) ~> double -Infinity",
    "log10(`int 0`) ~> int -2147483648",
    "round(`bigint 9223372036854775807`) => bigint 9223372036854775807",
    "round(`decimal 9223372036854775807.5`) => decimal 9223372036854775808",
    "round(`double 1e300`) ~> double 9223372036854775807",
    "map_keys(`map<int,int> {-2147483648: 2147483647}`) => set<int> {-2147483648}",
    "map_values(`map<int,int> {-2147483648: 2147483647}`) => list<int> [2147483647]",
    "collection_count(`list<int> [0, 0]`) => int 2",
    "collection_min(`list<int> [2147483647, -2147483648]`) => int -2147483648",
    "collection_max(`list<int> [2147483647, -2147483648]`) => int 2147483647",
    "collection_sum(`list<int> [2147483647, -2147483648]`) => int -1",
    "collection_sum(`list<int> [2147483647, 1]`) ~> int -2147483648",
    "collection_sum(`list<float> [3e38, 3e38]`) ~> float Infinity",
    "collection_avg(`list<int> [2147483647, 2147483647]`) => int 2147483647",
    "similarity_cosine(`vector<float,2> [1, 0]`, `vector<float,2> [-1, 0]`) => float 0",
    "similarity_cosine(`vector<float,2> [0, 0]`, `vector<float,2> [1, 0]`) => float error",
    "similarity_euclidean(`vector<float,2> [3e38, 0]`, `vector<float,2> [3e38, 0]`) => float 1",
    "similarity_dot_product(`vector<float,2> [3e38, 0]`, `vector<float,2> [3e38, 0]`) ~> float Infinity",
    "mask_null(`int 2147483647`) => int null",
    "mask_default(`int -2147483648`) => int 0",
    "mask_replace(`int 2147483647`, -2147483648) => int -2147483648",
    "mask_inner(`text 'abc'`, 2147483647, 2147483647) => text 'abc'",
    "mask_outer(`text 'abc'`, 2147483647, 2147483647) => text '***'",
    "mask_hash(`text ''`, 'SHA-1') => blob 0xda39a3ee5e6b4b0d3255bfef95601890afd80709",
    "to_json(`bigint -9223372036854775808`) => text '-9223372036854775808'",
    "from_json(`text '9223372036854775807'`) => bigint 9223372036854775807",
    "from_json(`text '9223372036854775808'`) => bigint error",
    "CAST(`double 1e300` AS float) ~> float Infinity",
    "CAST(`double 1e300` AS bigint) ~> bigint 9223372036854775807",
    "CAST(`double NaN` AS int) ~> int 0",
    "CAST(`varint 9223372036854775808` AS bigint) ~> bigint -9223372036854775808",
    "CAST(`decimal 2147483648.5` AS int) ~> int -2147483648",
    "CAST(`bigint -9223372036854775808` AS text) => text '-9223372036854775808'",
    "counter_as_blob(blob_as_counter(`blob 0x8000000000000000`)) => blob 0x8000000000000000",
    "blob_as_counter(`blob 0x00`) => bigint error",
    "blob_as_int(`blob 0x0000000000`) => int error",
    "blob_as_text(`blob 0xff`) => text error",
];

/// An extreme value of each type, and its encoding.
const ENCODINGS: &[(&str, &str, &str)] = &[
    ("ascii", "'~'", "7e"),
    ("bigint", "-9223372036854775808", "8000000000000000"),
    ("boolean", "true", "01"),
    ("date", "4294967295", "ffffffff"),
    ("decimal", "1e-2147483647", "7fffffff01"),
    ("double", "1.7976931348623157e308", "7fefffffffffffff"),
    ("duration", "2147483647mo", "f0fffffffe0000"),
    ("float", "3.4028235e38", "7f7fffff"),
    ("inet", "'255.255.255.255'", "ffffffff"),
    ("int", "-2147483648", "80000000"),
    ("smallint", "-32768", "8000"),
    ("text", "'\u{10ffff}'", "f48fbfbf"),
    ("time", "'23:59:59.999999999'", "00004e94914effff"),
    ("timestamp", "9223372036854775807", "7fffffffffffffff"),
    (
        "timeuuid",
        "ffffffff-ffff-1fff-bfff-ffffffffffff",
        "ffffffffffff1fffbfffffffffffffff",
    ),
    ("tinyint", "-128", "80"),
    (
        "uuid",
        "ffffffff-ffff-4fff-bfff-ffffffffffff",
        "ffffffffffff4fffbfffffffffffffff",
    ),
    ("varint", "9223372036854775808", "008000000000000000"),
];

const AGGREGATES: &[&str] = &[
    "count(`int 0`) => bigint 2",
    "min(`bigint -9223372036854775808`) => bigint -9223372036854775808",
    "max(`bigint 9223372036854775807`) => bigint 9223372036854775807",
    "sum(`int 2147483647`) ~> int -2",
    "avg(`bigint 9223372036854775807`) => bigint 9223372036854775807",
];

const SELECTORS: &[(&str, &str)] = &[
    ("select_overflow", "`int 2147483647` + 1 ~> int -2147483648"),
    (
        "element",
        "`map<int,int> {2147483647: 1}`[2147483647] => int 1",
    ),
    (
        "slice",
        "`set<int> {-2147483648, 1}`[..-2147483648] => set<int> {-2147483648}",
    ),
];

const ASSIGNMENTS: &[&str] = &[
    "`set<int> {0}` += {2147483647} => set<int> {0, 2147483647}",
    "`set<int> {0, -2147483648}` -= {-2147483648} => set<int> {0}",
    "`list<int> [0]`[0] = 2147483647 => list<int> [2147483647]",
    "`list<int> [0]`[2147483647] = 1 => list<int> error",
];

pub(super) fn all() -> Vec<Case> {
    let mut calls: Vec<String> = CALLS.iter().map(|line| (*line).to_owned()).collect();
    // The older names have no underscores.
    for name in function_names() {
        let older = CALLS.iter().filter_map(|line| {
            let (newer, rest) = line.split_once('(')?;
            (newer != name && newer.replace('_', "") == name).then(|| format!("{name}({rest}"))
        });
        calls.extend(older.take(1));
    }
    for (name, value, hex) in ENCODINGS {
        calls.push(format!("{name}_as_blob(`{name} {value}`) => blob 0x{hex}"));
        calls.push(format!("blob_as_{name}(`blob 0x{hex}`) => {name} {value}"));
    }
    let mut cases = Vec::new();
    for (name, bits) in INTEGERS {
        let (min, max) = limits(bits);
        let of = |exact| integer_result(name, bits, exact);
        calls.push(format!("abs(`{name} {min}`) {}", of(-min)));
        for (source, source_bits) in INTEGERS.into_iter().filter(|(source, _)| *source != name) {
            let (value, _) = limits(source_bits);
            calls.push(format!("CAST(`{source} {value}` AS {name}) {}", of(value)));
        }
        for value in [min, max] {
            let line = format!("-`{name} {value}` {}", of(-value));
            cases.push(Case::named("negate", Place::Value, &line));
        }
        for line in [
            format!("`{name} {max}` += 1 {}", of(max + 1)),
            format!("`{name} {min}` -= 1 {}", of(min - 1)),
            format!("`{name} -1` -= {min} {}", of(max)),
        ] {
            cases.push(Case::named("assign_number", Place::NumberAssignment, &line));
        }
    }
    cases.extend(calls.iter().map(|line| Case::call(Place::Value, line)));
    cases.extend(
        AGGREGATES
            .iter()
            .map(|line| Case::call(Place::Aggregate, line)),
    );
    cases.extend(
        SELECTORS
            .iter()
            .map(|(name, line)| Case::named(name, Place::Selector, line)),
    );
    cases.extend(
        ASSIGNMENTS
            .iter()
            .map(|line| Case::named("assign", Place::Assignment, line)),
    );
    cases.extend(variants!(CellMetadata: WriteTime, MaxWriteTime, Ttl).map(cell_metadata));
    for operator in variants!(ArithmeticOperator: Add, Subtract, Multiply, Divide, Remainder) {
        let name = format!("{operator:?}").to_lowercase();
        let lines = [integer_arithmetic(operator), other_arithmetic(operator)].concat();
        cases.extend(
            lines
                .iter()
                .map(|line| Case::named(&name, Place::Value, line)),
        );
    }
    let comparisons = variants!(Operator: Equal, NotEqual, Less, LessOrEqual, Greater, GreaterOrEqual, Like, Contains,
        ContainsKey, NotContains, NotContainsKey);
    cases.extend(comparisons.map(comparison));
    cases
}

fn limits(bits: u32) -> (i128, i128) {
    (-1 << (bits - 1), (1 << (bits - 1)) - 1)
}

fn integer_result(name: &str, bits: u32, exact: i128) -> String {
    let wrapped = (exact << (128 - bits)) >> (128 - bits);
    let arrow = if wrapped == exact { "=>" } else { "~>" };
    format!("{arrow} {name} {wrapped}")
}

fn integer_arithmetic(operator: ArithmeticOperator) -> Vec<String> {
    let mut lines = Vec::new();
    for (name, bits) in INTEGERS {
        let (min, max) = limits(bits);
        for (a, b) in [(max, max), (min, -1), (0, min), (max, 0)] {
            let exact = match operator {
                ArithmeticOperator::Add => Some(a + b),
                ArithmeticOperator::Subtract => Some(a - b),
                ArithmeticOperator::Multiply => Some(a * b),
                ArithmeticOperator::Divide => a.checked_div(b),
                ArithmeticOperator::Remainder => a.checked_rem(b),
            };
            let result = exact.map_or_else(
                || format!("=> {name} error"),
                |exact| integer_result(name, bits, exact),
            );
            lines.push(format!(
                "`{name} {a}` {} `{name} {b}` {result}",
                operator.as_str()
            ));
        }
    }
    lines
}

fn other_arithmetic(operator: ArithmeticOperator) -> Vec<String> {
    let lines: &[&str] = match operator {
        ArithmeticOperator::Add => &[
            "`float 3e38` + `float 3e38` ~> float Infinity",
            "`double 1e308` + `double 1e308` ~> double Infinity",
            "`int 2147483647` + `bigint 1` => bigint 2147483648",
            "`varint 9223372036854775807` + `varint 1` => varint 9223372036854775808",
            "`decimal 9223372036854775807` + `decimal 0.1` => decimal 9223372036854775807.1",
            "`text ''` + `text 'a'` => text 'a'",
            "`timestamp 9223372036854775806` + `duration 1ms` => timestamp 9223372036854775807",
            "`timestamp 9223372036854775807` + `duration 1ms` => timestamp error",
            "`date 4294967295` + `duration 1d` => date error",
        ],
        ArithmeticOperator::Subtract => &[
            "`float -3e38` - `float 3e38` ~> float -Infinity",
            "`double 1e308` - `double 1e308` => double 0",
            "`varint -9223372036854775808` - `varint 1` => varint -9223372036854775809",
            "`decimal 0.1` - `decimal 9223372036854775807` => decimal -9223372036854775806.9",
            "`timestamp -9223372036854775808` - `duration 1ms` => timestamp error",
            "`date 0` - `duration 1d` => date error",
        ],
        ArithmeticOperator::Multiply => &[
            "`float 3e38` * `float 2` ~> float Infinity",
            "`double 1e308` * `double -2` ~> double -Infinity",
            "`varint 9223372036854775808` * `varint 2` => varint 18446744073709551616",
            "`decimal 1e-2147483647` * `decimal 0.1` => decimal error",
        ],
        ArithmeticOperator::Divide => &[
            "`float 1` / `float 0` ~> float Infinity",
            "`double 0` / `double 0` ~> double NaN",
            "`varint -9223372036854775808` / `varint -1` => varint 9223372036854775808",
            "`decimal 1` / `decimal 0` => decimal error",
        ],
        ArithmeticOperator::Remainder => &[
            "`float 3e38` % `float 3e38` => float 0",
            "`double 1` % `double 0` ~> double NaN",
            "`varint 1` % `varint 0` => varint error",
            "`decimal 9223372036854775807.5` % `decimal 1` => decimal 0.5",
        ],
    };
    lines.iter().map(|line| (*line).to_owned()).collect()
}

fn cell_metadata(kind: CellMetadata) -> Case {
    let result = match kind {
        CellMetadata::WriteTime | CellMetadata::MaxWriteTime => "bigint any",
        CellMetadata::Ttl => "int null",
    };
    Case::call(
        Place::Selector,
        &format!("{}(`int 0`) => {result}", kind.as_str()),
    )
}

fn comparison(operator: Operator) -> Case {
    const MIN: &str = "bigint -9223372036854775808";
    const MAX: &str = "bigint 9223372036854775807";
    const MAP: &str = "map<int,int> {2147483647: -2147483648}";
    let (place, left, right) = match operator {
        Operator::Equal | Operator::LessOrEqual => (Place::Test, MAX, "9223372036854775807"),
        Operator::NotEqual => (Place::Test, MAX, "9223372036854775806"),
        Operator::Less => (Place::Test, MIN, "9223372036854775807"),
        Operator::Greater => (Place::Test, MAX, "-9223372036854775808"),
        Operator::GreaterOrEqual => (Place::Test, MIN, "-9223372036854775808"),
        Operator::Like => (Place::Filter, "text 'a\u{10ffff}'", "'a%'"),
        Operator::Contains | Operator::NotContainsKey => (Place::Filter, MAP, "-2147483648"),
        Operator::ContainsKey | Operator::NotContains => (Place::Filter, MAP, "2147483647"),
    };
    let line = format!("`{left}` {} {right}", operator.as_str());
    Case::named(&format!("{operator:?}").to_lowercase(), place, &line)
}

#[test]
fn every_function_has_a_case() {
    let cases = all();
    let mut missing = function_names();
    missing.retain(|name| cases.iter().all(|case| case.name != *name));
    assert!(missing.is_empty(), "these have no case: {missing:?}");
}
