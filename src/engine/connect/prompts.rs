//! Lets ssh prompt on the terminal. skep never sees what the user types.
//!
//! A process has one terminal, so its front end is registered once. Without one, nothing prompts.

use std::{
    io::{self, Write as _},
    sync::{Mutex, OnceLock},
    time::{Duration, Instant},
};

use rustix::process::{Signal, kill_current_process_group};
use skep_base::text::clean;
use tokio::sync::{mpsc, oneshot};

use super::{Connector, SshErrorKind, ssh::login::lock, ssh::master::SshPrompts};

static FRONT_END: OnceLock<FrontEnd> = OnceLock::new();
static PROMPT_TIME: Mutex<Duration> = Mutex::new(Duration::ZERO);

enum FrontEnd {
    Command,
    Ui { requests: mpsc::UnboundedSender<LoginRequest>, reconnect_key: String },
}

/// A login that needs a prompt.
#[derive(Clone, Debug)]
pub struct PendingLogin {
    /// The name by which the user knows the host.
    pub name: String,
    pub connector: Connector,
}

impl PartialEq for PendingLogin {
    fn eq(&self, other: &Self) -> bool {
        self.connector.endpoint() == other.connector.endpoint()
    }
}

impl Eq for PendingLogin {}

/// Asks the UI to release the terminal. Dropping the request declines it.
#[derive(Debug)]
pub struct LoginRequest {
    logins: Vec<PendingLogin>,
    completed: oneshot::Sender<bool>,
}

impl LoginRequest {
    /// Performs the logins. Nothing else may use the terminal meanwhile.
    pub async fn run(self) {
        let _ = self.completed.send(prompt(self.logins).await);
    }
}

/// Allows a command to prompt.
pub fn prompt_in_command() {
    let _ = FRONT_END.set(FrontEnd::Command);
}

/// Sends all further logins to the UI, in which `reconnect_key` starts a login.
pub fn prompt_in_ui(reconnect_key: &str) -> mpsc::UnboundedReceiver<LoginRequest> {
    let (requests, receiver) = mpsc::unbounded_channel();
    let reconnect_key = reconnect_key.to_owned();
    let _ = FRONT_END.set(FrontEnd::Ui { requests, reconnect_key });
    receiver
}

pub fn can_prompt() -> bool {
    FRONT_END.get().is_some()
}

/// Returns the key that starts a login, if the UI is running.
pub fn ui_login_key() -> Option<&'static str> {
    let FrontEnd::Ui { reconnect_key, .. } = FRONT_END.get()? else { return None };
    Some(reconnect_key)
}

/// Returns the advice for a login that needs a prompt, if the UI is running.
pub fn ui_login_hint() -> Option<String> {
    ui_login_key().map(|key| format!("press {key} to log in"))
}

/// Returns the total time spent at prompts, which deadlines should not count.
pub fn prompt_time() -> Duration {
    *lock(&PROMPT_TIME)
}

/// Performs `logins` if the front end can prompt. Call this only in response to the user.
/// Returns false if the user cancels.
pub async fn request_logins(logins: Vec<PendingLogin>) -> bool {
    match FRONT_END.get().filter(|_| !logins.is_empty()) {
        None => true,
        Some(FrontEnd::Command) => {
            let canceled = !prompt(logins).await;
            // Only ssh has received the Ctrl-c, but the command should end as well.
            if canceled && kill_current_process_group(Signal::INT).is_ok() {
                // Let the signal's handler run before the caller reports the failed login.
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
            !canceled
        }
        Some(FrontEnd::Ui { requests, .. }) => {
            let (completed, finished) = oneshot::channel();
            let _ = requests.send(LoginRequest { logins, completed });
            finished.await.unwrap_or(false)
        }
    }
}

/// In a command, prompts for the `managers` that need it until one login succeeds. Returns true if
/// one has succeeded.
pub async fn prompt_for_manager(managers: &[Connector]) -> bool {
    let Some(FrontEnd::Command) = FRONT_END.get() else { return false };
    for login in managers.iter().filter_map(Connector::pending_login) {
        request_logins(vec![login.clone()]).await;
        if login.connector.is_logged_in() {
            return true;
        }
    }
    false
}

/// Performs `logins` on the terminal, one at a time. Returns false if the user cancels.
pub async fn prompt(logins: Vec<PendingLogin>) -> bool {
    static TERMINAL: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _terminal = TERMINAL.lock().await;
    for PendingLogin { name, connector } in logins {
        let Some(ssh) = connector.ssh().filter(|ssh| ssh.host.master().is_none()) else { continue };
        let _ =
            writeln!(io::stderr(), "skep: logging in to {}. Press Ctrl-c to cancel.", clean(&name));
        let started_at = Instant::now();
        // Any other error is reported by the next request to that host.
        let result = ssh.log_in(SshPrompts::Terminal).await;
        *lock(&PROMPT_TIME) += started_at.elapsed();
        if result.is_err_and(|error| error.kind == SshErrorKind::Canceled) {
            return false;
        }
    }
    true
}
