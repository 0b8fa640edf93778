//! Keeps apart the copies of a cluster that write to one repository. A cluster knows its own branch from its metadata.
//! It also stores that lineage here, for its copies and for the cluster that succeeds it.

use crate::prune_marks::PruneMark;
use crate::repository::{MANIFESTS, backup_ids_among};
use crate::{Repository, RepositoryError};
use bytes::Bytes;
use quorate_backup::{
    Branch, Lineage, LogName, TimelineId, continues_original, lineages_before_copies,
    lineages_of_originals,
};
use quorate_types::ClusterId;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};

const TIMELINES: &str = "timelines/";

/// The branch that a handle follows. For any other cluster, it follows the branch that was active last.
#[derive(Clone, Default)]
pub(crate) struct Viewpoint {
    branch: Option<Branch>,
    /// Read at most once, so that all answers of a handle agree.
    survey: Arc<OnceLock<Survey>>,
}

/// The branches in a repository.
#[derive(Default)]
struct Survey {
    /// One for each cluster.
    followed: Vec<Branch>,
    others: Vec<OtherBranch>,
}

/// A branch that a handle does not follow.
#[derive(Debug, Clone)]
pub struct OtherBranch {
    /// The branch.
    pub branch: Branch,
    /// The time of its last timeline or log object.
    pub last_active_secs: u32,
    /// Whether the only sign of it is that the followed branch was started from copies of its disks.
    is_presumed: bool,
}

/// The name of a stored lineage.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct LineageName {
    cluster: ClusterId,
    began_secs: u32,
    head: TimelineId,
}

impl LineageName {
    fn parse(path: &str) -> Option<Self> {
        let (cluster, rest) = path.strip_prefix(TIMELINES)?.split_once('/')?;
        let (secs, head) = rest.split_once('-')?;
        let name = Self {
            cluster: ClusterId(cluster.parse().ok()?),
            began_secs: secs.parse().ok()?,
            head: TimelineId::parse(head)?,
        };
        (name.path() == path).then_some(name)
    }

    fn path(&self) -> String {
        format!(
            "{TIMELINES}{}/{}-{}",
            self.cluster.0, self.began_secs, self.head
        )
    }

    fn is_part_of(&self, lineage: &Lineage) -> bool {
        lineage.get(self.head).is_some() || Some(self.began_secs) <= lineage.horizon_secs()
    }
}

/// Returns the name of the empty object which records that an operator has dropped the original of a copy.
fn drop_mark(cluster: ClusterId, original: &Lineage) -> String {
    let head = original.head().unwrap_or(TimelineId(0));
    format!("{TIMELINES}{}/{head}.dropped", cluster.0)
}

impl Repository {
    /// Returns a handle that follows a branch.
    #[must_use]
    pub fn following(mut self, branch: Branch) -> Self {
        self.viewpoint = Viewpoint {
            branch: Some(branch),
            survey: Arc::default(),
        };
        self
    }

    /// Returns a handle that follows the branch that ends with a timeline.
    pub async fn on_timeline(self, timeline: &str) -> Result<Self, RepositoryError> {
        let survey = self.survey().await?;
        let found = survey
            .followed
            .iter()
            .chain(survey.others.iter().map(|other| &other.branch))
            .find_map(|branch| {
                Some(Branch {
                    cluster: branch.cluster,
                    lineage: branch.lineage.up_to(TimelineId::parse(timeline)?)?,
                })
            });
        match found {
            Some(branch) => Ok(self.following(branch)),
            None => self
                .access
                .unusable(&format!("has no timeline '{timeline}'")),
        }
    }

    /// Stores the lineage of a branch.
    pub async fn publish(&self, branch: &Branch) -> Result<(), RepositoryError> {
        let Some(head) = branch.lineage.0.last() else {
            return Ok(());
        };
        let name = LineageName {
            cluster: branch.cluster,
            began_secs: head.began_secs,
            head: head.id,
        };
        self.write(&name.path(), branch.lineage.encode())
            .await
            .map(drop)
    }

