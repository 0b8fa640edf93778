//! Completes CQL statements with the elements that the parser expects at the cursor.

use super::{Finder, normalize_identifier};
use crate::vocabulary::{
    FUNCTIONS, KEYSPACE_OPTIONS, TABLE_OPTIONS, TYPES, is_among, keywords, map_keys, string_values,
};
use quorate_cql::{Expected, expected_after, quote_string};

impl Finder<'_> {
    pub(super) fn statement(&mut self) {
        let expected = expected_after(self.cursor.text_before);
        let is_operand = expected.contains(&Expected::Term) || expected.contains(&Expected::Column);
        self.words(keywords(&expected));
        for element in &expected {
            match element {
                Expected::Keyspace if self.names_new_object() => {}
                Expected::Table | Expected::UserType if self.names_new_object() => {
                    self.keyspace_prefixes();
                }
                Expected::Keyspace => self.keyspaces(),
                Expected::Table => self.tables(),
                Expected::UserType if !is_operand => self.types(),
                Expected::Type if !is_operand => self.lower_case(TYPES, ""),
                Expected::Column if self.begins("CREATE", "TABLE") => self.defined_columns(),
                Expected::Column => self.columns(),
                Expected::Property => self.option_names(),
                Expected::Literal => self.option_value(),
                Expected::String if self.cursor.last() == "USING" => self.strings(["sai"], ""),
                // Without a prefix, the many functions would bury the columns.
                Expected::Term if !self.cursor.prefix.is_empty() => {
                    self.lower_case(FUNCTIONS, "(");
                    self.words(["FALSE", "NULL", "TRUE"]);
                }
                Expected::Symbol(symbol) if !is_operand && is_among(symbol, "( =") => {
                    self.words([symbol.as_str()]);
                }
                _ => {}
            }
        }
        // The editor inserts a sole candidate at once, which is wrong where the user may have to type something else.
        let is_open = |element: &Expected| match element {
            Expected::Symbol(symbol) => symbol == ",",
            _ => matches!(
                element,
                Expected::Name | Expected::Column | Expected::Term | Expected::End
            ),
        };
        if let [only] = self.candidates.as_slice()
            && self.cursor.prefix.is_empty()
            && self.cursor.last() != "DELETE"
            && expected.contains(&Expected::Keyword(only.to_ascii_uppercase()))
            && expected.iter().any(is_open)
        {
            if expected.contains(&Expected::End) {
                self.candidates.push(";".to_owned());
            } else {
                self.candidates.clear();
            }
        }
    }

    fn begins(&self, verbs: &str, objects: &str) -> bool {
        matches!(self.cursor.before.as_slice(), [verb, object, ..] if is_among(verb, verbs) && is_among(object, objects))
    }

    /// Returns whether the cursor is at the name that a CREATE statement defines.
    fn names_new_object(&self) -> bool {
        self.cursor.first_is("CREATE")
            && !["(", "ON", "LIKE", "FROM"]
                .iter()
                .any(|word| self.cursor.has(word))
    }

    /// Offers the columns that an unfinished CREATE TABLE has defined.
    fn defined_columns(&mut self) {
        let words = &self.cursor.before;
        let mut depth = 0;
        for (word, next) in words.iter().zip(words.iter().skip(1)) {
            match *word {
                "(" | "<" => depth += 1,
                ")" if depth == 1 => break,
                ")" | ">" => depth -= 1,
                _ => {}
            }
            if depth == 1 && is_among(word, "( ,") && !is_among(next, "PRIMARY , )") {
                self.name(&normalize_identifier(next), "");
            }
        }
    }

    fn option_names(&mut self) {
        if self.begins("CREATE ALTER", "KEYSPACE SCHEMA") {
            self.lower_case(KEYSPACE_OPTIONS, " =");
        } else if self.begins("CREATE", "INDEX CUSTOM") {
            self.words(["OPTIONS ="]);
        } else {
            self.lower_case(TABLE_OPTIONS, " =");
        }
    }

    /// Offers the value of the last option, or a key or value of its map.
    fn option_value(&mut self) {
        let mut parts = self.cursor.before.rsplit(|word| *word == "=");
        let (Some(value), Some([.., option])) = (parts.next(), parts.next()) else {
            return;
        };
        let option = normalize_identifier(option);
        match (value, map_keys(&option)) {
            ([], Some(_)) => self.words(["{"]),
            ([], None)
                if is_among(
                    &option,
                    "allow_auto_snapshot durable_writes incremental_backups",
                ) =>
            {
                self.lower_case("false true", "");
            }
            ([], None) => self.strings(string_values(&option, None).split_whitespace(), ""),
            ([.., key, ":"], _) => {
                let values = string_values(&option, Some(key.trim_matches('\'')));
                self.strings(values.split_whitespace(), "");
            }
            (["{"], _) if option == "replication" && self.cursor.prefix.len() <= 1 => {
                self.strings(["class"], ":");
            }
            ([.., "{" | ","], Some(keys)) => {
                let mut keys: Vec<&str> = keys.split(' ').collect();
                if option == "replication" && !self.cursor.has("'SimpleStrategy'") {
                    keys.extend(self.view.nodes.iter().map(|node| node.datacenter.as_str()));
                }
                keys.retain(|key| !value.iter().any(|word| word.trim_matches('\'') == *key));
                self.strings(keys, ":");
            }
            _ => {}
        }
    }

    fn strings<'s>(&mut self, strings: impl IntoIterator<Item = &'s str>, suffix: &str) {
        for string in strings {
            self.verbatim(format!("{}{suffix}", quote_string(string)));
        }
    }

    fn lower_case(&mut self, list: &str, suffix: &str) {
        for word in list.split(' ') {
            self.verbatim(format!("{word}{suffix}"));
        }
    }
}
