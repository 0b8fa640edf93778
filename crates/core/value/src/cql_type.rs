//! [`CqlType`], the type of a column: a scalar, or a composite of other types.
//!
//! # Invariant
//!
//! * **VT1** A list, set, map or user type inside another type is frozen. The constructors ensure this.

mod compat;

use crate::composite::{Parts, assemble, iter_parts, sorted_large_collection};
use crate::meter::{Meter, Unmetered};
use crate::name::quoted_name;
use crate::{InvalidValue, Scalar};
use bytes::Bytes;
use std::cmp::Ordering;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

/// The maximum depth of a type. `frozen` counts as a level, so this allows 60 nested collections.
const DEPTH_MAX: usize = 120;
/// The maximum depth of maps inside the keys of maps. JSON escapes a key again at each level, which doubles its size.
const KEY_DEPTH_MAX: usize = 16;
/// The maximum number of component types at all depths. It bounds the cost of traversing a type or
/// a value.
const PARTS_MAX: usize = 4_096;

/// A CQL type. Cheap to clone: the parts are shared.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CqlType {
    /// A scalar type.
    Scalar(Scalar),
    /// A list: elements in the order given.
    List(Arc<CqlType>),
    /// A set: distinct elements, sorted by their type.
    Set(Arc<CqlType>),
    /// A map: entries with distinct keys, sorted by the key type.
    Map(Arc<CqlType>, Arc<CqlType>),
    /// One value of each of these types; any may be null.
    Tuple(Arc<[CqlType]>),
    /// A user-defined type: named fields, any of which may be null.
    UserType(Arc<UserType>),
    /// A fixed number of elements, none of them null.
    Vector(Arc<CqlType>, u16),
    /// A list, set, map or user type that is written and read as a whole.
    Frozen(Arc<CqlType>),
}

/// A user-defined type (UDT), declared by CREATE TYPE.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserType {
    /// The keyspace it belongs to.
    pub keyspace: String,
    /// Its name.
    pub name: String,
    /// Its fields' names and types, in order.
    pub fields: Vec<(String, CqlType)>,
}

impl From<Scalar> for CqlType {
    fn from(scalar: Scalar) -> Self {
        Self::Scalar(scalar)
    }
}

impl PartialEq<Scalar> for CqlType {
    fn eq(&self, other: &Scalar) -> bool {
        self.scalar() == Some(*other)
    }
}

impl CqlType {
    /// A list that is not frozen.
    pub fn list(element: impl Into<Self>) -> Self {
        Self::List(Arc::new(element.into().frozen()))
    }

    /// A set that is not frozen.
    pub fn set(element: impl Into<Self>) -> Self {
        Self::Set(Arc::new(element.into().frozen()))
    }

    /// A map that is not frozen.
    pub fn map(key: impl Into<Self>, value: impl Into<Self>) -> Self {
        Self::Map(
            Arc::new(key.into().frozen()),
            Arc::new(value.into().frozen()),
        )
    }

    /// A tuple.
    pub fn tuple(components: impl IntoIterator<Item = Self>) -> Self {
        Self::Tuple(components.into_iter().map(Self::frozen).collect())
    }

    /// A vector with `dimensions` elements.
    pub fn vector(element: impl Into<Self>, dimensions: u16) -> Self {
        Self::Vector(Arc::new(element.into().frozen()), dimensions)
    }

    /// Returns the frozen form of the type, whose values are written and read as a whole. Only
    /// lists, sets, maps and user types change.
    #[must_use]
    pub fn frozen(self) -> Self {
        match self {
            Self::List(_) | Self::Set(_) | Self::Map(..) | Self::UserType(_) => {
                Self::Frozen(Arc::new(self))
            }
            Self::Scalar(_) | Self::Tuple(_) | Self::Vector(..) | Self::Frozen(_) => self,
        }
    }

    /// Returns the type without its outer `frozen`.
    pub fn unfrozen(&self) -> &Self {
        match self {
            Self::Frozen(of) => of.unfrozen(),
            other => other,
        }
    }

    /// Returns the scalar type, or `None` for a composite type.
    pub const fn scalar(&self) -> Option<Scalar> {
        match self {
            Self::Scalar(scalar) => Some(*scalar),
            _ => None,
        }
    }

