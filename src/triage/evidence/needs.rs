//! Names the evidence that the rules need, most important first. The [`Plan`] applies the limits.

use std::{cmp::Reverse, collections::HashSet, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{
    NodeId, Service, ServiceId, Since, Store, Subject, Task, TaskState, Timestamp,
    evidence::RecentErrors,
    hosts::{Host, Login},
    wiring::Site,
};

use super::{
    BackgroundReads, Depth, EvidenceKey, EvidenceRequest, MAX_TASK_OUTPUTS, Scope, Situation,
    hosts::{read_entrances, read_hosts, read_proxy_files},
    investigation::Plan,
    request::MAX_OUTAGE_AGE,
    running_services,
    sites::{SiteQuery, may_repeat, request_sites},
    suspects::{LogNeed, Suspects},
    traffic::{read_traffic, read_traffic_since},
    watch::{confirm_suspects, read_last_lines, search_for_recovery},
};
use crate::{
    facts::{errors::ErrorQuery, upstream::servers_of},
    problem::{Problem, RuleId, Severity},
};

/// The maximum number of logs that one round searches for errors.
const MAX_SEARCHED_LOGS: usize = 2_000;
/// The factor by which the period grows in each step of the search for an onset.
const PERIOD_GROWTH: u32 = 8;
const MAX_SEARCHED_PERIOD: Duration = Duration::from_secs(24 * 3_600);
const MAX_OUTAGES: usize = 16;
/// The maximum number of failed tasks whose containers are considered for inspection at one time.
/// Those of the worst problems take priority.
const MAX_INSPECTED_TASKS: usize = 400;
/// In a crash loop, the log of a newer task is read after this time.
const CRASH_REFRESH_INTERVAL: Duration = Duration::from_secs(30);

/// Adds the needs of a round. `follows_problems` is true for an observer.
pub(super) fn of_round(plan: &mut Plan<'_>, depth: &Depth, follows_problems: bool) {
    let Situation { store, now, is_accessible, .. } = plan.cx;
    match depth {
        Depth::Entrances => read_entrances(plan),
        Depth::ProxyFiles => read_proxy_files(plan, Login::IfExpected),
        Depth::Proxies => {
            read_proxy_files(plan, Login::IfExpected);
            let others = store.web_fronts().filter(|front| front.wiring.proxy.is_none());
            others
                .for_each(|front| search_logs(plan, front, &Scope::default(), LogNeed::default()));
        }
        Depth::Nodes => {
            read_hosts(plan, Login::Always, |_, _| true);
            read_proxy_files(plan, Login::Always);
        }
        Depth::Routes => read_routes(plan),
        // Cron repeats a check, so its requests count as periodic.
        Depth::Sites(since) => {
            request_sites(plan, |_| false, |site| may_repeat(site, store));
            let has_site =
                |id: &ServiceId| store.wiring().sites().iter().any(|site| site.service == *id);
            let published = store.watched_services().filter(|s| s.may_serve_unlabeled_site());
            published
                .filter(|s| !has_site(&s.id))
                .for_each(|service| read_last_lines(plan, service));
            of_round(plan, &Depth::Traffic(*since), follows_problems);
        }
        Depth::Traffic(since) => {
            read_traffic_since(plan, since.resolve(now));
            // A standalone proxy is known only once its node has been read.
            if store.wiring().routes().iter().any(|route| store.lacks_proxy_service(route)) {
                read_hosts(plan, Login::IfExpected, |_, _| true);
            }
            read_proxy_files(plan, Login::IfExpected);
            of_round(plan, &Depth::Light, follows_problems);
        }
        // A check that runs every minute must not read the same journals each time, so it looks up
        // no outages.
        Depth::Light => {
            read_volumes(plan, is_accessible);
            let is_unread = |node: &NodeId, _| store.host(node).and_then(Host::contents).is_none();
            read_hosts(plan, Login::IfConfigured, is_unread);
            read_log_tails(plan, false);
            inspect_containers(plan);
        }
        Depth::Full(scope) => {
            request_asked_url(plan, scope);
            if scope.requests_sites {
                request_sites_of(plan, scope);
            }
            if scope.is_cluster_wide {
                read_volumes(plan, &|_| true);
                read_hosts(plan, Login::Always, |_, _| true);
                plan.add(EvidenceKey::OldestEvent, || Some(EvidenceRequest::OldestEvent(now)));
            }
            read_proxy_files(
                plan,
                if scope.is_cluster_wide { Login::Always } else { Login::IfExpected },
            );
            read_log_tails(plan, true);
            // An observer inspects containers outside its rounds, where quotas limit the load that
            // a crash loop causes.
            if !follows_problems {
                inspect_containers(plan);
            }
            explain_outages(plan, scope.since.resolve(now));
            let suspects = Suspects::find(&plan.cx, scope);
            read_crash_reasons(plan, scope, &suspects);
            read_services(plan, scope, &suspects);
            suspects.measure(plan, scope);
        }
    }
}

/// Adds what an observer needs to explain its current problems.
pub(super) fn of_problems(plan: &mut Plan<'_>) {
    read_log_tails(plan, false);
    inspect_containers(plan);
    explain_outages(plan, plan.cx.now);
}

/// Adds an observer's regular readings. A node is read only for a reason, so that an idle observer
/// causes no additional load.
pub(super) fn of_background_reads(plan: &mut Plan<'_>, reads: BackgroundReads) {
    let Situation { store, is_accessible, .. } = plan.cx;
    read_volumes(plan, is_accessible);
    if reads.routes {
        read_routes(plan);
    }
    // Nothing in the Swarm changes when a standalone proxy stops.
    let reads_connected = reads.connected_nodes
        || store.wiring().routes().iter().any(|route| store.lacks_proxy_service(route));
    read_hosts(plan, Login::IfConfigured, |node, login| {
        // The collector reads a new node only if the user has configured access to it.
        let is_new = reads.connected_nodes && store.host(node).is_none();
        login > Login::IfConfigured || is_new || reads_connected && is_accessible(node)
    });
    // Only a new search of its log can show that the requests of a service succeed again.
    let failing = open_problems(&plan.cx).filter(|p| {
        p.rule == RuleId::RequestsFailing
            && p.trace.as_ref().is_none_or(|trace| trace.symptom.subject == p.subject)
    });
    for service in failing.filter_map(|problem| store.service(problem.subject.service()?)) {
        let proxy =
            store.most_failing_route(&service.id).and_then(|(route, _)| store.proxy_of(route));
        for log in
            proxy.into_iter().chain([service]).filter(|log| store.recent_errors(&log.id).is_some())
        {
            search_logs(plan, log, &Scope::default(), LogNeed::default());
        }
    }
    if reads.logs {
        read_proxy_files(plan, Login::IfExpected);
    }
    if reads.logs || reads.routes {
        read_traffic(plan, reads.routes || reads.traffic);
    }
    if reads.sites {
        request_sites(plan, |_| false, |site| may_repeat(site, store));
    }
    if reads.logs && reads.workers {
        confirm_suspects(plan);
        search_for_recovery(plan);
    }
}

/// Requests the URL that the user has asked about, even if other requests are turned off.
fn request_asked_url(plan: &mut Plan<'_>, scope: &Scope) {
    let store = plan.cx.store;
    if let Some((address, path)) = &scope.url {
        plan.add(EvidenceKey::Site(address.clone()), || {
            let query = SiteQuery::new(store.wiring().site(address)?, store)?;
            Some(EvidenceRequest::Site(
                SiteQuery { asked_path: Some(path.clone()), ..query }.into(),
            ))
        });
    }
}

/// Requests every site if a user has asked. The rounds that follow a change repeat, so they request
/// only the sites that the services in scope may affect.
fn request_sites_of(plan: &mut Plan<'_>, scope: &Scope) {
    let store = plan.cx.store;
    let stack_of = |id: &ServiceId| store.service(id)?.stack.as_ref();
    let stacks: HashSet<_> = scope.services.iter().flatten().filter_map(stack_of).collect();
    let is_affected = |site: &Site| {
        scope.includes(&site.service)
            || site.entry.as_ref().is_some_and(|entry| scope.includes(&entry.front))
            || stack_of(&site.service).is_some_and(|stack| stacks.contains(stack))
    };
    let is_in_question = |id: &ServiceId| scope.services.is_some() && scope.includes(id);
    request_sites(plan, is_in_question, |site| {
        scope.is_cluster_wide || is_affected(site) && may_repeat(site, store)
    });
}

/// Returns the open problems, each followed by those that are grouped under it.
pub(super) fn open_problems<'a>(cx: &Situation<'a>) -> impl Iterator<Item = &'a Problem> + use<'a> {
    let open = cx.problems.iter().filter(|problem| problem.resolved_at.is_none());
    open.flat_map(|problem| problem.with_related())
}

