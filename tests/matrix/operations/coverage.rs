//! Checks that every kind of statement has an operation.

use crate::cell::{Cell, matches};
use crate::request::Protocol;
use quorate_cql::ast::{
    AlterTableOperation, AlterTypeOperation, BatchKind, MetadataQuery, RoleStatement, RowStatement,
    SchemaStatement, Statement,
};
use std::collections::BTreeSet;
use std::rc::Rc;

/// Asserts that each pattern matches one of the values. It fails to compile unless the patterns are exhaustive.
macro_rules! assert_covered {
    ($values:expr, [$($pattern:pat),+ $(,)?]) => {{
        let mut missing = BTreeSet::from([$(stringify!($pattern)),+]);
        for value in $values {
            missing.remove(match value {
                $($pattern => stringify!($pattern)),+
            });
        }
        assert!(missing.is_empty(), "these have no operation: {missing:?}");
    }};
}

#[test]
fn every_kind_of_statement_has_an_operation() -> anyhow::Result<()> {
    use SchemaStatement as Schema;
    let mut statements = Vec::new();
    for cql in super::all()
        .iter()
        .flat_map(|operation| operation.statements())
    {
        statements.push(anyhow::Context::context(
            quorate_cql::parse_statement(&cql),
            cql.clone(),
        )?);
    }
    assert_covered!(
        &statements,
        [
            Statement::Rows(RowStatement::Select(_)),
            Statement::Rows(RowStatement::Insert(_)),
            Statement::Rows(RowStatement::Update(_)),
            Statement::Rows(RowStatement::Delete(_)),
            Statement::Rows(RowStatement::Batch(_)),
            Statement::Rows(RowStatement::Transaction(_)),
            Statement::Schema(Schema::CreateKeyspace(_)),
            Statement::Schema(Schema::AlterKeyspace(_)),
            Statement::Schema(Schema::DropKeyspace(_)),
            Statement::Schema(Schema::CreateTable(_)),
            Statement::Schema(Schema::CopyTable(_)),
            Statement::Schema(Schema::AlterTable(_)),
            Statement::Schema(Schema::DropTable(_)),
            Statement::Schema(Schema::CreateType(_)),
            Statement::Schema(Schema::AlterType(_)),
            Statement::Schema(Schema::DropType(_)),
            Statement::Schema(Schema::CreateIndex(_)),
            Statement::Schema(Schema::DropIndex(_)),
            Statement::Schema(Schema::CreateMaterializedView(_)),
            Statement::Schema(Schema::AlterMaterializedView(_)),
            Statement::Schema(Schema::DropMaterializedView(_)),
            Statement::Schema(Schema::CreateFunction(_)),
            Statement::Schema(Schema::DropFunction(_)),
            Statement::Schema(Schema::CreateAggregate(_)),
            Statement::Schema(Schema::DropAggregate(_)),
            Statement::Schema(Schema::CreateTrigger(_)),
            Statement::Schema(Schema::DropTrigger(_)),
            Statement::Roles(RoleStatement::CreateRole(_)),
            Statement::Roles(RoleStatement::AlterRole(_)),
            Statement::Roles(RoleStatement::DropRole(_)),
            Statement::Roles(RoleStatement::CreateUser(_)),
            Statement::Roles(RoleStatement::AlterUser(_)),
            Statement::Roles(RoleStatement::DropUser(_)),
            Statement::Roles(RoleStatement::AddIdentity(_)),
            Statement::Roles(RoleStatement::DropIdentity(_)),
            Statement::Roles(RoleStatement::CidrGroup(_)),
            Statement::Roles(RoleStatement::Grant(_)),
            Statement::Roles(RoleStatement::Revoke(_)),
            Statement::Roles(RoleStatement::GrantRole(_)),
            Statement::Roles(RoleStatement::RevokeRole(_)),
            Statement::Roles(RoleStatement::ServiceLevel(_)),
            Statement::MetadataQuery(MetadataQuery::ListServiceLevels(_)),
            Statement::MetadataQuery(MetadataQuery::ListPermissions(_)),
            Statement::MetadataQuery(MetadataQuery::ListRoles(_)),
            Statement::MetadataQuery(MetadataQuery::ListUsers),
            Statement::MetadataQuery(MetadataQuery::Describe(_)),
            Statement::Truncate(_),
            Statement::Settle(_),
            Statement::Use(_),
            Statement::Explain(_),
            Statement::ExplainConsistency(_),
        ]
    );
    let mut batches = Vec::new();
    let mut table_changes = Vec::new();
    let mut type_changes = Vec::new();
    for statement in &statements {
        match statement {
            Statement::Rows(RowStatement::Batch(batch)) => batches.push(batch.kind),
            Statement::Schema(Schema::AlterTable(alter)) => table_changes.push(&alter.operation),
            Statement::Schema(Schema::AlterType(alter)) => type_changes.push(&alter.operation),
            _ => {}
        }
    }
    assert_covered!(
        batches,
        [BatchKind::Logged, BatchKind::Unlogged, BatchKind::Counter]
    );
    assert_covered!(
        table_changes,
        [
            AlterTableOperation::AlterType { .. },
            AlterTableOperation::AlterMask { .. },
            AlterTableOperation::AlterChecks { .. },
            AlterTableOperation::Add { .. },
            AlterTableOperation::Drop { .. },
            AlterTableOperation::Rename { .. },
            AlterTableOperation::DropCompactStorage,
            AlterTableOperation::With(_),
        ]
    );
    assert_covered!(
        type_changes,
        [
            AlterTypeOperation::AlterField { .. },
            AlterTypeOperation::Add { .. },
            AlterTypeOperation::Rename { .. }
        ]
    );
    Ok(())
}

#[test]
fn every_operation_that_sends_a_request_states_its_access() {
    let without_request = [
        "cluster.serve_*",
        "cluster.dev",
        "import.check",
        "import.to_backup",
    ];
    for operation in super::all() {
        let name = operation.name();
        // The uses repeat other operations on extreme rows.
        if matches("use.*", &name) {
            continue;
        }
        assert!(
            operation.runs_under("healthy") || operation.runs_under("no_permission"),
            "rule 4 is not checked for {name}"
        );
        let cell = Cell {
            id: 0,
            operation: Rc::clone(&operation),
            protocol: Protocol::Grpc,
            level: None,
        };
        let sends_nothing = without_request
            .iter()
            .any(|pattern| matches(pattern, &name));
        assert_eq!(operation.demand(&cell).is_none(), sends_nothing, "{name}");
    }
}

#[test]
fn operations_have_different_names() {
    let mut names = BTreeSet::new();
    for operation in super::all() {
        assert!(
            names.insert(operation.name()),
            "two operations are named {}",
            operation.name()
        );
    }
}
