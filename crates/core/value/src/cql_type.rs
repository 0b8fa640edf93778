//! The CQL types a column can have: scalars, and what is made of others.
//!
//! # Invariant
//!
//! * **VT1** A list, set, map or user type inside another type is frozen. The constructors see to it.

mod compat;

use crate::InvalidValue;
use crate::Scalar;
use crate::composite::Part;
use crate::composite::encode_parts;
use crate::composite::in_order;
use crate::composite::parts;
use crate::name::quoted_name;
use bytes::Bytes;
use std::cmp::Ordering;
use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

/// The maximum depth of a type. `frozen` counts as a level, so this allows 60 nested collections.
const DEPTH_MAX: usize = 120;
/// The maximum depth of maps inside the keys of maps. JSON escapes a key again at each level, which doubles its size.
const KEY_DEPTH_MAX: usize = 16;
/// How many types one may be made of, however deeply: whoever goes through all of a type, or a value of
/// it, must come to an end.
const PARTS_MAX: usize = 4_096;

/// A CQL type. Cheap to clone: the parts are shared.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum CqlType {
    /// A type that is not made of others.
    Scalar(Scalar),
    /// Values in an order of their own.
    List(Arc<CqlType>),
    /// Values in the order of their type, each once.
    Set(Arc<CqlType>),
    /// Keys in the order of their type, each once, with a value each.
    Map(Arc<CqlType>, Arc<CqlType>),
    /// One value of each of these types; any may be null.
    Tuple(Arc<[CqlType]>),
    /// Named values; any may be null.
    UserType(Arc<UserType>),
    /// So many values, none of them null.
    Vector(Arc<CqlType>, u16),
    /// A list, set, map or user type that is written and read as a whole.
    Frozen(Arc<CqlType>),
}

