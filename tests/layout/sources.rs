//! Which file of a crate uses which, by the paths that stand in it. Modules for tests are left out.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::{self, Visit};
use syn::{Attribute, ImplItem, Item, ItemMod, ItemUse, Macro, UseTree, VisRestricted, Visibility};

type Names = Vec<String>;

/// One file uses another.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Arrow {
    pub from: String,
    pub to: String,
    /// The first path that says so.
    path: String,
}

impl fmt::Display for Arrow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} uses {} ({})", self.from, self.to, self.path)
    }
}

#[derive(Default)]
struct Module {
    file: String,
    /// What its `use` items bring in, by the names that they have here.
    imports: BTreeMap<String, Names>,
    /// The paths that stand in it. To export something again is not to use it.
    paths: BTreeSet<Names>,
}

/// The modules of a crate, by their paths.
type Modules = BTreeMap<Names, Module>;

/// All arrows between the files of a crate.
pub fn arrows(root: &str, read: &dyn Fn(&str) -> Option<String>) -> Vec<Arrow> {
    let mut modules = Modules::new();
    let text = read(root).unwrap_or_else(|| panic!("there is no {root}"));
    load(&mut modules, Vec::new(), root, &text, read);
    let mut arrows: BTreeMap<(&str, &str), Arrow> = BTreeMap::new();
    for (from, module) in &modules {
        for path in &module.paths {
            let Some(to) = resolve(&modules, from, path) else { continue };
            let (from, to) = (module.file.as_str(), modules[&to].file.as_str());
            if from != to {
                let path = path.join("::");
                let new = || Arrow { from: from.to_owned(), to: to.to_owned(), path };
                arrows.entry((from, to)).or_insert_with(new);
            }
        }
    }
    arrows.into_values().collect()
}

fn load(
    modules: &mut Modules,
    name: Names,
    file: &str,
    text: &str,
    read: &dyn Fn(&str) -> Option<String>,
) {
    let source = syn::parse_file(text).unwrap_or_else(|error| panic!("{file}: {error}"));
    let (folder, stem) = file.rsplit_once('/').unwrap_or(("", file));
    let folder = match stem {
        "lib.rs" | "main.rs" | "mod.rs" => folder.to_owned(),
        _ => file.trim_end_matches(".rs").to_owned(),
    };
    let mut reader = Reader { modules, name, file: file.to_owned(), children: Vec::new() };
    reader.read(&source.items);
    for (name, path) in std::mem::take(&mut reader.children) {
        let last = name.last().cloned().unwrap_or_default();
        let places = match path {
            Some(path) => vec![format!("{folder}/{path}")],
            None => vec![format!("{folder}/{last}.rs"), format!("{folder}/{last}/mod.rs")],
        };
        let found = places.iter().find_map(|place| Some((place, read(place)?)));
        let (place, text) = found.unwrap_or_else(|| panic!("{file} has no module {last}"));
        load(reader.modules, name, place, &text, read);
    }
}

/// The module that has what a path leads to; `None` if that is in another crate, or no module's.
fn resolve(modules: &Modules, from: &Names, path: &[String]) -> Option<Names> {
    let mut at = from.clone();
    let mut rest = path;
    while let Some((first, others)) = rest.split_first() {
        match first.as_str() {
            "crate" => at.clear(),
            "self" => {}
            "super" => drop(at.pop()?),
            _ => break,
        }
        rest = others;
    }
    let is_relative = rest.len() == path.len();
    while let Some((first, others)) = rest.split_first() {
        let child = [at.as_slice(), std::slice::from_ref(first)].concat();
        if modules.contains_key(&child) {
            at = child;
        } else if let Some(import) = modules[&at].imports.get(first) {
            // `use name::{self}` of another crate leads to itself.
            let is_of_crate = import.first() != Some(first);
            if !is_of_crate {
                return None;
            }
            return resolve(modules, &at, &[import, others].concat());
        } else {
            return (!is_relative || at != *from).then_some(at);
        }
        rest = others;
    }
    // A variable may be called like a module.
    (path.len() > 1).then_some(at)
}

/// Reads one file.
struct Reader<'a> {
    modules: &'a mut Modules,
    name: Names,
    file: String,
    /// Modules in files of their own, with the path of the file if that is given.
    children: Vec<(Names, Option<String>)>,
}

