//! Sends the requests of one read together, and turns the responses into deltas.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use skep_cluster::{Delta, ListId, ListScope, Service, ServiceId, StatePart, Task};
use skep_engine::{Engine, EngineError, FILTERED_TASKS_TIMEOUT, ServiceReader, TaskList};

use super::needs::{Needs, ServiceNeed};
use crate::poller::{
    lists::task_list_end_deltas,
    objects::ObjectLists,
    references::References,
    refusals::{catch_rejection, list_status_delta, node_deltas, service_deltas, unavailable},
};

/// How long to wait for networks, secrets and configs after the other lists have arrived.
pub(super) const OBJECT_LIST_TIMEOUT: Duration = Duration::from_secs(3);

/// The responses of one read. A list of all tasks may still be arriving.
pub(crate) struct Fetched {
    /// The nodes, the services and the other objects.
    deltas: Vec<Delta>,
    tasks: Vec<Result<OpenList, EngineError>>,
    /// The IDs of the networks, secrets and configs that were listed.
    references: References,
}

/// A task list, and the part of it that has been received.
struct OpenList {
    scope: ListScope,
    received: Vec<Vec<Task>>,
    rest: TaskList,
    has_ended: bool,
}

impl OpenList {
    /// Requests the tasks in `scope`, and receives them for as long as `keeps_reading` is true.
    async fn open(
        engine: &Engine,
        scope: ListScope,
        keeps_reading: impl Fn() -> bool,
    ) -> Result<Self, EngineError> {
        let rest = engine.tasks_within(&scope, FILTERED_TASKS_TIMEOUT).await?;
        let mut list = Self { scope, received: Vec::new(), rest, has_ended: false };
        while !list.has_ended && keeps_reading() {
            match list.rest.next().await? {
                Some(chunk) => list.received.push(chunk),
                None => list.has_ended = true,
            }
        }
        Ok(list)
    }

    /// Turns a list that was requested by `names` into one by IDs. Returns `None` unless each name
    /// is that of one of `services`, because the engine also accepts a prefix of an ID.
    fn with_ids(mut self, names: &[String], services: &[&Arc<Service>]) -> Option<Self> {
        let id_of = |name: &String| {
            services.iter().find(|service| *service.name == **name).map(|s| s.id.clone())
        };
        let ids: Vec<ServiceId> = names.iter().map(id_of).collect::<Option<_>>()?;
        if !self.received.iter().flatten().all(|task| ids.contains(&task.service)) {
            return None;
        }
        self.scope = ListScope::Services(ids);
        Some(self)
    }

    async fn deliver(
        mut self,
        id: ListId,
        sink: &mut impl FnMut(Delta),
    ) -> Result<(), EngineError> {
        sink(Delta::TasksBegin(id, self.scope));
        self.received.into_iter().for_each(|chunk| sink(Delta::Tasks(id, chunk)));
        while !self.has_ended
            && let Some(chunk) = self.rest.next().await?
        {
            sink(Delta::Tasks(id, chunk));
        }
        task_list_end_deltas(&self.rest, id).into_iter().for_each(sink);
        Ok(())
    }
}

impl Fetched {
    /// Sends all requests for `needs` at once.
    ///
    /// # Errors
    /// Fails if the connection does, or if the services can't be listed.
    pub async fn request(engine: &Engine, needs: &Needs) -> Result<Self, EngineError> {
        // The store takes the tasks last. A long list is buffered only until the others are here.
        let has_other_lists = AtomicBool::new(false);
        let other_lists = async {
            let lists = Box::pin(read_other_lists(engine, needs)).await;
            has_other_lists.store(true, Ordering::Relaxed);
            lists
        };
        let open = |scope: ListScope| {
            let is_all = scope == ListScope::All;
            let has_other_lists = &has_other_lists;
            OpenList::open(engine, scope, move || {
                !is_all || !has_other_lists.load(Ordering::Relaxed)
            })
        };
        let by_id = async { Ok(join_all(needs.task_lists().into_iter().map(open)).await) };
        let names = needs.task_list_by_name();
        let by_name = async {
            if names.is_empty() {
                return Ok(None);
            }
            let scope =
                ListScope::Services(names.iter().map(|name| name.as_str().into()).collect());
            Ok(open(scope).await.ok())
        };

        // Boxing keeps the future of every caller small.
        let ((deltas, references), mut tasks, by_name) =
            tokio::try_join!(other_lists, by_id, Box::pin(by_name))?;
        let services = Vec::from_iter(deltas.iter().flat_map(listed_services));
        tasks.extend(by_name.and_then(|list| list.with_ids(names, &services)).map(Ok));
        Ok(Self { deltas, tasks, references })
    }

