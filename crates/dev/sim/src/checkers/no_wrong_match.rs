//! A read by indexes shows no row that does not fulfil its conditions. That what it shows is new enough, the checkers of all reads say.

use super::Violation;
use crate::history::History;

/// Judges every search.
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
    fn a_row_that_does_not_fit_is_flagged() {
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
