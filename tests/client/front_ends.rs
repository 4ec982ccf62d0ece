//! Runs each kind of change from a key and from its command, with and without another writer or
//! a lost connection, and checks that both make the same writes and reach the same outcome.

use std::{
    io::{Read, Write},
    os::unix::net::UnixStream,
    path::PathBuf,
    sync::mpsc,
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use skep::demo::Demo;
use tempfile::TempDir;
use tokio::sync::watch;

use crate::{
    docker_cli::have_docker,
    mock_proxy::{MockProxy, ProxyAction},
    serve,
    support::skep_with_env,
    tui::{LONG_TIMEOUT, Tui},
};

const STACK: &str = "ledger_production";
const MAILER: &str = "ledger_production_invoice-mailer";
/// The service that the other writer changes. It is the last one that a plan writes.
const MATCHER: &str = "ledger_production_payment-matcher";
const NODE: &str = "node-5";
/// The keys that list the two services, with the cursor on the first.
const LIST: &str = "2/ledger_production_\r";

const COMPOSE_FILE: &str = r#"
version: "3.8"
services:
  invoice-mailer: { image: "shop/api:TAG", deploy: { update_config: { monitor: 200ms } } }
  payment-matcher: { image: "shop/api:1.8", deploy: { update_config: { monitor: 200ms } } }
"#;

/// What disturbs a change.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Race {
    None,
    /// The other writer acts while the plan waits for its confirmation.
    BeforeConfirmation,
    /// The other writer acts while the first write is on its way.
    BetweenWrites,
    /// The first write never reaches the engine.
    LostRequest,
    /// The engine applies the first write, but its response is lost.
    LostReply,
    /// Like `LostReply`, and then no request arrives until the test ends the outage.
    LongOutage,
}

/// The number of plans to confirm, and whether the change then succeeds.
type Expected = (usize, bool);

const ASKS_ONCE: Expected = (1, true);
const ASKS_AGAIN: Expected = (2, true);

#[derive(Clone, Copy)]
struct Case {
    prepare: fn(&Swarm),
    /// The keys that lead to the plan.
    keys: &'static [&'static str],
    /// The commands that make the same change. The other writer disturbs the last one.
    commands: &'static [&'static str],
    other_writer: fn(&Swarm),
    /// What happens without a race, and in each one with the other writer.
    expected: [Expected; 3],
}

impl Case {
    fn is_deploy(&self) -> bool {
        self.commands.iter().any(|line| line.starts_with("stack deploy"))
    }
}

/// A case that changes the two services, of which the other writer relabels one.
const ON_SERVICES: Case = Case {
    prepare: Swarm::create_stack,
    keys: &[],
    commands: &[],
    other_writer: Swarm::relabel_matcher,
    expected: [ASKS_ONCE, ASKS_AGAIN, ASKS_AGAIN],
};

/// What a front end has done.
#[derive(Debug, PartialEq)]
struct Report {
    is_success: bool,
    /// The action, the object and the diff of each applied write, from the audit file.
    writes: Vec<String>,
    state: Vec<String>,
}

/// A simulated Swarm, which skep reaches through a proxy and the other writer directly.
struct Swarm {
    demo: Demo,
    proxy: MockProxy,
    dir: TempDir,
}

impl Swarm {
    /// Returns a Swarm whose first write is that of the plan, and not that of a download.
    fn new() -> Self {
        Self::with_pre_pull(false)
    }

    fn with_pre_pull(pre_pull: bool) -> Self {
        let (demo, dir) = serve("calm", &[]);
        let config = format!(
            "no_tag_list = true\n[rollout]\nwatch = \"1s\"\npre_pull = {pre_pull}\n\
             [triage]\nsite_requests = \"never\"\n"
        );
        std::fs::create_dir(dir.path().join("skep")).unwrap();
        std::fs::write(dir.path().join("skep/config.toml"), config).unwrap();
        for tag in ["1.8", "1.9"] {
            let file = dir.path().join(format!("{tag}.yml"));
            std::fs::write(file, COMPOSE_FILE.replace("TAG", tag)).unwrap();
        }
        Self { proxy: MockProxy::new(demo.socket()), demo, dir }
    }

