//! The `[option]` that encodes a column's type: a type code followed by any component types.
//!
//! A type that has no code in the message's version is sent as `custom`, with the name of its
//! Cassandra class.

use crate::reader::Reader;
use crate::writer::Writer;
use crate::{ProtocolViolation, Version};
use quorate_value::text::Hex;
use quorate_value::{CqlType, Scalar, UserType};
use std::sync::Arc;

const CUSTOM: u16 = 0x00;
const VARCHAR_BEFORE_V3: u16 = 0x0A;
const LIST: u16 = 0x20;
const MAP: u16 = 0x21;
const SET: u16 = 0x22;
const USER_TYPE: u16 = 0x30;
const TUPLE: u16 = 0x31;

/// Maximum nesting depth of a decoded type.
const DEPTH_MAX: usize = 128;

const CLASSES: &str = "org.apache.cassandra.db.marshal.";

/// The first version that has a code for the type.
const fn since(scalar: Scalar) -> Version {
    match scalar {
        Scalar::Date | Scalar::Time | Scalar::Smallint | Scalar::Tinyint => Version::V4,
        Scalar::Duration => Version::V5,
        _ => Version::V3,
    }
}

/// The class of a scalar type, without its package.
const fn class_name(scalar: Scalar) -> &'static str {
    match scalar {
        Scalar::Ascii => "AsciiType",
        Scalar::Bigint => "LongType",
        Scalar::Blob => "BytesType",
        Scalar::Boolean => "BooleanType",
        Scalar::Counter => "CounterColumnType",
        Scalar::Decimal => "DecimalType",
        Scalar::Double => "DoubleType",
        Scalar::Float => "FloatType",
        Scalar::Int => "Int32Type",
        Scalar::Timestamp => "TimestampType",
        Scalar::Uuid => "UUIDType",
        Scalar::Text => "UTF8Type",
        Scalar::Varint => "IntegerType",
        Scalar::Timeuuid => "TimeUUIDType",
        Scalar::Inet => "InetAddressType",
        Scalar::Date => "SimpleDateType",
        Scalar::Time => "TimeType",
        Scalar::Smallint => "ShortType",
        Scalar::Tinyint => "ByteType",
        Scalar::Duration => "DurationType",
    }
}

/// The type as Cassandra's classes.
fn class(cql_type: &CqlType) -> String {
    let of = |name: &str, parts: Vec<String>| format!("{CLASSES}{name}({})", parts.join(","));
    match cql_type {
        CqlType::Scalar(scalar) => format!("{CLASSES}{}", class_name(*scalar)),
        CqlType::List(element) => of("ListType", vec![class(element)]),
        CqlType::Set(element) => of("SetType", vec![class(element)]),
        CqlType::Map(key, value) => of("MapType", vec![class(key), class(value)]),
        CqlType::Tuple(components) => of("TupleType", components.iter().map(class).collect()),
        CqlType::Frozen(frozen) => of("FrozenType", vec![class(frozen)]),
        CqlType::Vector(element, dimensions) => {
            format!("{CLASSES}VectorType({} , {dimensions})", class(element))
        }
        CqlType::UserType(user_type) => {
            let name = Hex(user_type.name.as_bytes()).to_string();
            let fields = user_type.fields.iter();
            let fields =
                fields.map(|(name, field)| format!("{}:{}", Hex(name.as_bytes()), class(field)));
            let head = [user_type.keyspace.clone(), name];
            of("UserType", head.into_iter().chain(fields).collect())
        }
    }
}

pub(crate) fn write_type(writer: &mut Writer<'_>, version: Version, cql_type: &CqlType) {
    match cql_type.unfrozen() {
        CqlType::Scalar(scalar) if version >= since(*scalar) => writer.u16(scalar.code()),
        CqlType::Scalar(_) | CqlType::Vector(..) => {
            writer.u16(CUSTOM);
            writer.string(&class(cql_type));
        }
        CqlType::List(element) => {
            writer.u16(LIST);
            write_type(writer, version, element);
        }
        CqlType::Set(element) => {
            writer.u16(SET);
            write_type(writer, version, element);
        }
        CqlType::Map(key, value) => {
            writer.u16(MAP);
            write_type(writer, version, key);
            write_type(writer, version, value);
        }
        CqlType::Tuple(components) => {
            writer.u16(TUPLE);
            writer.u16(components.len() as u16);
            for component in components.iter() {
                write_type(writer, version, component);
            }
        }
        CqlType::UserType(user_type) => {
            writer.u16(USER_TYPE);
            writer.string(&user_type.keyspace);
            writer.string(&user_type.name);
            writer.u16(user_type.fields.len() as u16);
            for (name, field) in &user_type.fields {
                writer.string(name);
                write_type(writer, version, field);
            }
        }
        // The type inside a frozen type is never frozen itself.
        CqlType::Frozen(of) => write_type(writer, version, of),
    }
}

