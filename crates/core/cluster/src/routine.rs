//! Routines: the functions and aggregates that users make. Pure data; what may be made is decided in `apply`, and
//! nothing here looks into a module.

use crate::Metadata;
use crate::UserTypes;
use crate::quoted_text;
use crate::user_types::resolve;
use bytes::Bytes;
use quorate_value::CqlType;
use quorate_value::quoted_name;
use quorate_value::text::format_literal;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The routines of all keyspaces.
pub type Routines = BTreeMap<RoutineName, Arc<Routine>>;

/// What tells one routine from all others.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutineName {
    /// Its keyspace.
    pub keyspace: String,
    /// Its name.
    pub name: String,
    /// The types of its arguments, in CQL: that stays the same when a user type gets other fields.
    pub argument_types: Vec<String>,
}

/// A function or an aggregate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Routine {
    /// Its keyspace.
    pub keyspace: String,
    /// Its name.
    pub name: String,
    /// What it takes; none of them is frozen.
    pub arguments: Vec<CqlType>,
    /// What it gives. That of an aggregate is settled when it is made, by its functions.
    pub returns: CqlType,
    /// How it comes to that.
    pub body: RoutineBody,
}

/// How a routine comes to its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoutineBody {
    /// By running a module.
    Function {
        /// One for each argument.
        argument_names: Vec<String>,
        /// Otherwise a null argument gives null.
        called_on_null_input: bool,
        /// WebAssembly in base64, as it was written.
        module: Arc<str>,
    },
    /// By folding rows with functions of its keyspace.
    Aggregate {
        /// From the state and the arguments to the next state.
        state_function: String,
        /// The type of the state.
        state_type: CqlType,
        /// From the last state to the result; without one, that state is it.
        final_function: Option<String>,
        /// The first state.
        initial_state: Option<Bytes>,
    },
}

/// Which of the two a routine is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoutineKind {
    /// One value for each row.
    Function,
    /// One value for many rows.
    Aggregate,
}

impl RoutineKind {
    /// The word, in lower case.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Function => "function",
            Self::Aggregate => "aggregate",
        }
    }

    /// The word at the beginning of a message.
    pub const fn title(self) -> &'static str {
        match self {
            Self::Function => "Function",
            Self::Aggregate => "Aggregate",
        }
    }
}

impl RoutineName {
    /// Of the routine that takes these types, frozen or not.
    pub fn new<'a>(
        keyspace: &str,
        name: &str,
        arguments: impl IntoIterator<Item = &'a CqlType>,
    ) -> Self {
        let types = arguments.into_iter().map(|of| of.unfrozen().to_string());
        Self {
            keyspace: keyspace.to_owned(),
            name: name.to_owned(),
            argument_types: types.collect(),
        }
    }

    /// Without the keyspace: `f(int, text)`.
    pub fn signature(&self) -> String {
        let types = self.argument_types.join(", ");
        format!("{}({types})", quoted_name(&self.name))
    }
}

impl fmt::Display for RoutineName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}.{}", self.keyspace, self.signature())
    }
}

impl Routine {
    /// The largest state of an aggregate, its first one too.
    pub const STATE_BYTES_MAX: usize = 64 << 10;

    /// Of a function's module, or an aggregate's first state.
    pub fn body_bytes(&self) -> usize {
        match &self.body {
            RoutineBody::Function { module, .. } => module.len(),
            RoutineBody::Aggregate { initial_state, .. } => {
                initial_state.as_ref().map_or(0, Bytes::len)
            }
        }
    }

    /// The one language that functions are written in.
    pub const LANGUAGE: &'static str = "wasm";

    /// What tells it from all others.
    pub fn full_name(&self) -> RoutineName {
        RoutineName::new(&self.keyspace, &self.name, &self.arguments)
    }

    /// Function or aggregate.
    pub const fn kind(&self) -> RoutineKind {
        match self.body {
            RoutineBody::Function { .. } => RoutineKind::Function,
            RoutineBody::Aggregate { .. } => RoutineKind::Aggregate,
        }
    }

