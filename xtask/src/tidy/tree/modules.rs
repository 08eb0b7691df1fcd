//! The modules of a crate, and the paths in them that lead to other modules.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::slice;

use crate::tidy::tree::Tree;
use crate::tidy::tree::source::{Source, Text, Token};

/// Names from the root of a crate down to a module or an item. Empty for the root itself.
pub(crate) type ItemPath = Vec<String>;

/// All modules of a crate that have their own file, except test modules.
#[derive(Debug, Default)]
pub(crate) struct Modules {
    files: BTreeMap<ItemPath, Module>,
    /// The target of every `use`, by the path of the imported name.
    imports: BTreeMap<ItemPath, ItemPath>,
    mentions: Vec<Mention>,
}

/// A module with its own file.
#[derive(Debug)]
pub(crate) struct Module {
    pub(crate) file: PathBuf,
}

/// A path in the code that leads to another module.
#[derive(Debug)]
pub(crate) struct Mention {
    /// The file that contains the path.
    pub(crate) file: PathBuf,
    pub(crate) line_number: usize,
    /// The module that contains the path.
    pub(crate) scope: ItemPath,
    path: ItemPath,
}

impl Mention {
    /// Whether the path, as it is written, enters this module at the crate's root. It may leave it through a re-export.
    pub(crate) fn passes_through(&self, module: &str) -> bool {
        let ups = self.path.iter().take_while(|name| *name == "super").count();
        let is_at_root = self.path[0] == "crate" || (ups > 0 && ups == self.scope.len());
        is_at_root && self.path.get(ups.max(1)).is_some_and(|name| name == module)
    }
}

impl Modules {
    /// Reads the crate whose root is the file at `root`.
    pub(crate) fn read(tree: &Tree, root: &Path) -> Self {
        let mut modules = Self::default();
        let Some(source) = tree.source(root) else { return modules };
        let dir = root.parent().unwrap_or(root);
        let mut found = vec![(ItemPath::new(), source)];
        while let Some((path, source)) = found.pop() {
            let mut reader =
                Reader { source, at: 0, scope: path.clone(), declared: Vec::new(), modules: &mut modules };
            reader.read_items();
            found.extend(reader.declared.into_iter().filter_map(|child| {
                let beside = dir.join(child.join("/"));
                let source = tree.source(&beside.with_extension("rs"));
                Some((child, source.or_else(|| tree.source(&beside.join("mod.rs")))?))
            }));
            modules.files.insert(path, Module { file: source.path().to_owned() });
        }
        modules
    }

    /// The modules by their paths, in order.
    pub(crate) fn files(&self) -> &BTreeMap<ItemPath, Module> {
        &self.files
    }

    /// Every path to an item of this crate, with the module or item at its end.
    pub(crate) fn mentions(&self) -> impl Iterator<Item = (&Mention, ItemPath)> {
        self.mentions
            .iter()
            .filter_map(|mention| Some((mention, self.resolve(&mention.scope, &mention.path, IMPORTS_MAX)?)))
    }

    /// The item that `path` refers to in the module `scope`, or `None` if it is in another crate.
    fn resolve(&self, scope: &[String], path: &[String], imports_left: usize) -> Option<ItemPath> {
        let ups = path.iter().take_while(|name| *name == "super").count();
        let (mut at, names) = match path.first()?.as_str() {
            "crate" => (ItemPath::new(), &path[1..]),
            "self" => (scope.to_vec(), &path[1..]),
            "super" => (scope[..scope.len().checked_sub(ups)?].to_vec(), &path[ups..]),
            first if self.has(scope, first) => (scope.to_vec(), path),
            _ => return None,
        };
        for (index, name) in names.iter().enumerate() {
            let item = [&at[..], slice::from_ref(name)].concat();
            if !self.files.contains_key(&item)
                && let Some(target) = self.imports.get(&item)
            {
                let imports_left = imports_left.checked_sub(1)?;
                let target = self.resolve(&at, target, imports_left)?;
                let rest = [&["crate".to_owned()], &target[..], &names[index + 1..]].concat();
                return self.resolve(&[], &rest, imports_left);
            }
            at = item;
        }
        Some(at)
    }

    fn has(&self, scope: &[String], name: &str) -> bool {
        let item = [scope, &[name.to_owned()]].concat();
        self.files.contains_key(&item) || self.imports.contains_key(&item)
    }
}

/// Reads the tokens of one file from first to last.
struct Reader<'a, 'm> {
    source: &'a Source,
    at: usize,
    scope: ItemPath,
    /// The modules that this file declares without a body.
    declared: Vec<ItemPath>,
    modules: &'m mut Modules,
}

