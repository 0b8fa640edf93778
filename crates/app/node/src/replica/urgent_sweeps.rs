//! Collects the partitions whose tombstone GC cannot wait for a round, because garbage is filling one of their rows.

use quorate_data::DataReply;
use quorate_data::growth::{RowGrowth, SHADOWED_BYTES_MAX};
use quorate_types::sync::lock;
use quorate_types::{TableId, Token};
use std::collections::VecDeque;
use std::sync::Mutex;
use tokio::sync::Notify;

/// Further partitions are ignored until their rows are measured again.
const PARTITIONS_MAX: usize = 256;

/// A queue of distinct partitions.
#[derive(Debug, Default)]
pub(crate) struct UrgentSweeps {
    partitions: Mutex<VecDeque<(TableId, Token)>>,
    added: Notify,
}

impl UrgentSweeps {
    /// Queues the partition of a reply with [`RowGrowth`], if one of its rows has much garbage.
    #[cold]
    pub(super) fn on_measured(&self, table: TableId, reply: &DataReply, row_bytes_max: usize) {
        let bytes_max = SHADOWED_BYTES_MAX.min(row_bytes_max as u64 / 4);
        if RowGrowth::all_in(reply).any(|growth| growth.shadowed >= bytes_max)
            && let Some(measured) = reply.partitions.first()
        {
            let partition = (table, Token::of_key(&measured.key));
            let mut partitions = lock(&self.partitions);
            if partitions.len() < PARTITIONS_MAX && !partitions.contains(&partition) {
                partitions.push_back(partition);
                self.added.notify_one();
            }
        }
    }

    /// Waits for a partition, and removes it from the queue.
    pub(crate) async fn take(&self) -> (TableId, Token) {
        loop {
            let first = lock(&self.partitions).pop_front();
            match first {
                Some(partition) => return partition,
                None => self.added.notified().await,
            }
        }
    }
}
