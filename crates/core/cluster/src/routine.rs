//! Routines: user-defined functions and aggregates. These are plain data; `apply` validates them, and nothing here
//! inspects a WebAssembly module.

use crate::map_part::impl_map_part;
use crate::user_types::resolve;
use crate::{UserTypes, quoted_text};
use bytes::Bytes;
use quorate_value::text::format_literal;
use quorate_value::{CqlType, quoted_name};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

/// The routines of all keyspaces.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Routines(BTreeMap<RoutineName, Arc<Routine>>);

impl_map_part!(Routines, RoutineName, Arc<Routine>);

/// The unique name of a routine: its keyspace, name and argument types.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoutineName {
    /// Its keyspace.
    pub keyspace: String,
    /// Its name.
    pub name: String,
    /// The argument types as CQL text, which does not change when a user type's fields do.
    pub argument_types: Vec<String>,
}

/// A function or an aggregate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Routine {
    /// Its keyspace.
    pub keyspace: String,
    /// Its name.
    pub name: String,
    /// The argument types; none of them is frozen.
    pub arguments: Vec<CqlType>,
    /// The return type. For an aggregate, it is derived from its functions at creation.
    pub returns: CqlType,
    /// The implementation.
    pub body: RoutineBody,
}

/// The implementation of a routine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoutineBody {
    /// A function, which runs a WebAssembly module.
    Function {
        /// One for each argument.
        argument_names: Vec<String>,
        /// Whether the function runs for null arguments. If not, a null argument yields null.
        called_on_null_input: bool,
        /// WebAssembly in base64, as it was written.
        module: Arc<str>,
    },
    /// An aggregate, which folds rows with functions of its keyspace.
    Aggregate {
        /// The function that maps the state and the arguments to the next state.
        state_function: String,
        /// The type of the state.
        state_type: CqlType,
        /// The function that maps the last state to the result. Without one, that state is the result.
        final_function: Option<String>,
        /// The first state.
        initial_state: Option<Bytes>,
    },
}

/// The kind of a routine.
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
    /// Returns the name of the routine that takes these types, frozen or not.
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
    /// The maximum size of an aggregate's state, including its initial state.
    pub const STATE_BYTES_MAX: usize = 64 << 10;

    /// Returns the size of a function's module, or of an aggregate's initial state.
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

    /// Returns the routine's unique name.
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

    /// Returns the functions that an aggregate calls: its state function, then its final function if it has one.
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

    /// Returns the argument types, followed by the return type.
    pub(crate) fn types(&self) -> impl Iterator<Item = &CqlType> {
        self.arguments.iter().chain([&self.returns])
    }

    /// Returns a copy resolved against the current user types. The error is the name of a missing type.
    pub(crate) fn with_resolved_types(&self, types: &UserTypes) -> Result<Self, String> {
        let mut resolved = self.clone();
        let state = match &mut resolved.body {
            RoutineBody::Function { .. } => None,
            RoutineBody::Aggregate { state_type, .. } => Some(state_type),
        };
        let all = resolved.arguments.iter_mut();
        for cql_type in all.chain([&mut resolved.returns]).chain(state) {
            *cql_type = resolve(types, cql_type)?;
        }
        Ok(resolved)
    }

    /// Returns the CREATE statement that recreates the routine.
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

impl Routines {
    /// The routines of a keyspace, by name.
    pub fn routines_in<'a>(&'a self, keyspace: &'a str) -> impl Iterator<Item = &'a Arc<Routine>> {
        let from = self.range(RoutineName::new(keyspace, "", [])..);
        from.map(|(_, routine)| routine)
            .take_while(move |routine| routine.keyspace == keyspace)
    }

    /// The routines that share a name.
    pub fn overloads<'a>(
        &'a self,
        keyspace: &'a str,
        name: &'a str,
    ) -> impl Iterator<Item = &'a Arc<Routine>> {
        let from = self.range(RoutineName::new(keyspace, name, [])..);
        from.map(|(_, routine)| routine)
            .take_while(move |routine| routine.keyspace == keyspace && routine.name == name)
    }
}
