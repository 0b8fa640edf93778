//! The top-level grammar rule: dispatches on the first keywords of a statement.

use super::service_level::ServiceLevelRules;
use super::{Parsed, Parser};
use crate::ast::{CidrGroupVerb, RowStatement, Statement};
use crate::lexer::TokenKind;

impl Parser<'_> {
    /// Parses any statement, optionally prefixed with EXPLAIN or EXPLAIN CONSISTENCY.
    pub(super) fn statement(&mut self) -> Parsed<Statement> {
        if self.accept_all(&["EXPLAIN", "CONSISTENCY"]) {
            let explained = Box::new(self.plain_statement()?);
            return Ok(Statement::ExplainConsistency(explained));
        }
        if self.accept("EXPLAIN") {
            if self.word(0).eq_ignore_ascii_case("ANALYZE") {
                let message = "EXPLAIN ANALYZE is not supported; use EXPLAIN CONSISTENCY to run the statement and see its steps";
                return Err(Self::reject_at(self.position, message));
            }
            return Ok(Statement::Explain(Box::new(self.plain_statement()?)));
        }
        self.plain_statement()
    }

    fn plain_statement(&mut self) -> Parsed<Statement> {
        let start = self.position;
        let statement = self.any_statement()?;
        if self.markers > 0 && !matches!(statement, Statement::Rows(_)) {
            let message = format!(
                "Bind variables are not allowed in {} statements",
                statement.name()
            );
            return Err(Self::reject_at(start, message));
        }
        Ok(statement)
    }

    fn any_statement(&mut self) -> Parsed<Statement> {
        // A quoted name or a symbol matches no keyword, so the last arm rejects it.
        let first = self.word(0).to_ascii_uppercase();
        match first.as_str() {
            "SELECT" => self.rows(Self::select, RowStatement::Select),
            "INSERT" => self.rows(Self::insert, RowStatement::Insert),
            "UPDATE" => self.rows(Self::update, RowStatement::Update),
            "DELETE" => self.rows(Self::delete, RowStatement::Delete),
            "BEGIN" if self.at_all(&["BEGIN", "TRANSACTION"]) => {
                self.rows(Self::transaction, RowStatement::Transaction)
            }
            "BEGIN" => self.rows(Self::batch, RowStatement::Batch),
            "TRUNCATE" => {
                self.expect("TRUNCATE")?;
                self.accept_table();
                self.table_name().map(Statement::Truncate)
            }
            "SETTLE" => {
                self.expect("SETTLE")?;
                if self.kind(0) != Some(TokenKind::Hex) {
                    return self.no_viable();
                }
                self.literal().map(|ticket| Statement::Settle(ticket.text))
            }
            "USE" => {
                self.expect("USE")?;
                self.keyspace_name().map(Statement::Use)
            }
            "CREATE" => self.create(),
            "ALTER" => self.alter(),
            "DROP" => self.drop(),
            "DESCRIBE" | "DESC" => self.describe().map(Statement::MetadataQuery),
            "LIST" => self.list_statement().map(Statement::MetadataQuery),
            "ADD" => self.identity().map(Statement::Roles),
            "GRANT" => self.grant().map(Statement::Roles),
            "REVOKE" => self.revoke().map(Statement::Roles),
            "ATTACH" => {
                self.expect("ATTACH")?;
                ServiceLevelRules(self).attach()
            }
            "DETACH" => {
                self.expect("DETACH")?;
                ServiceLevelRules(self).detach()
            }
            _ => self.none_of("SELECT INSERT UPDATE DELETE BEGIN TRUNCATE SETTLE USE CREATE ALTER DROP DESCRIBE LIST ADD GRANT REVOKE ATTACH DETACH"),
        }
    }

    fn rows<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Parsed<T>,
        kind: impl FnOnce(T) -> RowStatement,
    ) -> Parsed<Statement> {
        rule(self).map(|statement| Statement::Rows(kind(statement)))
    }

    fn create(&mut self) -> Parsed<Statement> {
        self.expect("CREATE")?;
        if self.accept_all(&["OR", "REPLACE"]) {
            return match self.word(0).to_ascii_uppercase().as_str() {
                "FUNCTION" => self.create_function(true).map(Statement::Schema),
                "AGGREGATE" => self.create_aggregate(true).map(Statement::Schema),
                _ => self.none_of("FUNCTION AGGREGATE"),
            };
        }
        match self.word(0).to_ascii_uppercase().as_str() {
            "KEYSPACE" | "SCHEMA" => self.create_keyspace().map(Statement::Schema),
            "TABLE" | "COLUMNFAMILY" => self.create_table().map(Statement::Schema),
            "TYPE" => self.create_type().map(Statement::Schema),
            "INDEX" | "CUSTOM" => self.create_index().map(Statement::Schema),
            "MATERIALIZED" => self.create_view().map(Statement::Schema),
            "FUNCTION" => self.create_function(false).map(Statement::Schema),
            "AGGREGATE" => self.create_aggregate(false).map(Statement::Schema),
            "TRIGGER" => self.create_trigger().map(Statement::Schema),
            "SERVICE" | "SERVICE_LEVEL" => ServiceLevelRules(self).create(),
            "CIDR" => self.cidr_group(CidrGroupVerb::Create).map(Statement::Roles),
            "ROLE" => self.create_role().map(Statement::Roles),
            "USER" => self.create_user().map(Statement::Roles),
            _ => self.none_of("KEYSPACE TABLE TYPE INDEX CUSTOM MATERIALIZED FUNCTION AGGREGATE TRIGGER CIDR ROLE USER SERVICE"),
        }
    }

    fn alter(&mut self) -> Parsed<Statement> {
        self.expect("ALTER")?;
        match self.word(0).to_ascii_uppercase().as_str() {
            "KEYSPACE" | "SCHEMA" => self.alter_keyspace().map(Statement::Schema),
            "TABLE" | "COLUMNFAMILY" => self.alter_table().map(Statement::Schema),
            "TYPE" => self.alter_type().map(Statement::Schema),
            "MATERIALIZED" => self.alter_view().map(Statement::Schema),
            "SERVICE" | "SERVICE_LEVEL" => ServiceLevelRules(self).alter(),
            "CIDR" => self.cidr_group(CidrGroupVerb::Alter).map(Statement::Roles),
            "ROLE" => self.alter_role().map(Statement::Roles),
            "USER" => self.alter_user().map(Statement::Roles),
            _ => self.none_of("KEYSPACE TABLE TYPE MATERIALIZED CIDR ROLE USER SERVICE"),
        }
    }

    fn drop(&mut self) -> Parsed<Statement> {
        self.expect("DROP")?;
        match self.word(0).to_ascii_uppercase().as_str() {
            "KEYSPACE" | "SCHEMA" => self.drop_keyspace().map(Statement::Schema),
            "TABLE" | "COLUMNFAMILY" => self.drop_table().map(Statement::Schema),
            "TYPE" => self.drop_type().map(Statement::Schema),
            "INDEX" => self.drop_index().map(Statement::Schema),
            "MATERIALIZED" => self.drop_view().map(Statement::Schema),
            "FUNCTION" => self.drop_function().map(Statement::Schema),
            "AGGREGATE" => self.drop_aggregate().map(Statement::Schema),
            "TRIGGER" => self.drop_trigger().map(Statement::Schema),
            "SERVICE" | "SERVICE_LEVEL" => ServiceLevelRules(self).drop(),
            "CIDR" => self.cidr_group(CidrGroupVerb::Drop).map(Statement::Roles),
            "ROLE" => self.drop_role().map(Statement::Roles),
            "USER" => self.drop_user().map(Statement::Roles),
            "IDENTITY" => self.identity().map(Statement::Roles),
            _ => self.none_of("KEYSPACE TABLE TYPE INDEX MATERIALIZED FUNCTION AGGREGATE TRIGGER CIDR ROLE USER IDENTITY SERVICE"),
        }
    }

    /// `TABLE` or `COLUMNFAMILY`.
    pub(super) fn accept_table(&mut self) -> bool {
        self.accept("TABLE") || self.accept("COLUMNFAMILY")
    }

    /// `KEYSPACE` or `SCHEMA`.
    pub(super) fn accept_keyspace(&mut self) -> bool {
        self.accept("KEYSPACE") || self.accept("SCHEMA")
    }
}