    /// Whether a value can have more than a few dozen bytes.
    pub const fn can_be_large(&self) -> bool {
        matches!(
            self.scalar(),
            None | Some(
                Scalar::Ascii | Scalar::Text | Scalar::Blob | Scalar::Varint | Scalar::Decimal
            )
        )
    }

    /// Whether each element of a value is stored in its own cell: a collection or user type that is
    /// not frozen.
    pub const fn is_multi_cell(&self) -> bool {
        matches!(
            self,
            Self::List(_) | Self::Set(_) | Self::Map(..) | Self::UserType(_)
        )
    }

    /// Returns the type of the part at `index` in the result of [`iter_parts`], or `None` if there is no
    /// such part.
    #[inline]
    pub fn part_type(&self, index: usize) -> Option<&Self> {
        match self.unfrozen() {
            Self::List(element) | Self::Set(element) => Some(element),
            Self::Map(key, value) => Some(if index.is_multiple_of(2) { key } else { value }),
            Self::Tuple(components) => components.get(index),
            Self::UserType(user_type) => user_type.fields.get(index).map(|(_, field)| field),
            Self::Vector(element, dimensions) => {
                (index < usize::from(*dimensions)).then_some(element)
            }
            Self::Scalar(_) | Self::Frozen(_) => None,
        }
    }

    /// Whether every direct component type satisfies `passes`.
    fn every_part(&self, passes: &mut dyn FnMut(&Self) -> bool) -> bool {
        match self {
            Self::Scalar(_) => true,
            Self::List(of) | Self::Set(of) | Self::Vector(of, _) | Self::Frozen(of) => passes(of),
            Self::Map(key, value) => passes(key) && passes(value),
            Self::Tuple(components) => components.iter().all(passes),
            Self::UserType(user_type) => user_type.fields.iter().all(|(_, field)| passes(field)),
        }
    }

    /// Whether this type or a component type at any depth satisfies `predicate`.
    pub fn any(&self, predicate: &impl Fn(&Self) -> bool) -> bool {
        predicate(self) || !self.every_part(&mut |part| !part.any(predicate))
    }

    /// Appends the user types within this type to `found`, each once and after the user types that
    /// it depends on.
    pub fn collect_user_types(&self, found: &mut Vec<Arc<UserType>>) {
        let own = match self {
            Self::UserType(user_type) => Some(user_type),
            _ => None,
        };
        if own.is_some_and(|own| found.contains(own)) {
            return;
        }
        self.every_part(&mut |part| {
            part.collect_user_types(found);
            true
        });
        found.extend(own.cloned());
    }

    /// Whether the type exceeds the limits on depth and number of components for a column's type.
    pub fn is_too_large(&self) -> bool {
        self.is_too_large_for(DEPTH_MAX)
    }

    /// Like [`Self::is_too_large`], with another limit on the depth. `frozen` counts as a level.
    pub fn is_too_large_for(&self, depth_max: usize) -> bool {
        let mut parts_left = PARTS_MAX;
        !self.fits(depth_max + 1, &mut parts_left) || !self.keys_fit(KEY_DEPTH_MAX)
    }

    fn keys_fit(&self, depth_left: usize) -> bool {
        match self {
            Self::Map(key, value) => {
                depth_left > 0 && key.keys_fit(depth_left - 1) && value.keys_fit(depth_left)
            }
            _ => self.every_part(&mut |part| part.keys_fit(depth_left)),
        }
    }

    fn fits(&self, depth_left: usize, parts_left: &mut usize) -> bool {
        // A tuple prints as `frozen<tuple<..>>`, so it counts as two levels.
        let depth = if matches!(self, Self::Tuple(_)) { 2 } else { 1 };
        let (Some(depth_left), Some(left)) =
            (depth_left.checked_sub(depth), parts_left.checked_sub(1))
        else {
            return false;
        };
        *parts_left = left;
        self.every_part(&mut |part| part.fits(depth_left, parts_left))
    }

