//! Reads the modules of a crate, and finds out which of them use each other. Test code is left out.
//!
//! A use is a `use` declaration or a qualified path, and re-exports are followed to the module that defines the name.
//! Method calls are not seen, so moving an `impl` block away from its type can hide a dependency.

use crate::tokens::{ITEMS, is_closing, skip_item, split_group, tokenize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of re-exports that are followed for one name.
const REEXPORTS_MAX: usize = 8;

/// The parts of a path. The name of a module is its path from the root of its crate.
type Path<'t> = Vec<&'t str>;

/// For modules with one parent, the siblings that each of them or one of its submodules uses.
pub(crate) type Graph<'t> = BTreeMap<&'t str, BTreeSet<&'t str>>;

#[derive(Default)]
struct Module<'t> {
    /// The imported paths, by their local names.
    imports: BTreeMap<&'t str, Path<'t>>,
    globs: Vec<Path<'t>>,
    defined: BTreeSet<&'t str>,
    /// All paths that the module mentions, as written.
    paths: BTreeSet<Path<'t>>,
}

impl<'t> Module<'t> {
    /// Reads the comma-separated trees of a `use` declaration, which follow `prefix`.
    fn read_use(&mut self, mut tokens: &[&'t str], prefix: &[&'t str]) {
        let mut path = prefix.to_vec();
        let mut alias = None;
        while let Some((&token, rest)) = tokens.split_first() {
            tokens = rest;
            match (token, rest) {
                ("{", _) => {
                    let (group, after) = split_group(rest);
                    self.read_use(group, &path);
                    path.truncate(prefix.len());
                    tokens = after;
                }
                ("as", [name, after @ ..]) => {
                    alias = Some(*name);
                    tokens = after;
                }
                ("::" | ",", _) => {}
                _ => path.push(token),
            }
            if matches!(tokens, [] | [",", ..]) && path.len() > prefix.len() {
                self.add_import(&path, alias.take());
                path.truncate(prefix.len());
            }
        }
    }

    fn add_import(&mut self, path: &[&'t str], alias: Option<&'t str>) {
        match path {
            [] => {}
            [module @ .., "self"] => self.add_import(module, alias),
            [module @ .., "*"] => {
                self.globs.push(module.to_vec());
                self.paths.insert(module.to_vec());
            }
            [.., name] => {
                self.imports.insert(alias.unwrap_or(*name), path.to_vec());
                self.paths.insert(path.to_vec());
            }
        }
    }
}

/// The modules of one crate.
pub(crate) struct Modules<'t> {
    files: &'t BTreeMap<String, String>,
    /// The folder of the crate's root file.
    folder: &'t str,
    by_name: BTreeMap<Path<'t>, Module<'t>>,
}

impl<'t> Modules<'t> {
    /// Reads the crate whose root file is in `folder` and has the text `root`. `files` has the texts by their places.
    pub(crate) fn read(
        files: &'t BTreeMap<String, String>,
        folder: &'t str,
        root: &'t str,
    ) -> Self {
        let mut modules = Self {
            files,
            folder,
            by_name: BTreeMap::new(),
        };
        modules.read_module(Vec::new(), &tokenize(root));
        modules
    }

