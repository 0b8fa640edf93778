//! Resolves the keyspace, table and type names of a statement.
//!
//! A statement with unqualified names depends on the session's keyspace. The resolver records this, because
//! the same text then has a different plan and id in each keyspace.

mod length;
mod references;

pub(crate) use length::{check_name, check_new_names};
pub(crate) use references::{Referenced, References};

use crate::budget::Budget;
use crate::calls::Calls;
use crate::digest::murmur3;
use crate::error::{invalid, unsupported};
use quorate_cluster::{Metadata, TableSchema, UserTypes};
use quorate_cql::ast::{NativeType, QualifiedName, TypeName};
use quorate_types::RequestError;
use quorate_value::{CqlType, Scalar};
use std::cell::{Cell, RefCell};
use std::sync::Arc;

/// The name resolver for one statement.
pub(crate) struct Names<'a> {
    pub(crate) metadata: &'a Metadata,
    session: Option<&'a str>,
    /// Whether the session's keyspace was used.
    used_session: Cell<bool>,
    /// The user-defined functions that the statement calls.
    pub(crate) calls: RefCell<Calls>,
    /// Whether the statement is BEGIN TRANSACTION.
    pub(crate) in_transaction: Cell<bool>,
    /// The rows that the transaction has named.
    pub(crate) references: RefCell<References>,
    /// Charged for the parts of a plan that can be much larger than their text.
    pub(crate) budget: &'a Budget<'a>,
}

impl<'a> Names<'a> {
    /// Creates a resolver. `session` is the session's current keyspace.
    pub(crate) fn new(
        metadata: &'a Metadata,
        session: Option<&'a str>,
        budget: &'a Budget<'a>,
    ) -> Self {
        Self {
            budget,
            metadata,
            session,
            used_session: Cell::new(false),
            calls: RefCell::default(),
            in_transaction: Cell::new(false),
            references: RefCell::default(),
        }
    }

    /// Returns the session's keyspace, and records that the plan depends on it.
    pub(crate) fn session(&self) -> Option<&'a str> {
        self.used_session.set(true);
        self.session
    }

    /// Returns the keyspace of a name, which defaults to the session's.
    pub(crate) fn keyspace<'n>(&'n self, name: &'n QualifiedName) -> Result<&'n str, RequestError> {
        if let Some(keyspace) = &name.keyspace {
            return Ok(keyspace);
        }
        self.session().ok_or_else(|| {
            invalid(
                "No keyspace has been specified. USE a keyspace, or explicitly specify keyspace.tablename",
            )
        })
    }

    /// Resolves a table to read from: a user table, a view or a system table.
    pub(crate) fn readable(&self, name: &QualifiedName) -> Result<Arc<TableSchema>, RequestError> {
        match quorate_system::table_in(self.metadata, self.keyspace(name)?, &name.name) {
            Some(table) => Ok(Arc::clone(table)),
            None => self.table_or_view(name),
        }
    }

    /// Resolves a user table to write to.
    pub(crate) fn table(&self, name: &QualifiedName) -> Result<Arc<TableSchema>, RequestError> {
        self.no_view(name, "Cannot directly modify a materialized view")
    }

    /// Resolves a user table. A materialized view is rejected with the message `refusal`.
    pub(crate) fn no_view(
        &self,
        name: &QualifiedName,
        refusal: &str,
    ) -> Result<Arc<TableSchema>, RequestError> {
        let table = self.table_or_view(name)?;
        match table.view {
            Some(_) => Err(invalid(refusal)),
            None if table.feed_base_name().is_some() => Err(invalid(table.read_only_log_message())),
            None => Ok(table),
        }
    }

    fn table_or_view(&self, name: &QualifiedName) -> Result<Arc<TableSchema>, RequestError> {
        let keyspace = self.keyspace(name)?;
        if quorate_system::table_in(self.metadata, keyspace, &name.name).is_some() {
            return Err(RequestError::Unauthorized(format!(
                "{keyspace} keyspace is not user-modifiable."
            )));
        }
        if quorate_system::is_system_keyspace(keyspace) {
            return Err(invalid(format!("table {} does not exist", name.name)));
        }
        let found = self.metadata.table(keyspace, &name.name);
        found
            .map(Arc::clone)
            .map_err(|missing| invalid(missing.to_string()))
    }

    /// Returns the user-defined types of a keyspace. System keyspaces have none.
    pub(crate) fn user_types(&self, keyspace: &str) -> &'a UserTypes {
        static NONE: UserTypes = UserTypes::new();
        let keyspace = self.metadata.keyspaces.get(keyspace);
        keyspace.map_or(&NONE, |keyspace| &keyspace.types)
    }

    /// Resolves a type name in a statement on `keyspace`.
    pub(crate) fn cql_type(
        &self,
        type_name: &TypeName,
        keyspace: &str,
    ) -> Result<CqlType, RequestError> {
        cql_type(type_name, keyspace, self.user_types(keyspace))
    }

    /// Returns the prepared statement id for `text`, which must have been planned with this resolver. The id
    /// is the same on every node.
    pub(crate) fn statement_id(&self, text: &str) -> [u8; 16] {
        let mut hashed = Vec::new();
        if let (Some(keyspace), true) = (self.session, self.used_session.get()) {
            hashed.extend_from_slice(keyspace.as_bytes());
            // No name has this byte, so that ("ab", "c") and ("a", "bc") differ.
            hashed.push(0);
        }
        hashed.extend_from_slice(text.as_bytes());
        murmur3(&hashed).to_be_bytes()
    }
}

