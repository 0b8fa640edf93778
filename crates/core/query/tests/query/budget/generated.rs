//! Generates expressions from all functions and constructors, and compares the peak allocation of each statement with
//! what it has reserved.
//!
//! A *form* is an expression with `@` for each operand. Operands are found by trial, so a new function needs no change
//! here unless no column has a type that it accepts.

use super::{MIB, RESERVED_MAX, TOO_LARGE, list, measure};
use crate::support::TestDb;
use quorate_cql::ast::{
    ArithmeticOperator, CellMetadata, Expression, RowStatement, Selection, Statement,
};
use quorate_cql::parse_statement;
use quorate_query::{BoundValue, function_names, plan_bytes};
use quorate_random::Random;
use quorate_value::Scalar;

/// Defines the forms of the constructors. A kind of expression without a form does not compile.
macro_rules! constructors {
    ($($kind:pat => [$($form:literal),+],)+) => {
        const CONSTRUCTORS: &[&str] = &[$($($form),+),+];

        fn forms_of(expression: &Expression) -> &'static [&'static str] {
            match expression {
                $($kind => &[$($form),+],)+
                // These are leaves, or `forms` takes them from the lists of functions and types.
                Expression::Column(_)
                | Expression::Literal(_)
                | Expression::Null
                | Expression::Marker(_)
                | Expression::CountRows
                | Expression::Function { .. }
                | Expression::Reference { .. }
                | Expression::Cast { .. } => &[],
            }
        }
    };
}

constructors! {
    Expression::List(_) => ["[@, @]"],
    Expression::Set(_) => ["{@, @}"],
    Expression::MapOrUserType(_) => ["{@: @}"],
    Expression::Tuple(_) => ["(@, @)"],
    Expression::TypeHint { .. } => ["(frozen<pair>){a: @, b: @}", "(vector<text, 2>)[@, @]"],
    Expression::Field { .. } => ["(@).a"],
    Expression::Element { .. } => ["@[@]"],
    Expression::Slice { .. } => ["@[@..]"],
    Expression::Negate(_) => ["-(@)"],
    Expression::Binary { operator: ArithmeticOperator::Add, .. } => ["(@ + @)"],
    Expression::Binary { operator: ArithmeticOperator::Subtract, .. } => ["(@ - @)"],
    Expression::Binary { operator: ArithmeticOperator::Multiply, .. } => ["(@ * @)"],
    Expression::Binary { operator: ArithmeticOperator::Divide, .. } => ["(@ / @)"],
    Expression::Binary { operator: ArithmeticOperator::Remainder, .. } => ["(@ % @)"],
    Expression::CellMetadata { kind: CellMetadata::WriteTime, .. } => ["writetime(@)"],
    Expression::CellMetadata { kind: CellMetadata::MaxWriteTime, .. } => ["maxwritetime(@)"],
    Expression::CellMetadata { kind: CellMetadata::Ttl, .. } => ["ttl(@)"],
}

#[test]
fn each_form_generates_its_constructor() {
    for form in CONSTRUCTORS {
        let text = form.replacen('@', "c", 1).replace('@', "3");
        let Ok(Statement::Rows(RowStatement::Select(select))) =
            parse_statement(&format!("SELECT {text} FROM t"))
        else {
            panic!("{text} is not a selector");
        };
        let Selection::Items(items) = select.selection else {
            panic!("{text} selects all columns");
        };
        let expression = match &items[0].expression {
            Expression::Tuple(inner) if inner.len() == 1 => &inner[0],
            other => other,
        };
        assert!(forms_of(expression).contains(form), "{form}");
    }
}

/// Returns the type and the text form of each column's value.
fn columns() -> Vec<(&'static str, String)> {
    let uuid = "13814000-1dd2-11b2-8080-808080808080";
    let small = [
        ("boolean", "true"),
        ("tinyint", "3"),
        ("smallint", "3"),
        ("int", "3"),
        ("bigint", "3"),
        ("float", "3"),
        ("double", "3"),
        ("timestamp", "3"),
        ("date", "2020-01-01"),
        ("time", "10:00:00"),
        ("duration", "1d"),
        ("inet", "::1"),
        ("uuid", uuid),
        ("timeuuid", uuid),
        ("decimal", "1e2000"),
        ("text", "\u{1F600}"),
    ];
    let mut columns = vec![
        ("text", "\"\u{1}".repeat(8_000)),
        ("ascii", format!("[{}]", list("#", 2_000))),
        ("blob", format!("0x{}", "41".repeat(16_000))),
        ("varint", "7".repeat(1_000)),
        ("frozen<list<int>>", format!("[{}]", list("#", 2_000))),
        (
            "frozen<map<int, text>>",
            format!("{{{}}}", list("#: ''", 1_000)),
        ),
        ("set<int>", format!("{{{}}}", list("#", 300))),
        ("vector<float, 1000>", format!("[{}]", list("#", 1_000))),
        ("frozen<pair>", format!("{{a: '{}'}}", "x".repeat(16_000))),
    ];
    columns.extend(small.map(|(cql_type, text)| (cql_type, text.to_owned())));
    columns
}

/// Returns the alternative forms of each function and constructor.
fn forms() -> Vec<Vec<String>> {
    let calls = function_names().into_iter().map(|name| {
        let mut forms: Vec<_> = ["", "@", "@, @", "@, 1, 1", "@, 1, 1, @", "@, 1d"]
            .map(|operands| format!("{name}({operands})"))
            .into();
        forms.push(format!("(frozen<set<int>>){name}(@)"));
        forms
    });
    let casts = Scalar::EVERY.map(|scalar| vec![format!("cast(@ AS {scalar})")]);
    calls
        .chain(casts)
        .chain(CONSTRUCTORS.iter().map(|form| vec![(*form).to_owned()]))
        .collect()
}