/// A type that was made by CREATE TYPE.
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

    /// A vector of so many elements.
    pub fn vector(element: impl Into<Self>, dimensions: u16) -> Self {
        Self::Vector(Arc::new(element.into().frozen()), dimensions)
    }

    /// The type with its values written and read as a whole, as those of most types are anyway.
    #[must_use]
    pub fn frozen(self) -> Self {
        match self {
            Self::List(_) | Self::Set(_) | Self::Map(..) | Self::UserType(_) => {
                Self::Frozen(Arc::new(self))
            }
            Self::Scalar(_) | Self::Tuple(_) | Self::Vector(..) | Self::Frozen(_) => self,
        }
    }

    /// What its values are made of, whether they are frozen or not.
    pub fn unfrozen(&self) -> &Self {
        match self {
            Self::Frozen(of) => of.unfrozen(),
            other => other,
        }
    }

    /// The scalar type that it is.
    pub const fn scalar(&self) -> Option<Scalar> {
        match self {
            Self::Scalar(scalar) => Some(*scalar),
            _ => None,
        }
    }

    /// Whether each element of a value is written and read by itself.
    pub const fn is_multi_cell(&self) -> bool {
        matches!(
            self,
            Self::List(_) | Self::Set(_) | Self::Map(..) | Self::UserType(_)
        )
    }

    /// The type of the part with this index, of those that [`parts`] lists; `None`: there is none.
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

    /// Whether each of the types that it is directly made of passes.
    fn every_part(&self, passes: &mut dyn FnMut(&Self) -> bool) -> bool {
        match self {
            Self::Scalar(_) => true,
            Self::List(of) | Self::Set(of) | Self::Vector(of, _) | Self::Frozen(of) => passes(of),
            Self::Map(key, value) => passes(key) && passes(value),
            Self::Tuple(components) => components.iter().all(passes),
            Self::UserType(user_type) => user_type.fields.iter().all(|(_, field)| passes(field)),
        }
    }

    /// Whether it, or a type that it is made of however deeply, is such a one.
    pub fn any(&self, is_such: &impl Fn(&Self) -> bool) -> bool {
        is_such(self) || !self.every_part(&mut |part| !part.any(is_such))
    }

    /// Adds the user types in it, however deeply: each once, after those that it is made of.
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

    /// Whether it is made of more types, or of deeper ones, than a column's type may be.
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
        // The name of a tuple says that it is frozen, too.
        let depth = if matches!(self, Self::Tuple(_)) { 2 } else { 1 };
        let (Some(depth_left), Some(left)) =
            (depth_left.checked_sub(depth), parts_left.checked_sub(1))
        else {
            return false;
        };
        *parts_left = left;
        self.every_part(&mut |part| part.fits(depth_left, parts_left))
    }

    /// The type with each user type in it replaced; what those are made of is left to `replace`.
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

    /// The type with tuples in the place of user types: the same bytes without any name.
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

    /// A value as it is written here: equal sets and maps are equal bytes, in whatever order they came.
    pub fn canonical(&self, wire: &Bytes) -> Result<Bytes, InvalidValue> {
        if !self.any(&|of| matches!(of, Self::Set(_) | Self::Map(..))) {
            return Ok(wire.clone());
        }
        let parts = parts(self, wire)?.into_iter().map(|(part_type, part)| {
            let part = part.map(|part| part_type.canonical(&wire.slice_ref(part)));
            part.transpose()
        });
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        Ok(encode_parts(self, &in_order(self, parts)))
    }

    /// Whether it is this type, or is made of it however deeply.
    pub fn contains(&self, scalar: Scalar) -> bool {
        self.any(&|of| *of == scalar)
    }

    /// Whether `+`, `sum` and `avg` take it.
    pub const fn is_numeric(&self) -> bool {
        matches!(self, Self::Scalar(scalar) if scalar.is_numeric())
    }

    /// Whether the bytes are a value of the type; see [`Scalar::validate`].
    pub fn validate(&self, wire: &[u8]) -> Result<(), InvalidValue> {
        if let Self::Scalar(scalar) = self {
            return scalar.validate(wire);
        }
        let may_be_null = matches!(self.unfrozen(), Self::Tuple(_) | Self::UserType(_));
        parts(self, wire)?
            .into_iter()
            .try_for_each(|(part_type, part)| match part {
                Some(part) => part_type.validate(part),
                None if may_be_null => Ok(()),
                None => Err(InvalidValue(
                    "null is not supported inside collections".to_owned(),
                )),
            })
    }

    /// The order of the type, over wire bytes: that of scalars, else part by part, null first and the
    /// shorter before the longer. Total: bytes that are no value come after those of the type.
    pub fn compare(&self, a: &[u8], b: &[u8]) -> Ordering {
        if let Self::Scalar(scalar) = self {
            return scalar.compare(a, b);
        }
        match (parts(self, a), parts(self, b)) {
            (Ok(parts_a), Ok(parts_b)) => {
                let pairs = parts_a.iter().zip(&parts_b);
                let order = pairs
                    .map(|((part_type, a), (_, b))| match (a, b) {
                        (Some(a), Some(b)) => part_type.compare(a, b),
                        (a, b) => a.is_some().cmp(&b.is_some()),
                    })
                    .find(|order| order.is_ne());
                // Of tuples, nulls at the end are as good as nothing.
                let longer = |parts: &[Part<'_>], shorter: usize| {
                    let mut rest = parts.iter().skip(shorter);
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

    /// Reads a type as [`fmt::Display`] writes it, `varchar` for `text` too. It has no user types: their
    /// names do not say what they are made of.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::from_name_with(name, &|_| None)
    }

    /// As [`Self::from_name`], with user types, which are found by their names as written.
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
                dimensions.trim().parse().ok()?,
            )),
            _ => None,
        }
    }
}

/// What stands between the commas that are in no brackets and no quotes.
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

    /// Its name as CQL has it.
    pub fn quoted_name(&self) -> String {
        let word = self.name.as_str();
        let is_taken = Scalar::from_name(word).is_some() || OUTER_NAMES.contains(&word);
        if is_taken {
            format!("\"{word}\"")
        } else {
            quoted_name(word)
        }
    }
}

/// Names that mean something else in the place of a type.
const OUTER_NAMES: [&str; 6] = ["frozen", "list", "set", "map", "tuple", "vector"];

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