    /// The module of a function.
    pub const fn module(&self) -> Option<&Arc<str>> {
        match &self.body {
            RoutineBody::Function { module, .. } => Some(module),
            RoutineBody::Aggregate { .. } => None,
        }
    }

    /// Whether it is a function that is run for null arguments too.
    pub const fn takes_null(&self) -> bool {
        matches!(
            self.body,
            RoutineBody::Function {
                called_on_null_input: true,
                ..
            }
        )
    }

    /// What an aggregate calls: its state function, then its final one if it has one.
    pub fn called(&self) -> Vec<RoutineName> {
        let RoutineBody::Aggregate {
            state_function,
            state_type,
            final_function,
            ..
        } = &self.body
        else {
            return Vec::new();
        };
        let arguments = std::iter::once(state_type).chain(&self.arguments);
        let mut called = vec![RoutineName::new(&self.keyspace, state_function, arguments)];
        let last = final_function.as_ref();
        called.extend(last.map(|name| RoutineName::new(&self.keyspace, name, [state_type])));
        called
    }

    /// What it takes and what it gives.
    pub(crate) fn types(&self) -> impl Iterator<Item = &CqlType> {
        self.arguments.iter().chain([&self.returns])
    }

    /// The same, made of the user types that there are now. An error is the name of one that there is not.
    pub(crate) fn renewed(&self, types: &UserTypes) -> Result<Self, String> {
        let mut renewed = self.clone();
        let state = match &mut renewed.body {
            RoutineBody::Function { .. } => None,
            RoutineBody::Aggregate { state_type, .. } => Some(state_type),
        };
        let all = renewed.arguments.iter_mut();
        for cql_type in all.chain([&mut renewed.returns]).chain(state) {
            *cql_type = resolve(types, cql_type)?;
        }
        Ok(renewed)
    }

    /// The statement that makes it again.
    pub fn create_cql(&self) -> String {
        let keyspace = quoted_name(&self.keyspace);
        match &self.body {
            RoutineBody::Function {
                argument_names,
                called_on_null_input,
                module,
            } => {
                let arguments = argument_names.iter().zip(&self.arguments);
                let arguments = arguments.map(|(name, of)| format!("{} {of}", quoted_name(name)));
                let on_null = if *called_on_null_input {
                    "CALLED"
                } else {
                    "RETURNS NULL"
                };
                format!(
                    "CREATE FUNCTION {keyspace}.{}({})\n    {on_null} ON NULL INPUT\n    RETURNS {}\n    LANGUAGE {}\n    AS {};",
                    quoted_name(&self.name),
                    arguments.collect::<Vec<_>>().join(", "),
                    self.returns,
                    Self::LANGUAGE,
                    quoted_text(module)
                )
            }
            RoutineBody::Aggregate {
                state_function,
                state_type,
                final_function,
                initial_state,
            } => {
                let (last, first) = (final_function.as_ref(), initial_state.as_ref());
                let lines = [
                    Some(format!("SFUNC {}", quoted_name(state_function))),
                    Some(format!("STYPE {state_type}")),
                    last.map(|name| format!("FINALFUNC {}", quoted_name(name))),
                    first.map(|state| format!("INITCOND {}", format_literal(state_type, state))),
                ];
                let lines: Vec<String> = lines.into_iter().flatten().collect();
                format!(
                    "CREATE AGGREGATE {keyspace}.{}\n    {};",
                    self.full_name().signature(),
                    lines.join("\n    ")
                )
            }
        }
    }
}

impl Metadata {
    /// The routines of a keyspace, by name.
    pub fn routines_in<'a>(&'a self, keyspace: &'a str) -> impl Iterator<Item = &'a Arc<Routine>> {
        let from = self.routines.range(RoutineName::new(keyspace, "", [])..);
        from.map(|(_, routine)| routine)
            .take_while(move |routine| routine.keyspace == keyspace)
    }

    /// The routines that share a name.
    pub fn overloads<'a>(
        &'a self,
        keyspace: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Routine>> {
        let from = self.routines.range(RoutineName::new(keyspace, name, [])..);
        from.map(|(_, routine)| routine)
            .take_while(move |routine| routine.keyspace == keyspace && routine.name == name)
    }
}