    /// Returns the graph of each module's children, by the folder of those children.
    pub(crate) fn sibling_graphs(&self) -> BTreeMap<String, Graph<'t>> {
        let mut graphs: BTreeMap<String, Graph<'t>> = BTreeMap::new();
        for (name, module) in &self.by_name {
            for path in &module.paths {
                let owner = self.owner(name, path, 0).unwrap_or_default();
                let shared = name.iter().zip(&owner).take_while(|(a, b)| a == b).count();
                if let (parent, [user, ..]) = name.split_at(shared)
                    && let Some(used) = owner.get(shared)
                {
                    let graph = graphs.entry(self.folder_of(parent)).or_default();
                    graph.entry(*user).or_default().insert(*used);
                }
            }
        }
        graphs
    }

    fn folder_of(&self, name: &[&'t str]) -> String {
        let mut parts = vec![self.folder];
        parts.extend_from_slice(name);
        parts.join("/")
    }

    fn read_file(&mut self, name: Path<'t>) {
        let files = self.files;
        let folder = self.folder_of(&name);
        let text = files
            .get(&format!("{folder}.rs"))
            .or_else(|| files.get(&format!("{folder}/mod.rs")));
        if let Some(text) = text {
            self.read_module(name, &tokenize(text));
        }
    }

    fn read_module(&mut self, name: Path<'t>, mut tokens: &[&'t str]) {
        let mut module = Module::default();
        loop {
            tokens = match tokens {
                [] => break,
                ["#", "[", rest @ ..] => {
                    let (attribute, after) = split_group(rest);
                    if is_test_only(attribute) {
                        skip_item(after)
                    } else {
                        after
                    }
                }
                ["pub", "(", rest @ ..] => split_group(rest).1,
                ["mod", child, "{", rest @ ..] => {
                    let (contents, after) = split_group(rest);
                    self.read_module(joined(&name, &[*child]), contents);
                    after
                }
                ["mod", child, rest @ ..] => {
                    self.read_file(joined(&name, &[*child]));
                    rest
                }
                ["use", rest @ ..] => {
                    let length = rest.iter().take_while(|token| **token != ";").count();
                    let (tree, after) = rest.split_at(length);
                    module.read_use(tree, &[]);
                    after
                }
                [first, "::", _, ..] if !is_closing(first) => {
                    let (path, after) = split_path(tokens);
                    module.paths.insert(path);
                    after
                }
                [first, rest @ ..] => {
                    if *first != "impl" && ITEMS.contains(first) {
                        module.defined.extend(rest.first().copied());
                    }
                    rest
                }
            };
        }
        self.by_name.insert(name, module);
    }

    /// Returns the module that defines `path` as written in the module `start`, or `None` if it is in another crate.
    fn owner(&self, start: &[&'t str], path: &[&'t str], reexports: usize) -> Option<Path<'t>> {
        let mut here = start.to_vec();
        for (index, &part) in path.iter().enumerate() {
            let module = self.by_name.get(&here)?;
            match part {
                "crate" => here.clear(),
                "super" => here.truncate(here.len().saturating_sub(1)),
                "self" => {}
                _ if self.by_name.contains_key(&joined(&here, &[part])) => here.push(part),
                _ if module.defined.contains(&part) || reexports > REEXPORTS_MAX => break,
                _ => {
                    if let Some(import) = module.imports.get(&part)
                        && import.first() != Some(&part)
                    {
                        let rest = path.get(index + 1..)?;
                        return self.owner(&here, &joined(import, rest), reexports + 1);
                    }
                    if index == 0 {
                        return None;
                    }
                    let source = module
                        .globs
                        .iter()
                        .filter_map(|glob| self.owner(&here, glob, reexports + 1))
                        .find(|source| self.defines(source, part));
                    return Some(source.unwrap_or(here));
                }
            }
        }
        Some(here)
    }

    fn defines(&self, module: &[&'t str], name: &'t str) -> bool {
        self.by_name
            .get(module)
            .is_some_and(|module| module.defined.contains(&name))
    }
}

fn joined<'t>(start: &[&'t str], end: &[&'t str]) -> Path<'t> {
    [start, end].concat()
}

/// Returns the path that `tokens` begin with, and the tokens from its last part on. After `::<`, that part can be a
/// bracket or a keyword.
fn split_path<'s, 't>(mut tokens: &'s [&'t str]) -> (Path<'t>, &'s [&'t str]) {
    let mut path = Vec::new();
    while let [part, "::", rest @ ..] = tokens {
        path.push(*part);
        tokens = rest;
    }
    path.extend(tokens.first().copied());
    (path, tokens)
}

fn is_test_only(attribute: &[&str]) -> bool {
    matches!(
        attribute,
        ["test"]
            | ["tokio", "::", "test"]
            | ["cfg", "(", "test", ..]
            | ["cfg", "(", "all" | "any", "(", "test", ..]
    )
}
