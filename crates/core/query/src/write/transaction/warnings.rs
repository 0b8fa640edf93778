//! Warns of the transactions that commit, as they do in Cassandra, but probably not with the intended effect.

use super::Transaction;
use crate::function::is_valueless;
use crate::term::Context;
use crate::write::change::stored_value;
use quorate_data::DataReply;
use quorate_types::RequestError;
use std::collections::BTreeSet;

impl Transaction<'_> {
    /// Returns the warnings about each LET that names several rows.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.ambiguous_lets.iter().map(|name| {
            format!("LET {name} names several rows, and takes only the first that exists; add LIMIT 1 if that is intended")
        })
    }

    /// Returns a warning for each column whose `+=` or `-=` had no effect because it was null. `rows` are those of
    /// [`Self::evaluate`], or `None` if they were lost after the commit.
    pub fn lost_amounts(
        &self,
        rows: Option<&[Vec<DataReply>]>,
        context: &Context<'_>,
    ) -> Result<Vec<String>, RequestError> {
        if self.adjusted.is_empty() {
            return Ok(Vec::new());
        }
        let Some(rows) = rows else {
            let is_unconditional = self.plan.is_some_and(|plan| plan.conditions.is_empty());
            let warning = "An earlier attempt has committed the transaction, so it is not known whether += or -= found \
                a null and had no effect; use IF to test that the columns are not null";
            return Ok(Vec::from_iter(is_unconditional.then(|| warning.to_owned())));
        };
        let found = self.found(rows, context)?;
        let mut warnings = BTreeSet::new();
        for cell in &self.adjusted {
            let row = match &cell.row {
                Some(clustering) => found.row(cell.table.id, &cell.key, clustering),
                None => found.static_row(cell.table.id, &cell.key),
            };
            let value = row.and_then(|row| stored_value(cell.column, row));
            if let Some(column) = cell.table.column_by_id(cell.column)
                && value.is_none_or(|value| is_valueless(&column.cql_type, value))
            {
                warnings.insert(format!(
                    "+= or -= had no effect on column {} of {}, because the row is missing or the column is null. The \
                     transaction was committed; use IF to test that the column is not null",
                    column.name,
                    cell.table.full_name()
                ));
            }
        }
        Ok(warnings.into_iter().collect())
    }
}