    /// Returns the type with each user type replaced by the result of `replace`, which is
    /// responsible for the types of its fields.
    pub fn replace_user_types<E>(
        &self,
        replace: &mut dyn FnMut(&Arc<UserType>) -> Result<Self, E>,
    ) -> Result<Self, E> {
        Ok(match self {
            Self::Scalar(scalar) => Self::Scalar(*scalar),
            Self::List(of) => Self::list(of.replace_user_types(replace)?),
            Self::Set(of) => Self::set(of.replace_user_types(replace)?),
            Self::Map(key, value) => {
                let key = key.replace_user_types(replace)?;
                Self::map(key, value.replace_user_types(replace)?)
            }
            Self::Tuple(components) => {
                let components = components.iter().map(|of| of.replace_user_types(replace));
                Self::tuple(components.collect::<Result<Vec<_>, _>>()?)
            }
            Self::UserType(user_type) => replace(user_type)?,
            Self::Vector(of, dimensions) => {
                Self::vector(of.replace_user_types(replace)?, *dimensions)
            }
            Self::Frozen(of) => of.replace_user_types(replace)?.frozen(),
        })
    }

    /// Returns the type with each user type replaced by a tuple, which has the same wire format but
    /// no names.
    #[must_use]
    pub fn without_names(&self) -> Self {
        let tuple = self.replace_user_types::<Infallible>(&mut |user_type| {
            let fields = user_type.fields.iter();
            Ok(Self::tuple(fields.map(|(_, field)| field.without_names())))
        });
        match tuple {
            Ok(tuple) => tuple,
        }
    }

    /// Returns the value with all its sets and maps sorted and deduplicated, so that its bytes do
    /// not depend on the order of their elements.
    pub fn canonical(&self, wire: &Bytes) -> Result<Bytes, InvalidValue> {
        self.canonical_metered(wire, &Unmetered)
    }

    /// Like [`Self::canonical`], within the limits of a meter. Only a new value stays counted.
    pub fn canonical_metered(
        &self,
        wire: &Bytes,
        meter: &dyn Meter,
    ) -> Result<Bytes, InvalidValue> {
        if !self.any(&|of| matches!(of, Self::Set(_) | Self::Map(..))) {
            return Ok(wire.clone());
        }
        let mark = meter.allocated();
        let given = iter_parts(self, wire)?;
        if let Some(canonical) = sorted_large_collection(self, wire, &given, meter)? {
            return Ok(canonical);
        }
        meter.allocate(given.len() * size_of::<Bytes>())?;
        let mut parts = Vec::with_capacity(given.len());
        for (part_type, part) in given {
            let part = part.map(|part| part_type.canonical_metered(&wire.slice_ref(part), meter));
            parts.push(part.transpose()?);
        }
        let canonical = assemble(self, parts, meter)?;
        meter.free_to(mark + canonical.len());
        Ok(canonical)
    }

    /// Whether this type is `scalar` or contains it at any depth.
    pub fn contains(&self, scalar: Scalar) -> bool {
        self.any(&|of| *of == scalar)
    }

    /// Whether `+`, `sum` and `avg` take it.
    pub const fn is_numeric(&self) -> bool {
        matches!(self, Self::Scalar(scalar) if scalar.is_numeric())
    }

    /// Checks that the bytes are a valid value of the type; see [`Scalar::validate`].
    pub fn validate(&self, wire: &[u8]) -> Result<(), InvalidValue> {
        if let Self::Scalar(scalar) = self {
            return scalar.validate(wire);
        }
        let may_be_null = matches!(self.unfrozen(), Self::Tuple(_) | Self::UserType(_));
        iter_parts(self, wire)?.try_for_each(|(part_type, part)| match part {
            Some(part) => part_type.validate(part),
            None if may_be_null => Ok(()),
            None => Err(InvalidValue(
                "null is not supported inside collections".to_owned(),
            )),
        })
    }