/// The maximum number of components of a tuple.
const COMPONENTS_MAX: usize = 1_024;

/// Resolves a type name in a statement on `keyspace`, given that keyspace's user-defined types.
pub(crate) fn cql_type(
    type_name: &TypeName,
    keyspace: &str,
    user_types: &UserTypes,
) -> Result<CqlType, RequestError> {
    let names = TypeNames {
        keyspace,
        user_types,
    };
    names.read(type_name, false)
}

/// Resolves nested type names.
struct TypeNames<'a> {
    keyspace: &'a str,
    user_types: &'a UserTypes,
}

impl TypeNames<'_> {
    /// Resolves a type name. `is_frozen` is set inside a frozen type, which freezes all nested types.
    fn read(&self, type_name: &TypeName, is_frozen: bool) -> Result<CqlType, RequestError> {
        let whole = || {
            if is_frozen {
                format!("frozen<{type_name}>")
            } else {
                type_name.to_string()
            }
        };
        let no_duration = |part: &CqlType, place: &str| {
            if *part == Scalar::Duration {
                return Err(invalid(format!(
                    "Durations are not allowed {place}: {}",
                    whole()
                )));
            }
            Ok(())
        };
        Ok(match type_name {
            TypeName::Native(native) => native_type(*native).into(),
            TypeName::Frozen(of) => match **of {
                TypeName::Native(native) => {
                    return Err(invalid(format!(
                        "frozen<> is only allowed on collections, tuples, and user-defined types (got {native})"
                    )));
                }
                _ => self.read(of, true)?.frozen(),
            },
            TypeName::List(element) => CqlType::list(self.element(element, is_frozen, &whole)?),
            TypeName::Set(element) => {
                let element = self.element(element, is_frozen, &whole)?;
                no_duration(&element, "inside sets")?;
                CqlType::set(element)
            }
            TypeName::Map(key, value) => {
                let key = self.element(key, is_frozen, &whole)?;
                let value = self.element(value, is_frozen, &whole)?;
                no_duration(&key, "as map keys")?;
                CqlType::map(key, value)
            }
            TypeName::Tuple(components) => {
                let components = components.iter().map(|of| self.read(of, true));
                let components = components.collect::<Result<Vec<_>, _>>()?;
                if components.len() > COMPONENTS_MAX {
                    return Err(invalid(format!(
                        "A tuple may have at most {COMPONENTS_MAX} components"
                    )));
                }
                if components.iter().any(|of| *of == Scalar::Counter) {
                    return Err(invalid("Counters are not allowed inside tuples"));
                }
                CqlType::tuple(components)
            }
            TypeName::Vector(element, dimensions) => {
                if *dimensions == 0 {
                    return Err(invalid(
                        "vectors may only have positive dimensions; given 0",
                    ));
                }
                let Ok(dimensions) = u16::try_from(*dimensions) else {
                    return Err(unsupported("type", type_name));
                };
                CqlType::vector(self.read(element, true)?, dimensions)
            }
            TypeName::User(name) => self.user_type(name)?,
            TypeName::Custom(class) => match of_class(class) {
                Some(scalar) => scalar.into(),
                None => return Err(unsupported("type", type_name)),
            },
        })
    }

    /// Resolves the element, key or value type of a collection. Elements are stored whole, so nested
    /// collections and user-defined types must be frozen.
    fn element(
        &self,
        type_name: &TypeName,
        is_frozen: bool,
        whole: &dyn Fn() -> String,
    ) -> Result<CqlType, RequestError> {
        let refused = match type_name {
            TypeName::List(_) | TypeName::Set(_) | TypeName::Map(..) if !is_frozen => {
                "Non-frozen collections are"
            }
            TypeName::User(_) if !is_frozen => "Non-frozen UDTs are",
            TypeName::Native(NativeType::Counter) => "Counters are",
            _ => return self.read(type_name, is_frozen),
        };
        Err(invalid(format!(
            "{refused} not allowed inside collections: {}",
            whole()
        )))
    }

    fn user_type(&self, name: &QualifiedName) -> Result<CqlType, RequestError> {
        let own = self.keyspace;
        if let Some(other) = &name.keyspace
            && other != own
        {
            return Err(invalid(format!(
                "Statement on keyspace {own} cannot refer to a user type in keyspace {other}; user types can only be used in the keyspace they are defined in"
            )));
        }
        match self.user_types.get(&name.name) {
            Some(found) => Ok(CqlType::UserType(Arc::clone(found))),
            None => Err(invalid(format!("Unknown type {own}.{}", name.name))),
        }
    }
}

