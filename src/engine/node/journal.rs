//! Reads the engine's or the kernel's log from the systemd journal of a node's host.

use serde_json::Value;
use skep_base::text::truncate_message;
use skep_cluster::{SECRET_PLACEHOLDER, Timestamp};

use super::{
    command::{HostCommand, HostOutput, host_error},
    host_metrics::check_local,
};
use crate::{
    Engine, LogFrame, LogRequest, LogStream, Output, Result,
    connect::{Connector, Endpoint},
};

/// The exit code of [`HOSTNAME_CHECK`] on a different host.
const WRONG_HOST: i32 = 99;
const HOSTNAME_CHECK: &str = r#"[ -z "$EXPECTED" ] || [ "$(uname -n)" = "$EXPECTED" ] || exit 99;"#;
/// Reports on stderr if the host has no journal, which JSON output would not.
const JOURNAL_CHECK: &str = "journalctl --system --no-pager -n 0 >/dev/null || exit;";
/// The shell's exit code for a missing program.
const NOT_INSTALLED: i32 = 127;

/// One of a node's own logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum JournalKind {
    Engine,
    Kernel,
}

impl JournalKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Engine => "engine",
            Self::Kernel => "kernel",
        }
    }
}

/// A running `journalctl`. Each boot of the host is reported as a frame of [`Output::Engine`].
pub(crate) struct JournalStream {
    command: Option<HostCommand>,
    decoder: JournalDecoder,
}

#[derive(Default)]
struct JournalDecoder {
    since: Option<Timestamp>,
    /// The boot ID and time of the previous entry.
    previous: Option<(String, Timestamp)>,
}

impl Engine {
    /// Opens a log from the journal of this engine's host.
    ///
    /// # Errors
    /// Fails if skep can't run commands on that host.
    pub async fn journal(&self, kind: JournalKind, request: LogRequest) -> Result<LogStream> {
        if let Endpoint::Unix(socket) = self.endpoint() {
            let info = self.clone().node_info(|| jiff::Timestamp::now().into()).await?;
            check_local(socket, &info).await.map_err(host_error)?;
        }
        open_journal(self.connector(), None, kind, request).await
    }
}

/// Opens a log from the journal of the host behind `connector`, even if its engine is down. If
/// `hostname` is given, the stream fails on a host with a different name.
///
/// A request with `tail` is never followed, because `--follow` can limit the tail to the current
/// boot. The caller continues with `since`.
///
/// # Errors
/// Fails if skep can't run commands on the host.
pub async fn open_journal(
    connector: &Connector,
    hostname: Option<&str>,
    kind: JournalKind,
    request: LogRequest,
) -> Result<LogStream> {
    // Without `--system`, a user who lacks permission gets an empty log instead of an error.
    let mut script =
        format!("{HOSTNAME_CHECK} {JOURNAL_CHECK} journalctl --system --no-pager --all -o json ");
    script += match kind {
        JournalKind::Engine => "-u docker -u snap.docker.dockerd",
        // `-k` would cover only the current boot.
        JournalKind::Kernel => "_TRANSPORT=kernel",
    };
    if let Some(since) = request.since {
        script += &format!(" --since @{}", since.secs_and_nanos().0.max(0));
    }
    match request.tail {
        Some(tail) => script += &format!(" -n {tail}"),
        None if request.follow => script += " --follow --no-tail",
        None => {}
    }
    let inputs = [("EXPECTED", hostname.unwrap_or_default())];
    let command = Some(HostCommand::start(connector, &script, &inputs).await?);
    let decoder = JournalDecoder { since: request.since, previous: None };
    Ok(JournalStream { command, decoder }.into())
}

impl JournalStream {
    pub async fn next(&mut self) -> Result<Option<Vec<LogFrame>>> {
        let Some(command) = &mut self.command else { return Ok(None) };
        match command.next().await? {
            HostOutput::Lines(lines) => {
                let mut frames = Vec::new();
                for line in lines.split(|byte| *byte == b'\n') {
                    self.decoder.decode(line, &mut frames);
                }
                Ok(Some(frames))
            }
            HostOutput::Exited { code, stderr } => {
                self.command = None;
                exit_error(code, &stderr).map_or(Ok(None), |reason| Err(host_error(reason)))
            }
        }
    }
}

