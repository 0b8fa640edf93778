//! Encodes an INSERT or UPDATE of one row straight from its bound values, without building cells first.
//!
//! A template covers statements whose terms are constants or markers. It *declines* anything unusual, including every
//! invalid value. The statement is then bound in the general way, which alone reports errors and warnings. Both ways
//! produce the same bytes.

use super::change::Change;
use super::{ModifyPlan, mutation_bytes};
use crate::budget::Budget;
use crate::expr::Expr;
use crate::restrict::{
    CLUSTERING_BYTES_MAX, Partitions, ROW_END, Restriction, StatementKind, check_key,
};
use crate::term::{Bound, BoundValue, Context, convert};
use bytes::Bytes;
use quorate_data::{
    CellRef, CellStateRef, ColumnId, Entry, EntryKind, Expiring, Liveness, Mutation, PartitionData,
    RowWriter, Tombstone,
};
use quorate_types::{RequestError, WriteTimestamp};
use quorate_value::ordered::{encode_component, may_lose_bytes};
use quorate_value::{CqlType, Meter, Scalar, iter_parts, partition_key};
use smallvec::SmallVec;
use std::borrow::Cow;

/// The limit on the values of all statements. Their memory is charged only after they have been encoded.
const BYTES_MAX: usize = 256 << 10;
/// The expected size of an encoded value, apart from its content.
const OVERHEAD_BYTES: usize = 8;

/// The sources of a row's key and cells, in encoding order.
#[derive(Debug, Clone)]
pub(super) struct Template {
    key: Vec<Source>,
    clustering: Vec<Source>,
    cells: Vec<(ColumnId, Source, Layout)>,
    timestamp: Option<Source>,
    ttl: Option<Source>,
    /// The expected size of the key and the row, without bound values.
    fixed_bytes: usize,
}

#[derive(Debug, Clone)]
enum Source {
    Constant(Option<Bytes>),
    Marker(usize),
}

/// The way in which a value becomes cells.
#[derive(Debug, Clone)]
enum Layout {
    Cell,
    /// One cell for each element of a set or map.
    Elements {
        cql_type: CqlType,
        replaces: bool,
    },
}

enum Value<'a> {
    Unset,
    Null,
    Bytes(Cow<'a, [u8]>),
}

impl Source {
    fn of(term: &Expr) -> Option<Self> {
        match term {
            Expr::Constant(value) => Some(Self::Constant(value.clone())),
            Expr::Marker(index) => Some(Self::Marker(*index)),
            _ => None,
        }
    }

    fn fixed_bytes(&self) -> usize {
        match self {
            Self::Constant(Some(value)) => OVERHEAD_BYTES + value.len(),
            Self::Constant(None) | Self::Marker(_) => OVERHEAD_BYTES,
        }
    }
}

impl Template {
    /// Compiles a plan whose assignments are sorted by column, if it is simple enough.
    pub(super) fn of(plan: &ModifyPlan) -> Option<Box<Self>> {
        let Partitions::Keys {
            components,
            token: None,
        } = &plan.clause.partitions
        else {
            return None;
        };
        let table = &plan.table;
        let is_simple = plan.kind != StatementKind::Delete
            && plan.writes_rows
            && plan.statics.is_empty()
            && plan.json.is_none()
            && plan.condition.is_none()
            && plan.regulars.is_sorted_by(|a, b| a.column < b.column)
            && plan.clause.clustering.len() == table.clustering().len()
            && table
                .clustering()
                .iter()
                .all(|column| is_simple_key(&column.cql_type))
            && !table.is_counter()
            && !table.has_constraints()
            && !table.is_compact;
        if !is_simple {
            return None;
        }
        let key = components.iter().map(|component| match component {
            Restriction::Eq(term) => Source::of(term),
            _ => None,
        });
        let clustering = plan
            .clause
            .clustering
            .iter()
            .map(|one| match &one.restriction {
                Restriction::Eq(terms) => Source::of(terms.first()?),
                _ => None,
            });
        let cells = plan.regulars.iter().map(|assigned| {
            let (term, layout) = layout_of(&assigned.change)?;
            Some((assigned.column, Source::of(term)?, layout))
        });
        let optional =
            |term: Option<&Expr>| term.map_or(Some(None), |term| Source::of(term).map(Some));
        let mut template = Self {
            key: key.collect::<Option<_>>()?,
            clustering: clustering.collect::<Option<_>>()?,
            cells: cells.collect::<Option<_>>()?,
            timestamp: optional(plan.timestamp.as_ref())?,
            ttl: optional(plan.ttl.as_ref())?,
            fixed_bytes: 2 * OVERHEAD_BYTES,
        };
        let values = template.cells.iter().map(|(_, source, _)| source);
        let sources = values.chain(&template.key).chain(&template.clustering);
        template.fixed_bytes += sources.map(Source::fixed_bytes).sum::<usize>();
        Some(Box::new(template))
    }
}