/// Lists the volumes of the nodes on which a service may have left its data.
fn read_volumes(plan: &mut Plan<'_>, is_comparable: &dyn Fn(&NodeId) -> bool) {
    let Situation { store, now, .. } = plan.cx;
    let decisive = store.nodes_of_moved_services(now);
    for node in &decisive | &store.nodes_to_compare(is_comparable) {
        let login = if decisive.contains(&node) { Login::Always } else { Login::IfConfigured };
        let key = EvidenceKey::Volumes(node.clone());
        plan.add_with_login(key, login, || Some(EvidenceRequest::Volumes(node)));
    }
}

fn read_routes(plan: &mut Plan<'_>) {
    read_entrances(plan);
    let store = plan.cx.store;
    let routes = store.wiring().routes().iter().filter(|route| route.tcp_port().is_some());
    routes.filter_map(|route| store.service(&route.service)).for_each(|s| read_sockets(plan, s));
}

fn read_sockets(plan: &mut Plan<'_>, service: &Service) {
    let Situation { store, now, .. } = plan.cx;
    let request = || store.socket_query(service, now).map(EvidenceRequest::Sockets);
    plan.add(EvidenceKey::Sockets(service.id.clone()), request);
}

/// Reads the sockets and searches the logs of the running services.
fn read_services(plan: &mut Plan<'_>, scope: &Scope, suspects: &Suspects<'_>) {
    let store = plan.cx.store;
    let services = by_priority(&plan.cx, scope, suspects);
    servers_to_check(&plan.cx, &services).into_iter().for_each(|s| read_sockets(plan, s));
    services.iter().filter(|s| suspects.traced.contains(&s.id)).for_each(|s| read_sockets(plan, s));
    for proxy in store.standalone_proxies().filter(|proxy| proxy.is_running()) {
        if scope.is_cluster_wide || scope.includes(&proxy.service.id) {
            search_logs(
                plan,
                &proxy.service,
                scope,
                suspects.logs.get(&proxy.service.id).copied().unwrap_or_default(),
            );
        }
    }
    let mut logs = 0;
    for service in services {
        logs += store.tally(&service.id).running as usize;
        if logs > MAX_SEARCHED_LOGS {
            return;
        }
        let need = suspects.logs.get(&service.id).copied().unwrap_or_default();
        search_logs(plan, service, scope, need);
    }
}

