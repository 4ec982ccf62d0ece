//! Runs the scenario of every rule through the wall.

use std::time::Duration;

use ratatui::{Terminal, backend::TestBackend, buffer::Buffer, style::Color};
use skep::{
    cluster::{Subject, Timestamp, grant::ClusterNo},
    config::Slot,
    session::{ConnectionStatus, Event, Generation, SessionEvent},
    triage::{RuleId, Severity},
    ui::{App, Appearance, Msg, OpenCluster, StartupOptions, WallSettings, draw},
};

use super::rules::{Scenario, cases, find};
use crate::cluster_fixture::NOW;

fn open_wall(rule: RuleId, scenario: &Scenario) -> App {
    let wall = WallSettings { open_at_startup: true, ..WallSettings::default() };
    let options = StartupOptions { wall, ..StartupOptions::default() };
    let mut app = App::new(options, vec![OpenCluster::default()], NOW);
    let mut send = |event, at: Timestamp| {
        app.update(Msg::Session(SessionEvent::Cluster(ClusterNo(0), event)), at);
    };
    let endpoint = "unix:///test.sock".to_owned();
    let live = ConnectionStatus::Live { endpoint, skew: 0, round_trip: Duration::ZERO };
    send(Event::Connection(Generation(1), live), NOW);
    send(Event::History(scenario.1.clone(), Vec::new()), NOW);
    let deltas = [scenario.0.deltas_at(NOW), scenario.readings(rule)].concat();
    for batch in deltas.chunk_by(|a, b| a.1 == b.1) {
        let deltas = batch.iter().map(|(delta, _)| delta.clone()).collect();
        send(Event::Update(Generation(1), deltas, batch[0].1), NOW);
    }
    app.update(Msg::Tick, NOW);
    app
}

/// Returns the background of each tile that is named `name`.
fn tile_colors(buffer: &Buffer, name: &str) -> Vec<Color> {
    let rows = buffer.content.chunks(buffer.area.width.into());
    let runs = rows.flat_map(|row| row.chunk_by(|a, b| a.bg == b.bg));
    let named = runs.filter(|run| {
        let text: String = run.iter().map(|cell| cell.symbol()).collect();
        run[0].bg != Color::Reset && text.split_whitespace().next() == Some(name)
    });
    named.map(|run| run[0].bg).collect()
}

#[test]
fn problem_never_yields_a_healthy_banner_or_tile() {
    let theme = Appearance::default().theme;
    let critical = theme.style(Slot::Banner).bg.unwrap();
    let warning = theme.tint(Slot::Warn, 90).unwrap();
    let allowed = |severity| match severity {
        Severity::Critical => vec![critical],
        _ => vec![critical, warning],
    };
    for (rule, scenario, _) in cases() {
        let app = open_wall(rule, &scenario);
        let problems = app.cluster().problems();
        let store = app.cluster().model.store();
        use RuleId::{DependencyFailing, ErrorsNew, ErrorsOnOneNode, LimitReached};
        if matches!(rule, DependencyFailing | ErrorsNew | ErrorsOnOneNode | LimitReached) {
            assert_eq!(find(problems, rule), None, "nothing shows that these block any work");
            continue;
        }
        let problem = find(problems, rule).unwrap_or_else(|| panic!("{rule} should be found"));
        if problem.severity == Severity::Advice {
            continue;
        }
        let name = match &problem.subject {
            Subject::Node(id) => store.node(id).map(|node| node.hostname.to_string()),
            subject => subject.service().and_then(|id| store.service(id)).map(|service| {
                let prefix = service.stack.as_ref().map(|stack| format!("{stack}_"));
                service.name.trim_start_matches(&prefix.unwrap_or_default()).to_owned()
            }),
        };
        for (width, height) in
            crate::support::Sweep::Ordinary.one_in(3, [(80, 24), (120, 40), (240, 67)])
        {
            let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
            let buffer = terminal.draw(|frame| draw(&app, frame)).unwrap().buffer;
            let allowed = allowed(problem.severity);
            let context = format!("{rule} at {width}");
            assert!(allowed.contains(&buffer[(1, 3)].bg), "{context}: {buffer:?}");
            let Some(name) = &name else { continue };
            let mut colors = tile_colors(buffer, name);
            if colors.is_empty() {
                // The name is in large letters, so accept any tile below the banner.
                let below = buffer.content.iter().skip(usize::from(width * (height / 3 + 2)));
                colors.extend(below.map(|cell| cell.bg));
            }
            assert!(colors.iter().any(|color| allowed.contains(color)), "{context}: {buffer:?}");
        }
    }
}
