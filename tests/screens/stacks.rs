//! Deploying, undoing and removing stacks: the file prompt, plans and the progress card.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{
            Document, KnownObjects, PastDeploy, PastService, Purpose, ReadBack, RecordedWrite,
            Recording, SkipReason, StackPlan, Target, WriteTarget, docker_warning,
        },
        spec::StackObject,
    },
    cluster::{
        Delta, FailureAction, StackDeploy, TaskState, UpdateConfig, UpdateState, grant::ClusterNo,
    },
    commands::write_grant,
    session::{Command, DeployedFiles, Event, Outcome, Responder, Session, StackRequest},
    ui::{Effect, Msg, OpenCluster},
};

use crate::{
    cluster_fixture::{Cluster, ago, shop},
    driver::Driver,
};

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 60)];

fn assert_snapshots(name: &str, driver: &Driver) {
    for (width, height) in SIZES {
        insta::assert_snapshot!(format!("{name}_{width}x{height}"), driver.screen(width, height));
    }
}

fn spec(name: &str, image: &str, replicas: u64) -> Value {
    json!({
        "Name": name, "Labels": { "com.docker.stack.namespace": "shop" },
        "TaskTemplate": { "ContainerSpec": { "Image": image, "Env": ["LEVEL=info"] } },
        "Mode": { "Replicated": { "Replicas": replicas } },
    })
}

pub fn object_json(name: &str, spec: Value) -> Value {
    json!({ "ID": format!("id-of-{name}"), "Version": { "Index": 42 }, "Spec": spec })
}

fn known_objects() -> KnownObjects {
    let mut objects = KnownObjects::default();
    objects.insert(StackObject::Network, json!({ "Id": "net1", "Name": "shop_default" }));
    for (name, replicas) in [("shop_api", 3), ("shop_db", 1), ("shop_web", 6)] {
        objects.insert(
            StackObject::Service,
            object_json(name, spec(name, &format!("{name}:1"), replicas)),
        );
    }
    objects
}