    fn environment(&self) -> Vec<(String, String)> {
        let dir = self.dir.path().display().to_string();
        ["XDG_CONFIG_HOME", "XDG_STATE_HOME"].map(|name| (name.to_owned(), dir.clone())).into()
    }

    fn expand(&self, text: &str) -> String {
        let dir = self.dir.path().display().to_string();
        let names = [
            ("MAILER", MAILER),
            ("MATCHER", MATCHER),
            ("STACK", STACK),
            ("NODE", NODE),
            ("DIR", &dir),
        ];
        names.iter().fold(text.to_owned(), |text, (name, value)| text.replace(name, value))
    }

    fn arguments(&self, line: &str) -> Vec<String> {
        let line = format!("-H {} {}", self.proxy.endpoint(), self.expand(line));
        line.split_whitespace().map(str::to_owned).collect()
    }

    /// Runs a command that prepares a case.
    fn run(&self, line: &str) {
        let arguments = self.arguments(&format!("{line} --yes"));
        let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
        let (code, output) = skep_with_env(&arguments, &self.environment());
        assert_eq!(code, 0, "{line}: {output}");
    }

    fn start(&self, line: &str) -> Tui {
        let arguments = self.arguments(line);
        let arguments = Vec::from_iter(arguments.iter().map(String::as_str));
        Tui::start_with_env(140, 50, &arguments, &self.environment())
    }

    /// Sends a request straight to the engine.
    fn request(&self, line: &str, body: &Value) -> Value {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let mut engine = UnixStream::connect(self.demo.socket()).unwrap();
        let headers = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
        write!(engine, "{line} HTTP/1.0\r\n{headers}\r\n\r\n{body}").unwrap();

        let mut response = String::new();
        engine.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        assert!(head.split(' ').nth(1).unwrap().starts_with('2'), "{line}: {response}");
        serde_json::from_str(body).unwrap_or_default()
    }

    fn update(&self, kind: &str, name: &str, edit: impl Fn(&mut Value)) {
        let objects = self.request(&format!("GET /{kind}"), &Value::Null);
        let is_named =
            |o: &&Value| o["Spec"]["Name"] == name || o["Description"]["Hostname"] == name;
        let object = objects.as_array().unwrap().iter().find(is_named).unwrap();

        let mut spec = object["Spec"].clone();
        edit(&mut spec);
        let id = object["ID"].as_str().unwrap();
        self.request(
            &format!("POST /{kind}/{id}/update?version={}", object["Version"]["Index"]),
            &spec,
        );
    }

    fn create(&self, name: &str, edit: impl FnOnce(&mut Value)) {
        let mut spec = json!({
            "Name": name,
            "Labels": {},
            "TaskTemplate": { "ContainerSpec": { "Image": "shop/api:1.8" } },
            "Mode": { "Replicated": { "Replicas": 1 } },
            "UpdateConfig": { "Parallelism": 1, "Monitor": 200_000_000 },
        });
        edit(&mut spec);
        self.request("POST /services/create", &spec);
    }

    fn create_in_stack(&self, name: &str) {
        self.create(name, |spec| spec["Labels"]["com.docker.stack.namespace"] = STACK.into());
    }

    fn create_stack(&self) {
        self.create_in_stack(MAILER);
        self.create_in_stack(MATCHER);
        // These write nothing, and wait for the tasks.
        self.run("service scale MAILER=1 MATCHER=1");
    }

    fn relabel_matcher(&self) {
        self.update("services", MATCHER, |spec| spec["Labels"]["ci"] = "1".into());
    }

    fn relabel_node(&self) {
        self.update("nodes", NODE, |spec| spec["Labels"] = json!({ "rack": "7" }));
    }

