//! Makes ssh the terminal's foreground job during a login, as a shell does.
//!
//! Ctrl-c then reaches only that login, and no later key reaches the connection.

use std::{fs::File, io};

use rustix::{
    process::{Pid, Signal, getpgrp, kill_process_group, setpgid},
    termios::{OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr, tcsetpgrp},
};

/// The controlling terminal. Dropping the value returns the terminal to skep.
pub(in crate::connect) struct Foreground {
    terminal: File,
    settings: Termios,
    skep_group: Pid,
}

impl Foreground {
    /// Returns `None` if there is no terminal with job control.
    pub fn open() -> Option<Self> {
        let terminal = File::open("/dev/tty").ok()?;
        tcgetpgrp(&terminal).ok()?;
        Some(Self { settings: tcgetattr(&terminal).ok()?, terminal, skep_group: getpgrp() })
    }

    /// Gives the terminal to the process group of `ssh`.
    pub fn give_to(&self, ssh: Pid) -> io::Result<()> {
        tcsetpgrp(&self.terminal, ssh)?;
        // Only a member of the foreground group can return the terminal without being stopped.
        setpgid(None, Some(ssh))?;
        // ssh has been stopped if it prompted before it had the terminal.
        Ok(kill_process_group(ssh, Signal::CONT)?)
    }
}

impl Drop for Foreground {
    fn drop(&mut self) {
        // If skep has exited, its shell has already taken the terminal.
        if tcgetpgrp(&self.terminal) == Ok(getpgrp()) {
            let _ = tcsetattr(&self.terminal, OptionalActions::Now, &self.settings);
            let _ = tcsetpgrp(&self.terminal, self.skep_group);
        }
    }
}
