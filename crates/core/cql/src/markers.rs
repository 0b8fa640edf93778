//! Finds the bind markers of a statement.

use crate::ast::{
    Assignment, Batch, BindMarker, ConditionTest, Delete, Expression, IfClause, InValues, Insert,
    InsertSource, JsonValue, Modification, Relation, Returning, RowStatement, Select, Selection,
    Statement, Target, Transaction, TransactionCondition, Update, Using,
};

impl Statement {
    /// Returns the bind markers of the statement, sorted: the n-th has index n.
    ///
    /// Only the statements that read and write data have any.
    pub fn bind_markers(&self) -> Vec<BindMarker> {
        let mut collector = MarkerCollector(Vec::new());
        collector.statement(self);
        collector.0.sort_by_key(|marker| marker.index);
        collector.0
    }
}

impl Modification {
    /// Returns the bind markers, sorted by index. Within a batch, the first index need not be 0.
    pub fn bind_markers(&self) -> Vec<BindMarker> {
        let mut collector = MarkerCollector(Vec::new());
        collector.modification(self);
        collector.0.sort_by_key(|marker| marker.index);
        collector.0
    }
}

struct MarkerCollector(Vec<BindMarker>);

impl MarkerCollector {
    fn statement(&mut self, statement: &Statement) {
        match statement {
            Statement::Rows(rows) => self.rows(rows),
            Statement::Explain(explained) | Statement::ExplainConsistency(explained) => {
                self.statement(explained);
            }
            // The parser refuses markers in all of these.
            Statement::Schema(_)
            | Statement::Roles(_)
            | Statement::MetadataQuery(_)
            | Statement::Use(_)
            | Statement::Settle(_)
            | Statement::Truncate(_) => {}
        }
    }

    fn rows(&mut self, statement: &RowStatement) {
        match statement {
            RowStatement::Select(select) => self.select(select),
            RowStatement::Insert(insert) => self.insert(insert),
            RowStatement::Update(update) => self.update(update),
            RowStatement::Delete(delete) => self.delete(delete),
            RowStatement::Batch(batch) => self.batch(batch),
            RowStatement::Transaction(transaction) => self.transaction(transaction),
        }
    }

    fn select(&mut self, select: &Select) {
        match &select.selection {
            Selection::All => {}
            Selection::Items(items) => {
                for item in items {
                    self.expression(&item.expression);
                }
            }
        }
        self.relations(&select.where_clause);
        self.expressions(&select.group_by);
        for ordering in &select.order_by {
            self.expressions(&ordering.ann_of);
        }
        self.expressions(&select.per_partition_limit);
        self.expressions(&select.limit);
        self.expressions(&select.max_staleness);
        self.expressions(&select.timeout);
    }

    fn insert(&mut self, insert: &Insert) {
        match &insert.source {
            InsertSource::Values { values, .. } => self.expressions(values),
            InsertSource::Json {
                value: JsonValue::Marker(marker),
                ..
            } => self.marker(marker),
            InsertSource::Json {
                value: JsonValue::Text(_),
                ..
            } => {}
        }
        self.using(&insert.using);
    }

    fn update(&mut self, update: &Update) {
        self.using(&update.using);
        for assignment in &update.assignments {
            match assignment {
                Assignment::Element { key, value, .. } => self.expressions([key, value]),
                Assignment::Set { value, .. }
                | Assignment::Add { value, .. }
                | Assignment::Subtract { value, .. }
                | Assignment::Prepend { value, .. }
                | Assignment::Field { value, .. } => self.expression(value),
            }
        }
        self.relations(&update.where_clause);
        self.condition(update.condition.as_ref());
    }

    fn delete(&mut self, delete: &Delete) {
        for target in &delete.targets {
            self.target(target);
        }
        self.using(&delete.using);
        self.relations(&delete.where_clause);
        self.condition(delete.condition.as_ref());
    }