/// Searches the logs of `service`, and reads further back while its failures predate what was read.
pub(super) fn search_logs(plan: &mut Plan<'_>, service: &Service, scope: &Scope, need: LogNeed) {
    let Situation { store, now, .. } = plan.cx;
    let moment = scope.at.or(need.moment);
    let query = |since| {
        let mut query = ErrorQuery::recent(service, store, since, now);
        query.moment = moment;
        query
    };
    let key = EvidenceKey::RecentErrors(service.id.clone());
    let known = store.recent_errors(&service.id);
    // While a symptom lasts, keep reading from the same start. A shorter period could miss the
    // onset, and the problem would disappear.
    let has_symptom = |known: &&RecentErrors| {
        known.has_failing_requests()
            || known.errors.iter().any(|e| e.keeps_occurring && e.new_since.is_some())
            || known.errors.iter().any(|e| e.has_ended_work)
    };
    let with_onset =
        known.filter(has_symptom).map(|known| known.since).into_iter().chain(need.since).min();
    let oldest = Since::Ago(MAX_SEARCHED_PERIOD).resolve(now);
    let since = scope.since.resolve(now).min(with_onset.map_or(now, |at| at.max(oldest)));
    plan.add(key.clone(), || Some(EvidenceRequest::RecentErrors(query(since).into())));

    let Some(known) = known.filter(|_| !plan.is_pending(&key)) else { return };
    let period = known.since.age(known.read_at).saturating_mul(PERIOD_GROWTH);
    let may_grow = period <= MAX_SEARCHED_PERIOD && service.created < Some(known.since);
    let lacks_moment = known.sampled_since.is_some()
        && known.moment.is_none()
        && moment.is_some_and(|at| Some(at) < known.comparable_since);
    let since = if known.may_have_failed_earlier && may_grow {
        Since::Ago(period).resolve(known.read_at)
    } else if since < known.since || need.follows_probe || lacks_moment {
        since.min(known.since)
    } else {
        return;
    };
    let request = || Some(EvidenceRequest::EarlierErrors(query(since).into()));
    plan.add(EvidenceKey::EarlierErrors(service.id.clone(), since), request);
}

