//! Runs skep's operations on real PostgreSQL and nginx services while clients use them.
//!
//! Each cell of the [`table`] crosses an operation with a service shape, and checks that:
//!
//! 1. an acknowledged row is missing, or two servers overlap, only if the plan warned of that;
//! 2. no request fails and no task is replaced unless the plan announced it;
//! 3. success is reported only if the desired tasks are running;
//! 4. a harmless operation succeeds, and its plan has no danger;
//! 5. nothing at all is harmed under a green verdict;
//! 6. `--yes` alone loses no row and overlaps no servers.
//!
//! The arguments after `workload` select the cells whose names contain any of them, such as
//! `rollback/` or `/db-shared`. Without any, `SKEP_SWARM=full` runs the whole table, and
//! `SKEP_SWARM=1` runs the sample that `SKEP_SEED` selects.
//!
//! With `mesh` in place of `workload`, only the nginx cells run, and a virtual machine routes their
//! requests. Without further arguments, these are [`MESH_CELLS`]. The cell `chain` follows a
//! failing request through a virtual IP.

mod claims;
mod client;
mod drive;
mod postgres;
mod site;
mod stack;
mod table;
mod transfer;
mod verdict;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    process::ExitCode,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use self::{
    client::Client,
    site::{HOME, NODES, Site},
    stack::Stack,
    table::{Cell, Mobility, OPERATIONS, Operation},
    verdict::{Snapshot, judge},
};
use crate::lab::Lab;

/// The number of cells that run side by side.
const PARALLEL_CELLS: usize = 8;
/// The number of services in one drain or rebalance.
const BATCH_SIZE: usize = 8;
/// The number of shapes in the sample of each operation.
const SAMPLE_SIZE: usize = 2;

/// The cells in which the routing mesh must not lose a request.
const MESH_CELLS: [&str; 5] = [
    "force-update/web-3",
    "image-update/web-1-start-first",
    "scale-down/web-3",
    "graceful-drain/web-1",
    "rebalance/web-3",
];

/// How requests reach the tasks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Route {
    /// The clients connect to the host ports of the running tasks.
    HostPorts,
    /// The clients connect to a published port on a node that runs no task.
    Mesh,
}

