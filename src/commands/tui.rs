//! Starts the terminal UI.

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Error, Result, anyhow, bail};

use super::{cleanup_grant, shell_grant, write_grant};
use futures_util::FutureExt;
use skep_cluster::grant::ClusterNo;
use skep_config::{
    ColorDepth, ConfigFile, KeyConfig, TerminalColors, Themes, badge_style, default_path,
    state_dir, themes_dir,
};
use skep_engine::connect::{ClusterTarget, Connector, Endpoint, prompts::prompt};
use skep_session::{
    Budget, Event, LOGIN_TIMEOUT, SessionConfig, SessionEvent, Sessions,
    job::{self, JobEvent},
    terminal, try_logins,
};
use skep_ui::{
    App, Appearance, AvailableCluster, Customization, ExitReason, KeyOverride, Keymap, OpenCluster,
    StartupOptions, TerminalOptions, View,
};

use crate::{
    CommandContext,
    cli::Cli,
    context::history,
    exec::terminate_shells,
    shared::{
        error::{FAILED, USAGE, WithExitCode},
        output::print_notices,
        target::{possible_aliases, protection_notice},
        user::whoami,
    },
};

/// How long to wait for an engine's first response before showing the UI anyway.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_millis(400);
/// How long to wait on exit for open shells to be terminated.
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(6);
/// The exit code that stands for SIGINT.
const EXIT_INTERRUPTED: u8 = 130;
/// The minimum time that wall mode shows each page. Any less would be too short to read it.
const MIN_WALL_PAGE_TIME: Duration = Duration::from_secs(2);

/// Builds the keymap from the config file's key settings.
///
/// # Errors
/// Returns the line number of the invalid setting and an error message.
pub fn keymap(config: &KeyConfig) -> Result<Keymap, (usize, String)> {
    let changes: Vec<KeyOverride<'_>> = config
        .changes
        .iter()
        .map(|k| KeyOverride { context: k.context.as_deref(), action: &k.action, keys: &k.keys })
        .collect();
    let preset = config.preset.as_ref();
    Keymap::new(preset.map(|(name, _)| &**name), &changes).map_err(|error| {
        let line = match error.change {
            Some(index) => config.changes.get(index).map(|keys| keys.line),
            None => preset.map(|(_, line)| *line),
        };
        (line.unwrap_or(0), error.message)
    })
}

/// UI settings from the command line and the config file.
pub(super) struct UiSettings<'w> {
    keymap: Keymap,
    customization: Customization,
    view: View,
    show_clusters: bool,
    theme: Option<&'w str>,
    depth: ColorDepth,
    low_bandwidth: bool,
    pub(super) budget: Budget,
}

/// Resolves and validates the UI settings. This also runs for commands without a UI, so that a
/// config file that passes with one of them is known to work for the UI too.
///
/// # Errors
/// Fails if a setting is invalid.
pub(super) fn ui_settings<'w>(cli: &'w Cli, file: &'w ConfigFile) -> Result<UiSettings<'w>> {
    let mut keymap = keymap(&file.keys)
        .map_err(|(line, reason)| {
            anyhow!("config {}, line {line}: keys: {reason}", config_name(cli))
        })
        .exit_code(USAGE)?;
    let customization = skep_ui::customize(file, &mut keymap)
        .map_err(|(line, reason)| anyhow!("config {}, line {line}: {reason}", config_name(cli)))
        .exit_code(USAGE)?;
    let view_name = cli.view.as_deref().or(file.view.as_deref()).unwrap_or("overview");
    let show_clusters = view_name.eq_ignore_ascii_case("clusters");
    let view = View::from_name(view_name)
        .or(show_clusters.then_some(View::Overview))
        .with_context(|| {
            let names = View::ALL.iter().map(|v| v.kind().id).collect::<Vec<_>>().join(", ");
            format!("unknown view '{view_name}'. Available views: {names}, clusters")
        })
        .exit_code(USAGE)?;
    let theme = cli.theme.as_deref().or(file.theme.as_deref());
    let depth = ColorDepth::detect();
    let colors = TerminalColors { depth, dark: None };
    Themes::load(themes_dir().as_deref(), colors)
        .get(theme)
        .map_err(Error::msg)
        .exit_code(USAGE)?;
    let low_bandwidth = cli.low_bandwidth || file.low_bandwidth;
    let percent = cli.budget.or(file.budget).unwrap_or(Budget::DEFAULT_SHARE * 100.0);
    if !(0.1..=50.0).contains(&percent) {
        let error = anyhow!("invalid budget {percent}. Use a percentage from 0.1 to 50.");
        return Err(error).exit_code(USAGE);
    }
    let budget = Budget::new(percent / 100.0, low_bandwidth);
    Ok(UiSettings {
        keymap,
        customization,
        view,
        show_clusters,
        theme,
        depth,
        low_bandwidth,
        budget,
    })
}

