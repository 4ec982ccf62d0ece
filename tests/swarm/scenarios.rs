//! The list of scenarios, and the basic ones. Order matters because all scenarios share one Swarm.

use std::process::Command;

use super::{
    calm, causes, cleanup, compose, containers, crashes, differential, drain_restarts, form,
    forward, hostile,
    lab::{Lab, wait},
    logs, maintenance, monitor, networks, node_reach, nodes, notation, objects, plans, production,
    proxy, quorum, reach, rollouts, rotation, sent, service_commands, shell, stacks, tasks, triage,
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
    usage, versions, volumes, writes,
};

type Scenario = fn(&Lab);

pub const ALL: &[(&str, Scenario)] = &[
    ("cluster: shows nodes and services on all three engine versions", shows_nodes_and_services),
    (
        "quorum: reports the stale entries of a node that rejoined",
        quorum::stale_entries_are_reported,
    ),
    ("endpoints: each kind of failure has its own message", reports_endpoint_errors),
    ("cluster: external changes appear", shows_external_changes),
    ("service: scales 3 → 5 → 0 → 2, and requires the name for 0", writes::scales_service),
    ("service: updates an image and follows the rollout", writes::updates_image),
    ("service: explains a missing image and rolls back", writes::rolls_back_missing_image),
    ("service: forces an update", writes::forces_update),
    ("service: edits a spec and reports the line of an error", writes::edits_spec),
    ("service: updates every field in a single edit", writes::edits_every_field),
    ("service: the form creates, updates and copies a service", form::creates_and_updates),
    ("service: a conflict shows a new plan and writes nothing", writes::replans_after_conflict),
    (
        "service: follows jobs and global services, and rejects unsupported scaling",
        writes::handles_global_services_and_jobs,
    ),
    (
        "volumes: data survives a backup, a move and a restore",
        volumes::data_survives_backup_move_and_restore,
    ),
    (
        "volumes: a kill and a crash after the start are reported",
        volumes::outcome_reflects_what_the_service_does,
    ),
    (
        "volumes: an archive without a root keeps the owner",
        volumes::archive_without_a_root_keeps_the_owner,
    ),
    ("volumes: an image is copied between engines", volumes::image_reaches_other_engines),
    ("service: scales all marked services", writes::scales_marked_services),
    ("service: removes a service and then its unused secret", writes::removes_service_and_secret),
    (
        "plans: apply only to the selected service, after confirmation",
        plans::apply_only_to_confirmed_target,
    ),
    (
        "plans: a blocked start-first update is predicted and reported",
        plans::blocked_start_first_update_is_reported,
    ),
    ("plans: failures after an accepted change are reported", plans::report_later_failures),
    (
        "rollouts: a canary is promoted, or rolled back manually or automatically",
        rollouts::service_canary,
    ),
    ("rollouts: a stack canary handles one failing service", rollouts::stack_canary),
    (
        "stacks: the Compose corpus deploys as it does with Docker",
        stacks::deploys_same_objects_as_docker,
    ),
    ("stacks: ports move between services in one deploy", sent::moves_ports_between_services),
    (
        "stacks: a name conflict blocks the deploy until it is resolved",
        sent::name_conflicts_block_deploy,
    ),
    (
        "secrets: a rotation updates three services, and stops at a failure",
        rotation::rotates_secret_under_three_services,
    ),
    ("stacks: stop and start skip a finished one-shot", rotation::stops_and_starts_stack),
    ("compose: the plan of an exported stack is empty", compose::exports_match_their_stacks),
    ("compose: a deploy follows depends_on", compose::deploys_in_dependency_order),
    (
        "compose: a rollback lets a new migration finish",
        compose::rollback_lets_a_new_migration_finish,
    ),
    ("stacks: stored specs match the fixtures", notation::stored_specs_match_fixtures),
    ("stacks: a deploy writes only the objects that changed", stacks::deploy_applies_only_changes),
    ("differential: generated plans match the engine", differential::plans_match_the_engine),
    ("stacks: a deploy can be completed after the leader is lost", stacks::survives_leader_loss),
    (
        "versions: rolls back to a spec that the engine no longer has",
        versions::rolls_back_to_older_spec,
    ),
    ("versions: rolls back a stack to an earlier deploy", versions::rolls_back_stack),
    ("versions: detects drift since a deploy by skep or Docker", versions::detects_drift),
    (
        "drift: its override makes the plan empty",
        crate::drift_override::override_makes_the_plan_empty,
    ),
    ("stacks: a crash-looping service never converges", versions::crash_loop_never_converges),
    ("stacks: deploys, rolls back and removes from the TUI", stacks::deploys_from_tui),
    ("read-only mode rejects all changes", read_only_rejects_changes),
    ("escape sequences in labels and logs are sanitized", sanitizes_labels_and_logs),
    ("a malicious worker hostname is sanitized", hostile::hostname_is_sanitized),
    ("tasks larger than 100 KiB are decoded", decodes_large_tasks),
    ("terminal: handles sizes down to 1x1", handles_any_terminal_size),
    ("terminal: is restored on signals and on suspend", restores_terminal_on_signals),
    (
        "shell: size, keys, paste and exit code work on each engine",
        shell::interactive_shell_on_each_engine,
    ),
    (
        "shell: exec supports pipes and reports read-only, paused and ambiguous cases",
        shell::exec_with_pipes,
    ),
    ("shell: no process is left behind, even if skep is killed", shell::cleans_up_shell_processes),
    ("shell: reaches another node over SSH and handles network loss", shell::shell_on_remote_node),
    ("shell: the TUI releases and restores the terminal", shell::shell_from_tui),
    ("shell: starts a debug container if the image has no shell", shell::starts_debug_container),
    (
        "run: executes once, returns the exit code and cleans up",
        tasks::run_executes_once_and_cleans_up,
    ),
    ("run: sees the volumes and bind mounts of the task", tasks::run_sees_what_the_task_sees),
    ("tasks: restart, exec --all and cp work on each engine", tasks::restart_exec_all_and_copy),
    (
        "port-forward: follows its service and reaches no other",
        forward::forward_follows_its_service_and_no_other,
    ),
    (
        "service commands: update flags store the same spec as Docker",
        service_commands::update_flags_match_docker,
    ),
    (
        "service commands: a failed update shows the log and exits with 1",
        service_commands::failed_update_shows_the_log_and_exits_with_one,
    ),
    // This must run before any scenario updates the nodes. An exit code of 137 around the time of a
    // node update is attributed to an engine restart.
    ("causes: reports the correct cause when several are plausible", causes::reports_correct_cause),
    (
        "triage: ranks each broken service first and names the cause",
        triage::diagnoses_broken_services,
    ),
    ("triage: diagnoses failed updates", triage::diagnoses_failed_updates),
    (
        "triage: routine changes to a healthy Swarm raise no alarms",
        triage::routine_changes_raise_no_alarms,
    ),
    (
        "calm: completed and periodic services are not reported",
        calm::completed_services_are_not_reported,
    ),
    (
        "calm: a slow start is not reported while its health check is pending",
        calm::slow_starts_are_not_reported,
    ),
    (
        "production: routine operations raise no alarms",
        production::routine_operations_raise_no_alarms,
    ),
    ("monitor: a crash loop opens and resolves one alert", monitor::crash_loop_is_one_alert),
    ("monitor: each target follows a rollback and an outage", monitor::targets_follow_an_outage),
    ("monitor: a reboot under a silence sends nothing", monitor::silenced_reboot_sends_nothing),
    ("triage: the timeline is recorded and survives a restart", triage::records_timeline),
    (
        "triage: reports the impact of lost, partitioned and drained nodes",
        triage::diagnoses_lost_nodes,
    ),
    ("objects: every kind matches docker inspect", objects::match_docker_inspect),
    ("objects: cannot be removed while in use", objects::cannot_be_removed_while_in_use),
    ("objects: a full network is reported with an exact count", objects::full_network_is_reported),
    (
        "networks: a probe finds a blocked data port and a low MTU",
        networks::probe_finds_a_blocked_data_port_and_a_low_mtu,
    ),
    (
        "networks: a probe explains why a published port is dead",
        networks::probe_explains_why_a_published_port_is_dead,
    ),
    ("objects: external changes appear", objects::changes_appear),
    (
        "nodes: drain, label, promote, demote and remove apply as planned",
        nodes::actions_apply_as_planned,
    ),
    (
        "drain: the restart policy decides whether a task is replaced",
        drain_restarts::restart_policy_decides_replacement,
    ),
    (
        "maintenance: only a plain drain loses replicas, even if skep is killed",
        maintenance::only_a_plain_drain_loses_replicas,
    ),
    ("nodes: reports the loss and recovery of a node", nodes::lost_node_is_reported),
    (
        "nodes: reconnects after the connected manager restarts",
        nodes::reconnects_after_manager_restart,
    ),
    (
        "nodes: an interrupted write is verified and never resent",
        nodes::interrupted_write_is_not_resent,
    ),
    ("endpoints: dead endpoints are skipped", quorum::dead_endpoints_are_skipped),
    ("quorum: a loss is reported everywhere until quorum is restored", quorum::loss_is_reported),
    ("quorum: recovers after --force-new-cluster", quorum::recovers_after_force_new_cluster),
    (
        "ssh: connects by key, jump host, forwarding or dial-stdio, and cleans up",
        reach::connects_over_ssh,
    ),
    (
        "ssh: prompts for host keys and passphrases before the TUI starts",
        reach::ssh_prompts_before_tui_starts,
    ),
    (
        "ssh: reports a lost connection and reconnects with one login",
        reach::reconnects_after_network_loss,
    ),
    (
        "endpoints: reports workers, invalid contexts and invalid endpoints",
        reach::reports_invalid_endpoints,
    ),
    (
        "proxy: denied requests are reported and do not affect others",
        proxy::denied_endpoints_are_reported,
    ),
    ("proxy: an idle event stream is reopened silently", proxy::idle_stream_is_reopened),
    (
        "TLS: verifies connections and explains each kind of failure",
        reach::verifies_tls_connections,
    ),
    ("contexts: uses contexts from docker context create", reach::uses_docker_contexts),
    (
        "failover: follows an update after the connected manager is lost",
        reach::fails_over_during_update,
    ),
    ("failover: ignores a partitioned leader", reach::ignores_partitioned_leader),
    (
        "failover: reports the correct outcome of interrupted writes",
        reach::reports_interrupted_writes,
    ),
    ("clusters: an outage in one does not affect another", reach::clusters_fail_independently),
    (
        "node access: reaches the correct engine directly, via a manager or by dial-stdio",
        node_reach::command_reaches_every_node,
    ),
    (
        "node access: the node page recovers from outages, and nothing is left behind",
        node_reach::describe_page_recovers_from_outages,
    ),
    (
        "usage: CPU matches the cgroup counters, and page cache is not counted",
        usage::matches_the_cgroup_counters,
    ),
    (
        "disks: prunes pulled images and the build cache, and finds a large log",
        cleanup::finds_and_frees_disk_space,
    ),
    ("usage: a lost node turns stale", usage::lost_node_turns_stale),
    (
        "node access: confirms OOM kills and shows health check output",
        node_reach::engine_confirms_exit_causes,
    ),
    (
        "node access: lists containers and logs, and marks non-Swarm containers",
        containers::lists_containers_and_logs,
    ),
    (
        "prune: keeps what a rollback needs, and the logs of crashed tasks",
        cleanup::prune_preserves_rollbacks_and_logs,
    ),
    (
        "service commands: a moved tag and a renewed login match Docker",
        service_commands::moved_tag_and_renewed_login_match_docker,
    ),
    ("registry: pins and updates a private image", super::registry::updates_private_image),
    (
        "swarm page: rotates a token and unlocks a manager",
        super::swarm_page::rotates_token_and_unlocks,
    ),
    (
        "logs: shows failed tasks, jumps to errors and names lost nodes",
        logs::shows_failed_tasks_and_lost_nodes,
    ),
    (
        "logs: no lines are lost or duplicated across updates and outages",
        logs::no_lines_lost_or_duplicated,
    ),
    ("logs: handles 60 tasks at once, and one task at full speed", logs::handles_high_volume),
    (
        "logs: handles unreadable drivers, older lines and malicious output",
        logs::handles_edge_cases,
    ),
    (
        "log search: all routes find the same lines",
        super::log_search::all_routes_find_the_same_lines,
    ),
    ("node logs: the journal explains an outage", super::log_search::journal_explains_an_outage),
];

