//! Checks that a statement with a template gives the same bytes, warnings and errors as without it.

use crate::support::TestDb;
use bytes::Bytes;
use proptest::prelude::*;
use quorate_query::{
    BatchKind, BoundValue, Context, Found, ModifyPlan, Prepared, TimestampLimits, batch,
};
use quorate_types::WriteTimestamp;
use quorate_value::{CqlType, Scalar};

const TABLES: [&str; 3] = [
    "CREATE TABLE a (k text PRIMARY KEY, v int, t text, m map<text, int>, s set<varint>, f frozen<set<int>>)",
    "CREATE TABLE b (k int, j text, c text, d varint, v int, t text, x int static, PRIMARY KEY ((k, j), c, d)) \
     WITH CLUSTERING ORDER BY (c DESC, d ASC) AND default_time_to_live = 60 AND gc_grace_seconds = 0",
    "CREATE TABLE c (k int, c int, v int, PRIMARY KEY (k, c))",
];
const STATEMENTS: [&str; 9] = [
    "INSERT INTO c (k, c, v) VALUES (?, ?, ?)",
    "UPDATE c USING TIMESTAMP ? SET v = ? WHERE k = 1 AND c = ?",
    "INSERT INTO a (t, k, v, m, s, f) VALUES (?, ?, ?, ?, ?, ?)",
    "INSERT INTO a (k, v, t, m, s) VALUES (?, null, 'x', {'b': 1, 'a': 2}, {}) USING TTL ? AND TIMESTAMP ?",
    "UPDATE a SET m = m + ?, s = s + ? WHERE k = ?",
    "UPDATE a USING TTL 5 SET m = ?, v = ? WHERE k = ?",
    "INSERT INTO b (k, j, c, d) VALUES (?, ?, ?, ?)",
    "UPDATE b USING TTL ? SET t = ?, v = ? WHERE k = 0 AND j = ? AND d = ? AND c = ?",
    "UPDATE a SET v = ? WHERE k = 'a'",
];

/// Returns mostly valid values from a small set, so that rows collide.
fn wire(cql_type: &CqlType, draw: &mut dyn FnMut(usize) -> usize) -> Vec<u8> {
    match cql_type.scalar() {
        Some(Scalar::Int) => [0, 1, 1, 2, 2, -1, i32::MAX][draw(7)]
            .to_be_bytes()
            .to_vec(),
        Some(Scalar::Bigint) => [5, 5, 6, -1, i64::MIN, i64::MIN + 1, i64::MAX - 1, i64::MAX]
            [draw(8)]
        .to_be_bytes()
        .to_vec(),
        Some(Scalar::Varint) => [&[1][..], &[1], &[2], &[255], &[1, 0], &[0, 1]][draw(6)].to_vec(),
        Some(_) => ["a", "a", "\0", "é"][draw(4)]
            .repeat([1, 1, 1, 1, 1, 0, 127, 128, 65_535][draw(9)])
            .into_bytes(),
        None => {
            let count = draw(4);
            let mut whole = (count as u32).to_be_bytes().to_vec();
            for index in 0..count * (1 + usize::from(matches!(cql_type, CqlType::Map(..)))) {
                let part = wire(cql_type.part_type(index).unwrap(), draw);
                whole.extend((part.len() as u32).to_be_bytes());
                whole.extend(part);
            }
            whole
        }
    }
}

fn values(prepared: &Prepared, draw: &mut dyn FnMut(usize) -> usize) -> Vec<BoundValue> {
    let values = prepared.markers.iter().map(|marker| match draw(40) {
        0 | 1 => BoundValue::Null,
        2 | 3 => BoundValue::Unset,
        4 => BoundValue::Wire(Bytes::new()),
        5 => BoundValue::Wire(Bytes::from_static(&[0xFF; 3])),
        6 => BoundValue::Integer(1),
        7 => BoundValue::Text("1".to_owned()),
        _ => BoundValue::Wire(wire(&marker.cql_type, draw).into()),
    });
    values.collect()
}

fn limited<'c, 'a>(context: &'c mut Context<'a>) -> &'c mut Context<'a> {
    context.timestamps = TimestampLimits {
        usual_max: WriteTimestamp::new(i64::MAX - 2).unwrap(),
        max: WriteTimestamp::new(i64::MAX - 1).unwrap(),
    };
    context
}

#[test]
fn templates_give_the_same_result_as_general_binding() {
    let (db, found) = (TestDb::with(&TABLES), Found::default());
    let prepared = STATEMENTS.map(|text| db.prepare(text).unwrap());
    let fast = prepared.each_ref().map(|one| one.modification().unwrap());
    let general = fast.map(|plan| plan.without_template().unwrap());
    proptest!(ProptestConfig::with_cases(1_000), |(draws in proptest::collection::vec(any::<u16>(), 200))| {
        let mut draws = draws.iter().cycle();
        let draw = &mut |bound| usize::from(*draws.next().unwrap()) % bound;
        let (choices, mut rows) = ([2, STATEMENTS.len(), STATEMENTS.len()][draw(3)], Vec::new());
        for _ in 0..draw(8) {
            let index = draw(choices);
            let values = values(&prepared[index], draw);
            let bind = |plan: &ModifyPlan| db.in_context(&values, |context| plan.bind(limited(context), &found));
            let expected = bind(&general[index]);
            assert_eq!(bind(fast[index]), expected, "{}", STATEMENTS[index]);
            if expected.is_ok() || draw(10) == 0 {
                rows.push((index, values));
            }
        }
        let [actual, expected] = [fast, general.each_ref()].map(|plans| {
            let statements: Vec<_> = rows.iter().map(|(index, values)| (plans[*index], &values[..])).collect();
            db.in_context(&[], |context| batch(BatchKind::Logged, &statements, limited(context), &found))
        });
        assert_eq!(actual, expected);
    });
}

#[test]
fn a_batch_for_one_partition_allocates_nothing_for_each_row() {
    let db = TestDb::with(&TABLES);
    let prepared = db.prepare(STATEMENTS[0]).unwrap();
    let int = |number: i32| BoundValue::Wire(number.to_be_bytes().to_vec().into());
    let rows: Vec<_> = (0..500).map(|row| [int(1), int(row), int(row)]).collect();
    let statements: Vec<_> = rows
        .iter()
        .map(|row| (prepared.modification().unwrap(), &row[..]))
        .collect();
    let counted = allocation_counter::measure(|| {
        let writes = db.in_context(&[], |context| {
            batch(BatchKind::Unlogged, &statements, context, &Found::default())
        });
        assert_eq!(writes.unwrap().mutations[0].entries.len(), 500);
    });
    assert!(counted.count_total < 25, "{counted:?}");
}
