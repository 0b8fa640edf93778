//! Lets a part of the metadata that is chiefly one map have methods of its own, and still be used as that map.

/// Implements dereferencing, conversion and iteration for a tuple struct around a `BTreeMap<$key, $value>`. A
/// struct with further fields names that of its map, and gets no conversions.
macro_rules! impl_map_part {
    ($part:ty, $key:ty, $value:ty) => {
        impl_map_part!($part, $key, $value, 0);

        impl From<BTreeMap<$key, $value>> for $part {
            fn from(map: BTreeMap<$key, $value>) -> Self {
                Self(map)
            }
        }

        impl FromIterator<($key, $value)> for $part {
            fn from_iter<I: IntoIterator<Item = ($key, $value)>>(entries: I) -> Self {
                Self(entries.into_iter().collect())
            }
        }
    };
    ($part:ty, $key:ty, $value:ty, $map:tt) => {
        impl std::ops::Deref for $part {
            type Target = BTreeMap<$key, $value>;

            #[inline]
            fn deref(&self) -> &Self::Target {
                &self.$map
            }
        }

        impl std::ops::DerefMut for $part {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.$map
            }
        }

        impl<'a> IntoIterator for &'a $part {
            type Item = (&'a $key, &'a $value);
            type IntoIter = std::collections::btree_map::Iter<'a, $key, $value>;

            fn into_iter(self) -> Self::IntoIter {
                self.$map.iter()
            }
        }

        impl<'a> IntoIterator for &'a mut $part {
            type Item = (&'a $key, &'a mut $value);
            type IntoIter = std::collections::btree_map::IterMut<'a, $key, $value>;

            fn into_iter(self) -> Self::IntoIter {
                self.$map.iter_mut()
            }
        }
    };
}

pub(crate) use impl_map_part;