/// Returns the scalar type of a native type name.
pub(crate) fn native_type(native: NativeType) -> Scalar {
    Scalar::from_name(native.as_str()).expect("a test reads the names of all native types")
}

const CLASS_PACKAGE: &str = "org.apache.cassandra.db.marshal.";

/// Returns whether a class is `CompositeType` or `DynamicCompositeType`. Their values are stored as blobs.
pub(crate) fn is_composite_class(class: &str) -> bool {
    let class = class.strip_prefix(CLASS_PACKAGE).unwrap_or(class).trim();
    match class.split_once('(') {
        Some((name, rest)) => {
            matches!(name.trim(), "CompositeType" | "DynamicCompositeType") && rest.ends_with(')')
        }
        None => class == "DynamicCompositeType",
    }
}

/// Returns the type for a Cassandra marshal class name, with or without its package.
fn of_class(class: &str) -> Option<Scalar> {
    Some(match class.strip_prefix(CLASS_PACKAGE).unwrap_or(class) {
        _ if is_composite_class(class) => Scalar::Blob,
        "AsciiType" => Scalar::Ascii,
        "BooleanType" => Scalar::Boolean,
        "ByteType" => Scalar::Tinyint,
        "BytesType" => Scalar::Blob,
        "CounterColumnType" => Scalar::Counter,
        "DecimalType" => Scalar::Decimal,
        "DoubleType" => Scalar::Double,
        "DurationType" => Scalar::Duration,
        "FloatType" => Scalar::Float,
        "InetAddressType" => Scalar::Inet,
        "Int32Type" => Scalar::Int,
        "IntegerType" => Scalar::Varint,
        "LongType" => Scalar::Bigint,
        "ShortType" => Scalar::Smallint,
        "SimpleDateType" => Scalar::Date,
        "TimeType" => Scalar::Time,
        "TimeUUIDType" => Scalar::Timeuuid,
        "TimestampType" => Scalar::Timestamp,
        "UTF8Type" => Scalar::Text,
        "UUIDType" => Scalar::Uuid,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_native_type_is_known() {
        for native in NativeType::ALL {
            assert!(Scalar::from_name(native.as_str()).is_some(), "{native}");
        }
    }
}