pub fn run(filters: &[String], route: Route) -> ExitCode {
    let cells = match route {
        Route::HostPorts => select(filters),
        Route::Mesh => select_for_mesh(filters),
    };
    let is_selected = |index: &usize| {
        let name = transfer::TESTS[*index].0;
        route == Route::HostPorts
            && (filters.is_empty() || filters.iter().any(|p| name.contains(p)))
    };
    let transfers: Vec<usize> = (0..transfer::TESTS.len()).filter(is_selected).collect();
    let traces_chain =
        route == Route::Mesh && (filters.is_empty() || filters.iter().any(|part| part == "chain"));
    assert!(
        traces_chain || !transfers.is_empty() || !cells.is_empty(),
        "no cell matches {filters:?}"
    );
    let started_at = Instant::now();
    let lab = if route == Route::Mesh { Lab::with_vm([1, 2]) } else { Lab::with_size([1, 2]) };
    let site = Site::prepare(&lab, route);
    let failed = Mutex::new(Vec::new());
    let run_batch = |batch: &[&Cell]| {
        let result = catch_unwind(AssertUnwindSafe(|| run_together(&site, batch)));
        let names = result.unwrap_or_else(|_| batch.iter().map(|cell| cell.name.clone()).collect());
        failed.lock().unwrap().extend(names);
    };

    let (node_wide, independent): (Vec<&Cell>, Vec<&Cell>) =
        cells.iter().partition(|cell| cell.operation.is_node_wide());
    let queue = Mutex::new(independent.into_iter());
    let next = || queue.lock().unwrap().next();
    // The virtual machine drops out of the gossip if it has to set up several services at once.
    let (threads, batch_size) =
        if route == Route::Mesh { (1, 1) } else { (PARALLEL_CELLS, BATCH_SIZE) };
    in_parallel(0..threads, |_| std::iter::from_fn(next).for_each(|cell| run_batch(&[cell])));
    for batch in batches(node_wide, batch_size) {
        // A rebalance moves a service's only task only if its node is fuller than another.
        let is_rebalance = batch[0].operation.is_rebalance();
        if is_rebalance {
            lab.service("ballast", 4, &[&format!("--constraint=node.hostname==node{HOME}")]);
        }
        run_batch(&batch);
        if is_rebalance {
            lab.docker(1, &["service", "rm", "ballast"]);
        }
        site.set_availability(&NODES, "active");
    }

    for &index in &transfers {
        if catch_unwind(AssertUnwindSafe(|| transfer::run(&site, index))).is_err() {
            failed.lock().unwrap().push(transfer::TESTS[index].0.to_owned());
        }
    }

    let chain = AssertUnwindSafe(|| {
        crate::chains::faults_are_traced_through_a_virtual_ip(&lab, NODES.len() as u32 + 1)
    });
    if traces_chain && catch_unwind(chain).is_err() {
        failed.lock().unwrap().push("chain".to_owned());
    }
    let failed = failed.into_inner().unwrap();
    failed.iter().for_each(|name| println!("FAILED  {name}"));
    let passed = cells.len() + transfers.len() + usize::from(traces_chain) - failed.len();
    let seconds = started_at.elapsed().as_secs();
    println!("{passed} cells passed, {} failed ({seconds} s)", failed.len());
    if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn select(filters: &[String]) -> Vec<Cell> {
    let mut cells = table::cells();
    if !filters.is_empty() || crate::is_full() {
        cells.retain(|c| filters.is_empty() || filters.iter().any(|part| c.name.contains(part)));
        return cells;
    }
    fastrand::Rng::with_seed(crate::seed()).shuffle(&mut cells);
    let sample = |operation: Operation| {
        // One run of a node-wide operation takes as long as a whole round of the other cells.
        let cells = cells.iter().filter(move |cell| cell.operation == operation);
        let is_cheap =
            |c: &&Cell| !c.operation.is_node_wide() || c.shape.mobility() == Mobility::Movable;
        cells.filter(is_cheap).take(SAMPLE_SIZE).cloned()
    };
    OPERATIONS.into_iter().flat_map(|(_, operation)| sample(operation)).collect()
}

fn select_for_mesh(filters: &[String]) -> Vec<Cell> {
    let mut cells = if filters.is_empty() { table::cells() } else { select(filters) };
    cells.retain(|cell| match filters {
        [] => MESH_CELLS.contains(&cell.name.as_str()),
        _ => cell.shape.storage.is_none(),
    });
    cells
}

/// Groups the cells that can share one run of their operation. A service that makes the operation
/// fail is kept apart from those for which it must succeed.
fn batches(mut cells: Vec<&Cell>, size: usize) -> Vec<Vec<&Cell>> {
    let key = |cell: &Cell| (cell.operation as usize, cell.shape.mobility());
    cells.sort_by_key(|cell| key(cell));
    let groups = cells.chunk_by(|a, b| key(a) == key(b));
    groups.flat_map(|group| group.chunks(size)).map(<[_]>::to_vec).collect()
}

fn in_parallel<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.into_iter().map(|item| scope.spawn(|| work(item))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

/// Brings the stacks into the state that their operation starts from.
fn deploy(site: &Site<'_>, stacks: &[Stack<'_>]) {
    let operation = stacks[0].cell.operation;
    if operation.is_node_wide() {
        // Every service gets a task on the same node. For a rebalance, all that fit start there.
        let others: Vec<u32> = NODES.into_iter().filter(|node| *node != HOME).collect();
        site.set_availability(&others, "pause");
        in_parallel(stacks, |stack| {
            let shape = stack.cell.shape;
            let all_fit = operation.is_rebalance() && !shape.has_host_port && !shape.fills_node;
            let replicas = if all_fit { shape.replicas } else { 1 };
            stack.deploy(|service| service["deploy"]["replicas"] = replicas.into());
        });
        site.set_availability(&others, "active");
    }
    in_parallel(stacks, |stack| {
        if operation == Operation::Rollback {
            // This update must not harm the data before the rollback has its chance.
            stack.deploy(|service| service["image"] = stack.image(2).into());
            stack.deploy(|service| {
                service["deploy"]["update_config"]["order"] = "stop-first".into()
            });
        } else {
            stack.deploy(|_| {});
        }
        stack.age();
    });
}

/// Deploys the unchanged file as soon as skep has given the service a temporary spec.
fn deploy_during_move(stack: &Stack<'_>, is_over: &AtomicBool) {
    while !is_over.load(Relaxed) {
        if stack.inspect()["Spec"]["Labels"]["skep.move"].is_string() && stack.try_deploy(|_| {}) {
            return;
        }
        thread::sleep(Duration::from_millis(300));
    }
}

/// Stops the clients when it is dropped, even by a panic.
struct SetOnDrop<'f>(&'f AtomicBool);

impl Drop for SetOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Runs one operation on the services of `cells`, and returns the names of the cells that failed.
fn run_together(site: &Site<'_>, cells: &[&Cell]) -> Vec<String> {
    let started_at = Instant::now();
    let stacks = in_parallel(cells, |cell| Stack::new(site, cell));
    deploy(site, &stacks);
    let mut clients = in_parallel(&stacks, Client::start);
    let snapshots = || in_parallel(&stacks, Snapshot::take);
    let before = snapshots();
    let is_over = &AtomicBool::new(false);
    let (run, after) = thread::scope(|scope| {
        let _stop = SetOnDrop(is_over);
        for client in &mut clients {
            scope.spawn(|| client.run_until(|_| is_over.load(Relaxed)));
        }
        for stack in stacks.iter().filter(|stack| stack.cell.operation.has_concurrent_deploy()) {
            scope.spawn(move || deploy_during_move(stack, is_over));
        }
        (drive::operate(&stacks[0]), snapshots())
    });

    let verdicts = in_parallel(0..stacks.len(), |n| {
        judge(&stacks[n], &clients[n], &run, [&before[n], &after[n]])
    });
    let mut failed = Vec::new();
    let mut report = String::new();
    for (stack, (harm, violations)) in stacks.iter().zip(verdicts) {
        let result = if violations.is_empty() { "ok    " } else { "FAILED" };
        let name = &stack.cell.name;
        let seconds = started_at.elapsed().as_secs();
        let green = if run.plans.iter().all(claims::Plan::is_safe) { ", green" } else { "" };
        report += &format!("{result}  {name} ({seconds} s){green}{harm}\n");
        if !violations.is_empty() {
            violations.iter().for_each(|violation| report += &format!("        {violation}\n"));
            report += &format!("{}\n", stack.describe());
            failed.push(name.clone());
        }
    }
    if !failed.is_empty() {
        report += &format!("{}\n", run.transcript);
    }
    print!("{report}");
    failed
}
