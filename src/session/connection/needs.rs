//! The parts of a Swarm's state that one read covers.

use skep_cluster::{ListScope, ServiceFilter, TaskScope};

/// The maximum number of IDs or names in one filter. A socket proxy may reject a longer URL.
const MAX_FILTER_VALUES: usize = 100;
/// The maximum number of filtered task lists. Beyond that, one list of all tasks costs less.
const MAX_TASK_LISTS: usize = 8;

/// What a read requests. All of its requests are sent together.
#[derive(Clone, Debug, Default)]
pub struct Needs {
    pub services: ServiceNeed,
    /// Have the manager count the tasks of these services, which is expensive in a large Swarm.
    pub task_counts: bool,
    pub nodes: bool,
    /// The networks, the secrets and the configs.
    pub objects: bool,
    pub tasks: TaskScope,
    /// The names of the services whose tasks will be needed. Asking by name saves waiting for their
    /// IDs. A name that turns out to be no service's is ignored.
    pub tasks_by_name: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ServiceNeed {
    #[default]
    None,
    /// The services that match any of the filters.
    Matching(Vec<ServiceFilter>),
    All,
}

impl ServiceNeed {
    /// Returns the need for the services with these names.
    pub fn named(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let mut names: Vec<String> = names.into_iter().map(Into::into).collect();
        names.sort_unstable();
        names.dedup();
        match names.len() {
            0 => Self::None,
            1..=MAX_FILTER_VALUES => Self::Matching(vec![ServiceFilter::NamePrefixes(names)]),
            _ => Self::All,
        }
    }
}

impl Needs {
    /// Returns the needs of a command that is about the whole cluster.
    pub fn everything() -> Self {
        Self { tasks: TaskScope::all(), ..Self::specs() }
    }

    /// Returns the needs of a plan, which is everything except for the tasks.
    pub fn specs() -> Self {
        Self { services: ServiceNeed::All, nodes: true, objects: true, ..Self::default() }
    }

    /// Returns the needs of a plan for the services with these names.
    pub fn specs_with_tasks_of(names: &[String]) -> Self {
        Self { tasks_by_name: names.to_vec(), ..Self::specs() }
    }

    /// Returns the nodes, and the services or tasks with these names, each with all of its tasks.
    pub fn services(names: &[String]) -> Self {
        // A task's name starts with that of its service.
        let service_of = |name: &String| name.split('.').next().unwrap_or(name).to_owned();
        let names = Vec::from_iter(names.iter().map(service_of));
        let services = ServiceNeed::named(&names);
        Self { services, nodes: true, tasks_by_name: names, ..Self::default() }
    }

    /// Like [`Self::services`], for names that may also be those of stacks.
    pub fn services_or_stacks(names: &[String]) -> Self {
        let mut needs = Self::services(names);
        match &mut needs.services {
            ServiceNeed::Matching(filters) => {
                filters.extend(names.iter().cloned().map(ServiceFilter::Stack));
            }
            services => *services = ServiceNeed::All,
        }
        needs
    }

    /// Returns the nodes, and the services of a stack.
    pub fn stack(name: &str) -> Self {
        let services = ServiceNeed::Matching(vec![ServiceFilter::Stack(name.to_owned())]);
        Self { services, nodes: true, ..Self::default() }
    }

    pub fn nodes() -> Self {
        Self { nodes: true, ..Self::default() }
    }

    pub fn tasks(tasks: TaskScope) -> Self {
        Self { tasks, ..Self::default() }
    }

    /// Returns the task lists to request by ID.
    pub(super) fn task_lists(&self) -> Vec<ListScope> {
        let services = Vec::from_iter(self.tasks.services.iter().cloned());
        let nodes = Vec::from_iter(self.tasks.nodes.iter().cloned());
        let by_service = services.chunks(MAX_FILTER_VALUES).map(|c| ListScope::Services(c.into()));
        let by_node = nodes.chunks(MAX_FILTER_VALUES).map(|c| ListScope::Nodes(c.into()));

        let lists = Vec::from_iter(by_service.chain(by_node));
        if self.tasks.is_all || lists.len() > MAX_TASK_LISTS { vec![ListScope::All] } else { lists }
    }

    /// Returns the names whose tasks are worth a request of their own.
    pub(super) fn task_list_by_name(&self) -> &[String] {
        let is_useful = !self.tasks.is_all && self.tasks_by_name.len() <= MAX_FILTER_VALUES;
        if is_useful { &self.tasks_by_name } else { &[] }
    }

    /// Returns how many requests the read sends at once.
    pub(super) fn request_count(&self) -> usize {
        let services = match &self.services {
            ServiceNeed::None => 0,
            ServiceNeed::Matching(filters) => filters.len(),
            ServiceNeed::All => 1,
        };
        let objects = if self.objects { 3 } else { 0 };
        let tasks = self.task_lists().len() + usize::from(!self.task_list_by_name().is_empty());
        services + objects + tasks + usize::from(self.nodes)
    }

    /// Returns how many list IDs the read may use.
    pub(crate) fn list_count(&self) -> u64 {
        self.task_lists().len() as u64 + 1
    }
}
