//! Decides when a replica that lost writes has reached enough other replicas to get them back.

/// The state of another replica, as a source for repair.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// It is reachable and has everything that it acknowledged.
    Healthy,
    /// It may have lost writes too, and waiting would not get more from it.
    Incomplete,
    /// It is not reachable, and may return with writes that no other replica has.
    Unreachable,
}

/// Returns whether every set of `quorum` of the `replicas` includes one of the healthy `sources`.
pub fn sources_cover_quorums(replicas: usize, quorum: usize, sources: &[Source]) -> bool {
    let healthy = sources.iter().filter(|source| **source == Source::Healthy);
    healthy.count() + quorum > replicas
}

/// Returns whether repair from `sources`, which are the other replicas, restores every write that `quorum` replicas
/// acknowledged and that still exists anywhere.
pub fn sources_suffice(replicas: usize, quorum: usize, sources: &[Source]) -> bool {
    sources_cover_quorums(replicas, quorum, sources) || !sources.contains(&Source::Unreachable)
}

#[cfg(test)]
mod tests {
    use super::Source::{Healthy, Incomplete, Unreachable};
    use super::*;

    #[test]
    fn repair_waits_while_an_unreachable_replica_may_have_the_only_copy() {
        for (sources, suffice) in [
            (&[][..], true),
            (&[Healthy], true),
            (&[Unreachable], false),
            (&[Healthy, Healthy], true),
            (&[Healthy, Unreachable], false),
            (&[Healthy, Incomplete], true),
            (&[Healthy, Healthy, Unreachable], true),
            (&[Healthy, Healthy, Healthy, Unreachable], true),
            (&[Healthy, Healthy, Incomplete, Unreachable], false),
        ] {
            let replicas = sources.len() + 1;
            assert_eq!(
                sources_suffice(replicas, replicas / 2 + 1, sources),
                suffice,
                "{sources:?}"
            );
        }
    }

    #[test]
    fn no_source_covers_a_single_replica() {
        assert!(!sources_cover_quorums(1, 1, &[]));
    }

    #[test]
    fn smaller_write_quorum_needs_more_sources() {
        assert!(!sources_suffice(
            5,
            2,
            &[Healthy, Healthy, Healthy, Unreachable]
        ));
        assert!(sources_cover_quorums(5, 2, &[Healthy; 4]));
        assert!(!sources_cover_quorums(5, 1, &[Healthy; 4]));
    }
}
