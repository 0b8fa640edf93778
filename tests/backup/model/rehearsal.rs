//! Holds the cluster to the promises of `backup list` and `backup verify`.

use super::history::{Span, Table};
use super::{PADDED_BYTES, Run, TABLES, is_in_scope};
use crate::shop::{admin, cql};
use anyhow::{Context, bail, ensure};
use jiff::Timestamp;
use quorate_client::proto::value::Kind;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The reasons, besides a damaged object, for which a restore that nothing has promised may fail.
const CAUSES: [&str; 8] = [
    "has a gap",
    "is complete only up to",
    "was itself restored",
    "must be later than the end of a backup",
    "no such backup",
    "has no complete backup",
    "omitted",
    "the archive at that time",
];

/// The way in which a rehearsal chooses its backup and its time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Named,
    Newest,
    NamedAtListedTime,
    ListedTime,
    AnyTime,
}

/// An entry of `backup list`.
#[derive(Clone)]
pub(super) struct Listed {
    pub(super) id: String,
    fields: Value,
}

fn field<'a>(value: &'a Value, name: &str) -> &'a Value {
    value.get(name).unwrap_or(&Value::Null)
}

fn items<'a>(value: &'a Value, name: &str) -> &'a [Value] {
    field(value, name).as_array().map_or(&[], Vec::as_slice)
}

impl Listed {
    pub(super) fn has(&self, table: &str) -> bool {
        items(&self.fields, "tables").contains(&table.into())
    }

    fn is_restorable(&self) -> bool {
        field(&self.fields, "state") == "restorable"
    }

    fn secs(&self, event: &str) -> Option<i64> {
        Some(field(&self.fields, &format!("{event}_millis")).as_i64()? / 1_000)
    }
}

