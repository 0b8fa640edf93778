//! Runs random operations on a cluster, on a copy of it and on their repository. Whatever `backup list` and `verify`
//! call restorable must restore exactly the rows of its time, and anything else must do so too or fail with its cause.

mod history;
mod rehearsal;

use crate::damage::flip;
use crate::point_in_time::next_second;
use crate::repository::TestRepository;
use crate::shop::{self, admin, admin_field, cql};
use crate::timelines::switch_disks;
use anyhow::{Context, ensure};
use history::{History, Table, Taken};
use jiff::Timestamp;
use quorate_tests::{Cluster, Random, paths_below, with_cluster};
use rehearsal::Source;
use std::collections::BTreeSet;
use std::fs;

const TABLES: [&str; 3] = ["a.t", "a.u", "b.t"];
const SCOPES: [&str; 7] = ["", "", "a", "b", "a.t", "a.u", "b.t"];
const KEYS: u64 = 12;
/// The length of a padded value. Its chunk is too large for a pack, so it has an index and can get deltas.
const PADDED_BYTES: usize = 270_000;

#[derive(Debug, Clone, Copy)]
enum Operation {
    Alter,
    DropOrTruncate,
    Undrop,
    BackUp,
    Prune,
    Verify,
    Rehearse(Source),
    SwitchCopy,
    Damage,
}

/// Each round runs these in a random order, with writes in between.
const ROUND: [Operation; 15] = [
    Operation::Alter,
    Operation::DropOrTruncate,
    Operation::Undrop,
    Operation::BackUp,
    Operation::BackUp,
    Operation::Prune,
    Operation::Verify,
    Operation::Rehearse(Source::Named),
    Operation::Rehearse(Source::Newest),
    Operation::Rehearse(Source::NamedAtListedTime),
    Operation::Rehearse(Source::ListedTime),
    Operation::Rehearse(Source::AnyTime),
    Operation::SwitchCopy,
    Operation::SwitchCopy,
    Operation::Damage,
];

struct Run<'a> {
    cluster: &'a mut Cluster,
    nodes: u8,
    repository: &'a TestRepository,
    random: Random,
    history: History,
    /// The history of the copy that is stopped.
    other: Option<History>,
    /// The file names of the damaged objects.
    damaged: BTreeSet<String>,
    /// Those that no command has reported yet. Each excuses one broken promise.
    unnoticed: BTreeSet<String>,
    /// A source of unique values and names.
    serial: u64,
    /// The time at which all tables had been created.
    began_at: Timestamp,
}

fn is_in_scope(scope: &str, table: &str) -> bool {
    table.starts_with(scope)
}

