//! Checks that code can't panic when it modifies JSON documents from external sources.

use std::collections::BTreeSet;

use syn::{Expr, Lit, visit::Visit};

use crate::{SOURCES, root};

/// Collects the keys of indexed writes to JSON values, such as `spec["Mode"]["Global"] = …`.
#[derive(Default)]
pub struct KeyedWrites(pub Vec<String>);

impl KeyedWrites {
    fn collect_keys(&mut self, target: &Expr) {
        match target {
            Expr::Index(index) => {
                self.0.extend(key(&index.index));
                self.collect_keys(&index.expr);
            }
            Expr::Field(field) => self.collect_keys(&field.base),
            Expr::Paren(inner) => self.collect_keys(&inner.expr),
            _ => {}
        }
    }
}

/// Returns the key of an index expression that looks like a string, or `None` for a numeric index.
fn key(index: &Expr) -> Option<String> {
    match index {
        Expr::Lit(lit) => match &lit.lit {
            Lit::Str(text) => Some(text.value()),
            _ => None,
        },
        Expr::Reference(reference) => key(&reference.expr).or_else(|| Some("&…".into())),
        Expr::Macro(_) => Some("format!(…)".into()),
        Expr::Path(path) => {
            let name = path.path.get_ident()?.to_string();
            let is_key = ["key", "field", "name"].iter().any(|suffix| name.ends_with(suffix));
            is_key.then_some(name)
        }
        _ => None,
    }
}

impl<'a> Visit<'a> for KeyedWrites {
    fn visit_item_mod(&mut self, module: &'a syn::ItemMod) {
        if !module.attrs.iter().any(is_test_only) {
            syn::visit::visit_item_mod(self, module);
        }
    }

    fn visit_expr_assign(&mut self, assign: &'a syn::ExprAssign) {
        self.collect_keys(&assign.left);
        syn::visit::visit_expr_assign(self, assign);
    }

    fn visit_expr_reference(&mut self, reference: &'a syn::ExprReference) {
        if reference.mutability.is_some() {
            self.collect_keys(&reference.expr);
        }
        syn::visit::visit_expr_reference(self, reference);
    }

    fn visit_expr_method_call(&mut self, call: &'a syn::ExprMethodCall) {
        if call.method == "take" || call.method.to_string().ends_with("_mut") {
            self.collect_keys(&call.receiver);
        }
        syn::visit::visit_expr_method_call(self, call);
    }
}

/// An indexed write panics if the value being indexed is not an object.
#[test]
fn external_json_is_not_modified_by_indexing() {
    /// Paths that are exempt because they build their own documents.
    const EXEMPT_PATHS: [&str; 4] = ["demo", "commands", "action/audit.rs", "engine/shell/exec.rs"];
    let mut violations = Vec::new();
    let mut used = BTreeSet::new();
    for (file, source) in SOURCES.iter().filter(|(_, source)| !source.keyed_writes.is_empty()) {
        let name = file.strip_prefix(root().join("src")).unwrap();
        match EXEMPT_PATHS.iter().find(|exempt| name.starts_with(exempt)) {
            Some(exempt) => drop(used.insert(exempt)),
            None => violations.push(format!("{}: {:?}", name.display(), source.keyed_writes)),
        }
    }
    assert_eq!(used.len(), EXEMPT_PATHS.len(), "only these exemptions are still needed: {used:?}");
    assert_eq!(
        violations,
        Vec::<String>::new(),
        "use action::plan::object::document::set, which returns an error instead"
    );
}

fn is_test_only(attribute: &syn::Attribute) -> bool {
    attribute.path().is_ident("cfg")
        && attribute.parse_args::<syn::Path>().is_ok_and(|condition| condition.is_ident("test"))
}