/// Returns a deploy that updates two services, creates one and leaves one unchanged.
fn deploy() -> Recording {
    let existing = |name: &str| WriteTarget::Existing { id: format!("id-of-{name}"), version: 7 };
    let new = |id: &str| WriteTarget::New(id.into());
    let write = |kind, target, body| RecordedWrite { kind, target, body, credentials: None };
    let network = json!({ "Name": "shop_default", "Driver": "overlay" });
    let mut web = spec("shop_web", "shop_web:2", 8);
    web["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["LEVEL=debug", "API_TOKEN=abcdef"]);
    let service = StackObject::Service;
    Recording {
        stack: "shop".into(),
        writes: vec![
            write(StackObject::Network, new("r0"), network),
            write(service, existing("shop_api"), spec("shop_api", "shop_api:2", 3)),
            write(service, existing("shop_db"), spec("shop_db", "shop_db:1", 1)),
            write(service, existing("shop_web"), web),
            write(service, new("r4"), spec("shop_mail", "mail:1", 2)),
        ],
        known_objects: known_objects(),
        warnings: vec![docker_warning("Ignoring unsupported options: build".into())],
        command: "docker stack deploy --compose-file compose.yml -- shop".into(),
        ..Recording::default()
    }
}

fn commands(driver: &Driver) -> impl DoubleEndedIterator<Item = &Command> {
    driver.effects.iter().filter_map(|effect| match effect {
        Effect::Session(_, command) => Some(command),
        _ => None,
    })
}

type Recorded = Result<Box<Recording>, String>;

/// Returns the most recent request to record a stack operation.
fn stack_request(driver: &Driver) -> Option<(Responder<Recorded>, &StackRequest)> {
    driver.calls(Session::record_stack).pop()
}

pub fn record(driver: &mut Driver, recorded: Result<Recording, &str>) {
    driver.answer(Session::record_stack, recorded.map(Box::new).map_err(str::to_owned));
}

fn write_count(driver: &Driver) -> usize {
    commands(driver).filter(|c| matches!(c, Command::Deploy(_) | Command::Apply(_))).count()
}

fn with_plan() -> Driver {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9jucompose.yml<enter>");
    record(&mut driver, Ok(deploy()));
    driver
}

fn accept_write(driver: &mut Driver, target: Target) {
    let outcome = Outcome::Applied { version: 8, warnings: Vec::new() };
    driver.send(Event::Outcome(target, Box::new(outcome)));
}

fn service(name: &str) -> Target {
    Target::Service(format!("id-of-{name}").as_str().into())
}

#[test]
fn stack_is_deployed_from_compose_files() {
    let mut driver = Driver::new(&shop(), false);
    let files = vec!["/srv/shop/compose.yml".into(), "/srv/shop/prod.yml".into()];
    driver.send(Event::DeployedFiles(vec![DeployedFiles {
        stack: "shop".into(),
        files,
        ..DeployedFiles::default()
    }]));
    driver.keys("9ju");
    let screen = driver.screen(80, 24);
    assert!(
        screen.contains("files           /srv/shop/compose.yml /srv/shop/prod.yml"),
        "{screen}"
    );
    assert!(commands(&driver).any(|command| matches!(command, Command::DeployedFiles)));
    // A deploy by another skep process updates the prompt, unless the user has already typed in it.
    let deployed = |file: &str| {
        let files = vec![file.to_owned()];
        Event::DeployedFiles(vec![DeployedFiles {
            stack: "shop".into(),
            files,
            ..DeployedFiles::default()
        }])
    };
    driver.send(deployed("/srv/shop/new.yml"));
    assert!(driver.screen(80, 24).contains("files           /srv/shop/new.yml"));
    driver.keys("x");
    driver.send(deployed("/srv/shop/newer.yml"));
    assert!(driver.screen(80, 24).contains("files           /srv/shop/new.ymlx"));
    driver.keys("<c-u>shop/compose.yml --prune<enter>");
    assert_snapshots("stack_recording", &driver);
    let Some((_, StackRequest::Deploy(deployed, _))) = stack_request(&driver) else { panic!() };
    assert_eq!((deployed.stack.as_str(), deployed.prune), ("shop", true));

    // Docker's error is shown verbatim, next to the input.
    let error = "docker: services.web Additional property include is not allowed";
    record(&mut driver, Err(error));
    assert!(driver.screen(80, 24).contains(error), "{}", driver.screen(80, 24));
    driver.keys("<enter>");
    record(&mut driver, Ok(deploy()));
    assert_snapshots("stack_plan", &driver);
    driver.keys("x");
    assert_snapshots("stack_plan_unfolded", &driver);
    assert!(!driver.screen(200, 60).contains("abcdef"), "secret values should be masked");
    // Esc returns to the file prompt.
    driver.keys("<esc>");
    assert!(driver.screen(80, 24).contains("prune           yes"));
    driver.keys("<enter>");
    record(&mut driver, Ok(deploy()));
    driver.keys("<enter>");
    assert_eq!(write_count(&driver), 0, "Enter should not confirm");
    driver.keys("y");
    assert_eq!(write_count(&driver), 1);
    let stored = commands(&driver).find_map(|command| match command {
        Command::Store(skep::state::Record::DeployedFiles(stored)) => Some(stored),
        _ => None,
    });
    assert!(
        stored.is_some_and(|stored| stored.files[0].ends_with("shop/compose.yml")),
        "{stored:?}"
    );
}

fn list_directory(driver: &mut Driver, names: &[&str]) {
    driver.answer(Session::list_directory, names.iter().map(|&name| name.into()).collect());
}

#[test]
fn deploy_form_offers_a_file_completes_paths_and_sets_options() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9ju");
    list_directory(&mut driver, &["a.yml", "compose.yml"]);
    driver.keys("<end> my<tab>");
    list_directory(&mut driver, &["my file.yml", "my notes.txt"]);
    driver.keys("<down><down>y<up><up><up><up><up>n<enter>");
    let Some((_, StackRequest::Deploy(deploy, _))) = stack_request(&driver) else { panic!() };
    assert_eq!(deploy.files, ["compose.yml", "my file.yml"].map(std::path::PathBuf::from));
    assert_eq!((deploy.prune, deploy.resolve_image.as_deref()), (true, Some("never")));
}