    /// Compares two values in wire format. Composite values compare part by part, with null first
    /// and a prefix before a longer value. The order is total: malformed bytes sort after all
    /// values.
    pub fn compare(&self, a: &[u8], b: &[u8]) -> Ordering {
        if let Self::Scalar(scalar) = self {
            return scalar.compare(a, b);
        }
        match (iter_parts(self, a), iter_parts(self, b)) {
            (Ok(parts_a), Ok(parts_b)) => {
                let pairs = parts_a.clone().zip(parts_b.clone());
                let order = pairs
                    .map(|((part_type, a), (_, b))| match (a, b) {
                        (Some(a), Some(b)) => part_type.compare(a, b),
                        (a, b) => a.is_some().cmp(&b.is_some()),
                    })
                    .find(|order| order.is_ne());
                // Trailing nulls of a tuple are equivalent to missing components.
                let longer = |parts: &Parts<'_>, shorter: usize| {
                    let mut rest = parts.clone().skip(shorter);
                    rest.any(|(_, part)| part.is_some())
                };
                order.unwrap_or_else(|| {
                    longer(&parts_a, parts_b.len()).cmp(&longer(&parts_b, parts_a.len()))
                })
            }
            (Err(_), Err(_)) => a.cmp(b),
            (a, b) => a.is_err().cmp(&b.is_err()),
        }
    }

    /// Parses a type name as [`fmt::Display`] writes it, and accepts `varchar` for `text`. User
    /// types are not supported, because a name does not define their fields.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::from_name_with(name, &|_| None)
    }

    /// Like [`Self::from_name`], but resolves user types by calling `user_type` with the name as
    /// written.
    pub fn from_name_with(
        name: &str,
        user_type: &dyn Fn(&str) -> Option<Arc<UserType>>,
    ) -> Option<Self> {
        Self::read_name(name, user_type, DEPTH_MAX)
    }

    fn read_name(
        name: &str,
        user_type: &dyn Fn(&str) -> Option<Arc<UserType>>,
        depth_left: usize,
    ) -> Option<Self> {
        let name = name.trim();
        let bracket = if name.starts_with('"') {
            None
        } else {
            name.split_once('<')
        };
        let Some((outer, rest)) = bracket else {
            let scalar = Scalar::from_name(name).map(Self::Scalar);
            return scalar.or_else(|| user_type(name).map(Self::UserType));
        };
        let depth_left = depth_left.checked_sub(1)?;
        let arguments = split_arguments(rest.strip_suffix('>')?);
        let read = |name: &&str| Self::read_name(name, user_type, depth_left);
        match (outer, arguments.as_slice()) {
            ("frozen", [of]) => read(of).map(Self::frozen),
            ("list", [element]) => read(element).map(Self::list),
            ("set", [element]) => read(element).map(Self::set),
            ("map", [key, value]) => Some(Self::map(read(key)?, read(value)?)),
            ("tuple", components) => Some(Self::tuple(
                components.iter().map(read).collect::<Option<Vec<_>>>()?,
            )),
            ("vector", [element, dimensions]) => Some(Self::vector(
                read(element)?,
                dimensions.trim().parse().ok().filter(|count| *count > 0)?,
            )),
            _ => None,
        }
    }
}

/// Splits `text` at the commas that are outside angle brackets and quotes.
fn split_arguments(text: &str) -> Vec<&str> {
    let (mut depth, mut is_quoted) = (0_usize, false);
    text.split(|char| {
        match char {
            '"' => is_quoted = !is_quoted,
            '<' if !is_quoted => depth += 1,
            '>' if !is_quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
        char == ',' && depth == 0 && !is_quoted
    })
    .collect()
}

impl UserType {
    /// The index and type of a field.
    pub fn field(&self, name: &str) -> Option<(usize, &CqlType)> {
        let mut fields = self.fields.iter().enumerate();
        let found = fields.find(|(_, (field, _))| field == name);
        found.map(|(index, (_, cql_type))| (index, cql_type))
    }

    /// Returns the name as a CQL identifier, quoted if necessary.
    pub fn quoted_name(&self) -> String {
        let word = self.name.as_str();
        let is_taken = Scalar::from_name(word).is_some() || TYPE_CONSTRUCTORS.contains(&word);
        if is_taken {
            format!("\"{word}\"")
        } else {
            quoted_name(word)
        }
    }
}

/// The type constructors. A user type with one of these names must be quoted.
const TYPE_CONSTRUCTORS: [&str; 6] = ["frozen", "list", "set", "map", "tuple", "vector"];

impl fmt::Display for CqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Scalar(scalar) => write!(f, "{scalar}"),
            Self::List(element) => write!(f, "list<{element}>"),
            Self::Set(element) => write!(f, "set<{element}>"),
            Self::Map(key, value) => write!(f, "map<{key}, {value}>"),
            Self::Tuple(components) => {
                f.write_str("frozen<tuple<")?;
                for (index, component) in components.iter().enumerate() {
                    let separator = if index == 0 { "" } else { ", " };
                    write!(f, "{separator}{component}")?;
                }
                f.write_str(">>")
            }
            Self::UserType(user_type) => f.write_str(&user_type.quoted_name()),
            Self::Vector(element, dimensions) => write!(f, "vector<{element}, {dimensions}>"),
            Self::Frozen(of) => write!(f, "frozen<{of}>"),
        }
    }
}

#[cfg(test)]
mod tests;
