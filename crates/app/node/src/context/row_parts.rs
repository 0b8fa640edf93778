//! Decides which rows are sent in parts during streaming and repair.

use super::cluster::ClusterView;
use crate::NodeConfig;
use quorate_cluster::Level;
use quorate_data::read::CellSelection;
use std::sync::Arc;

/// Returns the selection with which a page is read first, or `None` while a peer may not understand it. A row that one
/// write could have produced stays whole, so that no replica shows a part of that write.
pub(crate) fn first_part(cluster: &ClusterView, config: &NodeConfig) -> Option<Arc<CellSelection>> {
    (cluster.peek().level >= Level::LARGE_ROWS)
        .then(|| CellSelection::first_part(config.mutation_bytes_max))
}
