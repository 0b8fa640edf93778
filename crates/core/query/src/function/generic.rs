//! Generic functions, which accept many types: collection, vector similarity, masking and JSON functions.

use crate::budget::Budget;
use crate::error::{invalid, of_value};
use crate::sizes::{ENTRY_BYTES, VALUE_BYTES};
use bytes::Bytes;
use quorate_types::RequestError;
use quorate_value::text::{JsonWriter, parse_json_metered, parse_text};
use quorate_value::{
    Average, CqlType, Extreme, Scalar, Sum, Value, assemble, encode_parts, iter_parts,
};
use ring::digest;

/// A generic function. The `typing` module determines its argument types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Generic {
    MapKeys,
    MapValues,
    CollectionCount,
    CollectionMin,
    CollectionMax,
    CollectionSum,
    CollectionAvg,
    SimilarityCosine,
    SimilarityEuclidean,
    SimilarityDotProduct,
    MaskNull,
    MaskDefault,
    MaskReplace,
    MaskInner,
    MaskOuter,
    MaskHash,
    ToJson,
    FromJson,
}

/// A call of a generic function with its types resolved.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GenericCall {
    pub(crate) function: Generic,
    pub(crate) arguments: Vec<CqlType>,
    pub(crate) returns: CqlType,
}

impl Generic {
    /// Returns whether this is a masking function.
    pub(crate) const fn is_mask(self) -> bool {
        matches!(
            self,
            Self::MaskNull
                | Self::MaskDefault
                | Self::MaskReplace
                | Self::MaskInner
                | Self::MaskOuter
                | Self::MaskHash
        )
    }

    pub(super) const NAMES: &[(&str, Self)] = &[
        ("map_keys", Self::MapKeys),
        ("map_values", Self::MapValues),
        ("collection_count", Self::CollectionCount),
        ("collection_min", Self::CollectionMin),
        ("collection_max", Self::CollectionMax),
        ("collection_sum", Self::CollectionSum),
        ("collection_avg", Self::CollectionAvg),
        ("similarity_cosine", Self::SimilarityCosine),
        ("similarity_euclidean", Self::SimilarityEuclidean),
        ("similarity_dot_product", Self::SimilarityDotProduct),
        ("mask_null", Self::MaskNull),
        ("mask_default", Self::MaskDefault),
        ("mask_replace", Self::MaskReplace),
        ("mask_inner", Self::MaskInner),
        ("mask_outer", Self::MaskOuter),
        ("mask_hash", Self::MaskHash),
        ("to_json", Self::ToJson),
        ("tojson", Self::ToJson),
        ("from_json", Self::FromJson),
        ("fromjson", Self::FromJson),
    ];

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        super::find(Self::NAMES, name)
    }
}

impl GenericCall {
    /// Calls the function. Most functions return null if an argument is null.
    pub(crate) fn call(
        &self,
        name: &str,
        arguments: &[Option<Bytes>],
        budget: &Budget<'_>,
    ) -> Result<Option<Bytes>, RequestError> {
        let argument = |index: usize| arguments.get(index).and_then(Option::as_ref);
        let first_type = self.arguments.first().unwrap_or(&self.returns);
        match self.function {
            // As in Cassandra, an empty number is null here, but `""` in SELECT JSON.
            Generic::ToJson
                if argument(0).is_some_and(|wire| super::is_valueless(first_type, wire)) =>
            {
                return Ok(Some(Bytes::from_static(b"null")));
            }
            Generic::ToJson => {
                let mut json = JsonWriter::new(budget);
                json.value(first_type, argument(0).map(AsRef::as_ref))
                    .map_err(|error| budget.error(error))?;
                return Ok(Some(json.finish().into()));
            }
            Generic::MaskNull => return Ok(None),
            Generic::MaskDefault => return Ok(Some(masked(first_type, budget)?)),
            Generic::MaskReplace => return Ok(argument(1).cloned()),
            _ => {}
        }
        let Some(first) = argument(0) else {
            return Ok(None);
        };
        Ok(Some(match self.function {
            Generic::FromJson => {
                let text = String::from_utf8_lossy(first);
                return parse_json_metered(&self.returns, &text, budget)
                    .map_err(|error| budget.failure_or(failed(name, error.0)));
            }
            Generic::MaskInner | Generic::MaskOuter => {
                let is_inner = self.function == Generic::MaskInner;
                let count = |index| match argument(index) {
                    Some(wire) => int(wire).max(0) as usize,
                    None => 0,
                };
                let padding = padding(name, argument(3))?;
                budget.charge_each(first.len(), padding.len_utf8())?;
                partly_masked(first, is_inner, (count(1), count(2)), padding)
            }
            Generic::MaskHash => hashed(first, argument(1))?,
            Generic::SimilarityCosine
            | Generic::SimilarityEuclidean
            | Generic::SimilarityDotProduct => {
                let Some(second) = argument(1) else {
                    return Ok(None);
                };
                similarity(self.function, name, first, second)?
            }
            _ => return self.of_collection(first_type, first, budget),
        }))
    }

