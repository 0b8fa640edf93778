//! The `verify` command.

use crate::{AdminApi, AdminError};
use quorate_cluster::Metadata;
use quorate_node::{TableVerification, Verification, VerifyOptions, World};
use quorate_proto::v1 as proto;
use quorate_proto::v1::verify_response as wire;
use quorate_types::Token;
use quorate_verify::{Obstacle, RangeStatus};
use std::time::Duration;

const WAIT_DEFAULT: Duration = Duration::from_secs(30);

impl<W: World> AdminApi<W> {
    /// Reports for each range of the selected tables whether all its replicas have every acknowledged write.
    pub async fn verify(
        &self,
        request: proto::VerifyRequest,
    ) -> Result<proto::VerifyResponse, AdminError> {
        let tables = self.tables(&request.keyspace, &request.table)?;
        let options = VerifyOptions {
            repair: request.repair,
            accept_loss: request.accept_loss,
            wait: match request.wait_secs {
                0 => WAIT_DEFAULT,
                secs => Duration::from_secs(secs.into()),
            },
        };
        let result = self
            .node
            .consistency()
            .verifier()
            .verify(&tables, options)
            .await?;
        let (metadata, mut obstacles) = (self.node.current_metadata(), Vec::new());
        Ok(proto::VerifyResponse {
            tables: result
                .tables
                .iter()
                .map(|it| table(it, &mut obstacles))
                .collect(),
            obstacles: obstacles
                .into_iter()
                .map(|it| obstacle(it, &metadata))
                .collect(),
            history: Some(history(&result)),
            partitions_read: result.partitions_read,
            lost_writes: result.lost_writes,
            lost_examples: result
                .lost_examples
                .iter()
                .filter_map(|index| operation(&result, *index))
                .collect(),
        })
    }
}

/// Joins adjacent ranges with the same status, and adds their obstacles to the list.
fn table(verdicts: &TableVerification, obstacles: &mut Vec<Obstacle>) -> wire::Table {
    let spans = verdicts
        .ranges
        .chunk_by(|a, b| a.1 == b.1)
        .filter_map(|ranges| {
            let (&(first, status), &(last, _)) = (ranges.first()?, ranges.last()?);
            let mut index = None;
            if let RangeStatus::Unverified(obstacle) = status {
                if !obstacles.contains(&obstacle) {
                    obstacles.push(obstacle);
                }
                index = obstacles.iter().position(|known| *known == obstacle);
            }
            Some(wire::Span {
                start: first.start(),
                end: last.end().value(),
                ranges: ranges.len() as u64,
                status: status.name().to_owned(),
                obstacle: index.map(|index| index as u32),
            })
        });
    wire::Table {
        keyspace: verdicts.table.keyspace.clone(),
        table: verdicts.table.name.clone(),
        spans: spans.collect(),
        replica_lost_data: verdicts.has_replica_loss,
    }
}

fn obstacle(Obstacle { cause, node }: Obstacle, metadata: &Metadata) -> wire::Obstacle {
    let node = metadata
        .nodes
        .get(&node)
        .map_or_else(|| node.to_string(), |known| known.internode.to_string());
    wire::Obstacle {
        reason: cause.name().to_owned(),
        message: format!("{node} {}", cause.explanation()),
        node,
    }
}

fn history(result: &Verification) -> wire::History {
    wire::History::from_report(&result.history, |id| operation(result, id as usize))
}

fn operation(result: &Verification, index: usize) -> Option<wire::Operation> {
    let (id, sample) = result.samples.get(index)?;
    let table = &result.tables.iter().find(|it| it.table.id == *id)?.table;
    Some(wire::Operation {
        location: format!(
            "{}, token {}",
            table.full_name(),
            Token::of_key(&sample.row().partition)
        ),
        receipt: sample.operation.to_json(),
    })
}