impl Run<'_> {
    fn pick<T: Clone>(&mut self, choices: &[T]) -> anyhow::Result<T> {
        self.random
            .choice(choices)
            .cloned()
            .context("there is nothing to choose")
    }

    /// Runs an admin command. An error has only the command's output.
    async fn admin(&self, command: &str) -> anyhow::Result<serde_json::Value> {
        eprintln!("{} {command}", Timestamp::now());
        admin(self.cluster, command).await.map_err(|error| {
            let text = error.to_string();
            let output = text.split_once("]: ").map_or(&*text, |(_, output)| output);
            eprintln!("    {output}");
            anyhow::anyhow!("{output}")
        })
    }

    /// Runs a statement that leaves a table in the given state.
    async fn change(
        &mut self,
        name: &str,
        table: Option<Table>,
        statement: &str,
    ) -> anyhow::Result<()> {
        let sent_at = Timestamp::now();
        eprintln!("{sent_at} {statement:.100}");
        cql(self.cluster, statement).await?;
        match table {
            Some(table) => self.history.tables.insert(name.to_owned(), table),
            None => self.history.tables.remove(name),
        };
        self.history.record(sent_at);
        Ok(())
    }

    /// Returns the state of a table, after creating it if necessary.
    async fn table(&mut self, name: &str) -> anyhow::Result<Table> {
        if let Some(table) = self.history.tables.get(name) {
            return Ok(table.clone());
        }
        let table = Table {
            columns: vec!["k".to_owned(), "v".to_owned()],
            ..Table::default()
        };
        self.change(
            name,
            Some(table.clone()),
            &format!("CREATE TABLE {name} (k int PRIMARY KEY, v text)"),
        )
        .await?;
        Ok(table)
    }

    async fn write(&mut self) -> anyhow::Result<()> {
        for (name, mut table) in self.history.tables.clone() {
            let key = self.random.below(KEYS);
            let statement = if self.random.one_in(4) {
                table.cells.retain(|(row, _), _| *row != key);
                format!("DELETE FROM {name} WHERE k = {key}")
            } else {
                self.serial += 1;
                let column = self.pick(table.columns.split_at(1).1)?;
                table.cells.insert((key, "k".to_owned()), key);
                table.cells.insert((key, column.clone()), self.serial);
                let mut value = self.serial.to_string();
                if self.random.one_in(12) {
                    value += &" ".repeat(PADDED_BYTES - value.len());
                }
                format!("INSERT INTO {name} (k, {column}) VALUES ({key}, '{value}')")
            };
            self.change(&name, Some(table), &statement).await?;
        }
        Ok(())
    }

    async fn alter(&mut self, name: &str) -> anyhow::Result<()> {
        let mut table = self.table(name).await?;
        let clause = if let Some(dropped) = table.columns.pop_if(|column| column != "v") {
            table.cells.retain(|(_, column), _| *column != dropped);
            format!("DROP {dropped}")
        } else {
            self.serial += 1;
            table.columns.push(format!("w{}", self.serial));
            format!("ADD w{} text", self.serial)
        };
        self.change(name, Some(table), &format!("ALTER TABLE {name} {clause}"))
            .await
    }

    async fn drop_or_truncate(&mut self, name: &str) -> anyhow::Result<()> {
        let mut table = self.table(name).await?;
        self.history.dropped.insert(name.to_owned(), table.clone());
        if self.random.one_in(2) {
            return self.change(name, None, &format!("DROP TABLE {name}")).await;
        }
        table.cells.clear();
        self.change(name, Some(table), &format!("TRUNCATE {name}"))
            .await
    }

    async fn undrop(&mut self, name: &str) -> anyhow::Result<()> {
        if !self.history.dropped.contains_key(name) {
            self.drop_or_truncate(name).await?;
        }
        let sent_at = Timestamp::now();
        self.admin(&format!("undrop {name} --replace")).await?;
        self.history
            .tables
            .extend(self.history.dropped.remove_entry(name));
        self.history.record(sent_at);
        let now = Timestamp::now();
        self.compare(name, name, &(now..=now)).await
    }

    async fn back_up(&mut self, scope: &str) -> anyhow::Result<String> {
        if TABLES.contains(&scope) {
            self.table(scope).await?;
        }
        let id = admin_field(
            self.cluster,
            format!("backup run main {scope}").trim_end(),
            "/backup",
        )
        .await?;
        let at = Timestamp::now();
        eprintln!("{at} took backup {id} of '{scope}'");
        self.history.backups.insert(
            id.clone(),
            Taken {
                scope: scope.to_owned(),
                at,
            },
        );
        Ok(id)
    }

    async fn prune(&mut self) -> anyhow::Result<()> {
        let before = self.list().await?;
        let window = self.pick(&["1s", "5s", "7d"])?;
        self.admin(&format!("backup archive main --on --window {window}"))
            .await?;
        if let Err(error) = self.admin("backup prune main --keep 1").await {
            // The manual's remedy for an unreadable manifest.
            let name = self.damaged_object_in(&error).ok_or(error)?;
            return Ok(fs::remove_file(
                self.repository.path("objects/manifests").join(name),
            )?);
        }
        let after = self.listed_backups().await?;
        for table in TABLES {
            let newest = |list: &[rehearsal::Listed]| {
                list.iter()
                    .rfind(|backup| backup.has(table))
                    .map(|backup| backup.id.clone())
            };
            let always_existed = self
                .history
                .states(table, &(self.began_at..=Timestamp::now()))
                .iter()
                .all(Option::is_some);
            ensure!(
                !always_existed || newest(&after) >= newest(&before),
                "the newest backup of {table} was pruned"
            );
        }
        self.history
            .backups
            .retain(|id, _| after.iter().any(|backup| backup.id == *id));
        Ok(())
    }

    fn damage(&mut self) -> anyhow::Result<()> {
        let directory = self.pick(&[
            "data",
            "data",
            "data",
            "log",
            "log",
            "manifests",
            "timelines",
        ])?;
        let mut objects = Vec::new();
        for path in paths_below(&self.repository.path("objects").join(directory)) {
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .into_owned();
            // Marks and unfinished uploads have a suffix.
            if path.is_file() && !name.contains(['.', '#']) && !self.damaged.contains(&name) {
                objects.push((path.metadata()?.modified()?, name, path));
            }
        }
        objects.sort();
        let Ok((_, name, path)) = self.pick(objects.split_at(objects.len() / 2).1) else {
            return Ok(());
        };
        let kind = self.pick(&["delete", "empty", "flip"])?;
        eprintln!("{} {kind} {directory}/{name}", Timestamp::now());
        match kind {
            "delete" => fs::remove_file(path)?,
            "empty" => fs::write(path, "")?,
            _ => flip(&path)?,
        }
        self.damaged.insert(name.clone());
        self.unnoticed.insert(name);
        Ok(())
    }

    async fn perform(&mut self, operation: Operation) -> anyhow::Result<()> {
        let table = self.pick(&TABLES)?;
        match operation {
            Operation::Alter => self.alter(table).await,
            Operation::DropOrTruncate => self.drop_or_truncate(table).await,
            Operation::Undrop => self.undrop(table).await,
            Operation::BackUp => {
                let scope = self.pick(&SCOPES)?;
                self.back_up(scope).await.map(drop)
            }
            Operation::Prune => self.prune().await,
            Operation::Verify => self.verify().await,
            Operation::Rehearse(source) => self.rehearse(source).await,
            Operation::SwitchCopy => {
                eprintln!("{} switching to the other copy", Timestamp::now());
                let other = self.other.get_or_insert_with(|| self.history.clone());
                std::mem::swap(other, &mut self.history);
                switch_disks(self.cluster, self.nodes).await
            }
            Operation::Damage => self.damage(),
        }
    }

    async fn run(&mut self, rounds: usize) -> anyhow::Result<()> {
        for keyspace in ["a", "b"] {
            cql(self.cluster, &format!("CREATE KEYSPACE {keyspace} WITH replication = {{'class': 'SimpleStrategy', 'replication_factor': {}}}", self.nodes)).await?;
        }
        for name in TABLES {
            self.table(name).await?;
            self.write().await?;
        }
        self.began_at = Timestamp::now();
        self.admin("backup init main").await?;
        self.admin("backup archive main --on").await?;
        let scope = self.pick(&["", "", "a"])?;
        self.back_up(scope).await?;
        for _ in 0..rounds {
            let mut operations = ROUND;
            operations.sort_by_cached_key(|_| self.random.number());
            for operation in operations {
                self.write().await?;
                self.perform(operation)
                    .await
                    .with_context(|| format!("{operation:?}"))?;
            }
        }

        // A cluster that promises nothing must not pass: one failed verification at most precedes a sound backup.
        self.table("a.t").await?;
        self.back_up("").await?;
        if self.admin("backup verify main --deep").await.is_err() {
            self.back_up("").await?;
        }
        self.write().await?;
        let at = next_second().await?;
        self.admin(&format!("restore main a.t --as copy.t --at {at}"))
            .await?;
        self.compare("a.t", "copy.t", &(at..=at)).await
    }
}

fn run(number: u64, nodes: u8, rounds: usize) -> anyhow::Result<()> {
    let repository = TestRepository::new()?;
    with_cluster(
        shop::setup(nodes).set(&repository.setting()),
        async |cluster| {
            let mut run = Run {
                cluster,
                nodes,
                repository: &repository,
                random: Random::stream(Random::seed(), "backup model", number),
                history: History::default(),
                other: None,
                damaged: BTreeSet::new(),
                unnoticed: BTreeSet::new(),
                serial: 0,
                began_at: Timestamp::now(),
            };
            run.run(rounds).await
        },
    )
    .with_context(|| format!("sequence {number}"))
}

#[test]
fn listed_backups_and_times_restore_exactly_in_a_short_sequence() -> anyhow::Result<()> {
    run(0, 1, 1)
}

#[test]
#[ignore = "release tier: process"]
fn listed_backups_and_times_restore_exactly_on_one_node() -> anyhow::Result<()> {
    (1..=6).try_for_each(|number| run(number, 1, 3))
}

#[test]
#[ignore = "release tier: process"]
fn listed_backups_and_times_restore_exactly_on_three_nodes() -> anyhow::Result<()> {
    (7..=9).try_for_each(|number| run(number, 3, 2))
}