/// Returns whether the ordered encoding of a type takes time in proportion to the value.
fn is_simple_key(cql_type: &CqlType) -> bool {
    !cql_type.contains(Scalar::Decimal)
}

fn layout_of(change: &Change) -> Option<(&Expr, Layout)> {
    match change {
        Change::Value(term) => Some((term, Layout::Cell)),
        Change::Elements(cql_type, term) | Change::Added(cql_type, term) => {
            let (CqlType::Set(key) | CqlType::Map(key, _)) = cql_type else {
                return None;
            };
            let layout = Layout::Elements {
                cql_type: cql_type.clone(),
                replaces: matches!(change, Change::Elements(..)),
            };
            is_simple_key(key).then_some((term, layout))
        }
        _ => None,
    }
}

/// Binds statements with positional values. Returns one mutation for each run of statements with the same partition,
/// or `None` if a statement has no template or it declines. All mutations share one buffer.
pub(super) fn bind(
    statements: &[(&ModifyPlan, &[BoundValue])],
    context: &Context<'_>,
) -> Result<Option<Vec<Mutation>>, RequestError> {
    let (mut fixed_bytes, mut bound_bytes) = (0, 0);
    for (plan, values) in statements {
        match &plan.template {
            Some(template) if values.len() == plan.markers.len() => {
                fixed_bytes += template.fixed_bytes;
            }
            _ => return Ok(None),
        }
        bound_bytes += values.iter().map(BoundValue::bytes).sum::<usize>();
    }
    if fixed_bytes + bound_bytes > BYTES_MAX {
        return Ok(None);
    }
    let (budget, mark) = (context.budget, context.budget.used());
    let mutations = encode(statements, context, fixed_bytes + bound_bytes);
    budget.free_to(mark);
    if let Some(mutations) = &mutations {
        budget.allow(2 * bound_bytes);
        budget.charge(mutations.iter().map(mutation_bytes).sum())?;
    }
    Ok(mutations)
}

/// The offsets of a statement's partition key, row suffix and fragment in the buffer.
struct Span<'a> {
    plan: &'a ModifyPlan,
    key: usize,
    suffix: usize,
    fragment: usize,
    end: usize,
}

