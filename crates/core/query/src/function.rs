//! The names, signatures and dispatch of native scalar functions.
//!
//! The submodules implement the functions, the aggregates, and calls of user-defined functions (UDFs). The
//! selectors `writetime` and `ttl` read cell metadata and are implemented in `expr` instead.

mod aggregate;
mod generic;
mod ids;
mod math;
mod sandbox;
mod time;
mod user;

use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::term::IdSource;
use bytes::Bytes;
use quorate_cluster::{Routine, TableSchema};
use quorate_types::{RequestError, Token};
use quorate_value::ordered::normal_form;
use quorate_value::text::Hex;
use quorate_value::{CqlType, Scalar, floor, partition_key};
use std::sync::Arc;

pub(crate) use aggregate::{Accumulator, AggregateKind};
pub(crate) use generic::{Generic, GenericCall};
pub(crate) use math::MathFunction;
pub use sandbox::{Instance, Sandbox};
pub(crate) use user::{Runner, UserAccumulator, UserAggregate, user_signatures};

/// A scalar function with its argument types resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Function {
    Token,
    /// The token of a view's partition. The arguments that have a type here are hashed in their normal form.
    ViewToken(Box<[Option<CqlType>]>),
    Uuid,
    Now,
    MinTimeuuid,
    MaxTimeuuid,
    CurrentTimestamp,
    CurrentDate,
    CurrentTime,
    ToDate(Scalar),
    ToTimestamp(Scalar),
    ToUnixTimestamp(Scalar),
    AsBlob,
    BlobAs(Scalar),
    /// Takes a value, a duration and an optional start time.
    Floor(Scalar),
    Math(MathFunction, Scalar),
    Generic(Box<GenericCall>),
    /// A UDF, called through a [`Runner`].
    User(Arc<Routine>),
}

/// Returns the token of a partition key. As in Cassandra, the empty key has the minimum token.
fn token(components: &[impl AsRef<[u8]>]) -> Result<Bytes, RequestError> {
    let components: Vec<&[u8]> = components.iter().map(AsRef::as_ref).collect();
    Ok(ids::bigint(match components[..] {
        [[]] => i64::MIN,
        _ => Token::of_key(&partition_key(&components).map_err(of_value)?).value(),
    }))
}

/// Returns whether `wire` is the empty value of a type for which it has no meaning. Functions treat it as null.
pub(crate) fn is_valueless(cql_type: &CqlType, wire: &[u8]) -> bool {
    wire.is_empty()
        && !matches!(
            cql_type.scalar(),
            None | Some(Scalar::Ascii | Scalar::Text | Scalar::Blob)
        )
}

/// One overload of a function: its argument and return types.
#[derive(Debug, Clone)]
pub(crate) struct Signature {
    pub(crate) function: Function,
    pub(crate) arguments: Vec<CqlType>,
    pub(crate) returns: CqlType,
}

fn signature(function: Function, arguments: &[Scalar], returns: Scalar) -> Signature {
    Signature {
        function,
        arguments: arguments.iter().copied().map(CqlType::Scalar).collect(),
        returns: returns.into(),
    }
}

/// The functions whose overloads [`signatures`] lists one by one. A function that is missing here cannot be called.
const NAMES: &[&str] = &[
    "token",
    "uuid",
    "now",
    "current_timeuuid",
    "currenttimeuuid",
    "min_timeuuid",
    "mintimeuuid",
    "max_timeuuid",
    "maxtimeuuid",
    "current_timestamp",
    "currenttimestamp",
    "current_date",
    "currentdate",
    "current_time",
    "currenttime",
    "to_date",
    "todate",
    "to_timestamp",
    "totimestamp",
    "to_unix_timestamp",
    "tounixtimestamp",
    "floor",
];

/// Returns the names of all native functions and aggregates.
pub fn function_names() -> Vec<String> {
    let conversions = Scalar::EVERY
        .into_iter()
        .filter(|scalar| *scalar != Scalar::Blob)
        .flat_map(|scalar| [format!("{scalar}_as_blob"), format!("blob_as_{scalar}")]);
    NAMES
        .iter()
        .chain(Generic::NAMES.iter().map(|(name, _)| name))
        .chain(MathFunction::NAMES.iter().map(|(name, _)| name))
        .chain(AggregateKind::NAMES.iter().map(|(name, _)| name))
        .map(ToString::to_string)
        .chain(conversions)
        .collect()
}

fn find<T: Copy>(functions: &[(&str, T)], name: &str) -> Option<T> {
    functions
        .iter()
        .find(|(other, _)| *other == name)
        .map(|(_, function)| *function)
}