#[test]
fn export_is_copied_as_shown_and_saved_to_a_new_file() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("9jy");
    let mut web = spec("shop_web", "web:1", 2);
    web["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["API_TOKEN=abcdef"]);
    let source = skep::action::compose::StackSource {
        stack: "shop".into(),
        services: vec![web],
        networks: Default::default(),
        configs: Default::default(),
    };
    driver.answer(Session::stack_sources, Ok(vec![source]));
    driver.keys("cW");
    insta::assert_snapshot!("export_form", driver.screen(80, 24));
    driver.keys("<enter>W<down><tab><enter>");
    let outputs = driver.effects.iter().filter_map(|effect| match effect {
        Effect::Copy(text) => Some(text),
        Effect::Write { path, text, create_new: true, .. } if path.ends_with("shop.yml") => {
            Some(text)
        }
        _ => None,
    });
    let has_value: Vec<bool> = outputs.map(|text| text.contains("abcdef")).collect();
    assert_eq!(has_value, [false, true, false]);
}

#[test]
fn esc_cancels_a_recording() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9jucompose.yml<enter>");
    let (call, _) = stack_request(&driver).unwrap();
    driver.keys("<esc>");
    assert!(call.is_canceled());
    driver.send(call.reply(Ok(Box::new(deploy()))));
    let screen = driver.screen(80, 24);
    assert!(
        screen.contains("files           compose.yml") && !screen.contains("Plan:"),
        "{screen}"
    );
    driver.keys("<esc>");
    assert!(!driver.screen(80, 24).contains("╭ Deploy"));
}

#[test]
fn quitting_warns_about_a_failed_deploy_in_another_cluster() {
    let open = |index: usize, name: &str| OpenCluster {
        endpoint: format!("unix:///{name}.sock"),
        name: Some(name.into()),
        grant: write_grant(ClusterNo(index), false, false),
        ..OpenCluster::default()
    };
    let mut driver = Driver::with_clusters(vec![open(0, "prod"), open(1, "lab")]);
    driver.connect(0);
    let shop = shop();
    driver.send_deltas([vec![Delta::Cluster(shop.info())], shop.deltas(1)].concat());
    driver.keys("9jucompose.yml<enter>");
    record(&mut driver, Ok(deploy()));
    driver.keys("y");
    accept_write(&mut driver, service("shop_api"));
    for target in [Target::New(StackObject::Service, "shop_mail".into()), service("shop_web")] {
        let rejected = Outcome::Rejected("invalid reference format".into());
        driver.send(Event::Outcome(target, Box::new(rejected)));
    }
    driver.keys("]q");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("If you quit, the failed deploy of shop"), "{screen}");
}

#[test]
fn service_is_excluded_from_a_deploy_and_included_again() {
    let mut driver = with_plan();
    driver.keys("<c-e> j ");
    insta::assert_snapshot!("stack_exclusions", driver.screen(80, 24));
    driver.keys("k <enter>");
    insta::assert_snapshot!("stack_plan_with_exclusion", driver.screen(80, 24));

    driver.keys("y");
    let written = commands(&driver).find_map(|command| match command {
        Command::Deploy(approved) => Some(approved.plan().steps()),
        _ => None,
    });
    let names = Vec::from_iter(written.unwrap().into_iter().map(|step| step.name));
    assert_eq!(names, ["shop_api", "shop_web"]);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("still differs from its files, because shop_mail"), "{screen}");
}

