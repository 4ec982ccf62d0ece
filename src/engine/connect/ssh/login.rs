//! Logs in to hosts. All connectors to a host share its connection and its failures.

use std::{
    collections::{HashMap, HashSet},
    path::Path,
    sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError, Weak},
    time::Instant,
};

use skep_base::{sort::SharedSort, text::shell_quote};

use super::{
    attempts::Attempts,
    borrowed::{self, Unusable},
    config::{LoginOptions, SshConfig},
    error::LoginAdvice,
    master::{Master, SshOutput, SshPrompts},
};
use crate::connect::{SshError, SshErrorKind, SshTarget};

static HOSTS: LazyLock<Mutex<HashMap<Destination, Arc<Host>>>> = LazyLock::new(Mutex::default);

/// A host and the way to log in to it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(in crate::connect) struct Destination {
    pub target: SshTarget,
    /// The manager to use as a jump host, or `None` to connect directly.
    pub jump: Option<SshTarget>,
    /// The host whose user, keys and port apply, unless the SSH config has others for `target`.
    pub login_of: Option<SshTarget>,
}

#[derive(Debug)]
pub(in crate::connect) struct Host {
    pub destination: Destination,
    /// Held during a login, so that concurrent callers share its result.
    turn: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    master: Weak<Master>,
    /// Keeps a connection open that can't be reopened without the user.
    prompted_master: Option<Arc<Master>>,
    attempts: Attempts,
    /// The options of the last successful login, which are tried first.
    accepted: Option<LoginOptions>,
    /// The options of the last login that needed the user. A login with prompts starts with them,
    /// because it has no short timeout for a port that a firewall drops.
    prompting: Option<LoginOptions>,
    /// The output of the unattended attempt that is in progress.
    attempt_output: Option<Arc<SshOutput>>,
}

pub(in crate::connect) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Allows an immediate attempt on every host that was unreachable.
pub fn reset_login_backoff() {
    lock(&HOSTS).values().for_each(|host| lock(&host.state).attempts.failures = 0);
}

impl Host {
    pub fn get(destination: Destination) -> Arc<Self> {
        let key = destination.clone();
        let turn = Default::default();
        let state = Mutex::default();
        Arc::clone(lock(&HOSTS).entry(key).or_insert(Arc::new(Self { destination, turn, state })))
    }

    /// Returns the shared connection if it is up.
    pub fn master(&self) -> Option<Arc<Master>> {
        lock(&self.state).master.upgrade().filter(|master| master.is_alive())
    }

    /// Returns true if the last login has failed or is held up, and an interactive
    /// login might succeed.
    pub fn needs_prompt(&self) -> bool {
        let state = lock(&self.state);
        state.attempts.failure.as_ref().is_some_and(SshError::needs_prompt)
            || state.attempt_output.as_ref().is_some_and(|output| output.has_request_to_user())
    }

    /// Returns the shared connection, after logging in through `jump` if necessary.
    pub async fn connect(
        &self,
        jump: Option<Arc<Master>>,
        prompts: SshPrompts,
    ) -> Result<Arc<Master>, SshError> {
        let check_backoff = || match prompts {
            SshPrompts::Terminal => Ok(()),
            SshPrompts::Never => lock(&self.state).attempts.check(Instant::now()),
        };
        // The first check avoids waiting for a prompt.
        // The second one sees the previous turn's result.
        check_backoff()?;
        let _turn = self.turn.lock().await;
        if let Some(master) = self.master() {
            return Ok(master);
        }
        check_backoff()?;
        let config = SshConfig::read(&self.destination.target).await;
        let result = self.borrow_or_log_in(config, jump, prompts).await;
        let result = result.map(Arc::new);
        let mut state = lock(&self.state);
        if !result.as_ref().is_err_and(|error| error.kind == SshErrorKind::Canceled) {
            state.attempts.finish(result.as_ref().err());
        } else if let (Some(failure), Err(canceled)) = (&mut state.attempts.failure, &result) {
            // The host still needs a prompt, but advice about keys would now be misleading.
            failure.message.clone_from(&canceled.message);
        }
        let master = result?;
        state.master = Arc::downgrade(&master);
        state.prompted_master = master.was_prompted.then(|| Arc::clone(&master));
        Ok(master)
    }

    /// Uses the user's own ControlMaster for the host if it responds, or else logs in.
    async fn borrow_or_log_in(
        &self,
        config: Option<SshConfig>,
        jump: Option<Arc<Master>>,
        prompts: SshPrompts,
    ) -> Result<Master, SshError> {
        let target = &self.destination.target;
        // Behind the manager, a private address can be another machine than in the user's config.
        let control = config.as_ref().and_then(SshConfig::control_path).filter(|_| jump.is_none());
        let Some(control) = control.map(Path::to_owned) else {
            return self.log_in_with(config, jump, prompts).await;
        };
        let state = match borrowed::borrow(&control, target).await {
            Ok(master) => return Ok(master),
            Err(state) => state,
        };
        let mut result = self.log_in_with(config, jump, prompts).await;
        if let (Unusable::Hung, Err(error)) = (state, &mut result) {
            error.message = format!(
                "your ControlMaster at {} doesn't respond, and a new login has failed: {error}",
                control.display()
            );
        }
        result
    }

