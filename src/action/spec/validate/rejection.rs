//! The reasons for which the engine rejects a spec.

use skep_cluster::spec::Quantity;

use super::{RejectedValue, TemplateError};
use crate::spec::ImageError;

/// A reason for which the engine would reject a spec, or would store it unsafely.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    #[error("the name has {length} characters, and the limit is {max}")]
    NameTooLong { length: usize, max: usize },
    #[error(
        "the name must start and end with a letter or digit, and may otherwise contain only \
         {punctuation}"
    )]
    InvalidName { punctuation: &'static str },
    #[error("the content is empty")]
    EmptyContent,
    #[error("the size is {bytes} bytes, and must be less than {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error("{0}")]
    InvalidImage(ImageError),
    #[error("invalid constraint \"{0}\". Write KEY==VALUE or KEY!=VALUE")]
    InvalidConstraint(String),
    #[error("invalid label skep.probe={0}. Write off, /PATH, :PORT/PATH or https://HOST/PATH")]
    InvalidProbe(String),
    #[error(
        "{location} is not a valid Go template ({error}). Write {{{{\"{{{{\"}}}} for a literal {{{{"
    )]
    InvalidTemplate { location: String, error: TemplateError },
    #[error("the {field} must be at least {min}")]
    OutOfRange { field: &'static str, min: Quantity },
    #[error("the update failure ratio must be between 0 and 1")]
    InvalidFailureRatio,
    #[error("the {field} is \"{value}\", and must be one of: {}", .allowed.join(", "))]
    UnknownValue { field: &'static str, value: String, allowed: &'static [&'static str] },
    #[error("port {0} is published twice")]
    DuplicatePort(u64),
    #[error("endpoint mode dnsrr can't be used with an ingress port. Publish it in host mode")]
    IngressPortWithDnsrr,
    #[error("more than one {kind} has the target {target}")]
    DuplicateTarget { kind: &'static str, target: String },
    /// Swarm would store the spec, but every node that may run a task would reject the value.
    #[error("no node can start a task, because {0}")]
    NoNodeAccepts(RejectedValue),
    #[error("a job can't have an update_config")]
    JobWithUpdateConfig,
    #[error("network {0} has local scope. Services need a Swarm network, such as an overlay")]
    LocalNetwork(String),
    #[error("network {0} is the ingress network, which services can't join explicitly")]
    IngressNetwork(String),
    #[error("no such Swarm network: {0}")]
    UnknownNetwork(String),
    #[error("invalid subnet \"{0}\". Use CIDR notation, such as 10.0.9.0/24")]
    InvalidSubnet(String),
    #[error("{field} needs API {since} or later. Without it, {consequence}")]
    UnsupportedField { field: &'static str, since: ApiVersion, consequence: &'static str },
}

/// A version of the Engine API, such as 1.45.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ApiVersion(pub u32, pub u32);

impl ApiVersion {
    /// Parses `MAJOR.MINOR`.
    pub fn parse(text: &str) -> Option<Self> {
        let (major, minor) = text.split_once('.')?;
        Some(Self(major.parse().ok()?, minor.parse().ok()?))
    }
}

impl std::fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}
