//! Copies text inside a terminal multiplexer, which by default ignores OSC 52 from programs.

use std::{env, process::Stdio};

use tokio::{io::AsyncWriteExt, process::Command};

/// Hands `text` to tmux if skep runs inside it. Returns a warning if the copy may have been lost.
pub(super) async fn copy_in_multiplexer(text: String) -> Option<&'static str> {
    let is_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
    // `-w` also sets the clipboard, but needs tmux 3.2.
    if is_set("TMUX") && load_tmux_buffer(&text).await.is_some() {
        return None;
    }
    // Only `TERM` reveals a multiplexer on the other side of ssh or sudo.
    let term = env::var("TERM").unwrap_or_default();
    if is_set("STY") || term.starts_with("screen.") {
        return Some("GNU screen blocks copying. Hold Shift and select the text instead.");
    }
    (is_set("TMUX") || term.starts_with("tmux") || term.starts_with("screen"))
        .then_some("tmux accepts this copy only with 'set -g set-clipboard on'.")
}

async fn load_tmux_buffer(text: &str) -> Option<()> {
    let mut tmux = Command::new("tmux");
    tmux.args(["load-buffer", "-w", "-"]);
    tmux.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    let mut tmux = tmux.spawn().ok()?;
    tmux.stdin.take()?.write_all(text.as_bytes()).await.ok()?;
    tmux.wait().await.ok()?.success().then_some(())
}
