//! Determines from a node's journal why the node was down.

use std::time::Duration;

use skep_base::text::{format_duration_exact, truncate_middle};
use skep_cluster::{
    Period, Timestamp,
    hosts::{Outage, OutageCause, OutageVerdict},
    logs::ansi::plain_text,
};
use skep_engine::{EngineError, JournalKind, LogFrame, LogRequest, Output};

use super::access::LogAccess;
use crate::{access::panics::catch_panic, protocol::LogSourceId};

/// The time allowed for the login and both logs.
const TIMEOUT: Duration = Duration::from_secs(15);
/// How long before an outage an OOM kill or a full disk is considered related, in nanoseconds.
const LEAD_TIME: i64 = 300_000_000_000;
const MAX_QUOTE_BYTES: usize = 300;
/// The messages of dockerd and systemd when the engine starts. With `--log-level warn`, only
/// systemd's remain.
const START_MESSAGES: [&str; 3] =
    [r#"msg="Starting up""#, "Starting docker.service", "Starting Docker Application"];
/// The messages of dockerd and systemd when the engine is told to stop.
const STOP_MESSAGES: [&str; 4] = [
    "Processing signal 'terminated'",
    "Daemon shutdown complete",
    "Stopping docker.service",
    "Stopping Docker Application",
];

/// What the logs show in the period before a node came back.
#[derive(Debug, Default)]
struct Evidence {
    booted_at: Option<Timestamp>,
    /// The last start of the engine, and whether a clean shutdown preceded it.
    engine_start: Option<(Timestamp, bool)>,
    is_shut_down: bool,
    has_engine_entries: bool,
    oom_kill: Option<(Timestamp, String)>,
    full_disk: Option<(Timestamp, String)>,
}

impl Evidence {
    /// Records a line. Only a boot or an engine start within `window` can explain the outage.
    fn record(&mut self, kind: JournalKind, frame: &LogFrame, window: Period) {
        let Some(at) = frame.at.filter(|at| *at <= window.to) else { return };
        if frame.output == Output::Engine {
            self.booted_at = self.booted_at.max(window.contains(at).then_some(at));
            return;
        }
        let text = plain_text(&frame.text);
        let quote = || Some((at, truncate_middle(&text, MAX_QUOTE_BYTES).into_owned()));
        // A container that exceeds its own limit says nothing about the host.
        let is_host_oom = text.contains("Out of memory: Kill")
            || text.contains("Killed process") && text.contains("(dockerd)");
        if is_host_oom {
            self.oom_kill = quote();
        } else if text.contains("o space left on device") {
            self.full_disk = quote();
        }
        if kind == JournalKind::Engine {
            self.has_engine_entries = true;
            self.is_shut_down |= STOP_MESSAGES.iter().any(|message| text.contains(message));
            if START_MESSAGES.iter().any(|message| text.contains(message)) {
                let was_clean = std::mem::take(&mut self.is_shut_down);
                // Only the first start shows how the outage began.
                let was_clean = self.engine_start.map_or(was_clean, |(_, first)| first);
                self.engine_start = window.contains(at).then_some((at, was_clean));
            }
        }
    }

    fn verdict(&self) -> OutageVerdict {
        match (self.booted_at, self.engine_start) {
            (Some(at), _) => OutageVerdict::HostRebooted(at),
            (None, Some((at, was_clean))) => OutageVerdict::EngineRestarted { at, was_clean },
            (None, None) if self.has_engine_entries => OutageVerdict::NoRestart,
            (None, None) => OutageVerdict::Unknown("the engine logged nothing at that time".into()),
        }
    }
}

impl LogAccess {
    /// Reads the node's engine and kernel logs for the time of `outage`.
    pub async fn explain_outage(&self, outage: &Outage) -> OutageCause {
        let mut evidence = Evidence::default();
        let result = if self.expects_access(&outage.node).await {
            let read = tokio::time::timeout(TIMEOUT, self.collect_evidence(outage, &mut evidence));
            match catch_panic(&self.endpoint(), read).await {
                Ok(Ok(Ok(()))) => Ok(()),
                Ok(Ok(Err(error))) | Err(error) => Err(error.to_string()),
                Ok(Err(_)) => Err(format!("timed out after {}", format_duration_exact(TIMEOUT))),
            }
        } else {
            Err("node access is not set up".into())
        };
        let verdict = result.map_or_else(OutageVerdict::Unknown, |()| evidence.verdict());
        let quotes = evidence.oom_kill.into_iter().chain(evidence.full_disk).collect();
        OutageCause { lost_at: outage.lost_at, verdict, quotes }
    }

    async fn collect_evidence(
        &self,
        outage: &Outage,
        evidence: &mut Evidence,
    ) -> Result<(), EngineError> {
        let since = Some(outage.window.from.add_nanos(-LEAD_TIME));
        for kind in [JournalKind::Engine, JournalKind::Kernel] {
            let source = LogSourceId::Journal(outage.node.clone(), kind);
            let mut stream =
                self.open(&source, LogRequest { follow: false, tail: None, since }).await?;
            while let Some(frames) = stream.next().await? {
                frames.iter().for_each(|frame| evidence.record(kind, frame, outage.window));
                if frames.last().is_some_and(|frame| frame.at > Some(outage.window.to)) {
                    break;
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: &str = r#"level=info msg="Starting up""#;
    const STOP: &str = r#"level=info msg="Daemon shutdown complete""#;

    /// Records engine lines for an outage between seconds 100 and 200. An empty line is a boot.
    fn evidence(lines: &[(i64, &str)]) -> Evidence {
        let window = Period { from: Timestamp::from_secs(100), to: Timestamp::from_secs(200) };
        let mut evidence = Evidence::default();
        for (secs, text) in lines {
            let output = if text.is_empty() { Output::Engine } else { Output::Stdout };
            let frame =
                LogFrame { at: Some(Timestamp::from_secs(*secs)), output, text: (*text).into() };
            evidence.record(JournalKind::Engine, &frame, window);
        }
        evidence
    }

    #[test]
    fn only_a_start_during_the_outage_explains_it() {
        let at = Timestamp::from_secs(150);
        let restarted = |was_clean| OutageVerdict::EngineRestarted { at, was_clean };
        assert_eq!(evidence(&[(90, STOP), (150, START)]).verdict(), restarted(true));
        assert_eq!(evidence(&[(40, STOP), (50, START), (150, START)]).verdict(), restarted(false));
        assert_eq!(evidence(&[(50, ""), (150, START)]).verdict(), restarted(false));
        assert_eq!(evidence(&[(150, ""), (160, START)]).verdict(), OutageVerdict::HostRebooted(at));
        assert_eq!(evidence(&[(50, START), (250, START)]).verdict(), OutageVerdict::NoRestart);
        let systemd = [(90, "Stopping docker.service"), (150, "Starting docker.service")];
        assert_eq!(evidence(&systemd).verdict(), restarted(true));
        assert!(matches!(evidence(&[]).verdict(), OutageVerdict::Unknown(_)));
    }

    #[test]
    fn oom_kill_of_a_limited_container_is_not_quoted() {
        let is_quoted = |text| evidence(&[(90, text)]).oom_kill.is_some();
        assert!(is_quoted("Out of memory: Killed process 7 (java)"));
        assert!(is_quoted("Memory cgroup out of memory: Killed process 7 (dockerd)"));
        assert!(!is_quoted("Memory cgroup out of memory: Killed process 7 (java)"));
    }
}
