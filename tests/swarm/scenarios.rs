//! The list of scenarios. Each creates the services that it needs, so their order doesn't matter.

use super::{
    basics, calm, causes, chains, cleanup, compose, containers, crashes, differential, downloads,
    drain_restarts, drift_override, form, forward, host_tools, hostile, hosts, lab::Lab,
    log_search, logins, logs, losses, maintenance, monitor, networks, node_reach, nodes, notation,
    objects, plans, production, proxy, quorum, reach, registry, releases, rollouts, rotation, sent,
    service_commands, shell, stacks, stored_data, swarm_page, tasks, triage, usage, versions,
    via_swarm, virtual_machine, volume_files, volumes, watching, wiring, writes,
};

pub struct Scenario {
    pub title: &'static str,
    pub swarm: Swarm,
    /// True if the scenario needs all CPUs, so that no other runs at the same time.
    pub is_exclusive: bool,
}

/// A scenario's function, with the kind of Swarm that it needs.
#[derive(Clone, Copy)]
pub enum Swarm {
    /// An empty Swarm that other scenarios use before and afterward. The runner removes the objects
    /// that the scenario has created, and fails a scenario that has changed a node.
    Shared(fn(&Lab)),
    /// A new Swarm that is discarded afterward, so the scenario may break nodes and managers.
    Fresh(fn(&Lab)),
    /// The scenario starts a Swarm of another size itself.
    Custom(fn()),
}

const fn shared(title: &'static str, test: fn(&Lab)) -> Scenario {
    Scenario { title, swarm: Swarm::Shared(test), is_exclusive: false }
}

const fn fresh(title: &'static str, test: fn(&Lab)) -> Scenario {
    Scenario { title, swarm: Swarm::Fresh(test), is_exclusive: false }
}

const fn exclusive(scenario: Scenario) -> Scenario {
    Scenario { is_exclusive: true, ..scenario }
}

const fn custom(title: &'static str, test: fn()) -> Scenario {
    Scenario { title, swarm: Swarm::Custom(test), is_exclusive: false }
}

