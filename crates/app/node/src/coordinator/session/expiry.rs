//! Finds the session entries whose data has reached every replica.

use super::LAG_WANTED;
use crate::World;
use crate::context::NodeContext;
use quorate_types::session::{Entry, Tag};
use quorate_types::{Epoch, Monotonic, TableId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a delivery time is cached. Computing one visits every node.
const CACHE_LIFETIME: Duration = Duration::from_millis(20);

/// A cache of the time up to which all replicas of each table have all writes.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// The epoch whose tables are listed.
    epoch: Epoch,
    tables: BTreeMap<Tag, Delivery>,
}

#[derive(Debug, Default)]
struct Delivery {
    /// The tables with this tag.
    ids: Vec<TableId>,
    complete_until: Option<Monotonic>,
    refresh_at: Monotonic,
}

impl Expiry {
    /// Returns whether an entry is no longer needed. `stamped` is its stamp on the local clock.
    pub(super) fn has_expired<W: World>(
        &mut self,
        context: &NodeContext<W>,
        now: Monotonic,
        entry: &Entry,
        stamped: Monotonic,
    ) -> bool {
        if self.epoch != context.epoch() {
            self.list_tables(context);
        }
        // This node may not know the entry's table or replicas yet.
        if entry.epoch > self.epoch {
            return false;
        }
        let Some(delivery) = self.tables.get_mut(&entry.table) else {
            // The table has been dropped.
            return true;
        };
        if delivery.refresh_at <= now {
            let times = delivery.ids.iter().map(|table| {
                context.lag.want_bound(*table, LAG_WANTED);
                context.lag.delivered_everywhere(*table)
            });
            delivery.complete_until = times.min().flatten();
            delivery.refresh_at = now.after(CACHE_LIFETIME);
        }
        delivery.complete_until.is_some_and(|until| stamped < until)
    }

    fn list_tables<W: World>(&mut self, context: &NodeContext<W>) {
        let metadata = context.current_metadata();
        self.epoch = metadata.epoch;
        self.tables.clear();
        for table in metadata
            .keyspaces
            .values()
            .flat_map(|keyspace| keyspace.tables.values())
        {
            for tag in [Tag::of_id(table.id.0), Tag::NONE] {
                self.tables.entry(tag).or_default().ids.push(table.id);
            }
        }
    }
}