#[test]
fn key_plans_a_deploy_again_without_pinning_unchanged_tags() {
    let mut recording = deploy();
    let pinned = format!("shop_db:1@sha256:{:064}", 7);
    recording.writes[2].body = spec("shop_db", &pinned, 1);
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9jucompose.yml<enter>");
    record(&mut driver, Ok(recording));
    insta::assert_snapshot!("stack_plan_that_pins_a_tag", driver.screen(120, 40));

    driver.keys("<c-f>");
    let Some((_, StackRequest::Deploy(deploy, _))) = stack_request(&driver) else { panic!() };
    assert_eq!(deploy.resolve_image.as_deref(), Some("changed"));
}

#[test]
fn one_card_tracks_the_whole_deploy() {
    let mut driver = with_plan();
    driver.keys("y");
    accept_write(&mut driver, service("shop_api"));
    assert!(driver.screen(80, 24).contains("1 of 3 applied"), "{}", driver.screen(80, 24));
    // Other actions can't write to a service that the deploy has yet to update.
    let before = write_count(&driver);
    driver.keys("2/shop_web<enter>f");
    let document =
        Document::from_service(&object_json("shop_web", spec("shop_web", "shop_web:1", 6)));
    driver.respond_with_documents(vec![document.unwrap()]);
    driver.keys("y");
    assert_eq!(write_count(&driver), before, "{}", driver.screen(80, 24));
    driver.keys("<esc>");
    let rejected = Outcome::Rejected("invalid reference format".into());
    let mail = Target::New(StackObject::Service, "shop_mail".into());
    driver.send(Event::Outcome(mail, Box::new(rejected)));
    let not_sent = Outcome::Rejected("nothing was sent: create service shop_mail failed".into());
    driver.send(Event::Outcome(service("shop_web"), Box::new(not_sent)));
    assert_snapshots("stack_stopped", &driver);

    // Quitting asks first, because only this process knows what to undo.
    driver.keys("q");
    assert_snapshots("stack_quit", &driver);
    assert!(!driver.effects.iter().any(|effect| matches!(effect, Effect::Quit)));
    driver.keys("<esc>");

    // A separate plan undoes all the applied steps.
    driver.keys("<c-r>");
    let Some((_, StackRequest::Undo(stack, done))) = stack_request(&driver) else { panic!() };
    assert_eq!((stack.as_str(), done.targets().len()), ("shop", 1));
    record(&mut driver, Ok(Recording { purpose: Purpose::Rollback, ..deploy() }));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Plan: undo deploy shop"), "{screen}");
}

#[test]
fn deploy_conflict_produces_a_new_plan() {
    let mut driver = with_plan();
    driver.keys("y");
    let current =
        Document::from_service(&object_json("shop_api", spec("shop_api", "shop_api:9", 3)))
            .unwrap();
    driver
        .send(Event::Outcome(service("shop_api"), Box::new(Outcome::Conflict(Box::new(current)))));
    assert!(
        !driver.screen(80, 24).contains("Reading"),
        "replanning should not take keyboard focus yet"
    );
    record(&mut driver, Ok(deploy()));
    let screen = driver.screen(120, 40);
    assert!(
        screen.contains("shop_api has changed since it was read. Applied 0 of 3 steps"),
        "{screen}"
    );
}

#[test]
fn stack_removal_requires_typing_the_name() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9j<delete>");
    assert!(
        matches!(stack_request(&driver), Some((_, StackRequest::Removal(name))) if name == "shop")
    );
    record(&mut driver, Ok(Recording::removal("shop", known_objects())));
    assert_snapshots("stack_removal", &driver);
    driver.keys("y<enter>");
    assert_eq!(write_count(&driver), 0);
    driver.keys("<c-u>shop<enter>");
    assert_eq!(write_count(&driver), 1);
    // Removal also works from the palette.
    driver.keys(":stack rm edge<enter>");
    assert!(
        matches!(stack_request(&driver), Some((_, StackRequest::Removal(name))) if name == "edge")
    );
}

