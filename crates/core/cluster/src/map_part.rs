//! Lets a part of the metadata that consists of one map have methods of its own, and still be used as that map.

/// Implements dereferencing, conversion and iteration for a tuple struct around a `BTreeMap<$key, $value>`.
macro_rules! impl_map_part {
    ($part:ty, $key:ty, $value:ty) => {
        impl std::ops::Deref for $part {
            type Target = BTreeMap<$key, $value>;

            #[inline]
            fn deref(&self) -> &Self::Target {
                &self.0
            }
        }

        impl std::ops::DerefMut for $part {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.0
            }
        }

        impl From<BTreeMap<$key, $value>> for $part {
            fn from(map: BTreeMap<$key, $value>) -> Self {
                Self(map)
            }
        }

        impl<'a> IntoIterator for &'a $part {
            type Item = (&'a $key, &'a $value);
            type IntoIter = std::collections::btree_map::Iter<'a, $key, $value>;

            fn into_iter(self) -> Self::IntoIter {
                self.0.iter()
            }
        }

        impl<'a> IntoIterator for &'a mut $part {
            type Item = (&'a $key, &'a mut $value);
            type IntoIter = std::collections::btree_map::IterMut<'a, $key, $value>;

            fn into_iter(self) -> Self::IntoIter {
                self.0.iter_mut()
            }
        }

        impl FromIterator<($key, $value)> for $part {
            fn from_iter<I: IntoIterator<Item = ($key, $value)>>(entries: I) -> Self {
                Self(entries.into_iter().collect())
            }
        }
    };
}

pub(crate) use impl_map_part;
