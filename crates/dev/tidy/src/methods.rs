//! Limits the number of methods of `Node`, so that new logic goes into services.
//!
//! A method call needs no import, so the layer check cannot see dependencies between the methods of
//! one type. The count relies on rustfmt's layout. Methods of traits and of test code do not count.

use crate::{Finding, layers, lengths};

/// The largest number of inherent methods that `Node` may have.
pub const NODE_METHODS_MAX: usize = 49;

const NODE_SOURCES: &str = "crates/app/node/src";

/// Returns the number of inherent methods of `Node` that a file defines.
pub fn count(place: &str, text: &str) -> usize {
    if !place.starts_with(NODE_SOURCES) || layers::is_test_file(place) {
        return 0;
    }
    let (mut count, mut is_inside) = (0, false);
    for line in text.lines() {
        if line.starts_with("impl") {
            is_inside = line.contains(" Node<") && !line.contains(" for ");
        } else if line == "}" {
            is_inside = false;
        } else if is_inside && !line.starts_with("     ") {
            count += usize::from(lengths::function_name(line).is_some());
        }
    }
    count
}

/// Reports a total above [`NODE_METHODS_MAX`].
pub fn check(total: usize) -> Option<Finding> {
    (total > NODE_METHODS_MAX).then(|| {
        let message = format!(
            "`Node` has {total} methods, but at most {NODE_METHODS_MAX} are allowed: add the method to a service"
        );
        Finding::whole(NODE_SOURCES, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "impl<W: World> Node<W> {\n    /// fn documented\n    pub async fn one() {\n        \
                        fn nested() {}\n    }\n\n    fn two() {}\n}\n\n\
                        impl<W: World> Handler for Node<W> {\n    fn handle() {}\n}\n\n\
                        impl<W: World> Writer<W> {\n    fn write() {}\n}\n";

    #[test]
    fn only_inherent_methods_of_node_are_counted() {
        assert_eq!(count("crates/app/node/src/node.rs", TEXT), 2);
        assert_eq!(count("crates/app/node/src/node/test_access.rs", TEXT), 0);
        assert_eq!(count("crates/dev/sim/src/node.rs", TEXT), 0);
    }

    #[test]
    fn method_count_above_the_limit_is_reported() {
        assert_eq!(check(NODE_METHODS_MAX), None);
        assert!(check(NODE_METHODS_MAX + 1).is_some());
    }
}