#[test]
fn new_stack_name_defaults_to_its_directory() {
    let name =
        |driver: &Driver| stack_request(driver).map(|(_, request)| request.stack().to_owned());
    let mut driver = Driver::new(&shop(), false);
    driver.keys(":stack deploy infra/Mail/compose.yml<enter>");
    assert_eq!(name(&driver), None, "the default name should be shown before recording");
    assert_snapshots("stack_new", &driver);
    driver.keys("<enter>");
    assert_eq!(name(&driver).as_deref(), Some("Mail"));
    driver.keys("<esc><esc>:stack deploy infra/Mail/compose.yml post<enter>");
    assert_eq!(name(&driver).as_deref(), Some("post"));
}

/// A command with all its arguments skips the prompt, so Esc must not return to one.
#[test]
fn esc_after_a_complete_deploy_command_returns_to_the_view() {
    let command = ":stack deploy a.yml shop<enter>";
    let mut driver = Driver::new(&shop(), false);
    driver.keys(command);
    record(&mut driver, Ok(deploy()));
    assert!(driver.screen(80, 24).contains("Plan: deploy shop"));
    driver.keys("<esc>");
    assert!(!driver.screen(80, 24).contains("╭ Deploy"), "{}", driver.screen(80, 24));
    driver.keys(command);
    driver.keys("<esc>");
    assert!(!driver.screen(80, 24).contains("╭ Deploy"), "{}", driver.screen(80, 24));
    assert!(stack_request(&driver).unwrap().0.is_canceled());
    // An error opens the prompt so that the user can correct the arguments.
    driver.keys(command);
    record(&mut driver, Err("open a.yml: no such file"));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("stack           shop") && screen.contains("no such file"), "{screen}");
    driver.keys("<enter>");
    record(&mut driver, Ok(deploy()));
    driver.keys("<esc>");
    assert!(driver.screen(80, 24).contains("stack           shop"));
}

#[test]
fn card_lists_each_service_that_has_not_converged() {
    let mut driver = with_plan();
    driver.keys("y");
    let mail = Target::New(StackObject::Service, "shop_mail".into());
    for target in [service("shop_api"), mail, service("shop_web")] {
        accept_write(&mut driver, target);
    }
    driver.advance_secs(1);
    assert_snapshots("stack_failed", &driver);
}

#[test]
fn long_error_does_not_hide_other_lines_of_the_card() {
    let mut driver = with_plan();
    driver.keys("y");
    accept_write(&mut driver, service("shop_api"));
    let mail = Target::New(StackObject::Service, "shop_mail".into());
    let rejected = Outcome::Rejected("the engine says a lot about it; ".repeat(9));
    driver.send(Event::Outcome(mail, Box::new(rejected)));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("│   applied: deploy api"), "{screen}");
    assert!(screen.contains("… 2 more lines"), "{screen}");
    assert!(driver.screen(80, 40).contains("✗ api: update paused"));
    // The card points to a page with the full text.
    assert!(screen.contains("X show all"), "{screen}");
    driver.keys("X");
    let page = driver.screen(80, 24);
    let text = page.replace('│', " ").split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(text.matches("says a lot").count(), 9, "{page}");
    assert!(page.contains("✗ api: update paused"), "{page}");
}