fn encode(
    statements: &[(&ModifyPlan, &[BoundValue])],
    context: &Context<'_>,
    capacity: usize,
) -> Option<Vec<Mutation>> {
    let mut buffer = Vec::with_capacity(capacity);
    let mut spans = SmallVec::<Span<'_>, 1>::with_capacity(statements.len());
    for (plan, values) in statements {
        let statement = Statement {
            plan,
            template: plan.template.as_ref()?,
            values,
            budget: context.budget,
        };
        let key = buffer.len();
        statement.write_key(&mut buffer)?;
        let suffix = buffer.len();
        statement.write_suffix(&mut buffer)?;
        let fragment = buffer.len();
        statement.write_row(statement.times(context)?, &mut buffer)?;
        spans.push(Span {
            plan,
            key,
            suffix,
            fragment,
            end: buffer.len(),
        });
    }
    let buffer = Bytes::from(buffer);
    let partition = |span: &Span<'_>| {
        (
            span.plan.table.id,
            span.plan.table.epoch,
            buffer.get(span.key..span.suffix),
        )
    };
    let mut mutations = Vec::with_capacity(1);
    for run in spans.chunk_by(|a, b| partition(a) == partition(b)) {
        let first = run.first()?;
        let (table, epoch, key) = (
            first.plan.table.id,
            first.plan.table.epoch,
            buffer.slice(first.key..first.suffix),
        );
        let entries = run.iter().map(|span| Entry {
            suffix: buffer.slice(span.suffix..span.fragment),
            fragment: buffer.slice(span.fragment..span.end),
        });
        let entries = entries.collect();
        if run.len() == 1 {
            mutations.push(Mutation {
                table,
                epoch,
                key,
                entries,
            });
        } else {
            mutations.extend(Mutation::of_pages(
                table,
                epoch,
                vec![PartitionData { key, entries }],
            ));
        }
    }
    Some(mutations)
}

/// The times that all cells of a statement share.
#[derive(Clone, Copy)]
struct Times {
    timestamp: i64,
    expiring: Option<Expiring>,
    now_secs: u32,
}

impl Times {
    #[inline]
    const fn cell<'v>(
        self,
        column: ColumnId,
        path: Option<&'v [u8]>,
        value: Option<&'v [u8]>,
    ) -> CellRef<'v> {
        let state = match (value, self.expiring) {
            (None, _) => CellStateRef::Tombstone {
                local_deletion_secs: self.now_secs,
            },
            (Some(value), None) => CellStateRef::Live(value),
            (Some(value), Some(expiring)) => CellStateRef::Expiring(value, expiring),
        };
        CellRef {
            column,
            path,
            timestamp: self.timestamp,
            state,
        }
    }
}

/// A template with its values. Each method returns `None` to decline.
struct Statement<'a> {
    plan: &'a ModifyPlan,
    template: &'a Template,
    values: &'a [BoundValue],
    budget: &'a Budget<'a>,
}

impl<'a> Statement<'a> {
    #[inline]
    fn value(&self, source: &'a Source) -> Option<Value<'a>> {
        let index = match source {
            Source::Constant(None) => return Some(Value::Null),
            Source::Constant(Some(value)) => return Some(Value::Bytes(Cow::Borrowed(value))),
            Source::Marker(index) => *index,
        };
        match (
            self.values.get(index)?,
            &self.plan.markers.get(index)?.cql_type,
        ) {
            (BoundValue::Wire(wire), CqlType::Scalar(scalar)) => {
                scalar.validate(wire).ok()?;
                Some(Value::Bytes(Cow::Borrowed(wire)))
            }
            (value, cql_type) => self.converted(value, cql_type),
        }
    }

    #[inline(never)]
    fn converted(&self, value: &BoundValue, cql_type: &CqlType) -> Option<Value<'a>> {
        Some(match convert(value, "", cql_type, self.budget).ok()? {
            Bound::Unset => Value::Unset,
            Bound::Null => Value::Null,
            Bound::Value(wire) if wire.len() > BYTES_MAX => return None,
            Bound::Value(wire) => Value::Bytes(Cow::Owned(wire.into())),
        })
    }