    fn of_collection(
        &self,
        cql_type: &CqlType,
        whole: &Bytes,
        budget: &Budget<'_>,
    ) -> Result<Option<Bytes>, RequestError> {
        let parts = iter_parts(cql_type, whole).map_err(of_value)?;
        let is_map = matches!(cql_type.unfrozen(), CqlType::Map(..));
        let skipped = usize::from(self.function == Generic::MapValues);
        let width = if is_map { 2 } else { 1 };
        let elements = parts.clone().skip(skipped).step_by(width);
        let elements = || elements.clone().filter_map(|(_, part)| part);
        let scalar = || {
            let element = cql_type.part_type(0).and_then(CqlType::scalar);
            element.ok_or_else(|| invalid(format!("The elements of {cql_type} are not numeric")))
        };
        let of_number = |error: quorate_value::ArithmeticError| invalid(error.to_string());
        Ok(match self.function {
            Generic::MapKeys | Generic::MapValues => {
                budget.charge_each(parts.len() / width, VALUE_BYTES)?;
                let elements = elements().map(|part| Some(whole.slice_ref(part))).collect();
                Some(
                    assemble(&self.returns, elements, budget)
                        .map_err(|error| budget.error(error))?,
                )
            }
            Generic::CollectionCount => {
                // Null elements count too; a list of TTLs can contain them.
                let count = i32::try_from(parts.len() / width).unwrap_or(i32::MAX);
                Some(Bytes::copy_from_slice(&count.to_be_bytes()))
            }
            Generic::CollectionMin | Generic::CollectionMax => {
                let of = self.returns.clone();
                let mut extreme = match self.function {
                    Generic::CollectionMin => Extreme::min(of),
                    _ => Extreme::max(of),
                };
                let longest = elements().map(<[u8]>::len).max().unwrap_or(0);
                budget.charge(2 * longest)?;
                for element in elements() {
                    budget.work(longest)?;
                    extreme.add(element);
                }
                extreme.finish()
            }
            Generic::CollectionSum => {
                let mut sum = Sum::new(scalar()?)
                    .ok_or_else(|| invalid("The elements of the collection are not numeric"))?;
                for element in elements() {
                    budget.arithmetic(&self.returns)?;
                    sum.add(element).map_err(of_number)?;
                }
                Some(sum.finish())
            }
            _ => {
                let mut average = Average::new(scalar()?)
                    .ok_or_else(|| invalid("The elements of the collection are not numeric"))?;
                for element in elements() {
                    budget.arithmetic(&self.returns)?;
                    average.add(element).map_err(of_number)?;
                }
                Some(average.finish())
            }
        })
    }
}

fn failed(name: &str, message: String) -> RequestError {
    RequestError::FunctionFailure {
        keyspace: "system".to_owned(),
        function: name.to_owned(),
        argument_types: vec!["text".to_owned()],
        message,
    }
}

fn int(wire: &[u8]) -> i32 {
    wire.try_into().map_or(0, i32::from_be_bytes)
}

/// The maximum number of scalars in a default masked value, whose size depends only on its type.
const MASKED_PARTS_MAX: usize = 1 << 16;

/// Returns the number of scalars in the default masked value of a type.
fn masked_parts(cql_type: &CqlType) -> usize {
    match cql_type.unfrozen() {
        CqlType::Vector(element, dimensions) => {
            masked_parts(element).saturating_mul(usize::from(*dimensions))
        }
        CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) | CqlType::Scalar(_) => 1,
        composite => (0..)
            .map_while(|index| composite.part_type(index))
            .fold(1, |sum, part| sum.saturating_add(masked_parts(part))),
    }
}

/// Returns the result of `mask_default`, a fixed value for each type.
fn masked(cql_type: &CqlType, budget: &Budget<'_>) -> Result<Bytes, RequestError> {
    if masked_parts(cql_type) > MASKED_PARTS_MAX {
        return Err(invalid(format!(
            "A value of type {cql_type} is too large to be masked"
        )));
    }
    budget.charge_each(masked_parts(cql_type), ENTRY_BYTES)?;
    masked_value(cql_type)
}

