//! Grammar rules for transactions, and for the references to the rows that they read.

use super::{Parsed, Parser};
use crate::ast::{Expression, Let, Returning, Select, Transaction, TransactionCondition};

impl Parser<'_> {
    pub(super) fn transaction(&mut self) -> Parsed<Box<Transaction>> {
        self.expect_all(&["BEGIN", "TRANSACTION"])?;
        self.in_transaction = true;
        let returns_applied = self.accept("RETURNING");
        if returns_applied {
            self.expect("APPLIED")?;
        }
        let mut lets = Vec::new();
        while self.accept("LET") {
            lets.push(self.named_row()?);
            self.expect(";")?;
        }
        let mut returning = None;
        if self.at("SELECT") {
            returning = Some(self.returning()?);
            self.expect(";")?;
        }
        let mut conditions = Vec::new();
        if self.accept("IF") {
            conditions =
                self.with_references(|parser| parser.conjunction(Self::transaction_condition))?;
            if !self.accept("THEN") {
                return self.no_viable();
            }
        }
        let mut statements = Vec::new();
        while self.at("INSERT") || self.at("UPDATE") || self.at("DELETE") {
            statements.push(self.modification()?);
            self.expect(";")?;
        }
        if !conditions.is_empty() {
            if !self.accept("END") {
                return self.no_viable();
            }
            self.expect("IF")?;
        }
        // The cqlsh of Cassandra 5 sends a statement that starts with BEGIN only once it ends with APPLY and a word.
        if !self.accept("APPLY") {
            self.expect("COMMIT")?;
        }
        self.expect("TRANSACTION")?;
        Ok(Box::new(Transaction {
            returns_applied,
            lets,
            returning,
            conditions,
            statements,
        }))
    }

    /// `name = (SELECT … FROM … WHERE … [LIMIT n])`
    fn named_row(&mut self) -> Parsed<Let> {
        let name = self.identifier()?;
        self.expect_all(&["=", "(", "SELECT"])?;
        let selection = self.selection()?;
        self.expect("FROM")?;
        let table = self.table_name()?;
        let where_clause = self.required_where()?;
        let limit = if self.accept("LIMIT") {
            Some(self.integer_or_marker()?)
        } else {
            None
        };
        self.expect(")")?;
        let select = Select {
            json: false,
            distinct: false,
            selection,
            table,
            where_clause,
            group_by: Vec::new(),
            order_by: Vec::new(),
            per_partition_limit: None,
            limit,
            allow_filtering: false,
            max_staleness: None,
            timeout: None,
        };
        Ok(Let { name, select })
    }

    /// A SELECT has references instead of selectors if it ends without FROM.
    fn returning(&mut self) -> Parsed<Returning> {
        let end = (1..self.tokens.len() - self.position)
            .find(|ahead| self.at_ahead(*ahead, "FROM") || self.at_ahead(*ahead, ";"));
        if !end.is_some_and(|ahead| self.at_ahead(ahead, ";")) {
            return self.select().map(Returning::Rows);
        }
        self.expect("SELECT")?;
        self.with_references(|parser| parser.list(|parser| parser.nested(Self::reference)))
            .map(Returning::References)
    }

    fn transaction_condition(&mut self) -> Parsed<TransactionCondition> {
        let left = self.operand()?;
        if self.accept("IS") {
            let is_negated = self.accept("NOT");
            self.expect("NULL")?;
            return Ok(TransactionCondition::IsNull {
                of: left,
                is_negated,
            });
        }
        Ok(TransactionCondition::Compare {
            left,
            operator: self.comparison()?,
            right: self.operand()?,
        })
    }

    /// A term, or the bare name of a row.
    fn operand(&mut self) -> Parsed<Expression> {
        if self.at_column_reference(0) {
            self.reference()
        } else {
            self.term()
        }
    }

    /// Runs a rule whose terms may contain references if it is part of a transaction.
    pub(super) fn with_references<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Parsed<T>,
    ) -> Parsed<T> {
        self.reads_references = self.in_transaction;
        let parsed = rule(self);
        self.reads_references = false;
        parsed
    }

    /// Whether `row.column` begins at lookahead `ahead`, in a term that may contain it.
    pub(super) fn at_reference(&self, ahead: usize) -> bool {
        self.reads_references
            && self.at_name(ahead)
            && self.at_ahead(ahead + 1, ".")
            && self.at_call(ahead).is_none()
    }

    /// `row`, `row.column`, `row.column.field` or `row.column[key]`.
    pub(super) fn reference(&mut self) -> Parsed<Expression> {
        let row = self.identifier()?;
        if !self.accept(".") {
            return Ok(Expression::Reference { row, column: None });
        }
        let column = Some(self.column()?);
        let reference = Expression::Reference { row, column };
        if self.accept(".") {
            self.count_operator()?;
            return Ok(Expression::Field {
                of: Box::new(reference),
                field: self.identifier()?,
            });
        }
        if self.accept("[") {
            self.count_operator()?;
            let key = Box::new(self.term()?);
            self.expect("]")?;
            return Ok(Expression::Element {
                of: Box::new(reference),
                key,
            });
        }
        Ok(reference)
    }
}
