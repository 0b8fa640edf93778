//! Runs `TRUNCATE` on each kind of table. Each cell has its own table.

use super::tables::{Table, TableKind};
use crate::cell::Cell;
use crate::condition::Data;
use crate::operation::{
    Demand, Levels, Needs, Operation, Profile, Schedule, Seen, Sighting, Step, Turn,
};
use crate::request::{Attempt, Reply, send};
use crate::site::Site;
use quorate_types::Permission;
use std::rc::Rc;

const KEY: &str = "key";

pub(super) fn operations() -> Vec<Rc<dyn Operation>> {
    let kinds = TableKind::all().into_iter();
    kinds
        .map(|kind| Rc::new(Truncate(kind)) as Rc<dyn Operation>)
        .collect()
}

struct Truncate(TableKind);

impl Truncate {
    fn table(&self, cell: &Cell) -> Table {
        Table::new(self.0, &cell.id.to_string())
    }
}

impl Operation for Truncate {
    fn name(&self) -> String {
        format!("truncate.{}", self.0.name())
    }

    fn profile(&self) -> Profile {
        Profile {
            levels: Levels::Quorum,
            needs: Needs::EachDatacenter,
            schedule: Schedule::Metadata,
            ..Profile::default()
        }
    }

    fn statements(&self) -> Vec<String> {
        vec!["TRUNCATE t".to_owned()]
    }

    fn demand(&self, cell: &Cell) -> Option<Demand> {
        Some(Demand {
            subject: Some(self.table(cell).name),
            permissions: &[Permission::Modify],
        })
    }

    fn turn(&self, data: &Data) -> Turn {
        if data.is_costly() {
            Turn::Destroying
        } else {
            Turn::Together
        }
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        Box::pin(async move {
            let table = self.table(cell);
            table.create_enabled(site).await?;
            table.store(site, &site.plan.data.key(KEY)).await
        })
    }

    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, attempt: &'a Attempt) -> Step<'a, Reply> {
        Box::pin(async move {
            send(
                site,
                cell,
                attempt,
                &format!("TRUNCATE {}", self.table(cell).name),
            )
            .await
        })
    }

    fn observe_replica<'a>(
        &'a self,
        site: &'a Site,
        cell: &'a Cell,
        node: u8,
    ) -> Step<'a, Vec<Seen>> {
        Box::pin(async move {
            let key = site.plan.data.key(KEY);
            let rows = self.table(cell).on_replica(site, node, &key).await?;
            Ok(vec![rows.map_or(Seen::Hidden, |rows| {
                Seen::once_if(rows.is_empty())
            })])
        })
    }

    fn observe_result<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a, Vec<Sighting>> {
        Box::pin(async move {
            let key = site.plan.data.key(KEY);
            let rows = self.table(cell).merged(site, &key).await?;
            Ok(vec![Sighting::new(
                "the table",
                Seen::once_if(rows.is_empty()),
            )])
        })
    }
}