    fn batch(&mut self, batch: &Batch) {
        self.using(&batch.using);
        for statement in &batch.statements {
            self.modification(statement);
        }
    }

    fn transaction(&mut self, transaction: &Transaction) {
        for named in &transaction.lets {
            self.select(&named.select);
        }
        match &transaction.returning {
            None => {}
            Some(Returning::Rows(select)) => self.select(select),
            Some(Returning::References(references)) => self.expressions(references),
        }
        for condition in &transaction.conditions {
            match condition {
                TransactionCondition::IsNull { of, .. } => self.expression(of),
                TransactionCondition::Compare { left, right, .. } => {
                    self.expressions([left, right]);
                }
            }
        }
        for statement in &transaction.statements {
            self.modification(statement);
        }
    }

    fn modification(&mut self, modification: &Modification) {
        match modification {
            Modification::Insert(insert) => self.insert(insert),
            Modification::Update(update) => self.update(update),
            Modification::Delete(delete) => self.delete(delete),
        }
    }

    fn using(&mut self, using: &Using) {
        self.expressions(&using.timestamp);
        self.expressions(&using.ttl);
        self.expressions(&using.timeout);
    }

    fn condition(&mut self, condition: Option<&IfClause>) {
        let Some(IfClause::Conditions(conditions)) = condition else {
            return;
        };
        for condition in conditions {
            self.target(&condition.target);
            match &condition.test {
                ConditionTest::Compare { value, .. } => self.expression(value),
                ConditionTest::In(values) => self.in_values(values),
            }
        }
    }

    fn target(&mut self, target: &Target) {
        match target {
            Target::Column(_) | Target::Field { .. } => {}
            Target::Element { key, .. } => self.expression(key),
        }
    }

    fn relations(&mut self, relations: &[Relation]) {
        for relation in relations {
            match relation {
                Relation::IsNotNull { .. } => {}
                Relation::In { values, .. } | Relation::ColumnsIn { values, .. } => {
                    self.in_values(values);
                }
                Relation::Element { key, value, .. } => self.expressions([key, value]),
                Relation::Column { value, .. }
                | Relation::Columns { value, .. }
                | Relation::Token { value, .. }
                | Relation::CustomIndex { value, .. } => self.expression(value),
            }
        }
    }

    fn in_values(&mut self, values: &InValues) {
        match values {
            InValues::List(terms) => self.expressions(terms),
            InValues::Marker(marker) => self.marker(marker),
        }
    }

    fn expressions<'a>(&mut self, expressions: impl IntoIterator<Item = &'a Expression>) {
        for expression in expressions {
            self.expression(expression);
        }
    }

    fn expression(&mut self, expression: &Expression) {
        match expression {
            Expression::Column(_)
            | Expression::Reference { .. }
            | Expression::Literal(_)
            | Expression::Null
            | Expression::CountRows => {}
            Expression::Marker(marker) => self.marker(marker),
            Expression::List(items) | Expression::Set(items) | Expression::Tuple(items) => {
                self.expressions(items);
            }
            Expression::Function { arguments, .. } => self.expressions(arguments),
            Expression::MapOrUserType(entries) => {
                for (key, value) in entries {
                    self.expressions([key, value]);
                }
            }
            Expression::CellMetadata { of, .. }
            | Expression::Field { of, .. }
            | Expression::Cast { of, .. }
            | Expression::TypeHint { of, .. }
            | Expression::Negate(of) => self.expression(of),
            Expression::Element { of, key } => self.expressions([of.as_ref(), key.as_ref()]),
            Expression::Slice { of, from, to } => {
                self.expression(of);
                self.expressions(from.iter().chain(to).map(AsRef::as_ref));
            }
            Expression::Binary { left, right, .. } => {
                self.expressions([left.as_ref(), right.as_ref()]);
            }
        }
    }

    fn marker(&mut self, marker: &BindMarker) {
        self.0.push(marker.clone());
    }
}