/// The scenarios that every change must pass. They cover each feature, and everything that protects
/// data. Add others to [`FULL_ONLY`], so that `.ci/run` stays short.
pub const REGULAR: &[Scenario] = &[
    shared(
        "calm: completed and periodic services are not reported",
        calm::completed_services_are_not_reported,
    ),
    shared(
        "causes: reports the correct cause when several are plausible",
        causes::reports_correct_cause,
    ),
    shared(
        "cluster: shows nodes and services on every engine version",
        basics::shows_nodes_and_services,
    ),
    shared("compose: the plan of an exported stack is empty", compose::exports_match_their_stacks),
    shared("compose: a deploy follows depends_on", compose::deploys_in_dependency_order),
    shared(
        "compose: a rollback lets a new migration finish",
        compose::rollback_lets_a_new_migration_finish,
    ),
    shared("contexts: uses contexts from docker context create", reach::uses_docker_contexts),
    shared(
        "disks: prunes pulled images and the build cache, and finds a large log",
        cleanup::finds_and_frees_disk_space,
    ),
    shared(
        "downloads: nothing stops before the nodes have the image",
        downloads::nothing_stops_before_the_nodes_have_the_image,
    ),
    shared("endpoints: each kind of failure has its own message", basics::reports_endpoint_errors),
    shared("escape sequences in labels and logs are sanitized", basics::sanitizes_labels_and_logs),
    fresh(
        "failover: follows an update after the connected manager is lost",
        reach::fails_over_during_update,
    ),
    custom(
        "hosts: restarted, paused and failed containers, and port holders",
        hosts::reports_what_really_runs,
    ),
    shared(
        "log search: all routes find the same lines",
        log_search::all_routes_find_the_same_lines,
    ),
    shared(
        "log search: reports pruned tasks and rotated logs",
        log_search::reports_pruned_tasks_and_rotated_logs,
    ),
    shared(
        "logs: handles unreadable drivers, older lines and malicious output",
        logs::handles_edge_cases,
    ),
    shared("losses: --yes keeps the data of a service", losses::yes_keeps_the_data_of_a_service),
    shared(
        "losses: a slow stop never overlaps its replacement",
        losses::slow_stop_never_overlaps_its_replacement,
    ),
    shared(
        "losses: --yes keeps the files of a bind mount",
        losses::yes_keeps_the_files_of_a_bind_mount,
    ),
    shared(
        "losses: --yes keeps the values and ports of a stack",
        losses::yes_keeps_the_values_and_ports_of_a_stack,
    ),
    shared(
        "losses: a prune keeps the volumes of every spec",
        stored_data::prune_keeps_the_volumes_of_every_spec,
    ),
    custom(
        "losses: an incomplete backup or export fails",
        stored_data::incomplete_backups_and_exports_fail,
    ),
    shared(
        "losses: an unresolved tag of a pinned service is no success",
        losses::unresolved_tag_of_a_pinned_service_is_no_success,
    ),
    fresh(
        "maintenance: only a plain drain loses replicas, even if skep is killed",
        maintenance::only_a_plain_drain_loses_replicas,
    ),
    shared("monitor: a crash loop opens and resolves one alert", monitor::crash_loop_is_one_alert),
    fresh(
        "monitor: a reboot under a silence sends nothing",
        monitor::silenced_reboot_sends_nothing,
    ),
    shared(
        "networks: a probe explains why a published port is dead",
        networks::probe_explains_why_a_published_port_is_dead,
    ),
    shared(
        "node access: reaches the correct engine directly, via a manager or by dial-stdio",
        node_reach::command_reaches_every_node,
    ),
    shared(
        "node access: manager-only mode contacts no other node and no site",
        node_reach::manager_only_contacts_no_other_node_and_no_site,
    ),
    shared(
        "node access: confirms OOM kills and shows health check output",
        node_reach::engine_confirms_exit_causes,
    ),
    fresh(
        "nodes: drain, label, promote, demote and remove apply as planned",
        nodes::actions_apply_as_planned,
    ),
    fresh(
        "nodes: an interrupted write is verified and never resent",
        nodes::interrupted_write_is_not_resent,
    ),
    shared("objects: every kind matches docker inspect", objects::match_docker_inspect),
    shared(
        "plans: apply only to the selected service, after confirmation",
        plans::apply_only_to_confirmed_target,
    ),
    shared(
        "plans: predict which tasks of a global service a paused node keeps",
        plans::paused_node_keeps_its_task_until_it_is_activated,
    ),
    shared(
        "preview: a bad release is seen and rolled back on one screen",
        crate::panes::bad_release_is_seen_and_rolled_back,
    ),
    shared(
        "port-forward: follows its service and reaches no other",
        forward::forward_follows_its_service_and_no_other,
    ),
    fresh(
        "production: routine operations raise no alarms",
        production::routine_operations_raise_no_alarms,
    ),
    shared(
        "proxy: denied requests are reported and do not affect others",
        proxy::denied_endpoints_are_reported,
    ),
    shared(
        "prune: keeps what a rollback needs, and the logs of crashed tasks",
        cleanup::prune_preserves_rollbacks_and_logs,
    ),
    fresh(
        "quorum: a loss is reported everywhere until quorum is restored",
        quorum::loss_is_reported,
    ),
    shared("read-only mode rejects all changes", basics::read_only_rejects_changes),
    shared("registry: pins and updates a private image", registry::updates_private_image),
    shared(
        "registry: lists tags on the manager's loopback",
        registry::lists_tags_on_the_managers_loopback,
    ),
    shared("wall: floods of lines hide no full disk", watching::floods_hide_no_full_disk),
    shared(
        "chains: a site shows the bad release and the hang of its server",
        chains::bad_release_and_hang_of_a_server_are_found_by_its_site,
    ),
    shared(
        "releases: --verify rolls back a deploy that logs new errors",
        releases::bad_deploy_is_rolled_back,
    ),
    shared(
        "rollouts: a canary is promoted, or rolled back manually or automatically",
        rollouts::service_canary,
    ),
    shared(
        "run: executes once, returns the exit code and cleans up",
        tasks::run_executes_once_and_cleans_up,
    ),
    shared("run: sees the volumes and bind mounts of the task", tasks::run_sees_what_the_task_sees),
    shared(
        "secrets: a rotation updates three services, and stops at a failure",
        rotation::rotates_secret_under_three_services,
    ),
    shared("service: scales 3 → 5 → 0 → 2, and requires the name for 0", writes::scales_service),
    shared("service: explains a missing image and rolls back", writes::rolls_back_missing_image),
    shared("service: edits a spec and reports the line of an error", writes::edits_spec),
    shared("service: the form creates, updates and copies a service", form::creates_and_updates),
    shared(
        "service: a conflict shows a new plan and writes nothing",
        writes::replans_after_conflict,
    ),
    shared(
        "service: removes a service and then its unused secret",
        writes::removes_service_and_secret,
    ),
    shared(
        "service commands: update flags store the same spec as Docker",
        service_commands::update_flags_match_docker,
    ),
    shared(
        "service commands: a failed update shows the log and exits with 1",
        service_commands::failed_update_shows_the_log_and_exits_with_one,
    ),
    shared(
        "shell: size, keys, paste and exit code work on each engine",
        shell::interactive_shell_on_each_engine,
    ),
    shared(
        "ssh: connects by key, jump host, forwarding or dial-stdio, and cleans up",
        reach::connects_over_ssh,
    ),
    shared(
        "ssh: the daily loop works with every kind of login",
        logins::daily_loop_works_with_every_login,
    ),
    shared("stacks: stop and start skip a finished one-shot", rotation::stops_and_starts_stack),
    shared(
        "stacks: a deploy writes only the objects that changed",
        stacks::deploy_applies_only_changes,
    ),
    custom(
        "swarm page: rotates a token and unlocks a manager",
        swarm_page::rotates_token_and_unlocks,
    ),
    shared(
        "tasks: restart, exec --all and cp work on each engine",
        tasks::restart_exec_all_and_copy,
    ),
    shared("terminal: is restored on signals and on suspend", basics::restores_terminal_on_signals),
    fresh(
        "TLS: verifies connections and explains each kind of failure",
        reach::verifies_tls_connections,
    ),
    fresh("triage: the timeline is recorded and survives a restart", triage::records_timeline),
    fresh(
        "triage: reports the impact of lost, partitioned and drained nodes",
        triage::diagnoses_lost_nodes,
    ),
    fresh("usage: a lost node turns stale", usage::lost_node_turns_stale),
    shared(
        "versions: rolls back to a spec that the engine no longer has",
        versions::rolls_back_to_older_spec,
    ),
    shared("versions: detects drift since a deploy by skep or Docker", versions::detects_drift),
    shared(
        "volumes: data survives a backup, a move and a restore",
        volumes::data_survives_backup_move_and_restore,
    ),
    shared(
        "volumes: extended attributes and ACLs survive every transfer",
        volumes::attributes_survive_every_transfer,
    ),
    shared(
        "volumes: a kill and a crash after the start are reported",
        volumes::outcome_reflects_what_the_service_does,
    ),
    shared(
        "volumes: an archive without a root keeps the owner",
        volumes::archive_without_a_root_keeps_the_owner,
    ),
    shared(
        "volumes: a backup of an empty copy keeps the good archive",
        volumes::backup_of_a_stray_keeps_the_archive,
    ),
    shared(
        "volumes: files are listed and copied, and no link is followed",
        volume_files::lists_and_copies_without_following_links,
    ),
    shared(
        "cleanup: only the named containers and volumes are removed",
        cleanup::removes_only_the_named_containers_and_volumes,
    ),
    shared(
        "node tools: the host is shown, and its disk is freed",
        host_tools::shows_the_host_and_frees_its_disk,
    ),
    shared("node tools: a shell runs on the host", host_tools::opens_a_shell_on_a_node),
    shared("volumes: an image is copied between engines", volumes::image_reaches_other_engines),
    fresh(
        "volumes: a full disk, a cut connection and a killed skep lose nothing",
        volumes::failed_transfers_lose_nothing,
    ),
    // On a busy machine, Engine 20.10 misses Docker's time limit for joining an overlay network.
    exclusive(custom(
        "via Swarm: commands work on every engine",
        via_swarm::commands_work_on_every_engine,
    )),
    exclusive(custom(
        "via Swarm: the UI offers the route once",
        via_swarm::ui_offers_the_route_once,
    )),
    exclusive(custom(
        "via Swarm: a helper runs nothing from its image, and ends with skep",
        via_swarm::helper_runs_nothing_from_its_image_and_ends_with_skep,
    )),
];

