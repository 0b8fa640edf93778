//! The operations of a history, on five partitions that each hold one number.
//!
//! `porcupine/main.go` has the sequential specification of the same operations.

use quorate_tests::Random;
use serde_json::{Value, json};

pub(super) const KEYS: u64 = 5;

/// A condition that the value of `key` is at least `minimum`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Condition {
    pub(super) key: u64,
    pub(super) minimum: i64,
}

/// A write that adds `value` to the value of `key`, or replaces that value.
#[derive(Debug, Clone, Copy)]
pub(super) struct Write {
    pub(super) key: u64,
    pub(super) value: i64,
    pub(super) adds: bool,
}

/// An operation returns the values of `reads`, and then makes its writes if its condition holds.
#[derive(Debug, Clone, Default)]
pub(super) struct Operation {
    pub(super) reads: Vec<u64>,
    /// The key of the condition is among `reads`.
    pub(super) condition: Option<Condition>,
    pub(super) writes: Vec<Write>,
}

/// Returns the table of a key. There are two, so that transactions also cross tables.
fn table(key: u64) -> String {
    format!("shop.numbers{}", key % 2)
}

/// Returns a SELECT of one key, which is a statement by itself or part of a transaction.
pub(super) fn select(key: u64) -> String {
    format!("SELECT v FROM {} WHERE k = {key}", table(key))
}

impl Write {
    pub(super) const fn set(key: u64, value: i64) -> Self {
        Self {
            key,
            value,
            adds: false,
        }
    }

    const fn add(key: u64, value: i64) -> Self {
        Self {
            key,
            value,
            adds: true,
        }
    }

    pub(super) fn cql(self) -> String {
        let Self { key, value, adds } = self;
        let operator = if adds { "+=" } else { "=" };
        format!(
            "UPDATE {} SET v {operator} {value} WHERE k = {key}",
            table(key)
        )
    }
}

impl Operation {
    /// Draws an operation. The amounts come from a large range, so that a read identifies the writes before it.
    pub(super) fn random(random: &mut Random) -> Self {
        let mut keys: Vec<u64> = (0..KEYS).collect();
        keys.sort_by_cached_key(|_| random.number());
        keys.truncate(2 + random.below(KEYS - 1) as usize);
        let [first, second, ..] = *keys else {
            unreachable!("at least two keys were drawn");
        };
        let amount = 1 + random.below(1_000_000) as i64;
        let condition = Some(Condition {
            key: first,
            minimum: amount,
        });
        let (reads, condition, writes) = match random.below(10) {
            // A transfer from the first key to all others.
            0..=3 => {
                let debit = -amount * (keys.len() as i64 - 1);
                let change =
                    |&key: &u64| Write::add(key, if key == first { debit } else { amount });
                let writes: Vec<_> = keys.iter().map(change).collect();
                (keys, condition, writes)
            }
            // A write that depends on a key that it only reads. Without locks for reads, it causes write skew.
            4 | 5 => (
                vec![first, second],
                condition,
                vec![Write::add(second, -amount)],
            ),
            6 | 7 => (keys, None, Vec::new()),
            8 => (vec![first], None, Vec::new()),
            _ => (Vec::new(), None, vec![Write::set(first, 4 * amount)]),
        };
        Self {
            reads,
            condition,
            writes,
        }
    }

    /// Returns whether the operation is a single read or write, which is sent without `BEGIN TRANSACTION`.
    pub(super) const fn is_plain(&self) -> bool {
        self.reads.len() + self.writes.len() == 1
    }

    /// Returns the operation as one statement, whose only row has the values of `reads`.
    pub(super) fn cql(&self) -> String {
        match (self.reads.as_slice(), self.writes.as_slice()) {
            ([key], []) => return select(*key),
            ([], [write]) => return write.cql(),
            _ => {}
        }
        let mut parts = vec!["BEGIN TRANSACTION".to_owned()];
        let reads = self.reads.iter();
        parts.extend(reads.map(|&key| format!("LET r{key} = ({});", select(key))));
        let columns: Vec<_> = self.reads.iter().map(|key| format!("r{key}.v")).collect();
        parts.push(format!("SELECT {};", columns.join(", ")));
        if let Some(Condition { key, minimum }) = self.condition {
            parts.push(format!("IF r{key}.v >= {minimum} THEN"));
        }
        parts.extend(self.writes.iter().map(|write| write.cql() + ";"));
        if self.condition.is_some() {
            parts.push("END IF".to_owned());
        }
        parts.push("COMMIT TRANSACTION".to_owned());
        parts.join(" ")
    }

    /// Returns the operation in the checker's format.
    pub(super) fn to_json(&self) -> Value {
        let condition = self
            .condition
            .map(|Condition { key, minimum }| json!({"key": key, "minimum": minimum}));
        let writes = self
            .writes
            .iter()
            .map(|Write { key, value, adds }| json!({"key": key, "value": value, "adds": adds}));
        json!({"reads": self.reads, "condition": condition, "writes": writes.collect::<Vec<_>>()})
    }
}