/// Returns whether a native function or aggregate has this name.
pub(crate) fn is_native(name: &str, table: &TableSchema) -> bool {
    AggregateKind::from_name(name).is_some()
        || Generic::from_name(name).is_some()
        || !signatures(name, table).is_empty()
}

/// Returns the overloads of the native function with this name; empty if there is none.
pub(crate) fn signatures(name: &str, table: &TableSchema) -> Vec<Signature> {
    use Scalar::{Bigint, Date, Time, Timestamp, Timeuuid, Uuid};
    if !NAMES.contains(&name) {
        return match MathFunction::from_name(name) {
            Some(function) => math_signatures(function),
            None => blob_conversion(name).into_iter().collect(),
        };
    }
    let time_forms = |function: fn(Scalar) -> Function, from: &[Scalar], returns| {
        from.iter()
            .map(|from| signature(function(*from), &[*from], returns))
            .collect()
    };
    match name {
        "token" => {
            let key = table.partition_key().iter();
            vec![Signature {
                function: Function::Token,
                arguments: key.map(|column| column.cql_type.clone()).collect(),
                returns: Bigint.into(),
            }]
        }
        "uuid" => vec![signature(Function::Uuid, &[], Uuid)],
        "now" | "current_timeuuid" | "currenttimeuuid" => {
            vec![signature(Function::Now, &[], Timeuuid)]
        }
        "min_timeuuid" | "mintimeuuid" => {
            vec![signature(Function::MinTimeuuid, &[Timestamp], Timeuuid)]
        }
        "max_timeuuid" | "maxtimeuuid" => {
            vec![signature(Function::MaxTimeuuid, &[Timestamp], Timeuuid)]
        }
        "current_timestamp" | "currenttimestamp" => {
            vec![signature(Function::CurrentTimestamp, &[], Timestamp)]
        }
        "current_date" | "currentdate" => vec![signature(Function::CurrentDate, &[], Date)],
        "current_time" | "currenttime" => vec![signature(Function::CurrentTime, &[], Time)],
        "to_date" | "todate" => time_forms(Function::ToDate, &[Timeuuid, Timestamp], Date),
        "to_timestamp" | "totimestamp" => {
            time_forms(Function::ToTimestamp, &[Timeuuid, Date], Timestamp)
        }
        "to_unix_timestamp" | "tounixtimestamp" => time_forms(
            Function::ToUnixTimestamp,
            &[Timeuuid, Timestamp, Date],
            Bigint,
        ),
        "floor" => floor_signatures(),
        _ => Vec::new(),
    }
}

/// Returns the overloads of `floor`, with and without a start time. A time UUID yields a timestamp.
fn floor_signatures() -> Vec<Signature> {
    use Scalar::{Date, Duration, Time, Timestamp, Timeuuid};
    let form = |of: Scalar, result: Scalar| signature(Function::Floor(of), &[of, Duration], result);
    let from = |of: Scalar, result: Scalar| {
        signature(Function::Floor(of), &[of, Duration, result], result)
    };
    vec![
        form(Timeuuid, Timestamp),
        from(Timeuuid, Timestamp),
        form(Timestamp, Timestamp),
        from(Timestamp, Timestamp),
        form(Date, Date),
        from(Date, Date),
        form(Time, Time),
    ]
}

fn math_signatures(function: MathFunction) -> Vec<Signature> {
    Scalar::EVERY
        .into_iter()
        .filter(|cql_type| cql_type.is_numeric())
        .map(|cql_type| signature(Function::Math(function, cql_type), &[cql_type], cql_type))
        .collect()
}

/// `int_as_blob`, `blob_as_int` and their older spellings `intasblob`, `blobasint`.
fn blob_conversion(name: &str) -> Option<Signature> {
    let of_type = |name: &str| match name {
        "blob" => None,
        _ => Scalar::from_name(name),
    };
    if let Some(cql_type) = name
        .strip_suffix("_as_blob")
        .or_else(|| name.strip_suffix("asblob"))
        .and_then(of_type)
    {
        return Some(signature(Function::AsBlob, &[cql_type], Scalar::Blob));
    }
    let cql_type = name
        .strip_prefix("blob_as_")
        .or_else(|| name.strip_prefix("blobas"))
        .and_then(of_type)?;
    Some(signature(
        Function::BlobAs(cql_type),
        &[Scalar::Blob],
        cql_type,
    ))
}

impl Signature {
    /// Formats the signature for error messages: `system.abs : (int) -> int`.
    pub(crate) fn shown(&self, name: &str) -> String {
        let arguments: Vec<_> = self.arguments.iter().map(ToString::to_string).collect();
        format!(
            "{}.{name} : ({}) -> {}",
            self.function.keyspace(),
            arguments.join(", "),
            self.returns
        )
    }
}