    /// Passes all deltas to `sink`. The task lists get consecutive IDs from `first_list` on. Returns
    /// what is needed to look up the objects that the services refer to.
    ///
    /// # Errors
    /// Fails if the connection is lost.
    pub async fn deliver(
        self,
        first_list: ListId,
        mut sink: impl FnMut(Delta),
    ) -> Result<References, EngineError> {
        self.deltas.into_iter().for_each(&mut sink);
        for (id, list) in (first_list.0..).map(ListId).zip(self.tasks) {
            let delivered = match list {
                Ok(list) => list.deliver(id, &mut sink).await,
                Err(error) => Err(error),
            };
            match delivered {
                // A service or a node was removed after it had been listed.
                Ok(()) | Err(EngineError::NotFound { .. }) => {}
                Err(error) if error.affects_one_list() || error.is_timeout() => {
                    sink(Delta::TasksAbort(id));
                    sink(unavailable(StatePart::Tasks, &error.brief()));
                    break;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self.references)
    }
}

/// Reads `needs`, and returns the deltas.
///
/// # Errors
/// Fails if the connection does, or if the services can't be listed.
pub(crate) async fn read_deltas(
    engine: &Engine,
    needs: &Needs,
    first_list: ListId,
) -> Result<Vec<Delta>, EngineError> {
    let mut deltas = Vec::new();
    Fetched::request(engine, needs).await?.deliver(first_list, |delta| deltas.push(delta)).await?;
    Ok(deltas)
}

fn listed_services(delta: &Delta) -> &[Arc<Service>] {
    match delta {
        Delta::Services(services) | Delta::SomeServices(_, services) => services,
        _ => &[],
    }
}

/// Reads everything but the tasks. Networks, secrets and configs get only a short grace period if
/// they are slower than the nodes and the services.
async fn read_other_lists(
    engine: &Engine,
    needs: &Needs,
) -> Result<(Vec<Delta>, References), EngineError> {
    let mut object_lists = ObjectLists::default();
    let (mut deltas, services) = {
        let objects = object_lists.read(engine);
        let essentials =
            async { tokio::try_join!(read_nodes(engine, needs), read_services(engine, needs)) };
        tokio::pin!(objects, essentials);
        let mut awaits_objects = needs.objects;
        let essentials = loop {
            tokio::select! {
                biased;
                lists = &mut essentials => break lists?,
                () = &mut objects, if awaits_objects => awaits_objects = false,
            }
        };
        if awaits_objects {
            let _ = tokio::time::timeout(OBJECT_LIST_TIMEOUT, objects).await;
        }
        essentials
    };

    deltas.extend(services);
    let mut references = References::default();
    if needs.objects {
        deltas.extend(object_lists.deltas(&mut references));
    }
    Ok((deltas, references))
}

async fn read_nodes(engine: &Engine, needs: &Needs) -> Result<Vec<Delta>, EngineError> {
    if !needs.nodes {
        return Ok(Vec::new());
    }
    Ok(match catch_rejection(engine.nodes()).await? {
        Ok((nodes, _)) => node_deltas(nodes),
        Err(error) => vec![unavailable(StatePart::Nodes, &error.brief())],
    })
}

async fn read_services(engine: &Engine, needs: &Needs) -> Result<Vec<Delta>, EngineError> {
    let filters = match &needs.services {
        ServiceNeed::None => return Ok(Vec::new()),
        ServiceNeed::Matching(filters) => filters,
        ServiceNeed::All => {
            let mut reader = ServiceReader::default();
            return Ok(service_deltas(engine.services(&mut reader, needs.task_counts).await?.0));
        }
    };

    let lists = filters.iter().map(|filter| engine.filtered_services(filter, needs.task_counts));
    let mut deltas = Vec::new();
    for (filter, list) in filters.iter().zip(try_join_all(lists).await?) {
        if list.gaps.count > 0 {
            deltas.push(list_status_delta(StatePart::Services, list.len(), &list.gaps));
        }
        deltas.push(Delta::SomeServices(filter.clone(), list.items));
    }
    Ok(deltas)
}