/// Slow scenarios, which run only with `SKEP_SWARM=full`.
/// Those with a virtual machine come first, so that they are in one half and never run together.
pub const SLOW: &[(&str, Scenario)] = &[
    (
        "virtual machine: usage and OOM kills on cgroup v2, and containerd's own disk",
        crate::virtual_machine::reads_cgroup_v2_and_the_containerd_disk,
    ),
    (
        "networks: a probe finds a broken mesh and a broken virtual IP",
        networks::probe_finds_a_broken_mesh_and_a_broken_virtual_ip,
    ),
    (
        "volumes: a full disk, a cut connection and a killed skep lose nothing",
        volumes::failed_transfers_lose_nothing,
    ),
    ("compose: every file of the corpus is exported", compose::exports_match_the_corpus),
    ("ssh: measures the overhead", reach::measures_ssh_overhead),
    (
        "maintenance: an unhealthy replacement is undone and the old task keeps running",
        maintenance::unhealthy_replacement_is_undone,
    ),
    (
        "maintenance: a drain that is killed at any step is repaired",
        maintenance::drain_killed_at_each_step_is_repaired,
    ),
    (
        "maintenance: the loop in the manual reboots every node",
        maintenance::documented_loop_reboots_every_node,
    ),
    ("crashes: appear on connected nodes", crashes::appear_on_connected_nodes),
    (
        "monitor: a lost worker and a lost leader are one alert each",
        monitor::lost_node_is_one_alert,
    ),
    (
        "networks: a blocked gossip port is reported, but a lost node is not",
        networks::blocked_gossip_port_is_reported_but_a_lost_node_is_not,
    ),
    (
        "stacks: sends the same requests as Docker for the Compose corpus",
        sent::sends_same_requests_as_docker,
    ),
    (
        "production: a healthy Swarm raises no alarms for ten minutes",
        production::no_alarms_for_ten_minutes,
    ),
];