/// Returns a cluster in which one task of `shop_api` has been updated.
fn rolling_out() -> Cluster {
    let mut c = shop();
    c.tasks.retain(|task| task.service.as_str() != "id-of-shop_api");
    for (slot, age) in [(1, 60), (2, 900), (3, 900)] {
        c = c.task(slot, TaskState::Running, "", age);
    }
    Arc::make_mut(&mut c.tasks.iter_mut().rev().nth(2).unwrap().spec).template = 2;
    c = c.update(UpdateState::Updating, "update in progress");
    let monitor = Duration::from_secs(300);
    let service = c.last();
    service.version = 100;
    service.template = 2;
    service.update_config = UpdateConfig {
        parallelism: 1,
        delay: monitor,
        monitor,
        on_failure: FailureAction::Rollback,
        order: "stop-first".into(),
    };
    c
}

#[test]
fn stack_deploy_supports_canary_rollout() {
    let mut driver = with_plan();
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Tab canary"), "{screen}");
    driver.keys("<tab>");
    assert_snapshots("stack_careful_plan", &driver);
    driver.keys("<tab>");
    assert_eq!(driver.screen(80, 24), screen);
    driver.keys("<tab>y");
    let mail = Target::New(StackObject::Service, "shop_mail".into());
    for target in [service("shop_api"), mail, service("shop_web")] {
        let outcome = Outcome::Applied { version: 100, warnings: Vec::new() };
        driver.send(Event::Outcome(target, Box::new(outcome)));
    }
    driver.send_deltas(rolling_out().deltas(2));
    assert_snapshots("stack_careful_card", &driver);

    // Rolling back and continuing at full speed each get their own plan.
    driver.keys("<c-r>");
    assert!(matches!(stack_request(&driver), Some((_, StackRequest::Undo(..)))));
    driver.keys("<esc><c-g>");
    let Some((_, StackRequest::RestorePolicies { policies, is_promotion: goes_on, .. })) =
        stack_request(&driver)
    else {
        panic!("{}", driver.screen(80, 24))
    };
    assert_eq!((policies.len(), policies[0].service.as_str()), (1, "id-of-shop_api"));
    assert!(goes_on);
    let mut canary = deploy();
    canary.watch = Some(Duration::from_secs(300));
    let plan = StackPlan::new(ClusterNo(0), &canary, &shop().store());
    let current = plan.steps().into_iter().find(|step| step.name == "shop_api").unwrap().after;
    let current = Document::from_service(&object_json("shop_api", current)).unwrap();
    let found = vec![(current, policies[0].policy.clone())];
    record(&mut driver, Ok(Recording::restore_policies("shop", found)));
    assert_snapshots("stack_at_full_speed", &driver);
}

#[test]
fn read_only_mode_shows_stack_plans_but_never_writes() {
    let mut driver = Driver::new(&shop(), true);
    for keys in
        ["9ju", "9j<delete>", ":stack deploy a.yml shop<enter><esc>", ":stack rm shop<enter><esc>"]
    {
        driver.keys(keys);
        assert!(stack_request(&driver).is_none(), "{keys}");
        driver.effects.extend(driver.app.update(Msg::Tick, driver.now));
        driver.advance_secs(60);
    }
    driver.keys(":stack deploy a.yml shop<enter>");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Read-only: changes are disabled"), "{screen}");
    driver.keys("<esc>:stack plan a.yml shop<enter>");
    record(&mut driver, Ok(deploy()));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("2 to update") && !screen.contains("y apply"), "{screen}");
    driver.keys("yshop<enter>");
    assert_eq!(write_count(&driver), 0);
}

/// The deploy would fail halfway through.
#[test]
fn blocked_deploy_cannot_be_confirmed() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9jucompose.yml<enter>");
    let mut recording = deploy();
    let config = |data: &str| json!({ "Name": "shop_cfg", "Data": data });
    recording.known_objects.insert(StackObject::Config, object_json("shop_cfg", config("b2xk")));
    let target = WriteTarget::Existing { id: "id-of-shop_cfg".into(), version: 7 };
    let kind = StackObject::Config;
    let body = config("bmV3");
    recording.writes.push(RecordedWrite { kind, target, body, credentials: None });
    record(&mut driver, Ok(recording));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("✗ Deploy blocked"), "{screen}");
    driver.keys("y");
    assert_eq!(write_count(&driver), 0);

    // Rotating the config unblocks the deploy.
    driver.keys("R");
    let screen = driver.screen(80, 40);
    assert!(screen.contains("+ config cfg-"), "{screen}");
    driver.keys("y");
    assert_eq!(write_count(&driver), 1);
}