    /// Returns the IDs of the complete backups in ascending order, without those of other branches.
    pub async fn backup_ids(&self) -> Result<Vec<String>, RepositoryError> {
        let paths = self.access.list(MANIFESTS).await?;
        let mut pruned = BTreeSet::new();
        for path in &paths {
            if let Some(mark) = PruneMark::parse(path)
                && self.follows_timeline(mark.timeline).await?
            {
                pruned.insert(mark.backup);
            }
        }
        let mut ids = Vec::new();
        for id in backup_ids_among(&paths) {
            if !pruned.contains(&id) && self.follows_backup(&id).await? {
                ids.push(id);
            }
        }
        Ok(ids)
    }

    pub(crate) async fn follows_timeline(
        &self,
        timeline: TimelineId,
    ) -> Result<bool, RepositoryError> {
        let has_timeline = |branch: &Branch| branch.lineage.get(timeline).is_some();
        Ok(match &self.viewpoint.branch {
            Some(own) if timeline.is_of(own.cluster) => has_timeline(own),
            _ => self.survey().await?.followed.iter().any(has_timeline),
        })
    }

    pub(crate) fn own_lineage(&self) -> Option<&Lineage> {
        Some(&self.viewpoint.branch.as_ref()?.lineage)
    }

    /// Returns the last restart of the handle's own cluster, if that may have followed a backup.
    pub(crate) fn restart_since(&self, backup: &str) -> Option<TimelineId> {
        let lineage = self.own_lineage()?;
        Some(lineage.last_restart(TimelineId::of_backup(backup))?.id)
    }

    /// Returns whether the handle's own cluster gave up a backup.
    pub(crate) fn has_given_up(&self, backup: &str) -> bool {
        self.viewpoint
            .branch
            .as_ref()
            .is_some_and(|own| own.has_given_up(backup))
    }

    pub(crate) async fn follows_backup(&self, id: &str) -> Result<bool, RepositoryError> {
        let Some(timeline) = TimelineId::of_backup(id) else {
            return Ok(true);
        };
        if let Some(own) = &self.viewpoint.branch
            && timeline.is_of(own.cluster)
        {
            return Ok(own.has_backup(id));
        }
        let survey = self.survey().await?;
        // The loss of a stored lineage must not hide the newest backup of a lost cluster.
        Ok(survey.followed.iter().all(|branch| branch.has_backup(id))
            || survey
                .others
                .iter()
                .all(|other| other.branch.lineage.get(timeline).is_none()))
    }

    /// Returns false for a handle that no cluster has opened.
    pub(crate) const fn has_branch(&self) -> bool {
        self.viewpoint.branch.is_some()
    }

    pub(crate) fn own_branch(&self, cluster: ClusterId) -> Option<&Branch> {
        self.viewpoint
            .branch
            .as_ref()
            .filter(|own| own.cluster == cluster)
    }

    pub(crate) async fn followed_branch(
        &self,
        cluster: ClusterId,
    ) -> Result<Branch, RepositoryError> {
        let found = match self.own_branch(cluster) {
            None => self
                .survey()
                .await?
                .followed
                .iter()
                .find(|branch| branch.cluster == cluster),
            own => own,
        };
        Ok(found.cloned().unwrap_or_else(|| Branch {
            cluster,
            lineage: Lineage::default(),
        }))
    }

    /// Returns the branches that this handle does not follow.
    pub async fn other_branches(&self) -> Result<&[OtherBranch], RepositoryError> {
        Ok(&self.survey().await?.others)
    }

    /// Fails if copies of another cluster ran at the same time, so that only the operator knows which one to restore.
    pub async fn check_unambiguous(&self, cluster: ClusterId) -> Result<(), RepositoryError> {
        if self.own_branch(cluster).is_some() {
            return Ok(());
        }
        let followed = self.followed_branch(cluster).await?;
        for other in self.other_branches().await? {
            if other.branch.cluster == cluster
                && !other.is_presumed
                && followed
                    .forked_secs(&other.branch)
                    .is_some_and(|secs| secs <= other.last_active_secs)
                && let Some((first, second)) =
                    followed.lineage.head().zip(other.branch.lineage.head())
            {
                return self.access.unusable(&format!(
                    "was written by copies of a cluster that ran at the same time; choose one by writing {0}@{first} or {0}@{second} for its name, which `quorate admin backup list` accepts too",
                    self.access.name
                ));
            }
        }
        Ok(())
    }

