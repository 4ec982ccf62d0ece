//! Tests of the verdict and the table that a plan starts with.

use skep::action::plan::{Level, PlanOutline, RowName, Suggestion, Table, Tone, Uptime};

use super::*;

impl Setup {
    fn healthy(self) -> Self {
        let check = json!({ "Test": ["CMD", "true"] });
        self.edited(|spec| spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"] = check)
    }

    /// Records that both nodes have been read and have the image.
    pub(super) fn checked(mut self) -> Self {
        self.facts.image_volumes.entry(IMAGE.into()).or_default();
        let images = || vec![image("sha256:a", &[IMAGE])];
        self.images("w1", images()).images("m1", images())
    }

    pub(super) fn outline(&self, change: &Change) -> PlanOutline {
        self.plan(change).outline(&self.store())
    }

    fn level(&self, change: &Change) -> Level {
        self.outline(change).headline().level
    }

    pub(super) fn edit(&self, edit: impl FnOnce(&mut Value)) -> Change {
        Change::Spec(Box::new(self.clone().edited(edit).spec))
    }

    /// Returns the outline of a deploy that creates a copy of `db` under each of `names`.
    fn deploy_of(&self, names: &[&str]) -> PlanOutline {
        let create = |name: &&str| {
            let mut spec = self.spec.clone();
            spec["Name"] = (*name).into();
            write(StackObject::Service, WriteTarget::New((*name).into()), spec)
        };
        let writes = names.iter().map(create).collect();
        let recording = Recording { writes, ..Recording::default() };
        StackPlan::new(ClusterNo(0), &recording, &self.store()).outline(String::new(), "")
    }
}

#[test]
fn verdict_is_green_only_if_checked_tasks_stay_up_and_all_lookups_have_run() {
    let web = Setup::new(3, &[]).healthy();
    assert_eq!(web.clone().checked().level(&Change::Force), Level::Safe);
    assert_eq!(web.level(&Change::Force), Level::Neutral, "the nodes were not read");
    let mut unchecked = Setup::new(3, &[]).checked();
    unchecked.cluster = unchecked.cluster.port(8080);
    assert_eq!(unchecked.level(&Change::Force), Level::Neutral);
    let routed = web.clone().label("traefik.http.routers.db.rule", "Host(`db.example`)");
    assert_eq!(routed.checked().outline(&Change::Force).verdict.level, Level::Neutral);

    let single = Setup::new(1, &[]).healthy().checked();
    assert_eq!(single.level(&Change::Force), Level::Disruptive);
    assert_eq!(single.clone().start_first().level(&Change::Force), Level::Safe);
    let at_once = web.edited(|spec| spec["UpdateConfig"] = json!({ "Parallelism": 0 }));
    assert_eq!(at_once.checked().level(&Change::Force), Level::Disruptive);
    assert_eq!(single.level(&Change::Stop), Level::Dangerous);
    assert_eq!(Setup::new(1, &[volume()]).level(&Change::Force), Level::Dangerous);
}

#[test]
fn fail_on_counts_a_stop_but_not_a_brief_restart() {
    let setup = Setup::new(1, &[]).checked();
    let stop = setup.outline(&Change::Stop);
    assert_eq!((stop.worst_warning().0, stop.warnings.len()), (Severity::Danger, 0));
    assert_eq!(setup.outline(&Change::Force).worst_warning().0, Severity::Note);
}

#[test]
fn drain_lists_what_each_service_keeps() {
    let setup = Setup::new(3, &[]).checked();
    let node = json!({
        "ID": "id-of-w1", "Version": { "Index": 2 }, "Description": { "Hostname": "w1" },
        "Spec": { "Role": "worker", "Availability": "active" },
    });
    let store = setup.store();
    let drain = NodeChange::Availability(Availability::Drain);
    let documents = [Document::from_node(&node).unwrap()];
    let outline = Plan::new(ClusterNo(0), &documents, &Change::Node(drain), &store).outline(&store);
    let on_w1 = store.tasks_on(&"id-of-w1".into()).count() as u64;
    assert_eq!(outline.services[0].uptime, Uptime::Up { up: 3 - on_w1, running: 3, gap: None });
}

#[test]
fn table_shows_a_removed_variable_however_much_else_changes() {
    let env = |names: Vec<String>| {
        move |spec: &mut Value| spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(names)
    };
    let old = Setup::new(1, &[]).edited(env(vec!["URL=db".into()]));
    let new = old.clone().edited(env((0..40).map(|n| format!("A{n}=1")).collect()));
    let plan = StackPlan::new(ClusterNo(0), &recording(new.spec, old.spec.clone()), &old.store());
    let rows = vec![plan.outline(String::new(), "").services.remove(0); 8];
    let names = vec![RowName { prefix: String::new(), rest: "web".into() }; rows.len()];
    let lines = Table { rows: &rows, names, heading: None, width: 72 }.lines(1);
    assert_eq!(lines.len(), 1 + rows.len());
    assert!(lines.iter().all(|line| line.text().chars().count() <= 72));
    let pieces = lines.iter().flat_map(|line| &line.0);
    let removals = pieces.filter(|(tone, text)| *tone == Tone::Removed && text.contains("URL"));
    assert_eq!(removals.count(), rows.len());
}

#[test]
fn image_that_no_node_can_get_is_one_danger_for_all_new_services() {
    let partly = with_image_only_on_w1(Pull::Impossible("no such image".into()));
    let severities = |setup: &Setup| {
        let outline = setup.deploy_of(&["a", "b", "c"]);
        assert_eq!(outline.suggestion, Some(Suggestion::CopyImage(IMAGE.into())));
        let warnings = outline.warnings.into_iter().filter(|(_, text)| text.contains("no such"));
        warnings.map(|(severity, _)| severity).collect::<Vec<_>>()
    };
    assert_eq!(severities(&partly), [Severity::Caution]);
    assert_eq!(severities(&partly.images("w1", Vec::new())), [Severity::Danger]);
}

#[test]
fn memory_limit_warns_only_if_a_task_uses_more() {
    let mut setup = Setup::new(1, &[]).checked();
    let container = setup.cluster.tasks[0].container.clone().unwrap();
    let limit = |setup: &Setup, mebibytes: u64| {
        let limits = json!({ "Limits": { "MemoryBytes": mebibytes << 20 } });
        setup.edit(|spec| spec["TaskTemplate"]["Resources"] = limits)
    };
    assert!(setup.outline(&limit(&setup, 32)).not_checked.is_some());
    let node = setup.facts.nodes.get_mut(&NodeId::from("id-of-w1")).unwrap();
    node.memory.insert(container, 58 << 20);
    let risk = expected!(MemoryLimitTooLow, "db", "limit is 32 MiB", "uses 58 MiB");
    assert_warnings(&setup.risks(&limit(&setup, 32)), [risk]);
    assert_eq!(setup.level(&limit(&setup, 32)), Level::Dangerous);
    assert_eq!(setup.risks(&limit(&setup, 64)), []);
}

#[test]
fn deploy_that_starts_a_service_during_its_backup_is_a_danger() {
    let running = Setup::new(1, &[]);
    let stopped = running.after(&Change::Stop);
    let interrupts = |current: Setup| {
        let recording = recording(running.spec.clone(), current.spec.clone());
        let plan = StackPlan::new(ClusterNo(0), &recording, &current.store());
        plan.changes.iter().any(|c| expected!(InterruptsTransfer).is_in(&c.warnings))
    };
    assert!(interrupts(stopped.clone().label("skep.transfer", "t1")));
    assert!(!interrupts(stopped));
}