    #[inline]
    fn required(&self, source: &'a Source) -> Option<Cow<'a, [u8]>> {
        match self.value(source)? {
            Value::Bytes(wire) => Some(wire),
            Value::Unset | Value::Null => None,
        }
    }

    fn times(&self, context: &Context<'_>) -> Option<Times> {
        let (mut timestamp, mut ttl) = (context.timestamp, None);
        if let Some(source) = &self.template.timestamp {
            let micros = i64::from_be_bytes((*self.required(source)?).try_into().ok()?);
            timestamp = WriteTimestamp::new(micros).ok()?;
        }
        if let Some(source) = &self.template.ttl {
            ttl = Some(i32::from_be_bytes(
                (*self.required(source)?).try_into().ok()?,
            ));
        }
        let limits = context.timestamps;
        (timestamp <= limits.usual_max.min(limits.max)).then_some(Times {
            timestamp: timestamp.micros(),
            expiring: self.plan.expiring(context.now, ttl).ok()?,
            now_secs: context.now.0,
        })
    }

    fn write_key(&self, out: &mut Vec<u8>) -> Option<()> {
        let start = out.len();
        if let [only] = &self.template.key[..] {
            out.extend_from_slice(&self.required(only)?);
        } else {
            let values = self.template.key.iter().map(|source| self.required(source));
            let values: SmallVec<_, 4> = values.collect::<Option<_>>()?;
            let components: SmallVec<&[u8], 4> = values.iter().map(|value| &**value).collect();
            out.extend_from_slice(&partition_key(&components).ok()?);
        }
        check_key(out.get(start..)?).ok()
    }

    fn write_suffix(&self, out: &mut Vec<u8>) -> Option<()> {
        out.push(EntryKind::Row.byte());
        let mut bytes = 0;
        for (column, source) in self
            .plan
            .table
            .clustering()
            .iter()
            .zip(&self.template.clustering)
        {
            let value = self.required(source)?;
            bytes += value.len();
            if bytes > CLUSTERING_BYTES_MAX || may_lose_bytes(&column.cql_type, &value) {
                return None;
            }
            encode_component(&column.cql_type, &value, column.is_descending(), out);
        }
        out.push(ROW_END);
        Some(())
    }

    fn write_row(&self, times: Times, out: &mut Vec<u8>) -> Option<()> {
        let mut has_content = self.plan.kind == StatementKind::Insert;
        let liveness = has_content.then_some(Liveness {
            timestamp: times.timestamp,
            expiring: times.expiring,
        });
        let mut row = RowWriter::new(liveness, out);
        for (column, source, layout) in &self.template.cells {
            let value = self.value(source)?;
            let value = match &value {
                Value::Unset => continue,
                Value::Null => None,
                Value::Bytes(wire) => Some(&**wire),
            };
            let Layout::Elements { cql_type, replaces } = layout else {
                row.cell(&times.cell(*column, None, value));
                has_content = true;
                continue;
            };
            if *replaces {
                let older = Tombstone {
                    deleted_at: times.timestamp.checked_sub(1)?,
                    local_deletion_secs: times.now_secs,
                };
                row.delete_column(*column, older);
                has_content = true;
            }
            if let Some(wire) = value {
                has_content |= write_elements(*column, cql_type, wire, times, &mut row)?;
            }
        }
        has_content.then_some(())
    }
}

/// Writes the cells of a set or map, and returns whether it has any.
fn write_elements(
    column: ColumnId,
    cql_type: &CqlType,
    wire: &[u8],
    times: Times,
    row: &mut RowWriter<'_>,
) -> Option<bool> {
    let mut parts = iter_parts(cql_type, wire).ok()?;
    let (mut paths, mut previous) = (Vec::with_capacity(wire.len()), 0);
    while let Some((key_type, key)) = parts.next() {
        let (key, start) = (key?, paths.len());
        let value = if matches!(cql_type, CqlType::Map(..)) {
            parts.next()?.1?
        } else {
            &[]
        };
        encode_component(key_type, key, false, &mut paths);
        let path = paths.get(start..)?;
        if may_lose_bytes(key_type, key) || paths.get(previous..start)? >= path {
            return None;
        }
        row.cell(&times.cell(column, Some(path), Some(value)));
        previous = start;
    }
    Some(!paths.is_empty())
}