    /// Returns whether another branch can restore a backup, so that pruning must keep it.
    pub(crate) async fn is_shared(&self, backup: &str) -> Result<bool, RepositoryError> {
        let timeline = TimelineId::of_backup(backup);
        Ok(self
            .other_branches()
            .await?
            .iter()
            .any(|OtherBranch { branch, .. }| {
                let is_related = self.own_branch(branch.cluster).is_some()
                    || timeline.is_none_or(|id| id.is_of(branch.cluster));
                is_related && branch.has_backup(backup)
            }))
    }

    /// Returns the stored lineages of a cluster that are neither part of `branch` nor of each other.
    pub async fn lineages_beside(&self, branch: &Branch) -> Result<Vec<Lineage>, RepositoryError> {
        let mut lineages: Vec<Lineage> = Vec::new();
        for name in self.lineage_names().await?.into_iter().rev() {
            if name.cluster != branch.cluster
                || lineages
                    .iter()
                    .chain([&branch.lineage])
                    .any(|lineage| name.is_part_of(lineage))
            {
                continue;
            }
            let path = name.path();
            match self.read(&path).await {
                Ok(bytes) => {
                    let lineage = Lineage::decode(&bytes)
                        .map_err(|reason| RepositoryError::corrupt(&path, reason))?;
                    lineages.retain(|other| {
                        other.head().is_some_and(|head| lineage.get(head).is_none())
                    });
                    lineages.push(lineage);
                }
                Err(error) if error.is_bad_object() => {
                    tracing::warn!(%error, "failed to read a list of timelines; using an earlier one");
                }
                Err(error) => return Err(error),
            }
        }
        Ok(lineages)
    }

    async fn lineage_names(&self) -> Result<BTreeSet<LineageName>, RepositoryError> {
        let paths = self.access.list(TIMELINES).await?;
        Ok(paths
            .iter()
            .filter_map(|path| LineageName::parse(path))
            .collect())
    }

    async fn survey(&self) -> Result<&Survey, RepositoryError> {
        if let Some(survey) = self.viewpoint.survey.get() {
            return Ok(survey);
        }
        let paths = self.access.list(TIMELINES).await?;
        let mut clusters: BTreeSet<_> = paths
            .iter()
            .filter_map(|path| Some(LineageName::parse(path)?.cluster))
            .collect();
        clusters.extend(self.viewpoint.branch.as_ref().map(|own| own.cluster));
        let mut survey = Survey::default();
        for cluster in clusters {
            let own = self.own_branch(cluster).cloned();
            let root = Branch {
                cluster,
                lineage: Lineage::default(),
            };
            let mut lineages = self.lineages_beside(own.as_ref().unwrap_or(&root)).await?;
            lineages.extend(own.as_ref().map(|own| own.lineage.clone()));
            let names = self.list_log(cluster).await?.intact;
            let paths = paths.clone();
            let (followed, others) = self
                .offload(move || {
                    let mut others = by_activity(cluster, lineages, &names);
                    others.retain(|other| Some(&other.branch) != own.as_ref());
                    let followed = own.or_else(|| Some(others.pop()?.branch));
                    if let Some(followed) = &followed {
                        add_stopped_originals(followed, &mut others, &names, &paths);
                    }
                    (followed, others)
                })
                .await;
            survey.followed.extend(followed);
            survey.others.extend(others);
        }
        Ok(self.viewpoint.survey.get_or_init(|| survey))
    }

