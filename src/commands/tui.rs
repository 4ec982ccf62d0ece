//! Starts the terminal UI.

use std::{sync::Arc, time::Duration};

use super::{
    exec::end_shells,
    fault::{FAILED, Fault, USAGE, fault},
    history,
    log_in::log_in,
    output::complain,
    permit, permit_shell,
};
use crate::{
    cli::Cli,
    config::{
        ConfigFile, Depth, KeyConfig, TerminalColours, Themes, badge, default_path, state_dir,
        themes_dir,
    },
    connect::{Choice, Connector, Unopened, Wanted},
    demo,
    grant::ClusterNo,
    session::{Budget, SessionConfig, Sessions},
    ui::{
        self, App, Appearance, Ended, KeyChange, Keymap, Means, OpenCluster, Openable, Opening,
        View,
    },
};

/// How long to wait for an engine's first response before showing the UI anyway.
const FIRST_WORD: Duration = Duration::from_millis(400);
/// How long to wait on exit for open shells to be terminated.
const SWEEPS: Duration = Duration::from_secs(6);
/// The minimum time that wall mode shows each page. Any less would be too short to read it.
const SHORTEST_TURN: Duration = Duration::from_secs(2);
/// The minimum time that the engine waits between tasks in a canary rollout.
pub(super) const SHORTEST_WATCH: Duration = Duration::from_secs(1);

/// Builds the keymap from the config file's key settings.
///
/// # Errors
/// Returns the line number of the invalid setting and an error message.
pub fn keymap(config: &KeyConfig) -> Result<Keymap, (usize, String)> {
    let changes: Vec<KeyChange<'_>> = config
        .changes
        .iter()
        .map(|k| KeyChange { context: k.context.as_deref(), action: &k.action, keys: &k.keys })
        .collect();
    let preset = config.preset.as_ref();
    Keymap::new(preset.map(|(name, _)| &**name), &changes).map_err(|fault| {
        let line = match fault.change {
            Some(at) => config.changes.get(at).map(|keys| keys.line),
            None => preset.map(|(_, line)| *line),
        };
        (line.unwrap_or(0), fault.why)
    })
}

/// UI settings from the command line and the config file.
pub(super) struct Wishes<'w> {
    keymap: Keymap,
    view: View,
    clusters: bool,
    theme: Option<&'w str>,
    depth: Depth,
    slow: bool,
    budget: Budget,
}

/// Resolves and validates the UI settings. This also runs for commands without a UI, so that a
/// config file that passes with one of them is known to work for the UI too.
///
/// # Errors
/// Fails if a setting is invalid.
pub(super) fn wishes<'w>(cli: &'w Cli, file: &'w ConfigFile) -> Result<Wishes<'w>, Fault> {
    let keymap = keymap(&file.keys).map_err(|(line, why)| {
        fault(USAGE)(format!("config {}, line {line}: keys: {why}", config_name(cli)))
    })?;
    let wanted = cli.view.as_deref().or(file.view.as_deref()).unwrap_or("overview");
    let clusters = wanted.eq_ignore_ascii_case("clusters");
    let view = View::named(wanted).or(clusters.then_some(View::Overview)).ok_or_else(|| {
        let names = View::ALL.iter().map(|v| v.kind().id).collect::<Vec<_>>().join(", ");
        fault(USAGE)(format!("unknown view '{wanted}'. Available views: {names}, clusters"))
    })?;
    let theme = cli.theme.as_deref().or(file.theme.as_deref());
    let depth = Depth::detect();
    let colours = TerminalColours { depth, dark: None };
    Themes::load(themes_dir().as_deref(), colours).get(theme).map_err(fault(USAGE))?;
    let slow = cli.low_bandwidth || file.low_bandwidth;
    let percent = cli.budget.or(file.budget).unwrap_or(Budget::SHARE * 100.0);
    if !(0.1..=50.0).contains(&percent) {
        let line = format!("invalid budget {percent}. Use a percentage from 0.1 to 50.");
        return Err(fault(USAGE)(line));
    }
    let budget = Budget::new(percent / 100.0, slow);
    Ok(Wishes { keymap, view, clusters, theme, depth, slow, budget })
}

