//! Logs in to an sshd that exists for one connection, with a key that exists for one login.

use std::{
    net::Ipv4Addr,
    path::PathBuf,
    process::Stdio,
    sync::{Arc, Mutex},
};

use tokio::{
    net::{TcpListener, TcpStream},
    process::Command,
};

use super::{
    Ssh,
    error::{LoginAdvice, ssh_error},
    login::{Destination, Host},
    master::{Master, SshPrompts},
};
use crate::connect::{SshError, SshTarget, create_private_dir};

/// A key pair whose files are removed when it is dropped.
#[derive(Debug)]
pub(crate) struct OneTimeKey {
    dir: PathBuf,
    /// The public key, as a line of `authorized_keys`.
    pub public: String,
}

impl OneTimeKey {
    pub async fn generate() -> Result<Self, SshError> {
        let failed = |error: std::io::Error| ssh_error(format!("can't run ssh-keygen: {error}"));
        let mut key = Self { dir: create_private_dir().map_err(failed)?, public: String::new() };

        let mut keygen = Command::new("ssh-keygen");
        keygen.args(["-q", "-t", "ed25519", "-N", "", "-C", "", "-f"]).arg(key.dir.join("key"));
        keygen.stdin(Stdio::null()).output().await.map_err(failed)?;
        let public = tokio::fs::read_to_string(key.dir.join("key.pub")).await.map_err(failed)?;
        key.public = public.trim().to_owned();
        Ok(key)
    }

    /// Logs in to `target`, which must have `host_key`. `carry` receives the connection that ssh
    /// opens on the loopback interface, and must relay it to the server in the background.
    pub(in crate::connect) async fn log_in(
        self,
        target: SshTarget,
        host_key: &str,
        carry: impl FnOnce(TcpStream),
    ) -> Result<Ssh, SshError> {
        let failed = |error: std::io::Error| ssh_error(format!("can't start ssh: {error}"));
        let known_hosts = self.dir.join("known_hosts");
        tokio::fs::write(&known_hosts, format!("* {host_key}\n")).await.map_err(failed)?;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(failed)?;

        let settings = [
            format!("HostName={}", Ipv4Addr::LOCALHOST),
            format!("Port={}", listener.local_addr().map_err(failed)?.port()),
            format!("IdentityFile=\"{}\"", self.dir.join("key").display()),
            format!("GlobalKnownHostsFile=\"{}\"", known_hosts.display()),
            "UserKnownHostsFile=/dev/null".to_owned(),
            "StrictHostKeyChecking=yes".to_owned(),
            "IdentitiesOnly=yes".to_owned(),
            "IdentityAgent=none".to_owned(),
        ];
        let mut options = vec!["-F".to_owned(), "/dev/null".to_owned()];
        options.extend(settings.into_iter().map(|setting| format!("-o{setting}")));

        let advice =
            LoginAdvice { command: "ssh".into(), may_lack_key: false, is_behind_manager: false };
        let login =
            Master::start(&target, None, SshPrompts::Never, &options, &advice, Arc::default());
        let accept = async {
            let (stream, _) = listener.accept().await.map_err(failed)?;
            stream.set_nodelay(true).map_err(failed)?;
            carry(stream);
            Ok(())
        };
        let (master, ()) = tokio::try_join!(login, accept)?;

        let host = Host::get(Destination { target, jump: None, login_of: None });
        Ok(Ssh { host, is_node: true, master: Arc::new(Mutex::new(Some(master.into()))) })
    }
}

impl Drop for OneTimeKey {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
