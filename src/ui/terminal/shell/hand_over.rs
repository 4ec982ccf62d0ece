//! Hands the terminal over to a container shell and restores the UI afterward.

use std::{io, io::Write};

use super::{RawKeys, carry, terminal_size};
use crate::{
    session::{ShellEnd, ShellLink},
    text::clean,
    ui::{
        app::message::ShellOver,
        terminal::{
            keyboard::Keyboard,
            signals::{Ends, JobControl},
            tty::RawTerminal,
        },
    },
};

/// The terminal resources that a shell borrows from the event loop.
pub(in crate::ui) struct Handed<'a> {
    pub screen: &'a mut RawTerminal,
    pub keys: &'a mut Keyboard,
    pub ends: &'a mut Ends,
    pub job_control: &'a mut JobControl,
}

impl Handed<'_> {
    /// Gives the terminal to the shell until it exits. Returns the shell's outcome, or `None` if
    /// skep received a termination signal.
    ///
    /// `meanwhile` is polled concurrently to keep processing session events. It must never
    /// complete.
    ///
    /// # Errors
    /// Fails on a terminal I/O error.
    pub async fn over_to(
        self,
        mut link: ShellLink,
        meanwhile: impl Future<Output = ()>,
    ) -> io::Result<Option<ShellOver>> {
        let Self { screen, keys, ends, job_control } = self;
        keys.let_go();
        screen.give_back()?;
        let mut raw = RawKeys::take()?;
        let hint = format!(
            "skep: shell in {}. To disconnect, press Enter and type ~.\r\n",
            clean(&link.name)
        );
        let mut out = io::stdout();
        out.write_all(hint.as_bytes())?;
        out.flush()?;
        // The terminal may have been resized since the shell was requested.
        link.size.send_replace(Some(terminal_size()));
        let name = link.name.clone();
        let end = {
            let carried = carry(&mut link, Some(&mut raw));
            tokio::pin!(carried, meanwhile);
            loop {
                tokio::select! {
                    biased;
                    _ = ends.next() => break None,
                    end = &mut carried => {
                        let lost = |error: io::Error| ShellEnd::Lost(error.to_string());
                        break Some(end.map_or_else(lost, |(end, _)| end));
                    }
                    () = &mut meanwhile => {}
                }
            }
        };
        // Dropping the connection terminates anything that the shell left running.
        drop(link);
        drop(raw);
        // Discard the job control signals that were already handled while the shell was active.
        *job_control = JobControl::new()?;
        // If skep is exiting, the terminal may no longer exist.
        let Some(end) = end else { return Ok(None) };
        screen.take_again()?;
        Ok(Some(ShellOver { name, end }))
    }
}
