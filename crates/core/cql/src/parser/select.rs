//! Grammar rules for SELECT, its selectors, and WHERE.

use super::{Parsed, Parser};
use crate::ast::{
    Direction, Expression, InValues, Operator, Ordering, Relation, Select, SelectItem, Selection,
};
use crate::lexer::TokenKind;

/// The USING clause of a SELECT.
#[derive(Default)]
struct SelectUsing {
    max_staleness: Option<Expression>,
    timeout: Option<Expression>,
}

/// The statement and its clauses.
impl Parser<'_> {
    pub(super) fn select(&mut self) -> Parsed<Box<Select>> {
        self.expect("SELECT")?;
        let json = self.accept_modifier("JSON");
        let distinct = self.accept_modifier("DISTINCT");
        let selection = self.selection()?;
        self.expect("FROM")?;
        let table = self.table_name()?;
        let where_clause = self.optional_where()?;
        let group_by = if self.accept_by("GROUP")? {
            self.list(Self::selector)?
        } else {
            Vec::new()
        };
        let order_by = if self.accept_by("ORDER")? {
            self.list(Self::ordering)?
        } else {
            Vec::new()
        };
        let per_partition_limit = if self.accept("PER") {
            self.expect_all(&["PARTITION", "LIMIT"])?;
            Some(self.integer_or_marker()?)
        } else {
            None
        };
        let limit = if self.accept("LIMIT") {
            Some(self.integer_or_marker()?)
        } else {
            None
        };
        let allow_filtering = self.accept("ALLOW");
        if allow_filtering {
            self.expect("FILTERING")?;
        }
        // ScyllaDB's clients send this clause. It has no effect, so errors and completion do not suggest it.
        if self.word(0).eq_ignore_ascii_case("BYPASS") {
            self.expect_all(&["BYPASS", "CACHE"])?;
        }
        let using = self.select_using()?;
        Ok(Box::new(Select {
            json,
            distinct,
            selection,
            table,
            where_clause,
            group_by,
            order_by,
            per_partition_limit,
            limit,
            allow_filtering,
            max_staleness: using.max_staleness,
            timeout: using.timeout,
        }))
    }

    /// `USING MAX_STALENESS bound AND TIMEOUT duration`, if present.
    fn select_using(&mut self) -> Parsed<SelectUsing> {
        let mut using = SelectUsing::default();
        let mut keyword = "USING";
        loop {
            if using.max_staleness.is_none() && self.at(keyword) && self.at_ahead(1, "STALENESS") {
                return Err(
                    self.reject("USING STALENESS is not a clause; write USING MAX_STALENESS")
                );
            }
            let (name, option) =
                if using.max_staleness.is_none() && self.accept_all(&[keyword, "MAX_STALENESS"]) {
                    ("MAX_STALENESS", &mut using.max_staleness)
                } else if using.timeout.is_none() && self.accept_all(&[keyword, "TIMEOUT"]) {
                    ("TIMEOUT", &mut using.timeout)
                } else {
                    return Ok(using);
                };
            *option = Some(self.duration_or_marker(name)?);
            if ["WHERE", "GROUP", "ORDER", "PER", "LIMIT", "ALLOW"]
                .into_iter()
                .any(|word| self.word(0).eq_ignore_ascii_case(word))
            {
                return Err(self.reject(format!("USING {name} must be the last clause")));
            }
            keyword = "AND";
        }
    }

    /// A duration literal or a marker, as the value of the option `name`. The planner checks the range.
    pub(super) fn duration_or_marker(&mut self, name: &str) -> Parsed<Expression> {
        if let Some(marker) = self.marker()? {
            return Ok(Expression::Marker(marker));
        }
        if self.kind(0) != Some(TokenKind::Duration) {
            return Err(self.reject(format!(
                "{name} requires a positive duration such as 200ms (a whole number and a unit, without quotes), or a bind marker"
            )));
        }
        self.literal().map(Expression::Literal)
    }

    /// Consumes the modifier JSON or DISTINCT. The word is a column name instead if no selection
    /// follows it; `json - a` selects `-a` as JSON.
    fn accept_modifier(&mut self, word: &str) -> bool {
        let continues_an_expression = ["FROM", ",", ".", "+", "/", "%"]
            .into_iter()
            .any(|next| self.at_ahead(1, next));
        let is_multiplied =
            self.at_ahead(1, "*") && !self.at_ahead(2, "FROM") && !self.records_at(2);
        let is_renamed = self.at_ahead(1, "AS")
            && self.at_name(2)
            && (self.at_ahead(3, "FROM") || self.at_ahead(3, ","));
        !continues_an_expression && !is_multiplied && !is_renamed && self.accept(word)
    }

    /// `word BY`.
    fn accept_by(&mut self, word: &str) -> Parsed<bool> {
        let found = self.accept(word);
        if found {
            self.expect("BY")?;
        }
        Ok(found)
    }

    /// `*` or a list of selectors.
    pub(super) fn selection(&mut self) -> Parsed<Selection> {
        if self.accept("*") {
            return Ok(Selection::All);
        }
        self.list(Self::select_item).map(Selection::Items)
    }

    fn select_item(&mut self) -> Parsed<SelectItem> {
        let expression = self.selector()?;
        let alias = if self.accept("AS") {
            Some(self.identifier()?)
        } else {
            None
        };
        Ok(SelectItem { expression, alias })
    }

    fn ordering(&mut self) -> Parsed<Ordering> {
        let column = self.column()?;
        let ann_of = if self.accept_all(&["ANN", "OF"]) {
            Some(self.term()?)
        } else {
            None
        };
        let descending = self.accept("DESC");
        if !descending {
            self.accept("ASC");
        }
        let direction = if descending {
            Direction::Descending
        } else {
            Direction::Ascending
        };
        Ok(Ordering {
            column,
            ann_of,
            direction,
        })
    }
}