    /// Opens a new connection, with the first of the host's login options that works.
    pub async fn log_in(
        &self,
        jump: Option<Arc<Master>>,
        prompts: SshPrompts,
    ) -> Result<Master, SshError> {
        let config = SshConfig::read(&self.destination.target).await;
        self.log_in_with(config, jump, prompts).await
    }

    async fn log_in_with(
        &self,
        config: Option<SshConfig>,
        jump: Option<Arc<Master>>,
        prompts: SshPrompts,
    ) -> Result<Master, SshError> {
        let Destination { target, login_of, .. } = &self.destination;
        let host_key_checking = match prompts {
            _ if config.as_ref().is_some_and(SshConfig::accepts_new_host_keys) => "accept-new",
            SshPrompts::Terminal => "ask",
            SshPrompts::Never => "yes",
        };
        let is_unasked = prompts == SshPrompts::Never;
        let has_needed_prompt = lock(&self.state).prompted_master.is_some();
        let may_lack_key = !has_needed_prompt && config.as_ref().is_none_or(SshConfig::uses_keys);
        let mut candidates = match (config, login_of) {
            (Some(config), Some(manager)) => config.node_logins(target, manager).await,
            (None, Some(manager)) => vec![LoginOptions::from_url(manager)],
            (_, None) => vec![LoginOptions::default()],
        };
        let accepted = lock(&self.state).accepted.clone();
        let prompting = lock(&self.state).prompting.clone().filter(|_| !is_unasked);
        let preferred = accepted.clone().or(prompting);
        candidates.shared_sort_by_key(|options| Some(options) != preferred.as_ref());
        let is_first_attempt = accepted.is_none() && lock(&self.state).attempts.failure.is_none();
        let mut errors = Vec::new();
        let mut failed_ports = HashSet::new();
        for options in candidates {
            let is_limited = is_unasked && !lock(&self.state).attempts.may_connect(Instant::now());
            if is_limited || failed_ports.contains(&options.port) {
                continue;
            }
            let mut args = options.args();
            let advice = LoginAdvice {
                command: self.destination.login_command(&args),
                may_lack_key,
                is_behind_manager: jump.is_some(),
            };
            args.extend(["-o".into(), format!("StrictHostKeyChecking={host_key_checking}")]);
            let output = Arc::<SshOutput>::default();
            // The timeout keeps running while a jump host prompts, so a user's login has none.
            if is_unasked {
                // A firewall may drop the inherited port, which must not hold up the
                // node's own port.
                let timeout = if options.port.is_some() && is_first_attempt { 2 } else { 10 };
                args.extend(["-o".into(), format!("ConnectTimeout={timeout}")]);
                lock(&self.state).attempt_output = Some(Arc::clone(&output));
            }
            let result = Master::start(target, jump.clone(), prompts, &args, &advice, output).await;
            lock(&self.state).attempt_output = None;
            let error = match result {
                Ok(master) => {
                    lock(&self.state).accepted = Some(options);
                    return Ok(master);
                }
                Err(error) if error.kind == SshErrorKind::Canceled => return Err(error),
                Err(error) => error,
            };
            if error.needs_prompt() && !errors.iter().any(SshError::needs_prompt) {
                lock(&self.state).prompting = Some(options.clone());
            }
            if is_unasked && error.needs_prompt() && error.kind != SshErrorKind::Waiting {
                lock(&self.state).attempts.record_rejection(error.at);
            }
            // Another user or key helps only if sshd has rejected this one.
            if error.kind != SshErrorKind::Denied {
                failed_ports.insert(options.port);
            }
            errors.push(error);
        }
        // An offer to accept the key of a fallback port must not hide a changed key.
        let changed_key = errors.iter().find(|error| error.kind == SshErrorKind::ChangedHostKey);
        let rejection = errors.iter().find(|error| error.needs_prompt());
        let most_important = changed_key.or(rejection).or(errors.last()).cloned();
        Err(most_important.unwrap_or_else(|| {
            SshError::new(SshErrorKind::Denied, "logins are paused after repeated rejections")
        }))
    }
}

impl Destination {
    /// Returns a command with which the user can try the login that has the `inherited` options.
    fn login_command(&self, inherited: &[String]) -> String {
        let mut words = vec!["ssh".to_owned()];
        if let Some(manager) = &self.jump {
            words.extend(["-J".into(), manager.authority()]);
        }
        words.extend_from_slice(inherited);
        if let Some(port) = self.target.port {
            words.extend(["-p".into(), port.to_string()]);
        }
        let user = self.target.user.as_ref().map(|user| format!("{user}@")).unwrap_or_default();
        words.push(user + &self.target.host);
        Vec::from_iter(words.iter().map(|word| shell_quote(word))).join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::Endpoint;

    #[test]
    fn login_command_reaches_a_node_through_the_manager() {
        let Ok(Endpoint::Ssh(target)) = "ssh://10.0.0.2".parse() else { panic!() };
        let Ok(Endpoint::Ssh(manager)) = "ssh://prod:2222".parse() else { panic!() };
        let behind = Destination { target, jump: Some(manager), login_of: None };
        let inherited = ["-l", "ops"].map(str::to_owned);
        assert_eq!(behind.login_command(&inherited), "ssh -J prod:2222 -l ops 10.0.0.2");
        assert_eq!(Destination { jump: None, ..behind }.login_command(&[]), "ssh 10.0.0.2");
    }
}