/// The scenarios that run only with `SKEP_SWARM=full`, or when they are selected by title.
pub const FULL_ONLY: &[Scenario] = &[
    custom(
        "hosts: a standalone proxy runs, stops and is replaced",
        hosts::follows_a_standalone_proxy,
    ),
    custom("hosts: a node flaps, hangs and loses power", hosts::explains_a_lost_node),
    custom(
        "hosts: missing IPVS and a wrong advertised address",
        hosts::reads_the_kernel_and_the_addresses,
    ),
    custom("hosts: a manager has a new address", hosts::recognizes_a_manager_with_a_new_address),
    fresh("a malicious worker hostname is sanitized", hostile::hostname_is_sanitized),
    shared(
        "calm: a slow start is not reported while its health check is pending",
        calm::slow_starts_are_not_reported,
    ),
    fresh("cluster: external changes appear", basics::shows_external_changes),
    fresh("clusters: an outage in one does not affect another", reach::clusters_fail_independently),
    fresh("compose: every file of the corpus is exported", compose::exports_match_the_corpus),
    shared("crashes: appear on connected nodes", crashes::appear_on_connected_nodes),
    custom("differential: generated plans match the engine", differential::plans_match_the_engine),
    fresh(
        "drain: the restart policy decides whether a task is replaced",
        drain_restarts::restart_policy_decides_replacement,
    ),
    shared(
        "drift: its override makes the plan empty",
        drift_override::override_makes_the_plan_empty,
    ),
    shared("endpoints: dead endpoints are skipped", quorum::dead_endpoints_are_skipped),
    shared(
        "endpoints: reports workers, invalid contexts and invalid endpoints",
        reach::reports_invalid_endpoints,
    ),
    fresh("failover: ignores a partitioned leader", reach::ignores_partitioned_leader),
    fresh(
        "failover: reports the correct outcome of interrupted writes",
        reach::reports_interrupted_writes,
    ),
    fresh(
        "logs: shows failed tasks, jumps to errors and names lost nodes",
        logs::shows_failed_tasks_and_lost_nodes,
    ),
    fresh(
        "logs: no lines are lost or duplicated across updates and outages",
        logs::no_lines_lost_or_duplicated,
    ),
    exclusive(fresh(
        "logs: handles 60 tasks at once, and one task at full speed",
        logs::handles_high_volume,
    )),
    fresh(
        "maintenance: an unhealthy replacement is undone and the old task keeps running",
        maintenance::unhealthy_replacement_is_undone,
    ),
    fresh(
        "maintenance: a drain that is killed at any step is repaired",
        maintenance::drain_killed_at_each_step_is_repaired,
    ),
    custom(
        "maintenance: the loop in the manual reboots every node",
        maintenance::documented_loop_reboots_every_node,
    ),
    fresh("monitor: routine work sends nothing", monitor::routine_work_sends_nothing),
    fresh(
        "monitor: each target follows a rollback and an outage",
        monitor::targets_follow_an_outage,
    ),
    fresh(
        "monitor: a lost worker and a lost leader are one alert each",
        monitor::lost_node_is_one_alert,
    ),
    fresh(
        "networks: a probe finds a blocked data port and a low MTU",
        networks::probe_finds_a_blocked_data_port_and_a_low_mtu,
    ),
    custom(
        "networks: a probe finds a broken mesh and a broken virtual IP",
        networks::probe_finds_a_broken_mesh_and_a_broken_virtual_ip,
    ),
    fresh(
        "networks: a blocked gossip port is reported, but a lost node is not",
        networks::blocked_gossip_port_is_reported_but_a_lost_node_is_not,
    ),
    fresh(
        "node access: the node page recovers from outages, and nothing is left behind",
        node_reach::describe_page_recovers_from_outages,
    ),
    fresh(
        "node access: lists containers and logs, and marks non-Swarm containers",
        containers::lists_containers_and_logs,
    ),
    fresh("node logs: the journal explains an outage", log_search::journal_explains_an_outage),
    fresh("nodes: reports the loss and recovery of a node", nodes::lost_node_is_reported),
    fresh(
        "nodes: reconnects after the connected manager restarts",
        nodes::reconnects_after_manager_restart,
    ),
    shared("objects: cannot be removed while in use", objects::cannot_be_removed_while_in_use),
    shared(
        "objects: a full network is reported with an exact count",
        objects::full_network_is_reported,
    ),
    shared("objects: external changes appear", objects::changes_appear),
    shared(
        "plans: a blocked start-first update is predicted and reported",
        plans::blocked_start_first_update_is_reported,
    ),
    shared("plans: failures after an accepted change are reported", plans::report_later_failures),
    fresh(
        "production: a healthy Swarm raises no alarms for ten minutes",
        production::no_alarms_for_ten_minutes,
    ),
    custom("panels: finds the sites in the layout of Dokploy", wiring::panels::dokploy),
    custom("panels: finds the sites in the layout of CapRover", wiring::panels::caprover),
    fresh("proxy: idle streams are reopened silently", proxy::idle_stream_is_reopened),
    fresh(
        "quorum: reports the stale entries of a node that rejoined",
        quorum::stale_entries_are_reported,
    ),
    custom("quorum: recovers after --force-new-cluster", quorum::recovers_after_force_new_cluster),
    custom(
        "releases: --verify fails five bad releases and passes ten harmless ones",
        releases::bad_releases_fail_and_harmless_ones_pass,
    ),
    shared(
        "releases: --verify ignores skep's requests, a bot and a streamed page",
        releases::quirks_of_sites_pass_and_hide_no_outage,
    ),
    shared("rollouts: a stack canary handles one failing service", rollouts::stack_canary),
    shared("service: updates an image and follows the rollout", writes::updates_image),
    shared("service: forces an update", writes::forces_update),
    shared("service: updates every field in a single edit", writes::edits_every_field),
    shared(
        "service: follows jobs and global services, and rejects unsupported scaling",
        writes::handles_global_services_and_jobs,
    ),
    shared("service: scales all marked services", writes::scales_marked_services),
    shared(
        "service commands: a moved tag and a renewed login match Docker",
        service_commands::moved_tag_and_renewed_login_match_docker,
    ),
    shared(
        "shell: exec supports pipes and reports read-only, paused and ambiguous cases",
        shell::exec_with_pipes,
    ),
    shared(
        "shell: no process is left behind, even if skep is killed",
        shell::cleans_up_shell_processes,
    ),
    fresh(
        "shell: reaches another node over SSH and handles network loss",
        shell::shell_on_remote_node,
    ),
    shared("shell: the TUI releases and restores the terminal", shell::shell_from_tui),
    shared(
        "shell: starts a debug container if the image has no shell",
        shell::starts_debug_container,
    ),
    shared(
        "ssh: prompts for host keys and passphrases before the TUI starts",
        reach::ssh_prompts_before_tui_starts,
    ),
    fresh(
        "ssh: reports a lost connection and reconnects with one login",
        reach::reconnects_after_network_loss,
    ),
    shared("ssh: measures the overhead", reach::measures_ssh_overhead),
    fresh(
        "stacks: the Compose corpus deploys as it does with Docker",
        stacks::deploys_same_objects_as_docker,
    ),
    shared("stacks: a stack with many tasks is removed", stacks::removes_a_stack_with_many_tasks),
    shared("stacks: ports move between services in one deploy", sent::moves_ports_between_services),
    shared(
        "stacks: a name conflict blocks the deploy until it is resolved",
        sent::name_conflicts_block_deploy,
    ),
    shared("stacks: stored specs match the fixtures", notation::stored_specs_match_fixtures),
    fresh(
        "stacks: a deploy can be completed after the leader is lost",
        stacks::survives_leader_loss,
    ),
    shared("stacks: a crash-looping service never converges", versions::crash_loop_never_converges),
    shared("stacks: deploys, rolls back and removes from the TUI", stacks::deploys_from_tui),
    fresh(
        "stacks: sends the same requests as Docker for the Compose corpus",
        sent::sends_same_requests_as_docker,
    ),
    shared("tasks larger than 100 KiB are decoded", basics::decodes_large_tasks),
    shared("terminal: handles sizes down to 1x1", basics::handles_any_terminal_size),
    shared(
        "triage: ranks each broken service first and names the cause",
        triage::diagnoses_broken_services,
    ),
    shared("triage: diagnoses failed updates", triage::diagnoses_failed_updates),
    fresh(
        "triage: routine changes to a healthy Swarm raise no alarms",
        triage::routine_changes_raise_no_alarms,
    ),
    shared(
        "usage: CPU matches the cgroup counters, and page cache is not counted",
        usage::matches_the_cgroup_counters,
    ),
    shared("versions: rolls back a stack to an earlier deploy", versions::rolls_back_stack),
    custom(
        "virtual machine: usage and OOM kills on cgroup v2, and containerd's own disk",
        virtual_machine::reads_cgroup_v2_and_the_containerd_disk,
    ),
];