    /// Deletes the stored lineages that later ones include. The last two stay, in case one is damaged.
    pub(crate) async fn prune_lineages(&self) -> Result<(), RepositoryError> {
        let names = self.lineage_names().await?;
        for branch in &self.survey().await?.followed {
            let paths: Vec<_> = branch
                .lineage
                .0
                .iter()
                .rev()
                .map(|timeline| LineageName {
                    cluster: branch.cluster,
                    began_secs: timeline.began_secs,
                    head: timeline.id,
                })
                .filter(|name| names.contains(name))
                .skip(2)
                .map(|name| name.path())
                .collect();
            self.delete_each(paths).await?;
        }
        Ok(())
    }

    /// Deletes the backups and log objects that only the other branch with this last timeline has. Returns the IDs
    /// of those backups.
    pub async fn drop_branch(&self, timeline: &str) -> Result<Vec<String>, RepositoryError> {
        let survey = self.survey().await?;
        let (dropped, mut kept): (Vec<_>, Vec<_>) = survey
            .others
            .iter()
            .map(|other| &other.branch)
            .partition(|branch| branch.lineage.head() == TimelineId::parse(timeline));
        let Some(&dropped) = dropped.first() else {
            return self.access.unusable(&format!("has no other copy of the cluster on timeline '{timeline}'; see `quorate admin backup list`"));
        };
        kept.extend(&survey.followed);
        kept.retain(|branch| branch.cluster == dropped.cluster);

        let mut ids = self.all_backup_ids().await?;
        ids.retain(|id| dropped.has_backup(id) && !kept.iter().any(|branch| branch.has_backup(id)));
        let mut paths: Vec<_> = ids.iter().map(|id| format!("{MANIFESTS}{id}")).collect();
        let names = self.list_log(dropped.cluster).await?.intact;
        let needed: BTreeSet<_> = kept
            .iter()
            .flat_map(|branch| branch.select_log(&names))
            .collect();
        paths.extend(
            dropped
                .select_log(&names)
                .iter()
                .filter(|name| !needed.contains(name))
                .map(|name| crate::log::path(dropped.cluster, name)),
        );
        self.delete_each(paths).await?;

        for branch in &survey.followed {
            for original in lineages_before_copies(&branch.lineage) {
                if continues_original(&dropped.lineage, &original) {
                    self.write(&drop_mark(branch.cluster, &original), Bytes::new())
                        .await?;
                }
            }
        }
        // These go last, so that an interrupted command can be repeated.
        for name in self.lineage_names().await? {
            if dropped.lineage.get(name.head).is_some()
                && !kept.iter().any(|branch| name.is_part_of(&branch.lineage))
            {
                self.delete(&name.path()).await?;
            }
        }
        Ok(ids)
    }
}

/// Returns all branches of a cluster, the most recently active one last.
fn by_activity(
    cluster: ClusterId,
    mut lineages: Vec<Lineage>,
    names: &[LogName],
) -> Vec<OtherBranch> {
    lineages.extend(lineages_of_originals(&lineages, names));
    let mut branches: Vec<_> = lineages
        .into_iter()
        .map(|lineage| {
            let branch = Branch { cluster, lineage };
            OtherBranch {
                last_active_secs: branch.last_active_secs(names),
                is_presumed: false,
                branch,
            }
        })
        .collect();
    branches.sort_by_key(|other| other.last_active_secs);
    branches
}

/// Adds the originals of a copy that have neither shown themselves nor been dropped. `paths` lists the timelines.
fn add_stopped_originals(
    copy: &Branch,
    others: &mut Vec<OtherBranch>,
    names: &[LogName],
    paths: &[String],
) {
    for lineage in lineages_before_copies(&copy.lineage) {
        let is_known = others
            .iter()
            .any(|other| continues_original(&other.branch.lineage, &lineage));
        if !is_known && !paths.contains(&drop_mark(copy.cluster, &lineage)) {
            let branch = Branch {
                cluster: copy.cluster,
                lineage,
            };
            others.push(OtherBranch {
                last_active_secs: branch.last_active_secs(names),
                is_presumed: true,
                branch,
            });
        }
    }
}