struct Generator {
    db: TestDb,
    random: Random,
    types: Vec<&'static str>,
    leaves: Vec<String>,
    values: Vec<BoundValue>,
    /// The memory that reading the row and binding the values take.
    baseline: usize,
    refused: usize,
    succeeded: usize,
}

impl Generator {
    fn new() -> Self {
        let mut db = TestDb::with(&[
            "CREATE TYPE pair (a text, b text)",
            "CREATE TABLE t (k int PRIMARY KEY)",
            "CREATE TABLE sink (k int PRIMARY KEY, b blob)",
        ]);
        let (types, texts): (Vec<_>, Vec<_>) = columns().into_iter().unzip();
        let mut leaves: Vec<_> = (0..types.len())
            .map(|index| format!("c{index:02}"))
            .collect();
        for ((name, cql_type), text) in leaves.iter().zip(&types).zip(texts) {
            db.ok(&format!("ALTER TABLE t ADD {name} {cql_type}"));
            db.run_with(
                &format!("UPDATE t SET {name} = ? WHERE k = 1"),
                &[BoundValue::Text(text)],
            )
            .unwrap();
        }
        let select = format!("SELECT {} FROM t", leaves.join(","));
        let (row, baseline) = measure(|| db.run(&select).unwrap().unwrap().rows.remove(0));
        db.names = Some(leaves.clone());
        db.limits.bytes_max = MIB / 2;
        db.limits.checks_left = 100;
        leaves.push("(counter)3".to_owned());
        Self {
            db,
            random: Random::new(Random::seed()),
            types,
            leaves,
            values: row.into_iter().flatten().map(BoundValue::Wire).collect(),
            baseline,
            refused: 0,
            succeeded: 0,
        }
    }

    /// Returns a valid expression that has `operand` as its first operand, if it finds one.
    fn apply(&mut self, forms: &[String], operand: &str) -> Option<String> {
        let other = self.random.choice(&self.leaves).unwrap();
        let start = self.random.below(forms.len() as u64) as usize;
        forms
            .iter()
            .cycle()
            .skip(start)
            .take(forms.len())
            .find_map(|form| {
                let form = form.replacen('@', operand, 1);
                let tries = if form.contains('@') { 3 } else { 1 };
                [other, operand, "3"]
                    .into_iter()
                    .take(tries)
                    .map(|second| form.replace('@', second))
                    .find(|expression| {
                        self.db
                            .prepare(&format!("SELECT {expression} FROM t"))
                            .is_ok()
                    })
            })
    }

    /// Runs an expression, repeated, in a selection and in a random other clause.
    fn check(&mut self, expression: &str) {
        let count = *self.random.choice(&[1, 8, 100]).unwrap();
        let count = count.min(1 + 4_000 / expression.len());
        let selection = list(expression, count);
        self.run(&format!("SELECT {selection} FROM t"));
        let terms = self
            .leaves
            .iter()
            .zip(&self.types)
            .fold(selection.clone(), |terms, (name, cql_type)| {
                terms.replace(name, &format!("({cql_type}):{name}"))
            });
        let statement = match self.random.below(6) {
            0 => format!("SELECT JSON {selection} FROM t"),
            1 => format!("SELECT [{selection}] FROM t"),
            2 => format!(
                "SELECT {} FROM t GROUP BY k",
                list(&format!("max({expression})"), count)
            ),
            3 => format!("INSERT INTO sink (k, b) VALUES (1, mask_hash([{terms}]))"),
            4 => format!("DELETE FROM sink WHERE k = 1 IF b = mask_hash([{terms}])"),
            _ => format!("SELECT k FROM sink WHERE b = mask_hash([{terms}]) ALLOW FILTERING"),
        };
        self.run(&statement);
    }

    fn run(&mut self, statement: &str) {
        RESERVED_MAX.set(0);
        let (result, peak) = measure(|| self.db.run_with(statement, &self.values));
        let reserved = RESERVED_MAX.get();
        // The counting allocator holds both copies of a buffer that is resized.
        let allowed = 2 * (reserved + self.baseline + plan_bytes(statement));
        assert!(
            peak <= allowed,
            "seed {}: allocated {peak} bytes and reserved {reserved}: {statement:.600}",
            Random::seed()
        );
        match result {
            Ok(_) => self.succeeded += 1,
            Err(error) => self.refused += usize::from(error.to_string().contains(TOO_LARGE)),
        }
    }
}

#[test]
fn generated_expressions_reserve_the_memory_that_they_allocate() {
    let mut generator = Generator::new();
    let forms = forms();
    let leaves = generator.leaves.clone();
    for alternatives in &forms {
        // The large values come first.
        let valid: Vec<_> = leaves
            .iter()
            .filter_map(|leaf| generator.apply(alternatives, leaf))
            .take(6)
            .collect();
        let Some(mut expression) = generator.random.choice(&valid).cloned() else {
            panic!("no operand suits {alternatives:?}");
        };
        generator.check(&expression);
        for _ in 0..30 {
            let outer = if generator.random.one_in(3) {
                alternatives
            } else {
                generator.random.choice(&forms).unwrap()
            };
            if expression.len() < 400
                && let Some(nested) = generator.apply(outer, &expression)
                && nested.len() > expression.len()
            {
                expression = nested;
            }
        }
        generator.check(&expression);
    }
    let Generator {
        refused, succeeded, ..
    } = generator;
    assert!(
        refused > 5 && succeeded > 150,
        "{refused} refused, {succeeded} succeeded"
    );
}
