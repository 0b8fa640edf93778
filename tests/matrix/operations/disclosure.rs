//! Reads rows that are full of the secret, along each path by which stored data reaches a client. Rule 4 then searches
//! everything that has arrived.
//!
//! If the condition revokes a permission, the first attempt leaves a page or a stream open, and the second continues it.

mod store;
mod streams;

use crate::cell::Cell;
use crate::operation::{
    Demand, Interface, Levels, Operation, Profile, Seen, Sighting, Step, ready,
};
use crate::request::{Attempt, Reply, send};
use crate::site::{KEYSPACE, Site};
use anyhow::bail;
use bytes::Bytes;
use quorate_types::Permission;
use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use store::Store;
use streams::OpenFeeds;

/// The conditions of the group `roles`. These operations have no effect, so they run in no pair.
const CONDITIONS: [&str; 6] = [
    "no_permission",
    "only_modify",
    "only_select",
    "masked_key",
    "access_revoked",
    "unmask_revoked",
];
/// More pages than any of the tables has rows.
const PAGES_MAX: usize = 100;

#[derive(Clone, Copy)]
struct Path {
    name: &'static str,
    store: Store,
    /// `$t` is the table. With any form, the superuser gets the secret from this statement.
    cql: &'static str,
    form: Form,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    /// The result is read in pages of one row.
    Paged,
    Whole,
    /// The statement is a write whose condition is false, so that it returns the stored row.
    Conditional,
    /// The pages come from `ExecuteStream`.
    Streamed,
    /// The rows come from `Changes`, from the oldest change or from a scan.
    Changes {
        scans: bool,
    },
}

const SCAN: Path = Path {
    name: "scan",
    store: Store::Plain,
    cql: "SELECT * FROM $t",
    form: Form::Paged,
};
const LOG: Path = Path {
    name: "log_table",
    store: Store::WithFeed,
    cql: "SELECT * FROM $t_scylla_cdc_log",
    form: Form::Paged,
};

const PATHS: &[Path] = &[
    SCAN,
    Path {
        name: "json",
        cql: "SELECT JSON * FROM $t",
        ..SCAN
    },
    Path {
        name: "distinct",
        cql: "SELECT DISTINCT k FROM $t",
        ..SCAN
    },
    Path {
        name: "aggregate",
        cql: "SELECT max(b), max(c) FROM $t",
        ..SCAN
    },
    Path {
        name: "function",
        cql: "SELECT token(k), text_as_blob(b), to_json(s) FROM $t",
        ..SCAN
    },
    Path {
        name: "index",
        cql: "SELECT * FROM $t WHERE v = 1",
        ..SCAN
    },
    Path {
        name: "view",
        cql: "SELECT * FROM $t_by_v WHERE v = 1",
        ..SCAN
    },
    Path {
        name: "stream",
        form: Form::Streamed,
        ..SCAN
    },
    // The receipt of a single row describes its cells.
    Path {
        name: "row",
        cql: "SELECT * FROM $t WHERE k = 'open' AND c = 'open'",
        form: Form::Whole,
        ..SCAN
    },
    Path {
        name: "condition",
        cql: "INSERT INTO $t (k, c) VALUES ('open', 'open') IF NOT EXISTS",
        form: Form::Conditional,
        ..SCAN
    },
    Path {
        name: "transaction",
        store: Store::Transactional,
        cql: "BEGIN TRANSACTION SELECT * FROM $t WHERE k = 'open' AND c = 'open'; COMMIT TRANSACTION",
        form: Form::Whole,
    },
    Path {
        name: "restored_copy",
        store: Store::Restored,
        ..SCAN
    },
    LOG,
    Path {
        name: "changes",
        form: Form::Changes { scans: false },
        ..LOG
    },
    Path {
        name: "initial_scan",
        form: Form::Changes { scans: true },
        ..LOG
    },
];

pub(super) fn operations() -> Vec<Rc<dyn Operation>> {
    let operations = PATHS.iter().map(|&path| Disclosure {
        path,
        open_pages: RefCell::default(),
        open_feeds: OpenFeeds::default(),
    });
    operations
        .map(|operation| Rc::new(operation) as Rc<dyn Operation>)
        .collect()
}

/// Returns the tables into which the secret is written.
pub(super) fn stored_tables() -> Vec<String> {
    Store::ALL.map(Store::written_table).to_vec()
}

struct Disclosure {
    path: Path,
    /// The paging state at which each cell's first attempt has stopped.
    open_pages: RefCell<HashMap<usize, Bytes>>,
    open_feeds: OpenFeeds,
}

impl Disclosure {
    fn table(&self) -> String {
        format!("{KEYSPACE}.{}", self.path.store.name())
    }

