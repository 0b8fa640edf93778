//! Assembles nested values from the entries of their leaf columns.

use crate::datum::ROW_VALUES_MAX;
use crate::leaf_reader::LeafReader;
use crate::{Datum, Error};
use parquet::basic::{ConvertedType, LogicalType, Repetition};
use parquet::schema::types::Type;
use std::ops::Range;
use std::sync::Arc;

/// The structure of a column. Leaves are numbered from 0 within the column.
pub(crate) enum Node {
    Leaf(usize),
    Struct(Vec<(Arc<str>, Node)>),
    Optional(Box<Node>, Range<usize>, Levels),
    Repeated(Box<Node>, Range<usize>, Levels),
}

/// The levels of a field that is present.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Levels {
    definition: i16,
    repetition: i16,
}

impl Node {
    pub(crate) fn of_column(column: &Type) -> Result<Self, Error> {
        Self::field(column, false, Levels::default(), &mut 0)
    }

    /// Describes a field. A wrapper is a group that stands for its only child.
    fn field(
        field: &Type,
        is_wrapper: bool,
        mut levels: Levels,
        next_leaf: &mut usize,
    ) -> Result<Self, Error> {
        let info = field.get_basic_info();
        let repetition = if info.has_repetition() {
            info.repetition()
        } else {
            Repetition::REQUIRED
        };
        levels.definition += i16::from(repetition != Repetition::REQUIRED);
        levels.repetition += i16::from(repetition == Repetition::REPEATED);
        let first = *next_leaf;
        let node = if field.is_primitive() {
            *next_leaf += 1;
            Self::Leaf(first)
        } else {
            Self::group(field, is_wrapper, levels, next_leaf)?
        };
        Ok(match repetition {
            Repetition::REQUIRED => node,
            Repetition::OPTIONAL => Self::Optional(Box::new(node), first..*next_leaf, levels),
            Repetition::REPEATED => Self::Repeated(Box::new(node), first..*next_leaf, levels),
        })
    }

    fn group(
        group: &Type,
        is_wrapper: bool,
        levels: Levels,
        next_leaf: &mut usize,
    ) -> Result<Self, Error> {
        let info = group.get_basic_info();
        if matches!(info.logical_type_ref(), Some(LogicalType::Variant(_))) {
            return Err(Error::new("the type VARIANT is not supported"));
        }
        let is_collection = matches!(
            info.converted_type(),
            ConvertedType::LIST | ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE
        );
        match group.get_fields() {
            [] => Err(Error::new("a struct without fields is not supported")),
            [only] if is_wrapper => Self::field(only, false, levels, next_leaf),
            [only] if is_collection && is_repeated(only) => {
                Self::field(only, wraps_element(group, only), levels, next_leaf)
            }
            fields => {
                let mut nodes = Vec::new();
                for field in fields {
                    nodes.push((
                        field.name().into(),
                        Self::field(field, false, levels, next_leaf)?,
                    ));
                }
                Ok(Self::Struct(nodes))
            }
        }
    }

    /// Consumes the entries of one value. Returns `None` if the leaves contradict each other, or if
    /// `values`, the count for the row, passes its limit.
    pub(crate) fn assemble(&self, leaves: &mut [LeafReader], values: &mut usize) -> Option<Datum> {
        *values += usize::from(!matches!(self, Self::Optional(..)));
        if *values > ROW_VALUES_MAX {
            return None;
        }
        Some(match self {
            Self::Leaf(index) => leaves.get_mut(*index)?.take_value()?,
            Self::Struct(fields) => {
                let mut data = Vec::with_capacity(fields.len());
                for (name, node) in fields {
                    data.push((Arc::clone(name), node.assemble(leaves, values)?));
                }
                Datum::Struct(data)
            }
            Self::Optional(node, own, levels) => {
                if skip_absent(leaves.get_mut(own.clone())?, *levels) {
                    *values += 1;
                    Datum::Null
                } else {
                    node.assemble(leaves, values)?
                }
            }
            Self::Repeated(node, own, levels) => {
                let mut elements = Vec::new();
                let mut has_more = !skip_absent(leaves.get_mut(own.clone())?, *levels);
                while has_more {
                    elements.push(node.assemble(leaves, values)?);
                    has_more = leaves.get(own.start)?.entries.repetition() == levels.repetition;
                }
                elements.shrink_to_fit();
                Datum::List(elements)
            }
        })
    }
}

/// Consumes a null or an empty list, which has one entry in each leaf. Returns false if the field is
/// present.
fn skip_absent(leaves: &mut [LeafReader], levels: Levels) -> bool {
    let is_absent = leaves
        .iter()
        .all(|leaf| leaf.entries.definition() < levels.definition);
    if is_absent {
        for leaf in leaves {
            leaf.entries.skip_null();
        }
    }
    is_absent
}

fn is_repeated(field: &Type) -> bool {
    let info = field.get_basic_info();
    info.has_repetition() && info.repetition() == Repetition::REPEATED
}

/// Returns whether the repeated child of a list only wraps the element. In the legacy two-level form,
/// it is the element itself.
fn wraps_element(list: &Type, child: &Type) -> bool {
    child.is_group()
        && matches!(child.get_fields(), [only] if !is_repeated(only))
        && child.name() != "array"
        && child.name().strip_suffix("_tuple") != Some(list.name())
}
