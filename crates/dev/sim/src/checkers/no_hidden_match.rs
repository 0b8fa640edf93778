//! Checks that an index query misses no row whose acknowledged cells match its conditions, even if those
//! cells are on different replicas.

use super::Violation;
use super::lww::Timeline;
use crate::history::History;

/// Checks every index query.
pub fn check(history: &History, timeline: &Timeline<'_>) -> Vec<Violation> {
    let mut violations = Vec::new();
    for search in &history.searches {
        for row in search.rows().filter(|row| !search.shows(row)) {
            let must_match = row.iter().zip(&search.wanted).all(|((cell, _), wanted)| {
                let wanted = wanted.as_ref();
                wanted.is_none_or(|wanted| timeline.must_lie_in(*cell, &search.read, wanted))
            });
            if must_match {
                violations.push(Violation {
                    guarantee: "no hidden match",
                    what: format!(
                        "{} (at {}..{}) did not show {row:?}",
                        search.read.text, search.read.invoked, search.read.completed
                    ),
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
    fn missing_row_is_flagged_only_if_every_possible_winner_matches() {
        let verdict = |later| {
            let mut history = sample();
            history.writes = vec![put(7, 10, 5).acknowledged(20), later];
            history
                .searches
                .push(search(5..=9, quorum_read(30, 40, None)));
            check(&history, &Timeline::of(&history)).len()
        };
        assert_eq!(
            [put(8, 25, 6), put(1, 25, 4), put(1, 45, 6)].map(verdict),
            [1; 3]
        );
        assert_eq!([put(1, 25, 6), delete(35, 6)].map(verdict), [0; 2]);
    }
}
