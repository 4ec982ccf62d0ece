//! What an operation needs to know, and asks its front end to read.

use skep_action::plan::{
    Approved, Document, DownloadPlan, Recording, ResolvedImage, ServiceHistory, Target,
};
use skep_cluster::{ServiceId, Store, hosts::NodeQuery};

use crate::{DownloadError, ManagerStatus, StackRequest};

/// What the front end knows at the moment.
#[derive(Clone, Copy)]
pub struct Situation<'a> {
    pub store: &'a Store,
    /// The managers that the front end can fail over to. A command has none.
    pub managers: &'a [ManagerStatus],
}

impl<'a> From<&'a Store> for Situation<'a> {
    fn from(store: &'a Store) -> Self {
        Self { store, managers: &[] }
    }
}

/// A read that an operation waits for. Each has the [`Reading`] of the same name as its result.
#[derive(Clone, Debug)]
pub enum Read {
    /// The current nodes, specs and [`super::Operation::subjects`], read again into the store.
    Cluster,
    Documents(Vec<Target>),
    /// A service together with its earlier specs.
    History(ServiceId),
    /// The user's login for the registry of `image`, and its digest if `queries_registry` is set.
    Image {
        image: String,
        queries_registry: bool,
    },
    Recording(StackRequest),
    /// Lookups on the nodes, whose results go into the store.
    NodeFacts(Box<NodeQuery>),
    /// The images of a confirmed plan, which its nodes download before the first write.
    Downloads(Approved<DownloadPlan>),
}

#[derive(Clone, Debug)]
pub enum Reading {
    Cluster,
    Documents(Vec<Document>),
    History(Box<ServiceHistory>),
    Image(Box<ResolvedImage>),
    Recording(Box<Recording>),
    NodeFacts,
    Downloads(Result<(), DownloadError>),
    /// The read has failed with this message.
    Failed(String),
}

impl<E: ToString> From<Result<Self, E>> for Reading {
    fn from(result: Result<Self, E>) -> Self {
        result.unwrap_or_else(|error| Self::Failed(error.to_string()))
    }
}
