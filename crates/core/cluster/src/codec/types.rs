//! The encoding of CQL types: the native protocol's type code, followed by the component types.

use super::wire::{Coded, Reader, Writer};
use super::{CorruptMetadata, corrupt};
use quorate_value::{CqlType, Scalar, UserType};
use std::sync::Arc;

const LIST: u16 = 0x20;
const MAP: u16 = 0x21;
const SET: u16 = 0x22;
const USER_TYPE: u16 = 0x30;
const TUPLE: u16 = 0x31;
// The protocol has no codes for these.
const VECTOR: u16 = 0x40;
const FROZEN: u16 = 0x41;

/// The maximum nesting depth of a decoded type. Statements are limited to a lower depth.
const DEPTH_MAX: usize = 128;

impl Coded for CqlType {
    fn write(&self, out: &mut Writer) {
        match self {
            Self::Scalar(scalar) => scalar.code().write(out),
            Self::List(element) => {
                LIST.write(out);
                element.write(out);
            }
            Self::Set(element) => {
                SET.write(out);
                element.write(out);
            }
            Self::Map(key, value) => {
                MAP.write(out);
                key.write(out);
                value.write(out);
            }
            Self::Tuple(components) => {
                TUPLE.write(out);
                u16::try_from(components.len())
                    .expect("a tuple has at most 1,024 components")
                    .write(out);
                components.iter().for_each(|component| component.write(out));
            }
            Self::Vector(element, dimensions) => {
                VECTOR.write(out);
                dimensions.write(out);
                element.write(out);
            }
            Self::Frozen(of) => {
                FROZEN.write(out);
                of.write(out);
            }
            // Only the name is written; the definition is stored with the keyspace.
            Self::UserType(user_type) => {
                USER_TYPE.write(out);
                user_type.keyspace.write(out);
                user_type.name.write(out);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        read_type(reader, DEPTH_MAX)
    }
}

/// The full definition of a user type, as stored with its keyspace.
impl Coded for Arc<UserType> {
    fn write(&self, out: &mut Writer) {
        self.keyspace.write(out);
        self.name.write(out);
        self.fields.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Ok(Self::new(UserType {
            keyspace: Coded::read(reader)?,
            name: Coded::read(reader)?,
            fields: Coded::read(reader)?,
        }))
    }
}

fn read_type(reader: &mut Reader<'_>, depth_left: usize) -> Result<CqlType, CorruptMetadata> {
    let code = u16::read(reader)?;
    if let Some(scalar) = Scalar::from_code(code) {
        return Ok(scalar.into());
    }
    let Some(depth_left) = depth_left.checked_sub(1) else {
        return corrupt(format!("a type deeper than {DEPTH_MAX}"));
    };
    let mut part = || read_type(reader, depth_left);
    Ok(match code {
        LIST => CqlType::list(part()?),
        SET => CqlType::set(part()?),
        MAP => {
            let key = part()?;
            CqlType::map(key, part()?)
        }
        FROZEN => part()?.frozen(),
        TUPLE => {
            let count = u16::read(reader)?;
            let components = (0..count).map(|_| read_type(reader, depth_left));
            CqlType::tuple(components.collect::<Result<Vec<_>, _>>()?)
        }
        USER_TYPE => CqlType::UserType(Arc::new(UserType {
            keyspace: Coded::read(reader)?,
            name: Coded::read(reader)?,
            fields: Vec::new(),
        })),
        VECTOR => {
            let dimensions = u16::read(reader)?;
            CqlType::vector(read_type(reader, depth_left)?, dimensions)
        }
        _ => return corrupt(format!("unknown type {code}")),
    })
}
