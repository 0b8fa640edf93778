//! Decides from their IDs which backups may be newer than another.

/// A backup that may have started after another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaterBackup<'a> {
    /// Its ID.
    pub id: &'a str,
    /// Whether it can be newer only if another cluster took it.
    pub needs_other_cluster: bool,
}

impl LaterBackup<'_> {
    /// Returns whether this backup may have started after another, if different clusters took them.
    pub fn may_follow(&self, other: &str) -> bool {
        // Within one second, IDs are ordered by epoch, which is not comparable between clusters.
        self.id >= other.split('-').next().unwrap_or(other)
    }
}

/// Returns the backups that may have started after `backup`, newest first. `ids` must be in ascending order.
pub fn later_backups<'a>(ids: &'a [String], backup: &str) -> Vec<LaterBackup<'a>> {
    ids.iter()
        .map(String::as_str)
        .rev()
        .filter(|id| *id != backup)
        .map(|id| LaterBackup {
            id,
            needs_other_cluster: id < backup,
        })
        .take_while(|candidate| candidate.may_follow(backup))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_id_of_the_same_second_may_be_a_later_backup_of_another_cluster() {
        let ids = [
            "20270104T120000Z-00ff0000",
            "20270104T120001Z-00050000",
            "20270104T120001Z-00200000",
            "20270104T120001Z-00210000",
            "20270104T120002Z-00010000",
        ]
        .map(str::to_owned);
        let expected =
            [(4, false), (3, false), (1, true)].map(|(index, needs_other_cluster)| LaterBackup {
                id: &ids[index],
                needs_other_cluster,
            });
        assert_eq!(later_backups(&ids, &ids[2]), expected);
        assert_eq!(later_backups(&ids, &ids[4]), []);
        assert!(expected[2].may_follow(&ids[3]) && !expected[1].may_follow(&ids[4]));
    }
}