/// Runs the UI on the chosen clusters until the user quits.
pub(super) async fn run(
    mut cx: CommandContext<'_>,
    cli: &Cli,
    settings: UiSettings<'_>,
) -> Result<u8> {
    let clusters = std::mem::take(&mut cx.clusters);
    let mut unopened = std::mem::take(&mut cx.unopened);
    for cluster in unopened.iter_mut().filter_map(|entry| entry.target.as_mut().ok()) {
        cluster.uncompared = possible_aliases(cluster, &cx.configured).await;
    }
    let file = cx.file;
    let demo = cx.demo.as_ref();
    let UiSettings {
        keymap,
        customization,
        view,
        show_clusters,
        theme: wanted,
        depth,
        low_bandwidth,
        budget,
    } = settings;
    let load_themes = |dark| Themes::load(themes_dir().as_deref(), TerminalColors { depth, dark });
    let on_terminal = skep_ui::is_terminal();
    // Invalid settings have been reported by now, since they can be fixed without a terminal.
    if !on_terminal {
        bail!(
            "stdout is not a terminal. In scripts, use 'skep snapshot [--json]' or 'skep check'."
        );
    }
    let ascii = cli.ascii || file.ascii || !terminal::is_utf8(|name| std::env::var(name).ok());
    let mut endpoints = clusters.iter().flat_map(|cluster| &cluster.endpoints);
    let is_local_only = endpoints.all(|endpoint| matches!(endpoint, Endpoint::Unix(_)));
    let mut notices = cx.notices.clone();
    notices.extend(clusters.iter().filter_map(protection_notice));
    let mut open_clusters = Vec::new();
    let mut sessions = Vec::new();
    let mut spares = Vec::new();
    let mut prepare = |index: usize, cluster: ClusterTarget| {
        let color = cluster.color.as_deref().map(|c| badge_style(c, depth)).transpose();
        let color = color.unwrap_or_else(|reason| {
            notices.push(format!("config: {reason}"));
            None
        });
        let grant = write_grant(ClusterNo(index), cluster.read_only, cluster.production);
        let shell = shell_grant(ClusterNo(index), cluster.read_only, cluster.production);
        let config = SessionConfig {
            managers: cluster.endpoints.iter().cloned().map(Connector::new).collect(),
            allow_multiple_swarms: cluster.may_span_clusters,
            grant: grant.clone(),
            shell: shell.clone(),
            history: history(file, demo, cluster.read_only),
            user: whoami(),
            budget,
            nodes: cluster.nodes.clone(),
            credentials: cx.credentials(),
            tag_source: cx.tag_source(),
            configured: cx.configured.clone(),
            uncompared: cluster.uncompared,
        };
        let open = OpenCluster {
            endpoint: cluster.endpoints[0].to_string(),
            name: cluster.name,
            has_node_access: cluster.nodes.config.is_set() && !cluster.nodes.manager_only,
            grant,
            shell,
            cleanup: cleanup_grant(ClusterNo(index), cluster.read_only, cluster.production),
            production: cluster.production,
            color,
            reserved: false,
        };
        (config, open)
    };
    for (index, cluster) in clusters.into_iter().enumerate() {
        let spare_count = cluster.endpoints.len() - 1;
        let read_only = cluster.read_only;
        let spare_count = if cluster.may_span_clusters { spare_count } else { 0 };
        let (config, open) = prepare(index, cluster);
        // Reserve spare sessions for endpoints that turn out to belong to another Swarm.
        for _ in 0..spare_count {
            spares.push((
                read_only,
                SessionConfig { managers: Vec::new(), ..config.clone() },
                OpenCluster { reserved: true, ..open.clone() },
            ));
        }
        sessions.push(config);
        open_clusters.push(open);
    }
    for (read_only, config, open) in spares {
        // Each spare is a separate cluster and needs its own grants.
        let grant = write_grant(ClusterNo(sessions.len()), read_only, open.production);
        let shell = shell_grant(ClusterNo(sessions.len()), read_only, open.production);
        let cleanup = cleanup_grant(ClusterNo(sessions.len()), read_only, open.production);
        sessions.push(SessionConfig { grant: grant.clone(), shell: shell.clone(), ..config });
        open_clusters.push(OpenCluster { grant, shell, cleanup, ..open });
    }
    // Grants are only created at startup, so create them now for clusters that may be opened later.
    let mut deferred = Vec::new();
    let mut openable = Vec::new();
    for candidate in unopened {
        let mut entry = AvailableCluster {
            name: candidate.name,
            source: candidate.source,
            ..AvailableCluster::default()
        };
        match candidate.target {
            Ok(wanted) => {
                let index = sessions.len() + deferred.len();
                let (config, open) = prepare(index, wanted);
                entry.cluster_no = Some(ClusterNo(index));
                entry.endpoint.clone_from(&open.endpoint);
                deferred.push(config);
                open_clusters.push(OpenCluster { reserved: true, ..open });
            }
            Err(reason) => entry.probe_result = Some(Err(reason)),
        }
        openable.push(entry);
    }
    print_notices(&notices);
    let managers = Vec::from_iter(sessions.iter().flat_map(|session| session.managers.clone()));
    let (logins, all_failed) = try_logins(&managers).await;
    prompt(logins).await;
    // If every login failed, wait for the sessions to report why, so that skep exits
    // with the error.
    let startup_timeout = if all_failed { LOGIN_TIMEOUT } else { FIRST_RESPONSE_TIMEOUT };
    let mut sessions = Sessions::start(sessions, deferred);
    // Query the terminal's background color while waiting for the engines. The terminal is in raw
    // mode during the query, so a signal must not exit skep until it completes or times out.
    let mut signals = terminal::ExitSignals::new()?;
    tokio::select! {
        code = signals.next() => return Ok(code),
        waited = terminal::foreground() => waited?,
    }
    let mut dark = tokio::task::spawn_blocking(move || {
        (depth > ColorDepth::Mono).then(skep_ui::is_dark).flatten()
    });
    let responses = async { (sessions.wait_for_startup(startup_timeout).await, (&mut dark).await) };
    let result = tokio::select! {
        responses = responses => Ok(responses),
        code = signals.next() => Err(code),
    };
    let (first, dark) = match result {
        Ok(responses) => responses,
        Err(code) => {
            let _ = dark.await;
            return Ok(code);
        }
    };
    let themes = load_themes(dark.ok().flatten());
    if let Err(errors) = first {
        print_notices(&errors);
        if is_local_only {
            let hint = "to manage a Swarm on other machines, run 'skep -H ssh://user@manager'";
            print_notices(&[hint.into()]);
        }
        print_notices(&["to try skep without a Swarm, run 'skep --demo'".into()]);
        return Ok(FAILED);
    }
    let theme = themes.get(wanted).map_err(Error::msg).exit_code(USAGE)?;
    let log_keys = file.log_keys.clone();
    let thresholds = file.triage.thresholds();
    // A user who can't fix an incident, or who only watches the wall, gets the timed story.
    let can_fix = open_clusters.iter().any(|cluster| cluster.grant.is_some());
    let is_paced = can_fix && cli.demo.as_deref() == Some(skep_demo::STORY);
    let next_incident = demo.filter(|_| is_paced).map(skep_demo::Demo::pace_by_user);
    let opening = StartupOptions {
        appearance: Appearance {
            theme,
            themes: Arc::new(themes),
            ascii,
            is_linux_console: std::env::var("TERM").is_ok_and(|term| term.starts_with("linux")),
            borders: file.borders,
        },
        keymap: Arc::new(keymap),
        customization: Arc::new(customization),
        wall: skep_ui::WallSettings {
            open_at_startup: cli.wall,
            pages: file.wall.pages.clone(),
            page_interval: file.wall.turn.max(MIN_WALL_PAGE_TIME),
            bell: file.wall.bell,
            on_critical: file.wall.on_critical.clone(),
        },
        help_marker: Some(state_dir().join("help-used")).filter(|path| !path.exists()),
        is_demo: demo.is_some(),
        is_demo_paced: is_paced,
        view,
        lists_tags: !file.no_tag_list && !file.manager_only,
        hides_preview: file.no_preview || low_bandwidth,
        start_in_clusters_view: show_clusters,
        log_keys,
        thresholds,
        pre_pull: cx.pre_pull,
        canary_duration: cx.canary_watch(),
        user: whoami(),
        working_dir: std::env::current_dir().unwrap_or_default(),
        home: std::env::home_dir(),
        notices,
        available_clusters: openable,
    };
    let mouse = !(cli.no_mouse || file.no_mouse || cli.wall);
    let ssh = std::env::var("SSH_CONNECTION").ok();
    let terminal_options = TerminalOptions { ssh, low_bandwidth, mouse, next_incident };
    let app = |now| App::new(opening, open_clusters, now);
    let outcome = skep_ui::run(app, &mut sessions, terminal_options, &mut signals).await;
    finish_jobs(&mut sessions, &mut signals).await;
    let (shells, shell_events) = sessions.shutdown();
    terminate_shells(shells, shell_events, TERMINATE_TIMEOUT).await;
    match outcome {
        Ok(ExitReason::WriteFailed(reason)) => Err(anyhow!(reason)),
        Ok(ExitReason::Quit) => Ok(0),
        Ok(ExitReason::Signal) => Ok(signals.failure_exit_code().unwrap_or(0)),
        Err(error) => Err(error).context("terminal error"),
    }
}

/// Waits for the jobs that the UI has canceled by closing, and prints how they end. They may have
/// to start a database again, so only Ctrl-C ends the wait.
async fn finish_jobs(sessions: &mut Sessions, signals: &mut terminal::ExitSignals) {
    if job::all_finished().now_or_never().is_some() {
        return;
    }
    print_notices(&["canceling the running jobs. Press Ctrl-C to exit at once.".into()]);
    let mut finished = std::pin::pin!(job::all_finished());
    loop {
        tokio::select! {
            biased;
            Some(event) = sessions.events.recv() => match event {
                SessionEvent::Cluster(_, Event::Job(_, JobEvent::Status(text) | JobEvent::Warning(text))) => {
                    print_notices(&[text]);
                }
                SessionEvent::Cluster(_, Event::Job(_, JobEvent::Finished(outcome))) => {
                    print_notices(&[outcome.to_string()]);
                }
                _ => {}
            },
            () = &mut finished => return,
            code = signals.next() => if code == EXIT_INTERRUPTED { return },
        }
    }
}

/// Returns the config file's path for use in error messages.
fn config_name(cli: &Cli) -> String {
    let path = cli.config.clone().or_else(default_path);
    path.map_or_else(|| "file".into(), |path| path.display().to_string())
}