impl Run<'_> {
    pub(super) async fn listed_backups(&self) -> anyhow::Result<Vec<Listed>> {
        let list = admin(self.cluster, "backup list main").await?;
        Ok(items(&list, "backups")
            .iter()
            .map(|fields| Listed {
                id: field(fields, "id").as_str().unwrap_or_default().to_owned(),
                fields: fields.clone(),
            })
            .collect())
    }

    /// Lists the backups, and checks that the other copy has neither added nor removed any.
    pub(super) async fn list(&self) -> anyhow::Result<Vec<Listed>> {
        let list = self.listed_backups().await?;
        for id in self
            .other
            .iter()
            .chain([&self.history])
            .flat_map(|copy| copy.backups.keys())
        {
            let is_listed = list.iter().any(|backup| backup.id == *id);
            ensure!(
                is_listed == self.history.backups.contains_key(id) || self.damaged.contains(id),
                "backup {id} is wrongly {}",
                if is_listed { "listed" } else { "missing" }
            );
        }
        Ok(list)
    }

    pub(super) fn damaged_object_in(&self, error: &anyhow::Error) -> Option<String> {
        let text = error.to_string();
        self.damaged
            .iter()
            .find(|name| text.contains(&format!("/{name} ")))
            .cloned()
    }

    /// Verifies a backup. After a deep verification, no hidden damage excuses a failed restore.
    pub(super) async fn verify(&mut self) -> anyhow::Result<()> {
        let list = self.list().await?;
        let Ok(Listed { id, .. }) = self.pick(&list) else {
            return Ok(());
        };
        let is_deep = !self.random.one_in(3);
        let flag = if is_deep { " --deep" } else { "" };
        if let Err(error) = self.admin(&format!("backup verify main/{id}{flag}")).await {
            match self.damaged_object_in(&error) {
                Some(name) => {
                    self.unnoticed.remove(&name);
                }
                None => ensure!(
                    error.to_string().contains("has a gap") && !self.damaged.is_empty(),
                    error
                ),
            }
        }
        let mut excuses = if is_deep {
            std::mem::take(&mut self.unnoticed)
        } else {
            BTreeSet::new()
        };
        let list = self.list().await?;
        let backup = list
            .iter()
            .find(|backup| backup.id == id)
            .context("the verified backup is not listed")?;
        self.restore(&list, backup, Source::NamedAtListedTime)
            .await?;
        self.unnoticed.append(&mut excuses);
        Ok(())
    }

    pub(super) async fn rehearse(&mut self, source: Source) -> anyhow::Result<()> {
        let list = self.list().await?;
        match self.pick(&list) {
            Ok(backup) => self.restore(&list, &backup, source).await,
            Err(_) => Ok(()),
        }
    }

    /// Chooses the time to restore, if any. The ends of a range are the likeliest to be wrong.
    fn pick_time(&mut self, backup: &Listed, source: Source) -> anyhow::Result<Option<Timestamp>> {
        let (after, last) = match (
            source,
            backup.secs("ended").zip(backup.secs("restorable_until")),
        ) {
            (Source::AnyTime, _) => (self.began_at.as_second(), Timestamp::now().as_second()),
            (Source::NamedAtListedTime | Source::ListedTime, Some(range)) => range,
            _ => return Ok(None),
        };
        let between = last - self.random.below(last.abs_diff(after).max(1)).cast_signed();
        Ok(Some(Timestamp::from_second(self.pick(&[
            after + 1,
            between,
            last,
            last,
        ])?)?))
    }

    /// Returns the time of a backup's rows. An automatic backup runs beside the test's writes.
    fn span_of(&self, backup: &Listed) -> anyhow::Result<Span> {
        if let Some(taken) = self.history.backups.get(&backup.id) {
            return Ok(taken.at..=taken.at);
        }
        let (started, ended) = backup
            .secs("started")
            .zip(backup.secs("ended"))
            .context("an unreadable backup was restored")?;
        Ok(Timestamp::from_second(started)?..=Timestamp::from_second(ended + 1)?)
    }

    /// Restores a table or a keyspace of a backup into the keyspace `copy`, and checks the outcome.
    async fn restore(
        &mut self,
        list: &[Listed],
        backup: &Listed,
        source: Source,
    ) -> anyhow::Result<()> {
        let at = self.pick_time(backup, source)?;
        let is_named = matches!(source, Source::Named | Source::NamedAtListedTime);
        let scope = self
            .history
            .backups
            .get(&backup.id)
            .map(|taken| taken.scope.clone());
        let covers = |name: &str| {
            backup.has(name) || scope.as_ref().is_some_and(|scope| is_in_scope(scope, name))
        };
        let span = if let Some(at) = at {
            at..=at
        } else {
            let span = self
                .span_of(backup)
                .unwrap_or(self.began_at..=self.began_at);
            // Any newer backup can show that a table was dropped.
            *span.start()..=if is_named {
                *span.end()
            } else {
                Timestamp::now()
            }
        };
        let mut expected = TABLES.to_vec();
        expected.retain(|name| {
            covers(name) && self.history.states(name, &span).iter().all(Option::is_some)
        });
        let Ok(table) = self.pick(&expected) else {
            return Ok(());
        };
        let selection = self.pick(&[table, table.split_at(1).0])?;
        expected.retain(|name| is_in_scope(selection, name));
        let is_promised = match (source, at) {
            (Source::AnyTime, _) => false,
            _ if is_named => backup.is_restorable(),
            (_, Some(_)) => covers(selection),
            (_, None) => list
                .iter()
                .all(|other| other.is_restorable() || other.id < backup.id && covers(selection)),
        };

        let name = if is_named {
            format!("main/{}", backup.id)
        } else {
            "main".to_owned()
        };
        let time = at.map_or_default(|at| format!(" --at {at}"));
        match self
            .run_restore(&format!(
                "restore {name} {selection} --as {}{time}",
                copy_of(selection)
            ))
            .await
        {
            Ok(report) => {
                self.check_restored(&report, if is_named { &[] } else { list }, expected, at)
                    .await
            }
            Err(error) => {
                let is_explained = match self.damaged_object_in(&error) {
                    Some(object) => self.unnoticed.remove(&object) || !is_promised,
                    None => {
                        !is_promised && CAUSES.iter().any(|cause| error.to_string().contains(cause))
                    }
                };
                ensure!(
                    is_explained,
                    "the restore failed: {error}; the list had {}",
                    backup.fields
                );
                Ok(())
            }
        }
    }

    /// Runs a restore, and sometimes kills a node during it.
    async fn run_restore(&mut self, command: &str) -> anyhow::Result<Value> {
        if !self.random.one_in(6) {
            return self.admin(command).await;
        }
        let report = self.admin(&format!("{command} --detach")).await?;
        self.cluster.kill(self.nodes)?;
        self.cluster.start(self.nodes)?;
        self.cluster.wait_until_ready().await?;
        self.admin(&format!("job wait {}", field(&report, "job")))
            .await?;
        crate::shop::wait_until_caught_up(self.cluster).await?;
        Ok(report)
    }

    /// Checks the rows of a restore that could choose among `candidates`.
    async fn check_restored(
        &self,
        report: &Value,
        candidates: &[Listed],
        mut expected: Vec<&str>,
        at: Option<Timestamp>,
    ) -> anyhow::Result<()> {
        let list = self.listed_backups().await?;
        for used in items(report, "backups") {
            let backup = list
                .iter()
                .find(|backup| *field(used, "id") == backup.id)
                .context("an unlisted backup was restored")?;
            let span = match at {
                Some(at) => at..=at,
                None => self.span_of(backup)?,
            };
            for table in items(used, "tables").iter().filter_map(Value::as_str) {
                let is_newest = !candidates
                    .iter()
                    .any(|other| other.id > backup.id && other.has(table));
                ensure!(is_newest || at.is_some(), "{table} is stale: {report}");
                self.compare(table, &copy_of(table), &span).await?;
                expected.retain(|name| *name != table);
            }
        }
        ensure!(expected.is_empty(), "{expected:?} not restored: {report}");
        cql(self.cluster, "DROP KEYSPACE copy").await.map(drop)
    }

    /// Checks that the table `copy` has the rows that the table `name` had during a span.
    pub(super) async fn compare(&self, name: &str, copy: &str, span: &Span) -> anyhow::Result<()> {
        let mut restored = Table::default();
        for value in cql(self.cluster, &format!("SELECT JSON * FROM {copy}"))
            .await?
            .concat()
        {
            let Some(Kind::Text(json)) = &value.kind else {
                bail!("{value:?} is not JSON");
            };
            let mut row = BTreeMap::new();
            for (column, value) in serde_json::from_str::<BTreeMap<String, Value>>(json)? {
                let number = match value.as_str() {
                    Some(text) if text.len() == PADDED_BYTES => Some(text.trim_end().parse()?),
                    Some(text) => Some(text.parse()?),
                    None => value.as_u64(),
                };
                row.insert(column, number);
            }
            let key = row
                .get("k")
                .copied()
                .flatten()
                .context("a row has no key")?;
            restored.columns = row.keys().cloned().collect();
            restored.cells.extend(
                row.into_iter()
                    .filter_map(|(column, value)| Some(((key, column), value?))),
            );
        }
        ensure!(
            self.history.allows(name, span, &restored),
            "{name} as of {span:?} was restored as {restored:?} instead of {:?}",
            self.history.states(name, span)
        );
        Ok(())
    }
}

/// Moves the name of a keyspace or table to the keyspace `copy`.
fn copy_of(name: &str) -> String {
    name.split_once('.')
        .map_or_else(|| "copy".to_owned(), |(_, table)| format!("copy.{table}"))
}