/// Secrets can't be read back, so a changed secret is detected only when the engine
/// rejects the update.
#[test]
fn changed_secret_produces_a_plan_that_rotates_it() {
    let with_secret = || {
        let mut recording = deploy();
        let secret = |data: &str| json!({ "Name": "shop_db_pass", "Data": data });
        recording.known_objects.insert(
            StackObject::Secret,
            object_json("shop_db_pass", json!({ "Name": "shop_db_pass" })),
        );
        let target = WriteTarget::Existing { id: "id-of-shop_db_pass".into(), version: 7 };
        let kind = StackObject::Secret;
        let body = secret("bmV3");
        recording.writes.insert(0, RecordedWrite { kind, target, body, credentials: None });
        recording
    };
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9jucompose.yml<enter>");
    record(&mut driver, Ok(with_secret()));
    driver.keys("y");
    let secret = Target::Object(StackObject::Secret, "id-of-shop_db_pass".into());
    let error = "the engine answered 400: rpc error: code = InvalidArgument desc = only updates to \
        Labels are allowed";
    driver.send(Event::Outcome(secret, Box::new(Outcome::Rejected(error.into()))));
    let mail = Target::New(StackObject::Service, "shop_mail".into());
    for target in [service("shop_api"), mail, service("shop_web")] {
        let not_sent =
            Outcome::Rejected("nothing was sent: check secret shop_db_pass failed".into());
        driver.send(Event::Outcome(target, Box::new(not_sent)));
    }
    let Some((_, StackRequest::Deploy(_, rotation))) = stack_request(&driver) else { panic!() };
    assert_eq!(rotation.secrets, ["shop_db_pass"]);
    let rotation = rotation.clone();
    let mut recording = with_secret();
    recording.apply_rotation(&rotation);
    record(&mut driver, Ok(recording));
    assert_snapshots("stack_changed_secret", &driver);
    let before = write_count(&driver);
    driver.keys("<esc>");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("--rotate-secret shop_db_pass"), "{screen}");
    assert_eq!(write_count(&driver), before, "nothing should be written without confirmation");
}

/// `r` on a stack lists its earlier deploys and builds one plan for all of its services.
#[test]
fn stack_rolls_back_to_an_earlier_deploy() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9jr");
    assert_eq!(driver.last_argument(Session::past_deploys).map(Vec::len), Some(3));
    let past = |secs, user: Option<&str>, image: &str| PastDeploy {
        stack: "shop".into(),
        deploy: StackDeploy { at: ago(secs), who: user.map(Into::into) },
        until: None,
        services: vec![PastService {
            id: Some("id-of-shop_web".into()),
            name: "shop_web".into(),
            spec: spec("shop_web", image, 6),
        }],
        changes: vec![format!("web: image shop_web:3 → {image}")],
        is_undone: false,
        is_policy_only: false,
        skipped: vec![SkipReason::CreatedLater.warning(StackObject::Service, "shop_mail")],
    };
    let deploys = vec![past(7_200, Some("ann"), "shop_web:2"), past(90_000, None, "shop_web:1")];
    driver.answer(Session::past_deploys, Ok(deploys));
    assert_snapshots("stack_past", &driver);
    driver.keys("j<enter>");
    let Some((_, StackRequest::PastDeploy(requested))) = stack_request(&driver) else { panic!() };
    assert_eq!(requested.deploy.at, ago(90_000));
    let current = ReadBack::Found(Box::new(
        Document::from_service(&object_json("shop_web", spec("shop_web", "shop_web:3", 6)))
            .unwrap(),
    ));
    let recording = Recording::past_deploy(requested, &[current]);
    record(&mut driver, Ok(recording));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Plan: roll back stack shop"), "{screen}");
    assert!(screen.contains("image 3 → 1"), "{screen}");
    assert!(screen.contains("Skips service shop_mail"), "{screen}");
    driver.advance_secs(1);
    driver.keys("y");
    assert_eq!(write_count(&driver), 1);
}

