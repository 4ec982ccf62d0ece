//! Lists the rules that can't fire, so that silence is not mistaken for health.

use skep_cluster::{StatePart, Store};
use skep_config::MonitorConfig;
use skep_triage::{SiteRequests, Thresholds};

/// Returns a line for each group of rules that the settings disable.
pub(super) fn in_settings(config: &MonitorConfig, thresholds: &Thresholds) -> Vec<String> {
    let mut lines = Vec::new();
    if !thresholds.ignore.is_empty() {
        let rules: Vec<&str> = thresholds.ignore.iter().map(String::as_str).collect();
        lines.push(format!("{} can't fire: listed in ignore under [triage]", rules.join(", ")));
    }
    if thresholds.site_requests != SiteRequests::Always {
        lines.push("site-failing can't fire: run the monitor with --sites".to_owned());
    }
    if !config.usage {
        let rules = "memory-near-limit and cpu-throttled";
        lines.push(format!("{rules} can't fire: set usage = true under [monitor]"));
    }
    lines
}

/// Returns a line for each optional list that the manager does not provide.
pub(super) fn in_cluster(store: &Store) -> impl Iterator<Item = String> {
    let consequences = [
        (StatePart::Networks, "network-gone, network-full and peer-missing can't fire"),
        (StatePart::Secrets, "secret-gone can't fire"),
        (StatePart::Configs, "config-gone can't fire, and new silences have no effect"),
    ];
    consequences.into_iter().filter_map(|(part, consequence)| {
        Some(format!("{consequence}: {}", store.unavailable().reason(part)?))
    })
}