    /// Starts a database that has its data on the node, and can't run anywhere else.
    fn land_database(&self) {
        self.create("ledger-database", |spec| {
            let template = &mut spec["TaskTemplate"];
            template["Placement"] = json!({ "Constraints": [format!("node.hostname=={NODE}")] });
            template["ContainerSpec"]["Mounts"] =
                json!([{ "Type": "volume", "Source": "ledger-data", "Target": "/data" }]);
        });
        self.run("service scale ledger-database=1");
    }

    fn audit_file(&self) -> PathBuf {
        self.dir.path().join("skep/audit.jsonl")
    }

    fn applied_writes(&self) -> Vec<String> {
        let text = std::fs::read_to_string(self.audit_file()).unwrap_or_default();
        // The last line may still be incomplete.
        let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let records = lines.map(|line| serde_json::from_str::<Value>(line).unwrap());
        let describe = |record: Value| {
            let object = ["service", "node", "network"].map(|kind| &record[kind]);
            format!("{} {object:?} {}", record["action"], record["diff"])
        };
        // The nodes that need a download depend on where the simulation has placed the tasks.
        let is_applied = |record: &Value| record["result"] == "taken" && record["helper"].is_null();
        let mut writes = Vec::from_iter(records.filter(is_applied).map(describe));
        writes.sort();
        writes
    }

    /// Holds the next write back until the sender is dropped. The receiver reports its arrival.
    fn hold_next_write(&self) -> (watch::Sender<()>, mpsc::Receiver<()>) {
        let engine = self.demo.socket().to_owned();
        let (release, released) = watch::channel(());
        let (report, arrived) = mpsc::channel();
        self.proxy.handler(move |line| {
            if line.starts_with("GET ") || line.starts_with("HEAD ") {
                return ProxyAction::Forward(engine.clone());
            }
            let _ = report.send(());
            ProxyAction::Hold(released.clone(), engine.clone())
        });
        (release, arrived)
    }

    fn lose_next_write(&self, race: Race) {
        let engine = self.demo.socket().to_owned();
        let mut has_lost_write = false;
        self.proxy.handler(move |line| {
            let is_read = line.starts_with("GET ") || line.starts_with("HEAD ");
            if has_lost_write && race == Race::LongOutage {
                return ProxyAction::LoseRequest;
            }
            if is_read || has_lost_write {
                return ProxyAction::Forward(engine.clone());
            }

            has_lost_write = true;
            if race == Race::LostRequest {
                ProxyAction::LoseRequest
            } else {
                ProxyAction::LoseReply(engine.clone())
            }
        });
    }

    /// Returns the specs of the stack's services, and the availability of the node.
    fn state(&self) -> Vec<String> {
        let services = self.request("GET /services", &Value::Null);
        let specs = services.as_array().unwrap().iter().map(|service| &service["Spec"]);
        let describe = |spec: &Value| {
            let image = &spec["TaskTemplate"]["ContainerSpec"]["Image"];
            format!("{} {image} {}", spec["Name"], spec["Mode"])
        };
        let mut state = Vec::from_iter(specs.map(describe).filter(|text| text.contains(STACK)));
        let nodes = self.request("GET /nodes", &Value::Null);
        let node = nodes.as_array().unwrap().iter().find(|n| n["Description"]["Hostname"] == NODE);
        state.push(node.unwrap()["Spec"]["Availability"].to_string());
        state.sort();
        state
    }

