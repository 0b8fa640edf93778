//! Checks that an index query returns only rows that match its conditions. The general read checkers verify
//! that the rows are recent enough.

use super::Violation;
use crate::history::History;

/// Checks every index query.
pub fn check(history: &History) -> Vec<Violation> {
    let mut violations = Vec::new();
    for search in &history.searches {
        for (cell, seen) in search.rows().filter(|row| search.shows(row)).flatten() {
            let wanted = search.wanted.get(cell.column).and_then(Option::as_ref);
            if wanted.is_some_and(|wanted| !seen.is_some_and(|it| wanted.contains(&it.value))) {
                violations.push(Violation {
                    guarantee: "no wrong match",
                    what: format!("{} showed {seen:?} in {cell:?}", search.read.text),
                });
            }
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkers::samples::*;

    #[test]
    fn non_matching_row_is_flagged() {
        let verdict = |seen| {
            let mut history = sample();
            history
                .searches
                .push(search(5..=9, quorum_read(30, 40, seen)));
            check(&history).len()
        };
        assert_eq!([Some((7, 1)), None, Some((4, 1))].map(verdict), [0, 0, 1]);
    }
}
