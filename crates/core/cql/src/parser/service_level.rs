//! Grammar rules for service levels. ScyllaDB accepts both `SERVICE LEVEL` and `SERVICE_LEVEL`.

use super::{Parsed, Parser};
use crate::ast::{
    Literal, MetadataQuery, RoleStatement, ServiceLevelOptions, ServiceLevelQuery,
    ServiceLevelStatement, Statement,
};
use crate::lexer::TokenKind;

/// The rules, on a parser that is past the first word of the statement.
pub(super) struct ServiceLevelRules<'p, 'a>(pub(super) &'p mut Parser<'a>);

fn statement(change: ServiceLevelStatement) -> Statement {
    Statement::Roles(RoleStatement::ServiceLevel(change))
}

impl ServiceLevelRules<'_, '_> {
    pub(super) fn create(mut self) -> Parsed<Statement> {
        self.keywords("LEVEL")?;
        let if_not_exists = self.0.if_not_exists()?;
        let name = self.name()?;
        let options = if self.0.accept("WITH") {
            self.options()?
        } else {
            Vec::new()
        };
        Ok(statement(ServiceLevelStatement::Create {
            name,
            if_not_exists,
            options,
        }))
    }

    pub(super) fn alter(mut self) -> Parsed<Statement> {
        self.keywords("LEVEL")?;
        let name = self.name()?;
        self.0.expect("WITH")?;
        let options = self.options()?;
        Ok(statement(ServiceLevelStatement::Alter { name, options }))
    }

    pub(super) fn drop(mut self) -> Parsed<Statement> {
        self.keywords("LEVEL")?;
        let if_exists = self.0.if_exists()?;
        let name = self.name()?;
        Ok(statement(ServiceLevelStatement::Drop { name, if_exists }))
    }

    pub(super) fn attach(mut self) -> Parsed<Statement> {
        self.keywords("LEVEL")?;
        let name = self.name()?;
        let role = self.role_after("TO")?;
        Ok(statement(ServiceLevelStatement::Attach { name, role }))
    }

    pub(super) fn detach(mut self) -> Parsed<Statement> {
        self.keywords("LEVEL")?;
        let role = self.role_after("FROM")?;
        Ok(statement(ServiceLevelStatement::Detach { role }))
    }

    /// Parses the rest of a LIST statement. Returns `None`, and consumes nothing, if it lists something else.
    pub(super) fn list(mut self) -> Parsed<Option<MetadataQuery>> {
        let start = self.0.position;
        let is_all = self.0.accept("ALL");
        let is_attached = self.0.accept("ATTACHED");
        let is_effective = !is_all && !is_attached && self.0.accept("EFFECTIVE");
        let noun = if is_all { "LEVELS" } else { "LEVEL" };
        if !is_attached && !is_effective && !self.0.at("SERVICE") && !self.at_joined(noun) {
            self.0.position = start;
            return Ok(None);
        }
        self.keywords(noun)?;
        let query = match (is_all, is_attached) {
            (true, true) => ServiceLevelQuery::AllAttached,
            (true, false) => ServiceLevelQuery::AllLevels,
            (false, true) => ServiceLevelQuery::Attached(self.role_after("OF")?),
            (false, false) if is_effective => ServiceLevelQuery::Effective(self.role_after("OF")?),
            (false, false) => ServiceLevelQuery::Level(self.name()?),
        };
        Ok(Some(MetadataQuery::ListServiceLevels(query)))
    }

    /// Returns whether the spelling with an underscore comes next. Errors and completion do not suggest it.
    fn at_joined(&self, noun: &str) -> bool {
        self.0
            .word(0)
            .eq_ignore_ascii_case(&format!("SERVICE_{noun}"))
    }

    fn keywords(&mut self, noun: &str) -> Parsed<()> {
        if self.at_joined(noun) {
            self.0.position += 1;
            return Ok(());
        }
        self.0.expect_all(&["SERVICE", noun])
    }

    fn name(&mut self) -> Parsed<String> {
        if self.0.kind(0) == Some(TokenKind::String) {
            return self.0.string();
        }
        self.0.unbound_name("service level")
    }

    fn role_after(&mut self, word: &str) -> Parsed<String> {
        self.0.expect(word)?;
        self.0.role_name()
    }

    /// `option = value AND …`. The planner checks the names and the values.
    fn options(&mut self) -> Parsed<ServiceLevelOptions> {
        self.0.conjunction(|parser| {
            let name = parser.identifier()?;
            parser.expect("=")?;
            let value: Option<Literal> = if parser.accept("NULL") {
                None
            } else {
                Some(parser.literal()?)
            };
            Ok((name, value))
        })
    }
}