    /// Confirms the first plan with `confirm`, while the other writer acts as `race` says.
    /// `wait_until_seen` returns once the front end has the other writer's change.
    fn race(
        &self,
        case: &Case,
        race: Race,
        wait_until_seen: impl FnOnce(),
        confirm: impl FnOnce(),
    ) {
        match race {
            Race::None => confirm(),
            Race::BeforeConfirmation => {
                (case.other_writer)(self);
                wait_until_seen();
                confirm();
            }
            Race::BetweenWrites => {
                let (release, arrived) = self.hold_next_write();
                confirm();
                arrived.recv_timeout(LONG_TIMEOUT).expect("a write should be sent");
                self.proxy.forward_all();
                (case.other_writer)(self);
                drop(release);
            }
            Race::LostRequest | Race::LostReply | Race::LongOutage => {
                self.lose_next_write(race);
                confirm();
            }
        }
    }
}

/// Returns the name that a prompt at the end of `text` asks for, if it asks for one.
fn name_to_type(text: &str) -> Option<String> {
    let (before, _) = text.rsplit_once("\" to confirm")?;
    Some(before.rsplit_once("type \"")?.1.to_owned())
}

/// Waits for the command's prompt number `count`, and returns its answer.
fn wait_for_prompt(command: &Tui, count: usize) -> String {
    let prompts =
        |output: &str| output.matches("[y/N]").count() + output.matches("\" to confirm").count();
    let output = || String::from_utf8_lossy(&command.raw()).into_owned();
    command.wait_until(LONG_TIMEOUT, &format!("prompt {count} appears"), |_| {
        prompts(&output()) >= count
    });

    let output = output();
    let last_line = output.trim_end().lines().last().unwrap();
    format!("{}\r", name_to_type(last_line).as_deref().unwrap_or("y"))
}

fn by_command(swarm: &Swarm, case: &Case, race: Race, (plans, is_success): Expected) -> bool {
    let (last, earlier) = case.commands.split_last().unwrap();
    earlier.iter().for_each(|line| swarm.run(line));

    let timeout = if race == Race::LongOutage { " --timeout 1s" } else { "" };
    let mut command = swarm.start(&format!("{last}{timeout}"));
    let answer = wait_for_prompt(&command, 1);
    swarm.race(case, race, || {}, || command.keys(&answer));
    for count in 2..=plans {
        let answer = wait_for_prompt(&command, count);
        command.keys(&answer);
    }

    // Like the UI, the command offers to undo a failed deploy. That offer is declined.
    if race == Race::LongOutage {
        let code = command.wait_for_exit(LONG_TIMEOUT);
        let output = String::from_utf8_lossy(&command.raw()).into_owned();
        assert!(code == 1 && output.contains("the result is unknown"), "{code}: {output}");
        return false;
    }
    if !is_success && case.is_deploy() && race != Race::LostRequest {
        wait_for_prompt(&command, plans + 1);
        command.keys("n\r");
    }
    command.wait_for_exit(LONG_TIMEOUT) == 0
}

fn shows_plan(screen: &str, is_revised: bool) -> bool {
    let can_confirm = screen.contains("y apply") || name_to_type(screen).is_some();
    can_confirm && screen.contains("New plan:") == is_revised
}

/// Confirms the plan on the screen. A `y` is ignored if it comes too soon, so it is repeated.
fn confirm_in_ui(ui: &mut Tui, is_revised: bool) {
    let started_at = Instant::now();
    if let Some(name) = name_to_type(&ui.screen()) {
        // If the UI replaces the plan just now, the name must not confirm the new one.
        let is_typed = |screen: &str| {
            screen.rsplit_once("\" to confirm").is_some_and(|(_, input)| input.contains(&name))
        };
        ui.keys(&name);
        ui.wait_until(LONG_TIMEOUT, "the name is typed", |screen| {
            is_typed(screen) || !shows_plan(screen, is_revised)
        });
        if shows_plan(&ui.screen(), is_revised) {
            ui.keys("\r");
        }
        return;
    }
    while shows_plan(&ui.screen(), is_revised) {
        assert!(started_at.elapsed() < LONG_TIMEOUT, "still open:\n{}", ui.screen());
        ui.keys("y");
        ui.allow_time_for(|screen| !shows_plan(screen, is_revised) || screen.contains("Review it"));
    }
}