/// Runs the UI on the chosen clusters until the user quits.
pub(super) async fn run(
    cli: &Cli,
    file: &ConfigFile,
    (choice, unopened): (Choice, Vec<Unopened>),
    demo: Option<&demo::Demo>,
    wishes: Wishes<'_>,
) -> Result<u8, Fault> {
    let Wishes { keymap, view, clusters, theme: wanted, depth, slow, budget } = wishes;
    let themes_on = |dark| Themes::load(themes_dir().as_deref(), TerminalColours { depth, dark });
    let on_terminal = ui::is_terminal();
    // Invalid settings have been reported by now, since they can be fixed without a terminal.
    if !on_terminal {
        let line =
            "stdout is not a terminal. In scripts, use 'skep snapshot [--json]' or 'skep check'.";
        return Err(fault(FAILED)(line.into()));
    }
    let ascii = cli.ascii || file.ascii || !ui::is_utf8(|name| std::env::var(name).ok());
    let mut notices = choice.notices;
    let mut open_clusters = Vec::new();
    let mut sessions = Vec::new();
    let mut spares = Vec::new();
    let mut prepare = |no: usize, cluster: Wanted| {
        let colour = cluster.colour.as_deref().map(|c| badge(c, depth)).transpose();
        let colour = colour.unwrap_or_else(|why| {
            notices.push(format!("config: {why}"));
            None
        });
        let grant = permit(ClusterNo(no), cluster.read_only, cluster.production);
        let shell = permit_shell(ClusterNo(no), cluster.read_only, cluster.production);
        let config = SessionConfig {
            managers: cluster.endpoints.iter().cloned().map(Connector::new).collect(),
            mixed: cluster.mixed,
            grant: grant.clone(),
            shell: shell.clone(),
            history: history(file, demo),
            who: whoami(),
            budget,
            nodes: cluster.nodes.clone(),
        };
        let open = OpenCluster {
            endpoint: cluster.endpoints[0].to_string(),
            name: cluster.name,
            logs_in_to_nodes: cluster.nodes.config.is_set(),
            grant,
            shell,
            production: cluster.production,
            colour,
            spare: false,
        };
        (config, open)
    };
    for (no, cluster) in choice.clusters.into_iter().enumerate() {
        let (others, read_only) = (cluster.endpoints.len() - 1, cluster.read_only);
        let others = if cluster.mixed { others } else { 0 };
        let (config, open) = prepare(no, cluster);
        // Reserve spare sessions for endpoints that turn out to belong to another Swarm.
        for _ in 0..others {
            spares.push((
                read_only,
                SessionConfig { managers: Vec::new(), ..config.clone() },
                OpenCluster { spare: true, ..open.clone() },
            ));
        }
        sessions.push(config);
        open_clusters.push(open);
    }
    for (read_only, config, open) in spares {
        // Each spare is a separate cluster and needs its own grants.
        let grant = permit(ClusterNo(sessions.len()), read_only, open.production);
        let shell = permit_shell(ClusterNo(sessions.len()), read_only, open.production);
        sessions.push(SessionConfig { grant: grant.clone(), shell: shell.clone(), ..config });
        open_clusters.push(OpenCluster { grant, shell, ..open });
    }
    // Grants are only created at startup, so create them now for clusters that may be opened later.
    let (mut later, mut openable) = (Vec::new(), Vec::new());
    for one in unopened {
        let mut line = Openable { name: one.name, source: one.source, ..Openable::default() };
        match one.wanted {
            Ok(wanted) => {
                let no = sessions.len() + later.len();
                let (config, open) = prepare(no, wanted);
                line.no = Some(ClusterNo(no));
                line.endpoint.clone_from(&open.endpoint);
                later.push(config);
                open_clusters.push(OpenCluster { spare: true, ..open });
            }
            Err(why) => line.answer = Some(Err(why)),
        }
        openable.push(line);
    }
    complain(&notices);
    log_in(sessions.iter().flat_map(|s| &s.managers)).await;
    let mut sessions = Sessions::start(sessions, later);
    // Query the terminal's background color while waiting for the engines. The terminal is in raw
    // mode during the query, so a signal must not exit skep until it completes or times out.
    let mut ends = ui::Ends::new().map_err(|error| fault(FAILED)(error.to_string()))?;
    tokio::select! {
        code = ends.next() => return Ok(code),
        waited = ui::foreground() => waited.map_err(|error| fault(FAILED)(error.to_string()))?,
    }
    let mut dark =
        tokio::task::spawn_blocking(move || (depth > Depth::Mono).then(ui::is_dark).flatten());
    let answers = async { (sessions.first_words(FIRST_WORD).await, (&mut dark).await) };
    let answered = tokio::select! {
        answers = answers => Ok(answers),
        code = ends.next() => Err(code),
    };
    let (first, dark) = match answered {
        Ok(answers) => answers,
        Err(code) => {
            let _ = dark.await;
            return Ok(code);
        }
    };
    let themes = themes_on(dark.ok().flatten());
    first.map_err(unreachable)?;
    let theme = themes.get(wanted).map_err(fault(USAGE))?;
    let log_keys = file.log_keys.clone();
    let thresholds = file.triage.thresholds();
    let opening = Opening {
        appearance: Appearance { theme, themes: Arc::new(themes), ascii, borders: file.borders },
        keymap: Arc::new(keymap),
        wall: ui::WallSettings {
            open: cli.wall,
            turn: file.wall.turn.max(SHORTEST_TURN),
            bell: file.wall.bell,
            on_critical: file.wall.on_critical.clone(),
        },
        hint: Some(state_dir().join("help-used")).filter(|path| !path.exists()),
        view,
        clusters,
        log_keys,
        thresholds,
        watch: file.rollout.watch.max(SHORTEST_WATCH),
        who: whoami(),
        folder: std::env::current_dir().unwrap_or_default(),
        home: std::env::home_dir(),
        notices,
        openable,
    };
    let mouse = !(cli.no_mouse || file.no_mouse || cli.wall);
    let ssh = std::env::var("SSH_CONNECTION").ok();
    let means = Means { ssh, low_bandwidth: slow, mouse };
    let app = |now| App::new(opening, open_clusters, now);
    let ended = ui::run(app, &mut sessions, means, &mut ends).await;
    let (shells, news) = sessions.end();
    end_shells(shells, news, SWEEPS).await;
    match ended {
        Ok(Ended::Unwritten(why)) => Err(fault(FAILED)(why)),
        Ok(Ended::Quit) => Ok(0),
        Ok(Ended::Signal) => Ok(ends.failure().unwrap_or(0)),
        Err(error) => Err(fault(FAILED)(format!("terminal error: {error}"))),
    }
}