/// Reads a type. The wire format does not record whether a collection is frozen.
pub(crate) fn read_type(reader: &mut Reader) -> Result<CqlType, ProtocolViolation> {
    read_part(reader, DEPTH_MAX)
}

fn read_part(reader: &mut Reader, depth_left: usize) -> Result<CqlType, ProtocolViolation> {
    let code = reader.u16()?;
    let depth_left = depth_left
        .checked_sub(1)
        .ok_or(ProtocolViolation::TypeOption(code))?;
    Ok(match code {
        CUSTOM => {
            let class = reader.string()?;
            parse_class(&class, depth_left).ok_or(ProtocolViolation::UnsupportedType(class))?
        }
        LIST => CqlType::list(read_part(reader, depth_left)?),
        SET => CqlType::set(read_part(reader, depth_left)?),
        MAP => CqlType::map(
            read_part(reader, depth_left)?,
            read_part(reader, depth_left)?,
        ),
        TUPLE => {
            let count = reader.u16()?;
            let components = (0..count).map(|_| read_part(reader, depth_left));
            CqlType::tuple(components.collect::<Result<Vec<_>, _>>()?)
        }
        USER_TYPE => {
            let (keyspace, name) = (reader.string()?, reader.string()?);
            let count = reader.u16()?;
            let field = |_| Ok((reader.string()?, read_part(reader, depth_left)?.frozen()));
            let fields = (0..count)
                .map(field)
                .collect::<Result<_, ProtocolViolation>>()?;
            CqlType::UserType(Arc::new(UserType {
                keyspace,
                name,
                fields,
            }))
        }
        VARCHAR_BEFORE_V3 => Scalar::Text.into(),
        code => Scalar::from_code(code)
            .ok_or(ProtocolViolation::TypeOption(code))?
            .into(),
    })
}

/// Parses a Cassandra class name. The elements of a vector can be of any type.
fn parse_class(class: &str, depth_left: usize) -> Option<CqlType> {
    let class = class.strip_prefix(CLASSES).unwrap_or(class);
    let Some((name, rest)) = class.split_once('(') else {
        return scalar_of_class(class).map(CqlType::Scalar);
    };
    let depth_left = depth_left.checked_sub(1)?;
    let part = |class: &str| parse_class(class, depth_left);
    let arguments = class_arguments(rest.strip_suffix(')')?);
    Some(match (name, arguments.as_slice()) {
        ("VectorType", [element, dimensions]) => {
            CqlType::vector(part(element)?, dimensions.parse().ok()?)
        }
        ("FrozenType", [inner]) => part(inner)?,
        ("ListType", [element]) => CqlType::list(part(element)?),
        ("SetType", [element]) => CqlType::set(part(element)?),
        ("MapType", [key, value]) => CqlType::map(part(key)?, part(value)?),
        ("TupleType", components) => CqlType::tuple(
            components
                .iter()
                .copied()
                .map(part)
                .collect::<Option<Vec<_>>>()?,
        ),
        ("UserType", [keyspace, name, fields @ ..]) => {
            let fields = fields.iter().map(|field| {
                let (name, class) = field.split_once(':')?;
                Some((hex_name(name)?, part(class)?.frozen()))
            });
            CqlType::UserType(Arc::new(UserType {
                keyspace: (*keyspace).to_owned(),
                name: hex_name(name)?,
                fields: fields.collect::<Option<_>>()?,
            }))
        }
        _ => return None,
    })
}

/// Splits the arguments of a class at the commas outside parentheses.
fn class_arguments(text: &str) -> Vec<&str> {
    let mut depth = 0;
    let is_separator = |character: char| {
        depth += i32::from(character == '(') - i32::from(character == ')');
        character == ',' && depth == 0
    };
    text.split(is_separator).map(str::trim).collect()
}

/// Decodes the name of a user type or field from hexadecimal digits.
fn hex_name(hex: &str) -> Option<String> {
    let byte = |at: usize| u8::from_str_radix(hex.get(at..at + 2)?, 16).ok();
    String::from_utf8((0..hex.len()).step_by(2).map(byte).collect::<Option<_>>()?).ok()
}

fn scalar_of_class(name: &str) -> Option<Scalar> {
    let mut every = Scalar::EVERY.into_iter();
    every.find(|scalar| class_name(*scalar) == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vectors_of_composite_types_round_trip_through_their_class() {
        let map = CqlType::map(Scalar::Text, CqlType::list(Scalar::Int));
        let user_type = CqlType::UserType(Arc::new(UserType {
            keyspace: "k".to_owned(),
            name: "u,(".to_owned(),
            fields: vec![("é".to_owned(), map.frozen())],
        }));
        let vector = CqlType::vector(CqlType::tuple([user_type, CqlType::set(Scalar::Date)]), 2);
        assert_eq!(parse_class(&class(&vector), 3), None);
        assert_eq!(parse_class(&class(&vector), DEPTH_MAX), Some(vector));
    }
}