/// Starts the TUI against `node` and waits until it is connected.
pub fn open_tui(lab: &Lab, node: u32) -> Tui {
    let tui = Tui::start(120, 40, &["-H", &lab.endpoint(node)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui
}

/// Runs skep and returns its exit code, and its stdout followed by its stderr.
pub fn skep(args: &[&str]) -> (i32, String) {
    let out = Command::new(env!("CARGO_BIN_EXE_skep"))
        .env("XDG_STATE_HOME", crate::state_home())
        .env("XDG_CONFIG_HOME", crate::state_home())
        .env("DOCKER_CONFIG", crate::state_home().join("docker"))
        .env_remove("DOCKER_AUTH_CONFIG")
        .args(args)
        .output()
        .expect("failed to run skep");
    let text =
        String::from_utf8_lossy(&out.stdout).into_owned() + &String::from_utf8_lossy(&out.stderr);
    (out.status.code().unwrap_or(-1), text)
}

fn shows_nodes_and_services(lab: &Lab) {
    lab.create_web_service();
    for node in 1..=3 {
        let mut tui = open_tui(lab, node);
        tui.wait_for_text(SHORT_TIMEOUT, "nodes 5/5");
        tui.wait_for_text(SHORT_TIMEOUT, "managers 3/3");
        tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3", "lab/app:1.0"]);
        tui.keys("3");
        tui.wait_for_text(SHORT_TIMEOUT, "Nodes 5");
        // At the default width, the load and disk columns take the place of the engine version.
        tui.resize(160, 45);
        for (name, engine) in &lab.versions() {
            tui.wait_for_line(SHORT_TIMEOUT, &[name, engine, "ready", "active"]);
        }
        tui.wait_for_line(SHORT_TIMEOUT, &["leader"]);
        tui.keys("1/web\rd");
        tui.wait_for_text(SHORT_TIMEOUT, "3 of 3 running");
        tui.keys("\x1by");
        tui.wait_for_text(SHORT_TIMEOUT, "DB_PASSWORD=<hidden>");
        assert!(!tui.screen().contains("hunter2"), "the password should be hidden");
        tui.keys("\x1b");
        // The name is copied to the terminal's clipboard with OSC 52.
        tui.keys("cn");
        tui.wait_for_text(SHORT_TIMEOUT, "Copied web");
        let copy_sequence = b"\x1b]52;c;d2Vi";
        // The escape sequence may arrive after the frame that shows the toast.
        tui.wait_until(SHORT_TIMEOUT, "the name is sent to the clipboard", |_| {
            tui.raw().windows(copy_sequence.len()).any(|w| w == copy_sequence)
        });
        tui.quit();
    }
    let (code, text) = skep(&["-H", &lab.endpoint(1), "snapshot", "--json"]);
    let json: serde_json::Value = serde_json::from_str(&text).expect("the snapshot should be JSON");
    assert_eq!(code, 0);
    assert_eq!(json["clusters"][0]["nodes"].as_array().map(Vec::len), Some(5));
    assert_eq!(skep(&["-H", &lab.endpoint(1), "check"]).0, 0);
}

fn reports_endpoint_errors(lab: &Lab) {
    let manager = format!("{}:2377", lab.address(1));
    for (args, code, expected_text) in [
        (vec!["-H", "unix:///no/such.sock", "check"], 3, "no such socket"),
        (vec!["-H", "tcp://127.0.0.1:9", "check"], 3, "connection refused"),
        (vec!["-H", &lab.endpoint(4), "check"], 3, "this node is a worker"),
        (vec!["-H", &lab.endpoint(4), "check"], 3, &manager),
        (vec!["-H", "ftp://nonsense", "check"], 64, "not a valid endpoint"),
        (vec!["--nonsense"], 64, "--nonsense"),
        (vec!["-H", &lab.endpoint(1)], 1, "skep snapshot"),
    ] {
        let (actual_code, text) = skep(&args);
        assert!(
            actual_code == code && text.contains(expected_text),
            "{args:?}: exit {actual_code}\n{text}"
        );
    }
    // Test a plain tcp:// endpoint by relaying it to a manager's socket.
    let path = lab.endpoint(1).replace("unix://", "");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("failed to bind a port");
    let port = listener.local_addr().expect("failed to get the local address").port();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(engine) = std::os::unix::net::UnixStream::connect(&path) else { continue };
            let (mut client_reader, mut engine_reader) = (
                client.try_clone().expect("failed to clone the socket"),
                engine.try_clone().expect("failed to clone the socket"),
            );
            let (mut engine_writer, mut client_writer) = (engine, client);
            std::thread::spawn(move || std::io::copy(&mut client_reader, &mut engine_writer));
            std::thread::spawn(move || std::io::copy(&mut engine_reader, &mut client_writer));
        }
    });
    let (code, text) = skep(&["-H", &format!("tcp://127.0.0.1:{port}"), "snapshot"]);
    assert!(code == 0 && text.contains("node5"), "{text}");
}