fn inspect_containers(plan: &mut Plan<'_>) {
    let cx = plan.cx;
    let failed = open_problems(&cx).flat_map(|problem| failed_tasks(cx.store, problem));
    for task in failed.take(MAX_INSPECTED_TASKS) {
        let request = || Some(EvidenceRequest::ContainerExit(task.clone()));
        plan.add(EvidenceKey::container_exit(task), request);
    }
}

/// Returns the first task whose log is evidence for `problem`. Skips pruned tasks, whose logs are
/// gone, and node problems, whose tasks were healthy until the node was lost.
pub fn evidence_task<'s>(store: &'s Store, problem: &Problem) -> Option<&'s Task> {
    cited_tasks(store, problem).next().filter(|_| !matches!(problem.subject, Subject::Node(_)))
}

fn cited_tasks<'s>(store: &'s Store, problem: &Problem) -> impl Iterator<Item = &'s Task> {
    problem.evidence.iter().filter_map(|evidence| store.task(evidence.task.as_ref()?))
}

/// Returns the cited tasks that have failed, have exited unexpectedly or are stuck in their health
/// check, as far as their nodes are up.
fn failed_tasks<'s>(store: &'s Store, problem: &Problem) -> impl Iterator<Item = &'s Task> {
    let is_stuck = problem.cause == Some(RuleId::StuckStarting);
    cited_tasks(store, problem).filter(|task| store.is_up(task.node.as_ref())).filter(move |task| {
        task.state.is_failure()
            || task.completed_unexpectedly()
            || is_stuck && task.state == TaskState::Starting
    })
}

/// Reads the end of the log of one task for each service that has a problem. Only failed tasks are
/// read unless `is_thorough` is true.
fn read_log_tails(plan: &mut Plan<'_>, is_thorough: bool) {
    let store = plan.cx.store;
    let problems = open_problems(&plan.cx).filter(|problem| problem.severity > Severity::Advice);
    let tasks = problems.filter_map(|problem| {
        if is_thorough {
            evidence_task(store, problem).filter(|task| store.is_up(task.node.as_ref()))
        } else {
            failed_tasks(store, problem).next()
        }
    });
    let is_known = |task: &Task| {
        store.task_output(task).is_some_and(|output| {
            if is_thorough {
                output.task.id == task.id && output.tail.is_ok() && !task.is_live()
            } else {
                output.task.since.map(|at| at.saturating_add(CRASH_REFRESH_INTERVAL)) >= task.since
            }
        })
    };
    let mut services = HashSet::new();
    let tasks = tasks.filter(|task| services.insert(&task.service)).take(MAX_TASK_OUTPUTS);
    for task in tasks.filter(|task| !is_known(task)) {
        plan.add(EvidenceKey::task_output(task), || {
            Some(EvidenceRequest::TaskOutput(task.clone()))
        });
    }
}

