//! The stack that a plan is about, whose name the plan shows only once.

use std::collections::BTreeSet;

use skep_cluster::Store;

use super::ServiceRow;

/// A stack, and the names from which a plan omits its prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackScope {
    prefix: String,
    names: BTreeSet<String>,
    /// False if the table has to name the stack, because the plan's title doesn't.
    is_in_title: bool,
}

impl StackScope {
    /// Creates the scope of a plan whose title names `stack`, for its services and for `objects`. An
    /// object keeps its prefix if it would otherwise look like another one.
    pub(in crate::plan) fn new<'n>(
        stack: &str,
        objects: impl IntoIterator<Item = &'n str>,
        store: &'n Store,
    ) -> Self {
        let prefix = format!("{stack}_");
        let services = store.services().filter(|service| service.stack.as_deref() == Some(stack));
        let objects = BTreeSet::from_iter(services.map(|service| &*service.name).chain(objects));
        let is_free = |rest: &str| {
            !rest.is_empty() && !objects.contains(rest) && store.service_by_name(rest).is_none()
        };
        let names = objects.iter().filter(|name| name.strip_prefix(&prefix).is_some_and(is_free));
        let names = names.map(|name| (*name).to_owned()).collect();
        Self { prefix, names, is_in_title: true }
    }

    /// Returns the scope of several rows that all belong to one stack.
    pub(in crate::plan) fn of_rows(rows: &[ServiceRow], store: &Store) -> Option<Self> {
        let stack_of = |row: &ServiceRow| store.service_by_name(&row.name)?.stack.as_deref();
        let [first, _, ..] = rows else { return None };
        let stack = stack_of(first)?;
        if rows.iter().any(|row| stack_of(row) != Some(stack)) {
            return None;
        }

        Some(Self { is_in_title: false, ..Self::new(stack, [], store) })
    }

    /// Returns `name` without the stack's prefix, or `None` if it is not one of the stack's objects.
    pub fn short<'n>(&self, name: &'n str) -> Option<&'n str> {
        name.strip_prefix(&self.prefix).filter(|_| self.names.contains(name))
    }

    /// Returns the stack's name if the table has to show it.
    pub fn heading(&self) -> Option<&str> {
        if self.is_in_title { None } else { self.prefix.strip_suffix('_') }
    }
}