impl<'a> Reader<'a, '_> {
    /// Reads to the end of the file or of an inline module.
    fn read_items(&mut self) {
        let mut depth = 0_usize;
        while let Some(token) = self.source.tokens().get(self.at) {
            match &token.text {
                Text::Sign('#') if self.skips_test() => {}
                Text::Sign('#') => self.skip_attribute(),
                Text::Word(word) if word == "use" && !self.is_sign(1, '<') => {
                    self.at += 1;
                    self.read_use(&mut Vec::new());
                }
                Text::Word(word) if word == "mod" && self.is_sign(2, ';') => {
                    let child = [&self.scope[..], &[self.word(1)]].concat();
                    self.declared.push(child);
                    self.at += 3;
                }
                Text::Word(word) if word == "mod" && self.is_sign(2, '{') => {
                    let name = self.word(1);
                    self.scope.push(name);
                    self.at += 3;
                    self.read_items();
                    self.scope.pop();
                }
                Text::Word(word) if word == "pub" => {
                    self.at += 1;
                    if self.is_sign(0, '(') {
                        self.skip_group();
                    }
                }
                Text::Word(_) => self.read_path(),
                Text::Sign('}') if depth == 0 => {
                    self.at += 1;
                    break;
                }
                text => {
                    match text {
                        Text::Sign('{') => depth += 1,
                        Text::Sign('}') => depth -= 1,
                        _ => {}
                    }
                    self.at += 1;
                }
            }
        }
    }

    /// Reads a path in code, such as `crate::log::Log`. Single words are ignored: their `use` has the full path.
    fn read_path(&mut self) {
        let line_number = self.source.tokens()[self.at].line_number;
        // This is the rest of a path that began with brackets, or a method call.
        let is_tail = self.at > 0 && matches!(self.source.tokens()[self.at - 1].text, Text::Sign(':' | '.'));
        let mut path = vec![self.word(0)];
        self.at += 1;
        while self.is_sign(0, ':') && self.is_sign(1, ':') && matches!(self.text(2), Some(Text::Word(_))) {
            path.push(self.word(2));
            self.at += 3;
        }
        if path.len() > 1 && !is_tail {
            self.mention(path, line_number);
        }
    }

    /// Reads the tree of a `use`, from after the keyword to after its semicolon.
    fn read_use(&mut self, prefix: &mut ItemPath) {
        let length = prefix.len();
        while let Some(token) = self.source.tokens().get(self.at) {
            let line_number = token.line_number;
            self.at += 1;
            match &token.text {
                Text::Word(word) if word == "as" => {
                    let alias = self.word(0);
                    self.at += 1;
                    self.import(prefix.clone(), alias);
                    prefix.truncate(length);
                }
                Text::Word(word) => {
                    if word != "self" || prefix.is_empty() {
                        prefix.push(word.clone());
                    }
                    if !self.is_sign(0, ':') {
                        self.mention(prefix.clone(), line_number);
                        if !self.source.tokens()[self.at].is_word("as") {
                            let name = prefix.last().cloned().unwrap_or_default();
                            self.import(prefix.clone(), name);
                            prefix.truncate(length);
                        }
                    }
                }
                Text::Sign('{') => {
                    self.read_use(prefix);
                    prefix.truncate(length);
                }
                Text::Sign('*') => {
                    self.mention(prefix.clone(), line_number);
                    prefix.truncate(length);
                }
                Text::Sign('}' | ';') => return,
                _ => {}
            }
        }
    }

    fn mention(&mut self, path: ItemPath, line_number: usize) {
        let (file, scope) = (self.source.path().to_owned(), self.scope.clone());
        self.modules.mentions.push(Mention { file, line_number, scope, path });
    }

    fn import(&mut self, target: ItemPath, name: String) {
        // `use log::Log` next to a module `log` is a relative path. An import must not refer to itself.
        if target != [name.clone()] {
            self.modules.imports.insert([&self.scope[..], &[name]].concat(), target);
        }
    }

    /// Skips a test item, if one begins here.
    fn skips_test(&mut self) -> bool {
        let attribute: Vec<&Text> =
            self.source.tokens()[self.at..].iter().take(7).map(|token| &token.text).collect();
        let [_, Text::Sign('['), Text::Word(cfg), _, Text::Word(test), Text::Sign(')'), _] = attribute[..]
        else {
            return false;
        };
        if cfg != "cfg" || test != "test" {
            return false;
        }
        while self.is_sign(0, '#') {
            self.skip_attribute();
        }
        while let Some(text) = self.text(0) {
            match text {
                Text::Sign(';') => {
                    self.at += 1;
                    break;
                }
                Text::Sign('{') => {
                    self.skip_group();
                    break;
                }
                Text::Sign('(' | '[') => self.skip_group(),
                _ => self.at += 1,
            }
        }
        true
    }

    fn skip_attribute(&mut self) {
        self.at += if self.is_sign(1, '!') { 2 } else { 1 };
        self.skip_group();
    }

    /// Skips a pair of brackets and everything in it.
    fn skip_group(&mut self) {
        let mut depth = 0_usize;
        while let Some(text) = self.text(0) {
            self.at += 1;
            match text {
                Text::Sign('(' | '[' | '{') => depth += 1,
                Text::Sign(')' | ']' | '}') => depth = depth.saturating_sub(1),
                _ => {}
            }
            if depth == 0 {
                break;
            }
        }
    }

    fn text(&self, ahead: usize) -> Option<&'a Text> {
        self.source.tokens().get(self.at + ahead).map(|token: &Token| &token.text)
    }

    fn is_sign(&self, ahead: usize, sign: char) -> bool {
        self.text(ahead) == Some(&Text::Sign(sign))
    }

    fn word(&self, ahead: usize) -> String {
        match self.text(ahead) {
            Some(Text::Word(word)) => word.clone(),
            _ => String::new(),
        }
    }
}

/// Maximum number of imports that a path may go through. A longer chain is a cycle.
const IMPORTS_MAX: usize = 16;