#[test]
fn stack_rollback_without_an_earlier_deploy_explains_why() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9jr");
    driver.answer(Session::past_deploys, Ok(Vec::new()));
    assert!(driver.screen(80, 24).contains("No earlier deploy with different service specs"));
}

/// No task was running when the removal was planned.
#[test]
fn stack_removal_is_replanned_when_tasks_start() {
    let mut idle = shop();
    idle.tasks.clear();
    let mut driver = Driver::new(&idle, false);
    driver.keys(":stack rm shop<enter>");
    record(&mut driver, Ok(Recording::removal("shop", known_objects())));
    driver.send_deltas(shop().deltas(2));
    driver.keys("shop<enter>");
    let screen = driver.screen(120, 40);
    assert!(write_count(&driver) == 0 && screen.contains("New plan:"), "{screen}");
    driver.keys("shop<enter>");
    assert_eq!(write_count(&driver), 1);
}

#[test]
fn deploy_card_reports_a_failed_audit_write() {
    let mut driver = with_plan();
    driver.keys("y");
    let steps = commands(&driver).find_map(|command| match command {
        Command::Deploy(approved) => Some(approved.plan().steps()),
        _ => None,
    });
    for step in steps.unwrap() {
        driver.send(Event::AuditFailed(step.target.clone(), "disk full".into()));
        accept_write(&mut driver, step.target);
    }
    driver.advance_secs(30);
    let screen = driver.screen(120, 40);
    let is_in_card = |line: &str| {
        line.contains("not recorded in the audit log: disk full") && line.contains('│')
    };
    assert!(screen.lines().any(is_in_card), "{screen}");
}

#[test]
fn deploy_write_with_a_lost_response_is_resolved_once() {
    for (version, image, count, learned) in [
        (8, "shop_api:2", "1 of 3 applied", &["taken"][..]),
        (7, "shop_api:1", "0 of 3 applied", &["not carried out"]),
        // Someone else wrote a different spec, either before or after the deploy's write.
        (9, "shop_api:3", "0 of 3 applied", &["conflict"]),
    ] {
        let mut swarm = shop();
        swarm.services.iter_mut().for_each(|service| service.version = 7);
        let mut driver = Driver::new(&swarm, false);
        driver.keys("9jucompose.yml<enter>");
        record(&mut driver, Ok(deploy()));
        driver.keys("y");
        driver.send(Event::Outcome(service("shop_api"), Box::new(Outcome::Unknown("lost".into()))));
        let api = swarm.services.iter_mut().find(|service| &*service.name == "shop_api").unwrap();
        api.version = version;
        api.spec = spec("shop_api", image, 3).to_string().into();
        let current = Document::from_listed(api).unwrap();
        for list in 2..5 {
            driver.send_deltas(swarm.deltas(list));
            driver.advance_secs(40);
            driver.respond_to_read_back(current.clone());
        }
        let results = commands(&driver).filter_map(|command| match command {
            Command::RecordOutcome(learned) => {
                assert_eq!(
                    learned.written.is_some(),
                    learned.result == skep::cluster::AuditResult::Applied
                );
                Some(learned.result.stored_name())
            }
            _ => None,
        });
        assert_eq!(results.collect::<Vec<_>>(), learned);
        let screen = driver.screen(120, 40);
        assert!(screen.contains(count), "{screen}");
        assert!(!screen.contains("result unknown"), "{screen}");
    }
}
