//! Checks that code can't panic when it modifies JSON documents from external sources.

use std::collections::BTreeSet;

use syn::{Expr, Lit, visit::Visit};

use crate::{SOURCES, root};

/// Collects the keys of indexed writes to JSON values, such as `spec["Mode"]["Global"] = …`.
#[derive(Default)]
pub struct KeyedWrites(pub Vec<String>);

impl KeyedWrites {
    fn look(&mut self, place: &Expr) {
        match place {
            Expr::Index(index) => {
                self.0.extend(key(&index.index));
                self.look(&index.expr);
            }
            Expr::Field(field) => self.look(&field.base),
            Expr::Paren(inner) => self.look(&inner.expr),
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
            let is_key = ["key", "field", "name"].iter().any(|end| name.ends_with(end));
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
        self.look(&assign.left);
        syn::visit::visit_expr_assign(self, assign);
    }

    fn visit_expr_reference(&mut self, reference: &'a syn::ExprReference) {
        if reference.mutability.is_some() {
            self.look(&reference.expr);
        }
        syn::visit::visit_expr_reference(self, reference);
    }

    fn visit_expr_method_call(&mut self, call: &'a syn::ExprMethodCall) {
        if call.method == "take" || call.method.to_string().ends_with("_mut") {
            self.look(&call.receiver);
        }
        syn::visit::visit_expr_method_call(self, call);
    }
}

/// An indexed write panics if the value being indexed is not an object.
#[test]
fn external_json_is_not_modified_by_indexing() {
    /// Paths that are exempt because they build their own documents.
    const OWN: [&str; 4] = ["demo", "commands", "action/audit.rs", "engine/shell/exec.rs"];
    let (mut found, mut used) = (Vec::new(), BTreeSet::new());
    for (file, source) in SOURCES.iter().filter(|(_, source)| !source.keyed_writes.is_empty()) {
        let name = file.strip_prefix(root().join("src")).unwrap();
        match OWN.iter().find(|own| name.starts_with(own)) {
            Some(own) => drop(used.insert(own)),
            None => found.push(format!("{}: {:?}", name.display(), source.keyed_writes)),
        }
    }
    assert_eq!(used.len(), OWN.len(), "only these exemptions are still needed: {used:?}");
    assert_eq!(
        found,
        Vec::<String>::new(),
        "use action::plan::document::set, which returns an error instead"
    );
}

fn is_test_only(attribute: &syn::Attribute) -> bool {
    attribute.path().is_ident("cfg")
        && attribute.parse_args::<syn::Path>().is_ok_and(|condition| condition.is_ident("test"))
}
