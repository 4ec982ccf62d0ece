//! CPU, memory and generic resources, which nodes provide and tasks reserve.

use std::sync::Arc;

use skep_base::{
    sort::SharedSort,
    text::{format_bytes, format_cpus},
};

/// A kind of resource.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    /// Memory, in bytes.
    Memory,
    /// CPU, in billionths of a CPU.
    Cpu,
    /// A generic resource such as `NVIDIA-GPU`, in whole units.
    Generic(Arc<str>),
}

/// An amount of each kind of resource. Unset amounts are zero.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    /// Billionths of a CPU.
    pub nano_cpus: u64,
    /// Memory in bytes.
    pub memory: u64,
    /// The amount of each generic resource, sorted by kind.
    pub generic: Vec<(Arc<str>, u64)>,
}

impl Resources {
    /// Returns the amount of one kind of resource.
    pub fn get(&self, kind: &Resource) -> u64 {
        match kind {
            Resource::Memory => self.memory,
            Resource::Cpu => self.nano_cpus,
            Resource::Generic(kind) => {
                self.generic.iter().find(|(k, _)| k == kind).map_or(0, |(_, n)| *n)
            }
        }
    }

    /// Returns each kind of resource that has a nonzero amount.
    pub fn amounts(&self) -> impl Iterator<Item = (Resource, u64)> {
        let generic = self.generic.iter().map(|(kind, n)| (Resource::Generic(kind.clone()), *n));
        let builtin = [(Resource::Memory, self.memory), (Resource::Cpu, self.nano_cpus)];
        builtin.into_iter().chain(generic).filter(|(_, n)| *n > 0)
    }

    /// Returns true if all amounts are zero.
    pub fn is_empty(&self) -> bool {
        self.amounts().next().is_none()
    }

    /// Returns true if `free` has enough of every resource.
    pub fn fits_in(&self, free: &Self) -> bool {
        self.amounts().all(|(kind, n)| free.get(&kind) >= n)
    }

    /// Subtracts `used` from each amount, stopping at zero.
    #[must_use]
    pub fn saturating_sub(&self, used: &Self) -> Self {
        let remaining = |kind: &Resource| self.get(kind).saturating_sub(used.get(kind));
        let generic = self.generic.iter();
        Self {
            nano_cpus: remaining(&Resource::Cpu),
            memory: remaining(&Resource::Memory),
            generic: generic
                .map(|(kind, _)| (kind.clone(), remaining(&Resource::Generic(kind.clone()))))
                .collect(),
        }
    }

    /// Adds `n` units of a generic resource.
    pub fn add_generic(&mut self, kind: &Arc<str>, n: u64) {
        match self.generic.iter_mut().find(|(k, _)| k == kind) {
            Some((_, sum)) => *sum = sum.saturating_add(n),
            None => {
                self.generic.push((kind.clone(), n));
                self.generic.shared_sort();
            }
        }
    }

    /// Adds every amount in `other`.
    pub fn add(&mut self, other: &Self) {
        self.nano_cpus = self.nano_cpus.saturating_add(other.nano_cpus);
        self.memory = self.memory.saturating_add(other.memory);
        for (kind, n) in &other.generic {
            self.add_generic(kind, *n);
        }
    }
}

/// Formats an amount of a resource, such as `20 GiB of memory`, `0.25 CPU` or `2 NVIDIA-GPU`.
pub fn format_resource(kind: &Resource, n: u64) -> String {
    match kind {
        Resource::Memory => format!("{} of memory", format_bytes(n)),
        Resource::Cpu => format!("{} CPU", format_cpus(n)),
        Resource::Generic(kind) => format!("{n} {kind}"),
    }
}
