//! A command loads only the tasks that its plan reads. The plan must not depend on that.

use std::sync::Arc;

use serde_json::json;
use skep::{
    action::plan::{Change, Document, Plan, ScaleTo},
    cluster::{
        Delta, ListId, ListScope, Mode, Resources, Store, Task, TaskState, grant::ClusterNo,
    },
    commands::plan_text,
};

use crate::cluster_fixture::{Cluster, NOW, cluster};

/// Returns a Swarm in which some services reserve memory, publish ports or fail.
fn generate(seed: u64) -> Cluster {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut swarm = cluster().manager("m1");
    for node in 0..random.usize(1..5) {
        swarm = swarm.node(&format!("n{node}"));
    }

    for index in 0..random.u32(4..10) {
        let first_task = swarm.tasks.len();
        swarm = swarm.service(&format!("app{}_s{index}", index % 2), random.u64(0..5));
        if random.bool() {
            swarm = swarm.port(8_000 + index);
        }
        if random.u8(..4) == 0 {
            for age in [10, 20, 30] {
                swarm = swarm.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
            }
        }
        let memory = if random.u8(..3) == 0 { random.u64(1..4) << 30 } else { 0 };
        let reserved = Resources { memory, ..Resources::default() };
        for task in &mut swarm.tasks[first_task..] {
            Arc::make_mut(&mut task.spec).reserved = reserved.clone();
        }
        swarm.last().reserved = reserved;
    }
    if random.u8(..3) == 0 { swarm.down("n0", "heartbeat failure") } else { swarm }
}

/// Returns what `compute` makes of a store that loads tasks on demand, and how many it has loaded.
fn evaluate(swarm: &Cluster, compute: impl Fn(&Store) -> String) -> (String, usize) {
    let mut store = Store::on_demand();
    for (delta, at) in swarm.deltas_at(NOW) {
        if !matches!(delta, Delta::TasksBegin(..) | Delta::Tasks(..) | Delta::TasksEnd(_)) {
            store.apply(delta, at);
        }
    }

    let mut lists = (1..).map(ListId);
    loop {
        let _earlier = store.take_missed_tasks();
        let result = compute(&store);
        let missed = store.take_missed_tasks();
        if missed.is_empty() {
            return (result, store.tasks().count());
        }

        let mut load = |scope, is_listed: &dyn Fn(&Task) -> bool| {
            let list = lists.next().unwrap();
            let tasks = swarm.tasks.iter().filter(|task| is_listed(task)).cloned().collect();
            for delta in
                [Delta::TasksBegin(list, scope), Delta::Tasks(list, tasks), Delta::TasksEnd(list)]
            {
                store.apply(delta, NOW);
            }
        };
        if missed.is_all {
            load(ListScope::All, &|_| true);
        }
        let services = ListScope::Services(missed.services.iter().cloned().collect());
        load(services, &|task| missed.services.contains(&task.service));
        let nodes = ListScope::Nodes(missed.nodes.iter().cloned().collect());
        load(nodes, &|task| task.node.as_ref().is_some_and(|node| missed.nodes.contains(node)));
    }
}

#[test]
fn plan_from_a_narrow_load_equals_the_plan_from_a_full_one() {
    let changes = [
        Change::Scale(ScaleTo::By(6)),
        Change::Scale(ScaleTo::Exactly(1)),
        Change::Image("app:2".into()),
        Change::Force,
        Change::Stop,
        Change::Remove,
    ];
    let (mut plans, mut narrow_plans) = (0, 0);
    for seed in 0..10 {
        let swarm = generate(seed);
        let full = swarm.store();
        for service in &swarm.services {
            let Mode::Replicated(replicas) = service.mode else { continue };
            let document = Document::from_service(&json!({
                "ID": service.id.as_str(),
                "Version": { "Index": service.version },
                "Spec": {
                    "Name": &*service.name,
                    "Mode": { "Replicated": { "Replicas": replicas } },
                    "TaskTemplate": {
                        "ContainerSpec": { "Image": &*service.image },
                        "Resources": { "Reservations": { "MemoryBytes": service.reserved.memory } },
                    },
                },
            }));
            let documents = [document.unwrap()];

            for change in &changes {
                let compute = |store: &Store| {
                    plan_text(&Plan::new(ClusterNo(0), &documents, change, store).outline(store))
                };
                let (narrow, loaded) = evaluate(&swarm, compute);
                assert_eq!(narrow, compute(&full), "seed {seed}");
                plans += 1;
                narrow_plans += usize::from(loaded < swarm.tasks.len());
            }
        }
    }
    assert!(narrow_plans * 2 > plans, "only {narrow_plans} of {plans} plans skipped any task");
}