impl Reader<'_> {
    fn read(&mut self, items: &[Item]) {
        self.module().file = self.file.clone();
        for item in items {
            self.visit_item(item);
        }
    }

    fn module(&mut self) -> &mut Module {
        self.modules.entry(self.name.clone()).or_default()
    }

    fn import(&mut self, before: &Names, tree: &UseTree, is_exported: bool) {
        let with = |name: &syn::Ident| [before.as_slice(), &[name.to_string()]].concat();
        let (name, path) = match tree {
            UseTree::Path(path) => {
                return self.import(&with(&path.ident), &path.tree, is_exported);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.import(before, tree, is_exported);
                }
                return;
            }
            UseTree::Name(name) if name.ident == "self" => (before.last().cloned(), before.clone()),
            UseTree::Name(name) => (Some(name.ident.to_string()), with(&name.ident)),
            UseTree::Rename(name) => (Some(name.rename.to_string()), with(&name.ident)),
            UseTree::Glob(_) => (None, before.clone()),
        };
        if !is_exported {
            self.module().paths.insert(path.clone());
        }
        if let Some(name) = name {
            self.module().imports.insert(name, path);
        }
    }

    /// The paths in what a macro is given.
    fn scan(&mut self, tokens: TokenStream) {
        let mut path = Names::new();
        let mut colons = 0;
        for token in tokens {
            match token {
                TokenTree::Ident(name) => {
                    if colons != 2 {
                        self.note(std::mem::take(&mut path));
                    }
                    path.push(name.to_string());
                    colons = 0;
                }
                TokenTree::Punct(mark) if mark.as_char() == ':' => colons += 1,
                TokenTree::Group(group) => {
                    colons = 0;
                    self.scan(group.stream());
                }
                _ => colons = 0,
            }
        }
        self.note(path);
    }

    fn note(&mut self, path: Names) {
        if !path.is_empty() {
            self.module().paths.insert(path);
        }
    }
}

impl<'a> Visit<'a> for Reader<'_> {
    fn visit_item(&mut self, item: &'a Item) {
        let attributes = match item {
            Item::Const(item) => &item.attrs,
            Item::Fn(item) => &item.attrs,
            Item::Impl(item) => &item.attrs,
            Item::Mod(item) => &item.attrs,
            Item::Static(item) => &item.attrs,
            Item::Struct(item) => &item.attrs,
            Item::Use(item) => &item.attrs,
            _ => return visit::visit_item(self, item),
        };
        if !is_for_tests(attributes) {
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item(&mut self, item: &'a ImplItem) {
        match item {
            ImplItem::Fn(function) if is_for_tests(&function.attrs) => {}
            _ => visit::visit_impl_item(self, item),
        }
    }

    fn visit_item_mod(&mut self, item: &'a ItemMod) {
        self.name.push(item.ident.to_string());
        match &item.content {
            Some((_, items)) => self.read(items),
            None => self.children.push((self.name.clone(), file_of(&item.attrs))),
        }
        self.name.pop();
    }

    fn visit_item_use(&mut self, item: &'a ItemUse) {
        let is_exported = !matches!(item.vis, Visibility::Inherited);
        self.import(&Names::new(), &item.tree, is_exported);
    }

    /// `pub(in crate::…)` uses nothing.
    fn visit_vis_restricted(&mut self, _: &'a VisRestricted) {}

    fn visit_path(&mut self, path: &'a syn::Path) {
        self.note(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, item: &'a Macro) {
        self.scan(item.tokens.clone());
    }
}

fn is_for_tests(attributes: &[Attribute]) -> bool {
    let is_so = |attribute: &Attribute| {
        attribute.path().is_ident("cfg")
            && attribute.parse_args::<syn::Path>().is_ok_and(|path| path.is_ident("test"))
    };
    attributes.iter().any(is_so)
}

/// What `#[path = "…"]` says.
fn file_of(attributes: &[Attribute]) -> Option<String> {
    let attribute = attributes.iter().find(|attribute| attribute.path().is_ident("path"))?;
    match &attribute.meta.require_name_value().ok()?.value {
        syn::Expr::Lit(syn::ExprLit { lit: syn::Lit::Str(path), .. }) => Some(path.value()),
        _ => None,
    }
}
