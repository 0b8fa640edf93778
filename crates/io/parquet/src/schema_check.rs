//! Limits the depth and size of a file's schema before the `parquet` crate builds it recursively.
//!
//! That crate ignores the declared types of Thrift fields, so it could find other elements in the same
//! bytes than this check does. It therefore gets a copy that has only known fields of the right types.

use crate::Error;
use crate::error::decoding;
use crate::thrift::{
    BINARY, BYTE, FALSE, I32, Input, STOP, STRUCT, TRUE, push_field, push_structs,
};
use parquet::file::metadata::ParquetMetaDataReader;
use parquet::schema::types::SchemaDescPtr;

/// The maximum depth of a schema. The deepest CQL type needs two levels for each of its 120.
pub(crate) const DEPTH_MAX: usize = 250;

pub(crate) const FIELDS_MAX: usize = 100_000;

/// The maximum size of the paths of all fields. Each leaf stores the names of all its ancestors.
const PATH_BYTES_MAX: usize = 64 << 20;

/// A group whose children are being read.
struct Group {
    children_left: usize,
    path_bytes: usize,
}

/// The Thrift structs and unions that make up a schema element.
#[derive(Clone, Copy)]
enum Shape {
    Element,
    LogicalType,
    Decimal,
    Time,
    TimeUnit,
    Integer,
    Empty,
}

/// Reads the list of schema elements, which is in depth-first order.
pub(crate) fn read_schema(input: &mut Input<'_>) -> Result<SchemaDescPtr, Error> {
    let count = input.structs()?;
    if count > FIELDS_MAX + 1 {
        return Err(Error(format!(
            "the schema has more than {FIELDS_MAX} fields"
        )));
    }
    let mut copy = Vec::new();
    push_structs(&mut copy, 2, count);
    let mut ancestors = vec![Group {
        children_left: 1,
        path_bytes: 0,
    }];
    let mut total_bytes = 0;
    for _ in 0..count {
        let parent = ancestors.last_mut().ok_or_else(Error::malformed)?;
        parent.children_left -= 1;
        let mut group = Group {
            children_left: 0,
            path_bytes: parent.path_bytes + size_of::<String>(),
        };
        input.clone().fields(|input, id, kind| {
            match (id, kind) {
                (4, BINARY) => group.path_bytes += input.binary()?.len(),
                (5, I32) => group.children_left = input.integer()?,
                _ => input.skip(kind)?,
            }
            Ok(())
        })?;
        total_bytes += group.path_bytes;
        if ancestors.len() > DEPTH_MAX + 1 {
            return Err(Error(format!(
                "the schema is nested more than {DEPTH_MAX} levels deep"
            )));
        }
        if total_bytes > PATH_BYTES_MAX {
            return Err(Error::too_large("the list of column paths", PATH_BYTES_MAX));
        }
        copy_struct(input, Shape::Element, &mut copy)?;
        ancestors.push(group);
        while ancestors.pop_if(|group| group.children_left == 0).is_some() {}
    }
    if !ancestors.is_empty() {
        return Err(Error::malformed());
    }
    copy.push(STOP);
    decoding(|| ParquetMetaDataReader::decode_schema(&copy))
}

fn copy_struct(input: &mut Input<'_>, shape: Shape, out: &mut Vec<u8>) -> Result<(), Error> {
    input.fields(|input, id, kind| {
        let inner = match (shape, id, kind) {
            (Shape::Element, 1..=3 | 5..=8, I32)
            | (Shape::Element, 4, BINARY)
            | (Shape::Decimal, 1 | 2, I32)
            | (Shape::Time, 1, TRUE | FALSE)
            | (Shape::Integer, 1, BYTE)
            | (Shape::Integer, 2, TRUE | FALSE) => None,
            (Shape::Element, 10, STRUCT) => Some(Shape::LogicalType),
            (Shape::LogicalType, 5, STRUCT) => Some(Shape::Decimal),
            (Shape::LogicalType, 7 | 8, STRUCT) => Some(Shape::Time),
            (Shape::LogicalType, 10, STRUCT) => Some(Shape::Integer),
            (Shape::Time, 2, STRUCT) => Some(Shape::TimeUnit),
            (Shape::LogicalType | Shape::TimeUnit, 1.., STRUCT) => Some(Shape::Empty),
            _ => return input.skip(kind),
        };
        push_field(out, id.unsigned_abs(), kind);
        if let Some(inner) = inner {
            return copy_struct(input, inner, out);
        }
        let mut start = input.clone();
        input.skip(kind)?;
        out.extend_from_slice(start.take(start.0.len() - input.0.len())?);
        Ok(())
    })?;
    out.push(STOP);
    Ok(())
}
