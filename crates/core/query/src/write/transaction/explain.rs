//! Describes a transaction for EXPLAIN.

use super::plan::Returning;
use super::{TransactionPartition, TransactionPlan};
use crate::explanation::{Description, Target};
use crate::write::explain::STATEMENTS_SHOWN;
use quorate_cluster::TableSchema;
use quorate_cql::quote_identifier;
use quorate_types::Token;
use std::sync::Arc;

impl TransactionPlan {
    /// `partitions` is `None` if the values of the markers are unknown.
    pub(crate) fn describe(&self, partitions: Option<&[TransactionPartition]>) -> Description {
        let mut description = Description::default();
        description.add("statement", "TRANSACTION");
        let lets = self.lets.iter().map(|named| {
            let (name, table) = (quote_identifier(&named.name), named.select.table());
            format!("LET {name} on {}: one row", table.full_name())
        });
        add_lines(&mut description, "read", lets);
        if let Some(Returning::Rows(select)) = &self.returning {
            description.add("read", format!("SELECT on {}", select.table().full_name()));
        }
        let conditions = self.conditions.iter().map(|one| one.text.clone());
        add_lines(&mut description, "condition", conditions);
        let writes = self.statements.iter();
        let writes = writes.map(|one| format!("{}: {}", one.title(), one.effect()));
        add_lines(&mut description, "write", writes);
        description.add("paxos", "yes");
        for table in self.tables() {
            let target = match partitions {
                Some(partitions) => {
                    let own = partitions.iter().filter(|one| one.table.id == table.id);
                    Target::Tokens(own.map(|one| Token::of_key(&one.key)).collect())
                }
                None => Target::Unknown {
                    is_single: self.names_one_partition(table),
                },
            };
            description.targets.push((Arc::clone(table), target));
        }
        description
    }

    /// Returns whether any values select one partition of a table.
    fn names_one_partition(&self, table: &TableSchema) -> bool {
        let reads = self.selects();
        let reads = reads.map(|one| (one.table().id, one.has_partition_list()));
        let writes = self.statements.iter();
        let writes = writes.map(|one| (one.table.id, one.clause.partitions.has_in()));
        let own = reads.chain(writes).filter(|(id, _)| *id == table.id);
        own.map(|(_, has_list)| has_list).eq([false])
    }
}

fn add_lines(
    description: &mut Description,
    name: &'static str,
    lines: impl ExactSizeIterator<Item = String>,
) {
    let omitted = lines.len().saturating_sub(STATEMENTS_SHOWN);
    for line in lines.take(STATEMENTS_SHOWN) {
        description.add(name, line);
    }
    if omitted > 0 {
        description.add(name, format!("and {omitted} more"));
    }
}