impl Function {
    /// Returns the function's keyspace.
    pub(crate) fn keyspace(&self) -> &str {
        match self {
            Self::User(routine) => &routine.keyspace,
            _ => "system",
        }
    }

    /// Returns whether the function is deterministic.
    pub(crate) const fn is_pure(&self) -> bool {
        !matches!(
            self,
            Self::Uuid | Self::Now | Self::CurrentTimestamp | Self::CurrentDate | Self::CurrentTime
        )
    }

    /// Returns whether the function is monotonic, so that it may be used in GROUP BY.
    pub(crate) const fn is_monotonic(&self) -> bool {
        matches!(
            self,
            Self::Floor(_)
                | Self::ToDate(_)
                | Self::ToTimestamp(_)
                | Self::ToUnixTimestamp(_)
                | Self::MinTimeuuid
                | Self::MaxTimeuuid
        )
    }

    /// Returns whether a call is charged a copy of its arguments. Generic functions charge what they build.
    pub(crate) const fn copies_arguments(&self) -> bool {
        !matches!(self, Self::Generic(_))
    }

    /// Calls a native function. A null argument yields null, except for some generic functions.
    pub(crate) fn call(
        &self,
        name: &str,
        arguments: &[Option<Bytes>],
        now_millis: i64,
        ids: &mut dyn IdSource,
        budget: &Budget<'_>,
    ) -> Result<Option<Bytes>, RequestError> {
        if let Self::Generic(call) = self {
            return call.call(name, arguments, budget);
        }
        let present: Option<Vec<&Bytes>> = arguments.iter().map(Option::as_ref).collect();
        let Some(present) = present else {
            return Ok(None);
        };
        let argument = present.first().map_or(&[][..], |bytes| &bytes[..]);
        let result = match self {
            Self::Token => token(&present)?,
            Self::ViewToken(normalized) => {
                let stored =
                    present
                        .iter()
                        .zip(normalized)
                        .map(|(wire, cql_type)| match cql_type {
                            Some(cql_type) => normal_form(cql_type, wire),
                            None => Bytes::clone(wire),
                        });
                token(&stored.collect::<Vec<_>>())?
            }
            Self::Uuid => Bytes::copy_from_slice(ids.uuid().as_bytes()),
            Self::Now => Bytes::copy_from_slice(ids.time_uuid().as_bytes()),
            Self::MinTimeuuid => ids::min_timeuuid(argument)?,
            Self::MaxTimeuuid => ids::max_timeuuid(argument)?,
            Self::CurrentTimestamp => ids::bigint(now_millis),
            Self::CurrentDate => time::date_of_millis(now_millis)?,
            Self::CurrentTime => time::time_of_millis(now_millis),
            Self::ToDate(from) => match time::millis(*from, argument)? {
                Some(millis) => time::date_of_millis(millis)?,
                None => return Ok(None),
            },
            Self::ToTimestamp(from) | Self::ToUnixTimestamp(from) => {
                match time::millis(*from, argument)? {
                    Some(millis) => ids::bigint(millis),
                    None => return Ok(None),
                }
            }
            Self::AsBlob => Bytes::copy_from_slice(argument),
            Self::BlobAs(to) => {
                if to.validate(argument).is_err() {
                    return Err(invalid(format!(
                        "In call to function system.{name}, value 0x{} is not a valid binary representation for type {to}",
                        Hex(argument.get(..512).unwrap_or(argument))
                    )));
                }
                Bytes::copy_from_slice(argument)
            }
            Self::Floor(of) => {
                let moment = match of {
                    Scalar::Timeuuid => time::millis(*of, argument)?.map(ids::bigint),
                    _ => Some(Bytes::copy_from_slice(argument)),
                };
                let Some(moment) = moment else {
                    return Ok(None);
                };
                let of = match of {
                    Scalar::Timeuuid => Scalar::Timestamp,
                    other => *other,
                };
                let duration = present.get(1).map_or(&[][..], |bytes| &bytes[..]);
                let start = present.get(2).map(|bytes| &bytes[..]);
                floor(of, &moment, duration, start).map_err(of_value)?
            }
            Self::Math(..) if argument.is_empty() => return Ok(None),
            Self::Math(function, cql_type) => {
                budget.arithmetic(&(*cql_type).into())?;
                math::compute(*function, *cql_type, argument)?
            }
            Self::Generic(_) | Self::User(_) => return Ok(None),
        };
        Ok(Some(result))
    }
}