/// Confirms the plan that has replaced the first one, and waits for its first write.
fn confirm_revised_plan(ui: &mut Tui, swarm: &Swarm) {
    let earlier_writes = swarm.applied_writes().len();
    let has_written = || swarm.applied_writes().len() > earlier_writes;
    loop {
        // The rest of a name that was typed for the replaced plan may have landed in this one.
        ui.keys("\x15");
        confirm_in_ui(ui, true);
        // The other writer's tasks may still be starting. If that changes the plan once more, the
        // UI clears the typed name.
        let asks_again = |screen: &str| screen.contains("\" to confirm: ▏");
        ui.wait_until(LONG_TIMEOUT, "the new plan is applied", |s| has_written() || asks_again(s));
        if has_written() {
            return;
        }
    }
}

/// Returns the symbols of the cards in the Actions panel, once all of them have finished.
fn finished_cards(screen: &str) -> Option<Vec<char>> {
    let panel = screen.lines().skip_while(|line| !line.contains("╭ Actions ")).skip(1);
    let symbols = panel.filter_map(|line| line.strip_prefix("│ ")?.chars().next());
    let symbols = Vec::from_iter(symbols.filter(|symbol| *symbol != ' '));
    let is_finished = |symbol: &char| "✓✗!-".contains(*symbol);
    (!symbols.is_empty() && symbols.iter().all(is_finished)).then_some(symbols)
}