/// Reads the last crash of each service in question, even if the service has recovered.
fn read_crash_reasons(plan: &mut Plan<'_>, scope: &Scope, suspects: &Suspects<'_>) {
    let Situation { store, now, .. } = plan.cx;
    let ended = store.abnormal_ends_since(scope.since.resolve(now)).take(MAX_INSPECTED_TASKS);
    let mut services = HashSet::new();
    let crashed = ended
        .filter(|task| task.exited_with_error() && store.is_up(task.node.as_ref()))
        .filter(|task| {
            scope
                .at
                .zip(task.since)
                .is_none_or(|(at, end)| at.age(end) < crate::facts::periods::RECENT_PERIOD)
        })
        .filter(|task| {
            (scope.includes(&task.service) || suspects.logs.contains_key(&task.service))
                && services.insert(&task.service)
        });
    for task in crashed.take(MAX_TASK_OUTPUTS / 4).filter(|task| store.task_output(task).is_none())
    {
        plan.add(EvidenceKey::task_output(task), || {
            Some(EvidenceRequest::TaskOutput(task.clone()))
        });
    }
}

/// Looks up the causes of the outages that have ended recently or after `since`, newest first.
fn explain_outages(plan: &mut Plan<'_>, since: Timestamp) {
    let since = since.min(Since::Ago(MAX_OUTAGE_AGE).resolve(plan.cx.now));
    let mut outages = plan.cx.store.unexplained_outages(since);
    outages.shared_sort_by_key(|outage| Reverse(outage.lost_at));
    for request in outages.into_iter().take(MAX_OUTAGES).map(EvidenceRequest::OutageCause) {
        plan.add(request.key(), || Some(request));
    }
}

/// Returns the services to read: first those in question, then those with problems, and then those
/// that have changed last.
fn by_priority<'s>(cx: &Situation<'s>, scope: &Scope, suspects: &Suspects<'_>) -> Vec<&'s Service> {
    let problems = open_problems(cx).filter(|problem| problem.severity > Severity::Advice);
    let troubled: HashSet<&ServiceId> = problems.filter_map(|p| p.subject.service()).collect();
    let is_in_question = |id: &ServiceId| scope.includes(id) || suspects.logs.contains_key(id);
    let named =
        Vec::from_iter(scope.services.iter().flatten().filter_map(|id| cx.store.service(id)));
    // A client that has lost its network is still in the stack.
    let may_be_client = |s: &Service| {
        named.iter().any(|server| {
            s.stack.is_some() && s.stack == server.stack
                || s.networks.iter().any(|id| server.networks.contains(id))
        })
    };
    let services = running_services(cx.store);
    let mut services = Vec::from_iter(
        services.filter(|s| is_in_question(&s.id) || scope.is_cluster_wide && may_be_client(s)),
    );
    services.shared_sort_by_key(|s| {
        (
            !is_in_question(&s.id),
            !troubled.contains(&s.id) && !suspects.logs.contains_key(&s.id),
            Reverse(s.updated),
            &s.name,
        )
    });
    services
}

/// Returns the servers to which a client has failed to connect, and the services that have routes.
fn servers_to_check<'s>(cx: &Situation<'s>, services: &[&'s Service]) -> Vec<&'s Service> {
    let store = cx.store;
    let crashes = open_problems(cx).filter_map(|problem| {
        Some((store.service(problem.subject.service()?)?, problem.logged_error.as_ref()?))
    });
    let running = services.iter().flat_map(|service| {
        let errors = store.running_errors(&service.id).filter(|logged| logged.keeps_occurring);
        errors.map(|logged| (*service, &logged.error))
    });
    let failures = crashes.chain(running).filter(|(_, error)| error.is_connection_failure());
    let named = failures.flat_map(|(client, error)| servers_of(store, client, error));
    let routed = services.iter().copied().filter(|service| has_tcp_route(store, service));
    named.map(|server| server.service).chain(routed).collect()
}

pub(crate) fn has_tcp_route(store: &Store, service: &Service) -> bool {
    store.wiring().routes_to(&service.id).any(|route| route.tcp_port().is_some())
}