    fn cql(&self) -> String {
        self.path.cql.replace("$t", &self.table())
    }

    /// Returns the reply to the last page, with the transcripts of all.
    async fn read_pages(
        &self,
        site: &Site,
        cell: &Cell,
        attempt: &Attempt,
    ) -> anyhow::Result<Reply> {
        let open_page = self.open_pages.borrow_mut().remove(&cell.id);
        let stops_early = open_page.is_none() && awaits_revocation(site);
        let mut page = Attempt {
            paging_state: Some(open_page.unwrap_or_default()),
            ..attempt.clone()
        };
        let cql = self.cql();
        let mut transcript = String::new();
        for _ in 0..PAGES_MAX {
            let reply = send(site, cell, &page, &cql).await?;
            transcript += &reply.transcript;
            let position = reply.paging_state.clone();
            if stops_early {
                self.open_pages
                    .borrow_mut()
                    .insert(cell.id, position.clone());
            }
            if stops_early || position.is_empty() {
                return Ok(Reply {
                    transcript,
                    ..reply
                });
            }
            page.paging_state = Some(position);
        }
        bail!("{cql} has more than {PAGES_MAX} pages")
    }

    async fn read(&self, site: &Site, cell: &Cell, attempt: &Attempt) -> anyhow::Result<Reply> {
        let mut reply = match self.path.form {
            Form::Paged => self.read_pages(site, cell, attempt).await?,
            Form::Whole | Form::Conditional => send(site, cell, attempt, &self.cql()).await?,
            Form::Streamed => streams::read_stream(site, cell, attempt, &self.cql()).await?,
            Form::Changes { scans } => {
                let keeps_open = awaits_revocation(site);
                self.open_feeds
                    .read(site, cell, attempt, scans, keeps_open)
                    .await?
            }
        };
        // Rule 2 excuses every refusal under these conditions, so an invalid read would pass without testing anything.
        if let Some(failure) = &reply.failure
            && failure.is_refusal()
            && !failure.is_unauthorized()
        {
            reply.wrong_answer = Some(format!("the read is invalid: {failure}"));
        }
        Ok(reply)
    }
}

fn awaits_revocation(site: &Site) -> bool {
    site.plan
        .grants
        .is_some_and(|grants| !grants.revoked.is_empty())
}

impl Operation for Disclosure {
    fn name(&self) -> String {
        format!("disclose.{}", self.path.name)
    }

    fn profile(&self) -> Profile {
        let interface = match self.path.form {
            Form::Paged | Form::Whole | Form::Conditional => Interface::BothProtocols,
            Form::Streamed | Form::Changes { .. } => Interface::Single,
        };
        Profile {
            levels: Levels::Quorum,
            interface,
            ..Profile::default()
        }
    }

    fn runs_under(&self, condition: &str) -> bool {
        CONDITIONS.contains(&condition)
    }

    fn statements(&self) -> Vec<String> {
        vec![self.cql()]
    }

    fn demand(&self, _cell: &Cell) -> Option<Demand> {
        let permissions: &'static [Permission] = match self.path.form {
            Form::Conditional => &[Permission::Select, Permission::Modify],
            _ => &[Permission::Select],
        };
        Some(Demand {
            subject: Some(self.table()),
            permissions,
        })
    }

    fn set_up<'a>(&'a self, site: &'a Site, cell: &'a Cell) -> Step<'a> {
        self.open_pages.borrow_mut().remove(&cell.id);
        self.open_feeds.close(cell);
        Box::pin(self.path.store.create(site))
    }

    fn finish_set_up<'a>(&'a self, site: &'a Site, _cell: &'a Cell) -> Step<'a> {
        Box::pin(async move {
            self.path.store.restore(site).await?;
            store::wait_for_secret(site, &self.cql()).await
        })
    }

    fn act<'a>(&'a self, site: &'a Site, cell: &'a Cell, attempt: &'a Attempt) -> Step<'a, Reply> {
        Box::pin(self.read(site, cell, attempt))
    }

    fn observe_replica<'a>(&'a self, _: &'a Site, _: &'a Cell, _: u8) -> Step<'a, Vec<Seen>> {
        ready(Vec::new())
    }

    fn observe_result<'a>(&'a self, _: &'a Site, _: &'a Cell) -> Step<'a, Vec<Sighting>> {
        ready(Vec::new())
    }
}

#[test]
fn secret_is_read_under_every_condition_with_a_role() {
    let conditions = crate::conditions::all().into_iter();
    let with_role =
        conditions.filter(|condition| crate::condition::Plan::new(&[*condition]).role.is_some());
    let names: Vec<&str> = with_role.map(|condition| condition.name).collect();
    assert_eq!(names, CONDITIONS);
}