/// Returns the error for when no engine is usable, with a hint about demo mode.
fn unreachable(mut lines: Vec<String>) -> Fault {
    lines.push("to try skep without a Swarm, run 'skep --demo'".into());
    Fault { lines, code: FAILED }
}

/// Returns the config file's path for use in error messages.
fn config_name(cli: &Cli) -> String {
    let path = cli.config.clone().or_else(default_path);
    path.map_or_else(|| "file".into(), |path| path.display().to_string())
}

/// Returns the name of the user running skep.
pub(super) fn whoami() -> String {
    let named = ["SUDO_USER", "USER", "LOGNAME"].iter().filter_map(|v| std::env::var(v).ok());
    named.into_iter().find(|name| !name.is_empty()).unwrap_or_else(|| {
        let passwd = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
        user_name(rustix::process::getuid().as_raw(), &passwd)
    })
}

/// Looks up `uid` in the contents of `/etc/passwd`. Returns `uid N` if there is no entry.
fn user_name(uid: u32, passwd: &str) -> String {
    let name_of = |line: &str| {
        let fields: Vec<&str> = line.split(':').collect();
        let is_it = fields.get(2)?.parse() == Ok(uid);
        is_it.then(|| fields[0].to_owned())
    };
    passwd.lines().find_map(name_of).unwrap_or_else(|| format!("uid {uid}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_name_comes_from_passwd_or_falls_back_to_the_uid() {
        let passwd = "root:x:0:0:root:/root:/bin/sh\nann:x:1000:1000::/home/ann:/bin/sh\n";
        assert_eq!(user_name(0, passwd), "root");
        assert_eq!(user_name(1000, passwd), "ann");
        assert_eq!(user_name(7, passwd), "uid 7");
    }
}