fn shows_external_changes(lab: &Lab) {
    let tui = open_tui(lab, 3);
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3"]);
    // Make the change through a manager that skep is not connected to.
    lab.docker(2, &["service", "scale", "--detach", "web=4"]);
    let latency = tui.wait_for_line(SHORT_TIMEOUT, &["web", "/4"]);
    crate::report_time("change on screen", latency);
    tui.wait_for_line(LONG_TIMEOUT, &["web", "4/4"]);
    tui.wait_for_text(SHORT_TIMEOUT, "replicas 3 → 4");
    tui.wait_for_line(SHORT_TIMEOUT, &["web.4", "running"]);
    lab.docker(2, &["service", "scale", "--detach", "web=3"]);
    tui.wait_for_line(LONG_TIMEOUT, &["web", "3/3"]);
    // A crash emits no event on the manager, so skep detects it by comparing task lists.
    let id = lab.docker(
        1,
        &[
            "service",
            "ps",
            "web",
            "-q",
            "--filter",
            "name=web.1",
            "--filter",
            "desired-state=running",
        ],
    );
    let host =
        lab.docker(1, &["inspect", id.lines().next().unwrap_or(""), "--format", "{{.NodeID}}"]);
    let host = lab.docker(1, &["node", "inspect", &host, "--format", "{{.Description.Hostname}}"]);
    let node: u32 = host.trim_start_matches("node").parse().expect("the hostname should be nodeN");
    let container = lab.docker(node, &["ps", "-q", "--filter", "name=web.1."]);
    lab.docker(node, &["kill", &container]);
    let latency = tui.wait_for_line(SHORT_TIMEOUT, &["web.1", "running → failed"]);
    crate::report_time("change on screen", latency);
    lab.wait_for_replicas("web", "3");
    // A drain appears in both the nodes pane and the events.
    lab.docker(2, &["node", "update", "--availability", "drain", "node4"]);
    let latency = tui.wait_for_line(SHORT_TIMEOUT, &["node4", "drain"]);
    crate::report_time("change on screen", latency);
    tui.wait_for_text(SHORT_TIMEOUT, "availability active → drain");
    lab.docker(2, &["node", "update", "--availability", "active", "node4"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["node4", "active"]);
    tui.quit();
    lab.wait_for_replicas("web", "3");
}

fn read_only_rejects_changes(lab: &Lab) {
    let version = lab.inspect("web", "{{.Version.Index}}");
    let mut tui = Tui::start(80, 24, &["--read-only", "-H", &lab.endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.wait_for_text(SHORT_TIMEOUT, " RO ");
    tui.select_service("web");
    for key in ["s", "u", "r", "f"] {
        tui.keys(key);
        tui.wait_for_text(SHORT_TIMEOUT, "Read-only: changes are disabled");
    }
    assert!(!tui.screen().contains("Plan"), "{}", tui.screen());
    tui.quit();
    assert_eq!(lab.inspect("web", "{{.Version.Index}}"), version);
}

fn sanitizes_labels_and_logs(lab: &Lab) {
    let script = r"while true; do printf '\033]0;pwned\007\033[31mred\033[2J\000nul\tend \342\200\256rtl\n'; sleep 0.3; done";
    lab.docker(
        1,
        &[
            "service",
            "create",
            "--detach",
            "--no-resolve-image",
            "--name",
            "hostile",
            "--stop-grace-period",
            "1s",
            "--label",
            "evil=\u{1b}]0;pwned\u{7}\u{1b}[2J",
            "lab/app:1.0",
            "sh",
            "-c",
            script,
        ],
    );
    lab.wait_for_replicas("hostile", "1");
    let mut tui = open_tui(lab, 1);
    tui.select_service("hostile");
    tui.keys("d");
    tui.wait_for_text(SHORT_TIMEOUT, "evil=␛]0;pwned␇");
    tui.keys("\x1b");
    tui.keys("l");
    tui.wait_for_text(SHORT_TIMEOUT, "Logs of hostile");
    // Colors are preserved. Other control sequences are removed or made visible.
    tui.wait_for_text(LONG_TIMEOUT, "red␀nul end rtl");
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    // Skip the output before the alternate screen, where skep queries the background color.
    let output = tui.raw();
    let enter_alternate_screen = b"\x1b[?1049h";
    let start = output
        .windows(enter_alternate_screen.len())
        .position(|w| w == enter_alternate_screen)
        .expect("skep should enter the alternate screen");
    let raw = &output[start..];
    for forbidden in [&b"\x1b]0;"[..], b"\x07", b"\x1b[31mred", b"\x00", "\u{202e}".as_bytes()] {
        assert!(
            !raw.windows(forbidden.len()).any(|w| w == forbidden),
            "{forbidden:?} reached the terminal"
        );
    }
    tui.quit();
    lab.docker(1, &["service", "rm", "hostile"]);
}

/// Twelve 9 KB environment variables make each task larger than one chunk of the response.
fn decodes_large_tasks(lab: &Lab) {
    let value = "x{\"[".repeat(2_250);
    let mut extra_args = Vec::new();
    for i in 0..12 {
        extra_args.extend(["--env".to_owned(), format!("V{i}={value}")]);
    }
    let extra_args: Vec<&str> = extra_args.iter().map(String::as_str).collect();
    lab.service("large", 2, &extra_args);
    lab.wait_for_replicas("large", "2");
    let (code, output) = skep(&["-H", &lab.endpoint(1), "snapshot", "--json"]);
    assert_eq!(code, 0, "{output}");
    let snapshot: serde_json::Value =
        serde_json::from_str(&output).expect("the snapshot should be JSON");
    let tasks =
        snapshot["clusters"][0]["tasks"].as_array().expect("tasks should be an array").iter();
    let running = tasks.filter(|t| t["service"] == "large" && t["state"] == "running").count();
    assert_eq!(running, 2, "{output}");
    let mut tui = open_tui(lab, 1);
    tui.keys("2");
    tui.select_service("large");
    tui.keys("\r");
    tui.wait_for_text(SHORT_TIMEOUT, "large.2");
    tui.quit();
    lab.docker(1, &["service", "rm", "large"]);
}

fn handles_any_terminal_size(lab: &Lab) {
    let mut tui = open_tui(lab, 1);
    for (cols, rows) in [(80, 24), (59, 15), (1, 1), (20, 5), (240, 70), (100, 26), (80, 24)] {
        tui.resize(cols, rows);
        for key in ["1", "2", "3", "4", "5", "6", "7", "?", "\x1b", "1", "d", "\x1b", ":", "\x1b"] {
            tui.keys(key);
        }
    }
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    // On a busy machine, the last Esc may have combined with the following key.
    tui.keys("1");
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3"]);
    tui.quit();
}

fn restores_terminal_on_signals(lab: &Lab) {
    for signal in ["TERM", "HUP"] {
        let mut tui = open_tui(lab, 1);
        assert!(tui.in_alternate_screen());
        let pid = tui.pid().to_string();
        Command::new("kill")
            .args([&format!("-{signal}"), &pid])
            .status()
            .expect("failed to run kill");
        tui.wait_for_exit(SHORT_TIMEOUT);
        assert!(!tui.in_alternate_screen(), "SIG{signal} should restore the terminal");
    }
    // Suspending requires a parent shell, because an orphaned process group ignores SIGTSTP.
    let mut tui = Tui::shell(120, 40);
    tui.keys(&format!("{} -H {}\r", env!("CARGO_BIN_EXE_skep"), lab.endpoint(1)));
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.keys("\x1a");
    tui.wait_for_text(SHORT_TIMEOUT, "Stopped");
    assert!(!tui.in_alternate_screen(), "Ctrl-Z should restore the terminal");
    tui.keys("fg\r");
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    assert!(tui.in_alternate_screen());
    tui.keys("q");
    wait(SHORT_TIMEOUT, "skep has restored the terminal", || !tui.in_alternate_screen());
    // The shell works normally, which shows that raw mode is off.
    tui.keys("echo still-$((40+2))\r");
    tui.wait_for_text(SHORT_TIMEOUT, "still-42");
}