fn by_key(swarm: &Swarm, case: &Case, race: Race, (plans, should_succeed): Expected) -> bool {
    let mut ui = swarm.start("");
    ui.wait_for_line(LONG_TIMEOUT, &["● live", "services", "tasks"]);
    for keys in case.keys {
        ui.keys(&swarm.expand(keys));
    }
    ui.wait_until(LONG_TIMEOUT, "the plan appears", |screen| shows_plan(screen, false));

    // A service that is created last shows in the header that the earlier writes have arrived.
    let ui = std::cell::RefCell::new(ui);
    let wait_until_seen = || {
        swarm.create("marker", |spec| spec["Mode"]["Replicated"]["Replicas"] = 0.into());
        let services = swarm.request("GET /services", &Value::Null).as_array().unwrap().len();
        let total = |screen: &str| {
            let (_, counts) = screen.lines().next()?.split_once("services ")?;
            counts.split(' ').next()?.split_once('/')?.1.parse::<usize>().ok()
        };
        ui.borrow()
            .wait_until(LONG_TIMEOUT, "the marker is counted", |s| total(s) == Some(services));
        // Tasks are polled, so those of a new service arrive after the service.
        ui.borrow().wait_until(LONG_TIMEOUT, "the running tasks are counted", |screen| {
            let tasks = swarm.request("GET /tasks", &Value::Null);
            let is_running = |task: &&Value| task["Status"]["State"] == "running";
            let running = tasks.as_array().unwrap().iter().filter(is_running).count();
            screen.lines().next().unwrap_or_default().contains(&format!("tasks {running} "))
        });
        ui.borrow().allow_time_for(|screen| screen.contains("New plan:"));
    };
    // The UI may replace a plan that has become riskier without waiting for a key.
    let confirm_first = || {
        if shows_plan(&ui.borrow().screen(), false) {
            confirm_in_ui(&mut ui.borrow_mut(), false);
        }
    };
    swarm.race(case, race, wait_until_seen, confirm_first);

    let mut ui = ui.into_inner();
    if race == Race::LongOutage {
        // The UI has no timeout. It gives no verdict until it has read the object back.
        ui.wait_until(LONG_TIMEOUT, "the outcome is unknown", |s| s.contains("unknown"));
        swarm.proxy.forward_all();
    }
    if plans > 1 {
        ui.wait_until(LONG_TIMEOUT, "a new plan appears", |screen| shows_plan(screen, true));
        confirm_revised_plan(&mut ui, swarm);
    }

    let started_at = Instant::now();
    loop {
        let screen = ui.screen();
        let is_pending =
            ["Plan: ", "╭ Checking", "╭ Downloading"].iter().any(|text| screen.contains(text));
        if !is_pending && let Some(cards) = finished_cards(&screen) {
            let is_success = cards.iter().all(|symbol| "✓-".contains(*symbol));
            // The card of a conflict stays until the first event of the new plan replaces it.
            if is_success || !should_succeed {
                return is_success;
            }
        }
        assert!(started_at.elapsed() < LONG_TIMEOUT, "the change did not finish:\n{screen}");

        // If the frame was late, a repeated `y` reached the list, where it opens the YAML page.
        let shows_yaml = |screen: &str| screen.contains(" · YAML ");
        if shows_yaml(&screen) {
            ui.keys("\x1b");
            ui.wait_until(LONG_TIMEOUT, "the YAML page closes", |screen| !shows_yaml(screen));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

type FrontEnd = fn(&Swarm, &Case, Race, Expected) -> bool;

async fn run_with(front_end: FrontEnd, case: Case, race: Race, expected: Expected) -> Report {
    let swarm = Swarm::with_pre_pull(race == Race::None);
    let run = move || {
        (case.prepare)(&swarm);
        let _ = std::fs::remove_file(swarm.audit_file());
        let is_success = front_end(&swarm, &case, race, expected);
        Report { is_success, writes: swarm.applied_writes(), state: swarm.state() }
    };
    tokio::task::spawn_blocking(run).await.unwrap()
}

async fn check(case: Case) {
    let races = [Race::None, Race::BeforeConfirmation, Race::BetweenWrites];
    for (race, expected) in races.into_iter().zip(case.expected) {
        let by_command = run_with(by_command, case, race, expected).await;
        assert_eq!(by_command.is_success, expected.1, "{race:?}: {by_command:?}");
        assert!(!by_command.writes.is_empty(), "{race:?}");

        let by_key = run_with(by_key, case, race, expected).await;
        assert_eq!(by_key, by_command, "{race:?}");
    }
}

/// Checks a case whose only write is lost in each possible way.
async fn check_lost_writes(case: Case) {
    let lost_reply = run_with(by_command, case, Race::LostReply, ASKS_ONCE).await;
    assert!(lost_reply.is_success && !lost_reply.writes.is_empty(), "{lost_reply:?}");
    assert_eq!(run_with(by_key, case, Race::LostReply, ASKS_ONCE).await, lost_reply);

    let lost_request = run_with(by_command, case, Race::LostRequest, (1, false)).await;
    assert!(!lost_request.is_success && lost_request.writes.is_empty(), "{lost_request:?}");
    assert_ne!(lost_request.state, lost_reply.state);
    assert_eq!(run_with(by_key, case, Race::LostRequest, (1, false)).await, lost_request);

    // The command ends during the outage, and leaves its write in place.
    let outage = run_with(by_command, case, Race::LongOutage, (1, false)).await;
    assert_eq!(outage.state, lost_reply.state);
    assert_eq!(run_with(by_key, case, Race::LongOutage, ASKS_ONCE).await, lost_reply);
}

/// Declares one test for each row of the table.
macro_rules! cases {
    ($check:ident: $($name:ident: $case:expr,)*) => {$(
        #[tokio::test(flavor = "multi_thread")]
        async fn $name() {
            let case: Case = $case;
            if !case.is_deploy() || have_docker().await {
                $check(case).await;
            }
        }
    )*};
}

cases! { check:
    scale: Case {
        keys: &[LIST, "  s\x153\r"],
        commands: &["service scale MAILER=3 MATCHER=3"],
        ..ON_SERVICES
    },
    update_image: Case {
        keys: &["2/MATCHER\r", "u\x15shop/api:1.9\r"],
        commands: &["service update MATCHER --image shop/api:1.9"],
        ..ON_SERVICES
    },
    restart: Case {
        keys: &["2/MATCHER\r", "f"],
        commands: &["service update MATCHER --force"],
        ..ON_SERVICES
    },
    roll_back_after_a_canary: Case {
        prepare: |swarm| {
            swarm.create_stack();
            swarm.run("service update MAILER --image shop/api:1.9 --canary --no-resolve-image");
            swarm.run("service update MATCHER --image shop/api:1.9 --canary --no-resolve-image");
        },
        keys: &[LIST, "  r"],
        commands: &["service rollback MAILER", "service rollback MATCHER"],
        ..ON_SERVICES
    },
    remove_services: Case {
        keys: &[LIST, "  :remove\r"],
        commands: &["service rm MAILER MATCHER"],
        ..ON_SERVICES
    },
    stop_a_stack: Case {
        keys: &[":stack stop STACK\r"],
        commands: &["stack stop STACK"],
        ..ON_SERVICES
    },
    start_services: Case {
        prepare: |swarm| {
            swarm.create_stack();
            swarm.run("service stop MAILER MATCHER");
        },
        keys: &[LIST, "  A"],
        commands: &["service start MAILER MATCHER"],
        ..ON_SERVICES
    },
    deploy: Case {
        prepare: |swarm| swarm.run("stack deploy STACK -c DIR/1.8.yml --resolve-image never"),
        keys: &[":stack deploy DIR/1.9.yml STACK --resolve-image never\r"],
        commands: &["stack deploy STACK -c DIR/1.9.yml --resolve-image never"],
        other_writer: |swarm| {
            swarm.update("services", MATCHER, |spec| {
                spec["TaskTemplate"]["ContainerSpec"]["Image"] = "shop/worker:3.1".into();
            });
        },
        expected: [ASKS_ONCE, ASKS_AGAIN, (1, false)],
    },
    remove_a_stack: Case {
        keys: &[":stack rm STACK\r"],
        commands: &["stack rm STACK"],
        other_writer: |swarm| {
            swarm.create_in_stack("ledger_production_statement-exporter");
            // A task that started only after the second plan would call for a third.
            swarm.run("service scale ledger_production_statement-exporter=1");
        },
        expected: [ASKS_ONCE, ASKS_AGAIN, (1, false)],
        ..ON_SERVICES
    },
    drain: Case {
        prepare: |_| {},
        keys: &["3/NODE\r", "D"],
        commands: &["node drain NODE"],
        other_writer: Swarm::relabel_node,
        ..ON_SERVICES
    },
    drain_while_a_database_lands: Case {
        prepare: |_| {},
        keys: &["3/NODE\r", "D"],
        commands: &["node drain NODE"],
        other_writer: Swarm::land_database,
        expected: [ASKS_ONCE, (2, false), ASKS_ONCE],
    },
    activate: Case {
        prepare: |swarm| swarm.run("node drain NODE"),
        keys: &["3/NODE\r", "A"],
        commands: &["node activate NODE"],
        other_writer: Swarm::relabel_node,
        ..ON_SERVICES
    },
}

cases! { check_lost_writes:
    lost_update: Case {
        keys: &["2/MATCHER\r", "u\x15shop/api:1.9\r"],
        commands: &["service update MATCHER --image shop/api:1.9 --rollback-on-failure"],
        ..ON_SERVICES
    },
    lost_deploy: Case {
        prepare: |swarm| swarm.run("stack deploy STACK -c DIR/1.8.yml --resolve-image never"),
        keys: &[":stack deploy DIR/1.9.yml STACK --resolve-image never\r"],
        commands: &["stack deploy STACK -c DIR/1.9.yml --resolve-image never"],
        ..ON_SERVICES
    },
    lost_drain: Case {
        prepare: |_| {},
        keys: &["3/NODE\r", "D"],
        commands: &["node drain NODE"],
        ..ON_SERVICES
    },
}

#[tokio::test(flavor = "multi_thread")]
async fn one_refused_target_blocks_the_others() {
    let swarm = Swarm::new();
    let run = move || {
        swarm.create_stack();
        swarm.run("service scale MAILER=0");
        swarm.run("service stop MATCHER");
        let before = swarm.state();

        let mut command = swarm.start("service start MAILER MATCHER --yes");
        assert_eq!(command.wait_for_exit(LONG_TIMEOUT), 1);

        let mut ui = swarm.start("");
        ui.wait_for_line(LONG_TIMEOUT, &["● live", "services", "tasks"]);
        ui.keys(LIST);
        ui.keys("  A");
        ui.wait_until(LONG_TIMEOUT, "the plan appears", |screen| screen.contains("Plan: "));
        assert!(!shows_plan(&ui.screen(), false), "{}", ui.screen());
        assert_eq!(swarm.state(), before);
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_without_a_history_does_not_return_to_a_stop() {
    let swarm = Swarm::new();
    let run = move || {
        swarm.create_stack();
        swarm.run("service stop MATCHER");
        swarm.run("service start MATCHER");
        std::fs::remove_dir_all(swarm.dir.path().join("skep/versions")).unwrap();
        let before = swarm.state();

        let mut command = swarm.start("service rollback MATCHER --yes");
        assert_eq!(command.wait_for_exit(LONG_TIMEOUT), 1);
        assert_eq!(swarm.state(), before);
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_from_before_an_unfinished_canary_survives_other_changes() {
    const CANARY: &str = "service update MATCHER --image shop/api:1.9 --canary --no-resolve-image";
    let swarm = Swarm::new();
    let run = move || {
        swarm.create_stack();
        let spec =
            || swarm.request(&format!("GET /services/{MATCHER}"), &Value::Null)["Spec"].take();
        let before = spec();

        // The second write would restore the policy.
        let (engine, mut writes) = (swarm.demo.socket().to_owned(), 0);
        swarm.proxy.handler(move |line| {
            writes += usize::from(line.starts_with("POST "));
            if writes == 2 && line.starts_with("POST ") {
                return ProxyAction::Respond(
                    "HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n".into(),
                );
            }
            ProxyAction::Forward(engine.clone())
        });
        assert_eq!(swarm.start(&format!("{CANARY} --yes")).wait_for_exit(LONG_TIMEOUT), 1);
        assert_ne!(spec()["UpdateConfig"], before["UpdateConfig"]);

        swarm.run("service scale MATCHER=2");
        swarm.run("service scale MATCHER=3");
        swarm.run(CANARY);
        assert_eq!(spec()["UpdateConfig"], before["UpdateConfig"]);
        assert_eq!(spec()["Labels"], before["Labels"]);
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_reply_does_not_end_the_canary_of_a_deploy() {
    if !have_docker().await {
        return;
    }
    let swarm = Swarm::new();
    let run = move || {
        swarm.run("stack deploy STACK -c DIR/1.8.yml --resolve-image never");
        let config = swarm.dir.path().join("skep/config.toml");
        let text = std::fs::read_to_string(&config).unwrap();
        std::fs::write(config, text.replace("1s", "1h")).unwrap();

        swarm.lose_next_write(Race::LongOutage);
        let command =
            swarm.start("stack deploy STACK -c DIR/1.9.yml --resolve-image never --canary --yes");
        let output = || String::from_utf8_lossy(&command.raw()).into_owned();
        command
            .wait_until(LONG_TIMEOUT, "the reply is lost", |_| output().contains("result unknown"));
        swarm.proxy.forward_all();

        command.wait_until(LONG_TIMEOUT, "the rollout is followed", |_| {
            output().contains("1/1 tasks up to date")
        });
        let service = swarm.request(&format!("GET /services/{MAILER}"), &Value::Null);
        assert_eq!(service["Spec"]["UpdateConfig"]["FailureAction"], "rollback", "{service:#}");
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}