fn exit_error(code: Option<i32>, stderr: &str) -> Option<String> {
    Some(match code {
        _ if stderr.contains("insufficient permissions") => "the user needs the group \
            systemd-journal (or adm) to read the journal"
            .into(),
        _ if stderr.contains("No journal files were found") => "the host has no journal".into(),
        Some(0) => return None,
        Some(WRONG_HOST) => "the node's address leads to a host with a different name".into(),
        Some(NOT_INSTALLED) => "the host has no journalctl. Try /var/log/docker.log there.".into(),
        _ => {
            let reason = stderr.lines().next().unwrap_or("the connection was lost");
            format!("journalctl failed: {}", truncate_message(reason))
        }
    })
}

impl JournalDecoder {
    /// Appends the frames of one entry. Other output, such as a login banner, is ignored.
    fn decode(&mut self, line: &[u8], frames: &mut Vec<LogFrame>) {
        let Ok(entry) = serde_json::from_slice::<Value>(line) else { return };
        let field = |name: &str| entry.get(name).and_then(Value::as_str);
        let nanos = |name: &str| field(name)?.parse::<i64>().ok()?.checked_mul(1_000);
        let Some(at) = nanos("__REALTIME_TIMESTAMP").map(Timestamp::from_nanos) else { return };
        let boot = field("_BOOT_ID").unwrap_or_default();
        let booted_at = at.add_nanos(nanos("__MONOTONIC_TIMESTAMP").unwrap_or(0).saturating_neg());
        let new_boot = match self.previous.replace((boot.to_owned(), at)) {
            Some((previous, last)) => (previous != boot).then(|| booted_at.max(last)),
            None => self.since.filter(|since| booted_at > *since).map(|_| booted_at),
        };
        let frame = |at, output, text: &str| LogFrame { at: Some(at), output, text: text.into() };
        frames.extend(new_boot.map(|at| frame(at, Output::Engine, "-- The host booted --")));
        // `--since` has a resolution of one second.
        if self.since.is_some_and(|since| at < since) {
            return;
        }
        let message = match entry.get("MESSAGE") {
            Some(Value::String(text)) => text.clone(),
            // A message with control characters is an array of bytes.
            Some(Value::Array(bytes)) => {
                let bytes = bytes.iter().filter_map(|byte| u8::try_from(byte.as_u64()?).ok());
                String::from_utf8_lossy(&bytes.collect::<Vec<u8>>()).into_owned()
            }
            _ => return,
        };
        let level = match field("PRIORITY") {
            Some("0" | "1" | "2" | "3") => "error: ",
            Some("4") => "warning: ",
            _ => "",
        };
        let message = format!("{level}{}", mask_gossip_keys(&message));
        frames.extend(message.lines().map(|line| frame(at, Output::Stdout, line)));
    }
}

/// Masks the keys that encrypt the Swarm's gossip, which dockerd logs as `Keys:[[1 2 …] [3 4 …]]`.
fn mask_gossip_keys(message: &str) -> String {
    let mut parts = message.split("Keys:[[");
    let mut masked = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let rest = part.split_once("]]").map_or("", |(_, rest)| rest);
        masked += &format!("Keys:{SECRET_PLACEHOLDER}{rest}");
    }
    masked
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn gossip_keys_are_masked_even_in_a_truncated_message() {
        let masked = mask_gossip_keys("config:&{Keys:[[17 203] [88 9]] PacketBufferSize:1400}");
        assert_eq!(masked, format!("config:&{{Keys:{SECRET_PLACEHOLDER} PacketBufferSize:1400}}"));
        assert_eq!(mask_gossip_keys("Keys:[[17 20"), format!("Keys:{SECRET_PLACEHOLDER}"));
    }

    #[test]
    fn boot_is_reported_if_it_happened_in_the_requested_period() {
        let outputs = |since: i64| {
            let since = Some(Timestamp::from_secs(since));
            let mut decoder = JournalDecoder { since, previous: None };
            let mut frames = Vec::new();
            for (boot, secs) in [("a", 100), ("a", 101), ("b", 200)] {
                let entry = json!({
                    "_BOOT_ID": boot,
                    "__REALTIME_TIMESTAMP": format!("{secs}000000"),
                    "__MONOTONIC_TIMESTAMP": "9000000",
                    "MESSAGE": [27, 104, 105],
                });
                decoder.decode(entry.to_string().as_bytes(), &mut frames);
            }
            let boots = frames.iter().filter(|frame| frame.output == Output::Engine);
            boots.filter_map(|frame| Some(frame.at?.secs_and_nanos().0)).collect::<Vec<_>>()
        };
        assert_eq!(outputs(95), [191]);
        assert_eq!(outputs(50), [91, 191]);
    }
}
