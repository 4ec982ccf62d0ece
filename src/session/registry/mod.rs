//! Resolves image tags through a manager, with the user's stored credentials.

pub(crate) mod download;
pub(crate) mod tags;

use std::collections::BTreeMap;

use futures_util::future::join_all;
use skep_action::plan::{Credentials, ImageFacts, ImageQuery, ResolvedImage};
use skep_base::sort::SharedSort;
use skep_cluster::{Manifest, RegistryError};
use skep_engine::{
    Engine,
    connect::{CredentialError, CredentialStore, RegistryAuth, registry_of},
};
use tokio::sync::Semaphore;

use crate::access::nodes::{NodeEngines, storage::read_images_in_use};

/// The number of registries that a check queries at a time.
const MAX_CONCURRENT_REGISTRIES: usize = 4;
/// The number of requests that a check sends to one registry at a time.
const BATCH_SIZE: usize = 4;

/// Looks up the manifest of `image` and the login for its registry.
pub async fn resolve_image(
    engine: &Engine,
    credentials: &CredentialStore,
    image: String,
) -> ResolvedImage {
    let resolved = read_login(credentials, image).await;
    let header = resolved.login.iter().flatten().next().map(|login| login.0.as_str());

    // The nodes don't get the user's login, so find out whether they can do without one.
    let anonymous = async {
        header?;
        engine.manifest(&resolved.image, None).await.err()
    };
    let (manifest, anonymous_error) =
        tokio::join!(engine.manifest(&resolved.image, header), anonymous);
    let needs_login = manifest.is_ok()
        && matches!(anonymous_error, Some(RegistryError::LoginRequired | RegistryError::NotFound));
    ResolvedImage { manifest: Some(manifest), needs_login, ..resolved }
}

/// Looks up the login for the registry of `image`, without querying the registry.
pub async fn read_login(credentials: &CredentialStore, image: String) -> ResolvedImage {
    let login = credentials.lookup(&image).await.map_err(|error| error.to_string());
    let login = login.map(|login| login.map(|auth| Credentials(auth.header().to_owned())));
    ResolvedImage { image, manifest: None, login, needs_login: false, stores_login: false }
}

fn header(login: &Result<Option<RegistryAuth>, CredentialError>) -> Option<&str> {
    Some(login.as_ref().ok()?.as_ref()?.header())
}

/// Reads the manifest of each tag, and the images that the nodes' containers run.
pub async fn read_image_facts(
    engine: &Engine,
    nodes: &NodeEngines,
    credentials: &CredentialStore,
    query: ImageQuery,
) -> ImageFacts {
    let mut node_reads = read_images_in_use(nodes, query.nodes);
    let mut by_registry: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for tag in query.tags {
        by_registry.entry(registry_of(&tag).to_owned()).or_default().push(tag);
    }
    let permits = Semaphore::new(MAX_CONCURRENT_REGISTRIES);
    let mut reads = Vec::new();
    for tags in by_registry.into_values() {
        reads.push(read_registry(engine, credentials, &permits, tags));
    }
    let mut facts = ImageFacts::default();
    for registry in join_all(reads).await {
        facts.manifests.extend(registry.manifests);
        facts.login_errors.extend(registry.login_errors);
    }
    facts.login_errors.shared_sort();
    facts.login_errors.dedup();
    while let Some(read) = node_reads.join_next().await {
        facts.nodes.extend(read.ok());
    }
    facts
}

/// Resolves tags that all belong to one registry. If the registry is down or limits the rate, the
/// remaining tags get the same error without a request.
async fn read_registry(
    engine: &Engine,
    credentials: &CredentialStore,
    permits: &Semaphore,
    tags: Vec<String>,
) -> ImageFacts {
    let _permit = permits.acquire().await;
    let mut facts = ImageFacts::default();
    let Some(first) = tags.first() else { return facts };
    let login = credentials.lookup(first).await;
    facts.login_errors.extend(login.as_ref().err().map(ToString::to_string));
    let mut outage: Option<RegistryError> = None;
    for batch in tags.chunks(BATCH_SIZE) {
        let results = match &outage {
            Some(error) => vec![Err(error.clone()); batch.len()],
            None => {
                let mut requests = Vec::new();
                for tag in batch {
                    requests.push(engine.manifest(tag, header(&login)));
                }
                join_all(requests).await
            }
        };
        outage = shared_outage(&results);
        facts.manifests.extend(batch.iter().cloned().zip(results));
    }
    facts
}

/// Returns an error if all results show that the whole registry is unusable.
fn shared_outage(results: &[Result<Manifest, RegistryError>]) -> Option<RegistryError> {
    let is_outage = |result: &Result<Manifest, RegistryError>| {
        result.as_ref().is_err_and(RegistryError::affects_whole_registry)
    };
    results.first()?.clone().err().filter(|_| results.iter().all(is_outage))
}
