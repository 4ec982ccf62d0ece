//! Lists the tags of a repository. The Engine API can't, so skep queries the registry itself, as
//! the OCI distribution specification describes.

mod authorization;
mod origin;
mod tunnel;

use std::time::{Duration, Instant};

use serde::Deserialize;
use skep_action::spec::image::{is_tag, registry_name, validate};
use skep_cluster::{TagError, TagList};
use skep_engine::connect::{Connector, CredentialStore};
use tokio::{runtime::Handle, sync::oneshot};
use ureq::http::{StatusCode, header::LINK};

use self::{
    authorization::{Login, authorize},
    origin::{Network, Origin, Response},
};

/// The time for all requests of one listing.
const TIME_LIMIT: Duration = Duration::from_secs(10);
/// ECR rejects a larger page. Other registries may return a smaller one.
const PAGE_SIZE: usize = 1_000;
const MAX_PAGES: usize = 50;
/// The maximum size of all pages together.
const MAX_BYTES: usize = 4 << 20;

/// Where tags come from.
#[derive(Clone, Copy, Debug, Default)]
pub enum TagSource {
    #[default]
    Registry,
    /// The demo's tags for a repository, which need no network.
    Simulated(fn(&str) -> Option<Vec<String>>),
}

/// Lists the tags of `repository`, such as `registry.example/shop/api`. A registry on loopback is
/// the one on the host of `manager`.
///
/// # Errors
/// Fails if not even the first page can be read.
pub async fn list_tags(
    source: TagSource,
    manager: &Connector,
    credentials: &CredentialStore,
    repository: &str,
) -> Result<TagList, TagError> {
    if let TagSource::Simulated(tags_of) = source {
        return Ok(TagList {
            tags: tags_of(repository).ok_or(TagError::NotFound)?,
            cut_short: None,
        });
    }
    // The name comes from the cluster, and becomes a part of a URL.
    validate(repository).map_err(|_| TagError::NotFound)?;
    let login = credentials.lookup(repository).await.map_err(|error| error.to_string());
    let login = login.map(|login| login.and_then(|login| login.secret()));
    let deadline = Instant::now() + TIME_LIMIT;
    let network = Network { manager: manager.clone(), runtime: Handle::current(), deadline };
    let repository = repository.to_owned();
    let (sender, receiver) = oneshot::channel();
    // The runtime waits for its blocking tasks, so a silent registry would delay skep's exit.
    std::thread::Builder::new()
        .spawn(move || sender.send(read_pages(&network, &login, &repository)))
        .map_err(|error| TagError::Unreachable(error.to_string()))?;
    receiver.await.unwrap_or(Err(TagError::InvalidResponse))
}

/// Splits a repository into the address of its registry and its path there.
fn locate(repository: &str) -> (&str, String) {
    match registry_name(repository) {
        "docker.io" => {
            let prefixes = ["docker.io/", "index.docker.io/"];
            let path = prefixes.iter().find_map(|prefix| repository.strip_prefix(prefix));
            let path = path.unwrap_or(repository);
            let owner = if path.contains('/') { "" } else { "library/" };
            ("registry-1.docker.io", format!("{owner}{path}"))
        }
        registry => (registry, repository[registry.len() + 1..].to_owned()),
    }
}

fn read_pages(network: &Network, login: &Login, repository: &str) -> Result<TagList, TagError> {
    let (address, name) = locate(repository);
    let mut path = format!("/v2/{name}/tags/list?n={PAGE_SIZE}");
    let (registry, mut response) = Origin::connect_to_registry(network, address, &path, MAX_BYTES)?;
    let mut authorization = None;
    if response.status() == StatusCode::UNAUTHORIZED {
        authorization = Some(authorize(network, &registry, &response, login, &name)?);
        response = registry.get(&path, authorization.as_deref(), MAX_BYTES)?;
    }
    let mut list = TagList { tags: tags_in(&response, login)?, cut_short: None };
    let mut remaining_bytes = MAX_BYTES;
    let mut pages = 1;
    while let Some(link) = next_link(&response) {
        remaining_bytes = remaining_bytes.saturating_sub(response.body().len());
        let mut read_next = || {
            if pages == MAX_PAGES {
                return Err(TagError::TooLong);
            }
            path = registry.resolve(&path, link)?;
            let response = registry.get(&path, authorization.as_deref(), remaining_bytes)?;
            Ok((tags_in(&response, login)?, response))
        };
        match read_next() {
            Ok((tags, next)) => {
                list.tags.extend(tags);
                response = next;
                pages += 1;
            }
            Err(error) => {
                list.cut_short = Some(error);
                break;
            }
        }
    }
    Ok(list)
}

fn tags_in(response: &Response, login: &Login) -> Result<Vec<String>, TagError> {
    #[derive(Deserialize)]
    struct Page {
        /// This is null in a repository whose tags have all been deleted.
        tags: Option<Vec<String>>,
    }
    check_status(response, login)?;
    let page: Page =
        serde_json::from_slice(response.body()).map_err(|_| TagError::InvalidResponse)?;
    Ok(page.tags.into_iter().flatten().filter(|tag| is_tag(tag)).collect())
}

fn check_status(response: &Response, login: &Login) -> Result<(), TagError> {
    Err(match response.status() {
        StatusCode::OK => return Ok(()),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => authorization::rejection(login),
        StatusCode::NOT_FOUND => TagError::NotFound,
        StatusCode::TOO_MANY_REQUESTS => TagError::RateLimited,
        status => TagError::Status(status.as_u16()),
    })
}

/// Returns the address of the next page. Its query is opaque, and must be sent as it is.
fn next_link(response: &Response) -> Option<&str> {
    let headers = response.headers().get_all(LINK).iter().filter_map(|value| value.to_str().ok());
    let mut links =
        headers.flat_map(|header| header.split('<').filter_map(|link| link.split_once('>')));
    links
        .find(|(_, parameters)| parameters.replace('"', "").contains("rel=next"))
        .map(|(url, _)| url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn docker_hub_has_its_own_address_and_a_default_owner() {
        for (repository, address, path) in [
            ("postgres", "registry-1.docker.io", "library/postgres"),
            ("docker.io/postgres", "registry-1.docker.io", "library/postgres"),
            ("index.docker.io/shop/api", "registry-1.docker.io", "shop/api"),
            ("registry.example:5000/api", "registry.example:5000", "api"),
        ] {
            assert_eq!(locate(repository), (address, path.to_owned()));
        }
    }
}
