//! Reads the objects from which a stack is exported.

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};
use serde_json::Value;
use skep_action::{compose::StackSource, plan::name_of, spec::StackObject};
use skep_cluster::{STACK_LABEL, spec::select};
use skep_engine::Engine;

use crate::stacks::RecordError;

/// The number of networks or configs that are read at once.
const MAX_CONCURRENT_READS: usize = 4;

/// Reads a stack's services, and the networks and configs that they use.
///
/// # Errors
/// Fails if the stack has no services or they can't be listed. The export itself reports other
/// objects that can't be read.
pub async fn read_stack(engine: &Engine, stack: &str) -> Result<StackSource, RecordError> {
    let services = engine.list_by_label("services", &format!("{STACK_LABEL}={stack}")).await?;
    if services.is_empty() {
        return Err(RecordError::NoSuchStack(stack.to_owned()));
    }
    let services: Vec<Value> = services.iter().map(|service| service["Spec"].clone()).collect();
    let ids = |paths: &[&str]| -> BTreeSet<String> {
        let values = paths.iter().flat_map(|path| services.iter().flat_map(|s| select(s, path)));
        values.filter_map(Value::as_str).map(str::to_owned).collect()
    };
    let networks = ids(&["TaskTemplate.Networks.*.Target", "Networks.*.Target"]);
    let configs = ids(&["TaskTemplate.ContainerSpec.Configs.*.ConfigID"]);
    let networks = read_each(engine, StackObject::Network, networks).await;
    let configs = read_each(engine, StackObject::Config, configs).await;
    let configs = configs.iter().map(|(_, c)| (name_of(c).to_owned(), c["Spec"].clone())).collect();
    Ok(StackSource {
        stack: stack.to_owned(),
        services,
        networks: networks.into_iter().collect(),
        configs,
    })
}

/// Returns the readable objects among `ids`, each with its ID.
async fn read_each(
    engine: &Engine,
    kind: StackObject,
    ids: BTreeSet<String>,
) -> Vec<(String, Value)> {
    let reads = stream::iter(ids).map(|id| async move {
        let body = engine.inspect_raw(kind.path(), &id).await.ok()?;
        Some((id, serde_json::from_slice::<Value>(&body).ok()?))
    });
    let objects: Vec<_> = reads.buffered(MAX_CONCURRENT_READS).collect().await;
    objects.into_iter().flatten().collect()
}