fn masked_value(cql_type: &CqlType) -> Result<Bytes, RequestError> {
    let text = match cql_type.scalar() {
        Some(Scalar::Ascii | Scalar::Text) => "****",
        Some(Scalar::Blob) => return Ok(Bytes::new()),
        Some(Scalar::Boolean) => "false",
        Some(Scalar::Date) => "1970-01-01",
        Some(Scalar::Time) => "00:00:00",
        Some(Scalar::Duration) => return Ok(Bytes::from_static(&[0, 0, 0])),
        Some(Scalar::Uuid) => "00000000-0000-0000-0000-000000000000",
        Some(Scalar::Timeuuid) => "13814000-1dd2-11b2-8080-808080808080",
        Some(Scalar::Inet) => "0.0.0.0",
        Some(_) => "0",
        None => {
            let part_types = (0..).map_while(|index| match cql_type.unfrozen() {
                CqlType::List(_) | CqlType::Set(_) | CqlType::Map(..) => None,
                _ => cql_type.part_type(index),
            });
            let masked = part_types.map(|part| masked_value(part).map(Some));
            let masked = masked.collect::<Result<Vec<_>, _>>()?;
            return Ok(encode_parts(cql_type, &masked));
        }
    };
    parse_text(cql_type, text).map_err(of_value)
}

/// Returns the padding character that replaces masked characters.
fn padding(name: &str, argument: Option<&Bytes>) -> Result<char, RequestError> {
    let Some(argument) = argument else {
        return Ok('*');
    };
    let text = String::from_utf8_lossy(argument);
    let mut chars = text.chars();
    match (chars.next(), chars.next()) {
        (Some(only), None) => Ok(only),
        _ => Err(invalid(format!(
            "The padding argument for function system.{name} should be single-character, but '{text:.1024}' has {} characters.",
            text.chars().count()
        ))),
    }
}

/// Masks all of a text except its first and last characters if `inner` is set, otherwise only those.
fn partly_masked(text: &[u8], inner: bool, (first, last): (usize, usize), padding: char) -> Bytes {
    let text = String::from_utf8_lossy(text);
    let count = text.chars().count();
    let chars = text.chars().enumerate().map(|(index, char)| {
        let is_inside = index >= first && index + last < count;
        if is_inside == inner { padding } else { char }
    });
    let mut masked = String::with_capacity(text.len() * padding.len_utf8());
    masked.extend(chars);
    masked.shrink_to_fit();
    masked.into()
}

fn hashed(wire: &[u8], algorithm: Option<&Bytes>) -> Result<Bytes, RequestError> {
    let name = algorithm.map(|name| String::from_utf8_lossy(name));
    let algorithm = match name.as_deref().unwrap_or("SHA-256") {
        "SHA-1" | "SHA" => &digest::SHA1_FOR_LEGACY_USE_ONLY,
        "SHA-256" => &digest::SHA256,
        "SHA-384" => &digest::SHA384,
        "SHA-512" => &digest::SHA512,
        other => return Err(invalid(format!("Hash algorithm not found: {other:.1024}"))),
    };
    Ok(Bytes::copy_from_slice(
        digest::digest(algorithm, wire).as_ref(),
    ))
}

/// Returns the similarity score of two float vectors, usually between 0 and 1. Sums use `f32`, as in
/// Cassandra.
fn similarity(function: Generic, name: &str, a: &[u8], b: &[u8]) -> Result<Bytes, RequestError> {
    let numbers = |wire: &[u8]| -> Vec<f32> {
        let (numbers, _) = wire.as_chunks::<4>();
        let numbers = numbers.iter();
        numbers.map(|bytes| f32::from_be_bytes(*bytes)).collect()
    };
    let (a, b) = (numbers(a), numbers(b));
    let product = |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(a, b)| a * b).sum::<f32>();
    let similarity = match function {
        Generic::SimilarityEuclidean => {
            let distance: f32 = a.iter().zip(&b).map(|(a, b)| (a - b).powi(2)).sum();
            1.0 / (1.0 + distance)
        }
        Generic::SimilarityDotProduct => f32::midpoint(1.0, product(&a, &b)),
        _ => {
            let (length, other) = (product(&a, &a), product(&b, &b));
            if [&a, &b]
                .iter()
                .any(|vector| vector.iter().all(|number| *number == 0.0))
            {
                return Err(invalid(format!(
                    "Function system.{name} doesn't support all-zero vectors."
                )));
            }
            let cosine = if length.is_normal() && other.is_normal() {
                f64::from(product(&a, &b)) / (f64::from(length) * f64::from(other)).sqrt()
            } else {
                // The squares of very small or large numbers are outside the range of `f32`.
                let wide = |a: &[f32], b: &[f32]| {
                    a.iter()
                        .zip(b)
                        .map(|(a, b)| f64::from(*a) * f64::from(*b))
                        .sum::<f64>()
                };
                wide(&a, &b) / (wide(&a, &a) * wide(&b, &b)).sqrt()
            };
            f32::midpoint(1.0, cosine as f32)
        }
    };
    Ok(Value::Float(similarity).encode())
}