/// WHERE.
impl Parser<'_> {
    pub(super) fn optional_where(&mut self) -> Parsed<Vec<Relation>> {
        if self.at("WHERE") {
            self.required_where()
        } else {
            Ok(Vec::new())
        }
    }

    pub(super) fn required_where(&mut self) -> Parsed<Vec<Relation>> {
        self.expect("WHERE")?;
        let mut relations = Vec::new();
        loop {
            let (relation, upper) = self.relation()?;
            relations.push(relation);
            relations.extend(upper);
            if !self.accept("AND") {
                return Ok(relations);
            }
        }
    }

    /// Parses one relation. BETWEEN yields two, one for each bound.
    fn relation(&mut self) -> Parsed<(Relation, Option<Relation>)> {
        if self.accept("TOKEN") {
            let columns = self.parenthesised(Self::column)?;
            return self.compared(Self::term, |operator, value| Relation::Token {
                columns: columns.clone(),
                operator,
                value,
            });
        }
        if self.accept_all(&["EXPR", "("]) {
            let index = self.qualified("index")?;
            self.expect(",")?;
            let value = self.term()?;
            self.expect(")")?;
            return Ok((Relation::CustomIndex { index, value }, None));
        }
        if self.at("(") {
            let is_list = self.at_column(1) && (self.at_ahead(2, ",") || self.at_ahead(2, ")"));
            return if is_list {
                self.columns_relation()
            } else {
                self.nested(Self::in_parentheses)
            };
        }
        self.column_relation()
    }

    /// `BETWEEN a AND b` or an operator and a value.
    fn compared(
        &mut self,
        mut value: impl FnMut(&mut Self) -> Parsed<Expression>,
        relation: impl Fn(Operator, Expression) -> Relation,
    ) -> Parsed<(Relation, Option<Relation>)> {
        if !self.accept("BETWEEN") {
            let operator = self.comparison()?;
            return Ok((relation(operator, value(self)?), None));
        }
        let from = relation(Operator::GreaterOrEqual, value(self)?);
        self.expect("AND")?;
        let to = relation(Operator::LessOrEqual, value(self)?);
        Ok((from, Some(to)))
    }

    fn in_parentheses(&mut self) -> Parsed<(Relation, Option<Relation>)> {
        self.expect("(")?;
        let relation = self.relation()?;
        self.expect(")")?;
        Ok(relation)
    }

    fn columns_relation(&mut self) -> Parsed<(Relation, Option<Relation>)> {
        let columns = self.parenthesised(Self::column)?;
        if self.accept("IN") {
            let values = self.in_values(Self::tuple_or_marker)?;
            return Ok((Relation::ColumnsIn { columns, values }, None));
        }
        self.compared(Self::tuple_or_marker, |operator, value| Relation::Columns {
            columns: columns.clone(),
            operator,
            value,
        })
    }

    fn tuple_or_marker(&mut self) -> Parsed<Expression> {
        match self.marker()? {
            Some(marker) => Ok(Expression::Marker(marker)),
            None => self.tuple(),
        }
    }

    /// The right side of IN.
    pub(super) fn in_values(
        &mut self,
        rule: impl FnMut(&mut Self) -> Parsed<Expression>,
    ) -> Parsed<InValues> {
        if let Some(marker) = self.marker()? {
            return Ok(InValues::Marker(marker));
        }
        self.enclosed("(", ")", rule).map(InValues::List)
    }

    fn column_relation(&mut self) -> Parsed<(Relation, Option<Relation>)> {
        let column = self.column()?;
        let is_negated = self.accept("NOT");
        if self.accept("IN") {
            let relation = Relation::In {
                column,
                is_negated,
                values: self.in_values(Self::term)?,
            };
            return Ok((relation, None));
        }
        if is_negated {
            let operator = match self.accept_contains() {
                Some(Operator::ContainsKey) => Operator::NotContainsKey,
                Some(_) => Operator::NotContains,
                None => return self.no_viable(),
            };
            let relation = Relation::Column {
                column,
                operator,
                value: self.term()?,
            };
            return Ok((relation, None));
        }
        if self.accept("IS") {
            self.expect_all(&["NOT", "NULL"])?;
            return Ok((Relation::IsNotNull { column }, None));
        }
        if self.accept("[") {
            let key = self.term()?;
            self.expect("]")?;
            return self.compared(Self::term, |operator, value| Relation::Element {
                column: column.clone(),
                key: key.clone(),
                operator,
                value,
            });
        }
        let operator = if self.accept("LIKE") {
            Some(Operator::Like)
        } else {
            self.accept_contains()
        };
        let Some(operator) = operator else {
            return self.compared(Self::term, |operator, value| Relation::Column {
                column: column.clone(),
                operator,
                value,
            });
        };
        let value = self.term()?;
        let relation = Relation::Column {
            column,
            operator,
            value,
        };
        Ok((relation, None))
    }

    /// `CONTAINS` or `CONTAINS KEY`, when it comes next.
    pub(super) fn accept_contains(&mut self) -> Option<Operator> {
        if !self.accept("CONTAINS") {
            return None;
        }
        // `CONTAINS key.f()` calls a function of a keyspace called key.
        let key = !self.at_ahead(1, ".") && self.accept("KEY");
        Some(if key {
            Operator::ContainsKey
        } else {
            Operator::Contains
        })
    }
}
