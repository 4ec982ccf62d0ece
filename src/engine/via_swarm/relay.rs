//! Carries an SSH connection over the standard streams of a container.

use skep_base::text::truncate_message;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::{HelperError, specs::READY};
use crate::{Output, ShellStream};

/// The maximum size of a container's output before its connection starts.
const MAX_EARLY_BYTES: usize = 64 << 10;

/// An attached container, which exits when this is dropped.
pub(super) struct Relay {
    stream: ShellStream,
    /// The start of the server's greeting, if that has arrived before the container's report.
    early_output: Vec<u8>,
}

impl Relay {
    pub fn new(stream: ShellStream) -> Self {
        Self { stream, early_output: Vec::new() }
    }

    pub async fn send_line(&mut self, line: &str) -> Result<(), HelperError> {
        Ok(self.stream.writer.send(format!("{line}\n").as_bytes()).await?)
    }

    /// Waits until the container reports that it is ready, and returns the rest of that line.
    pub async fn until_ready(&mut self) -> Result<String, HelperError> {
        let mut errors = String::new();
        while errors.len() + self.early_output.len() < MAX_EARLY_BYTES
            && let Some(chunks) = self.stream.reader.next().await?
        {
            for (output, chunk) in chunks {
                if output == Output::Stdout {
                    self.early_output.extend_from_slice(&chunk);
                } else {
                    errors += &String::from_utf8_lossy(&chunk);
                }
            }
            let report = errors.split_once(READY).and_then(|(_, rest)| rest.split_once('\n'));
            if let Some((rest, _)) = report {
                return Ok(rest.trim().to_owned());
            }
        }
        let last_line = errors.lines().next_back().unwrap_or("no output");
        Err(HelperError::ContainerExited(truncate_message(last_line).into_owned()))
    }

    /// Connects `client` to the container in the background, until either closes. Then drops `guard`.
    pub fn carry(self, client: TcpStream, guard: impl Send + 'static) {
        let Self { stream: ShellStream { mut reader, mut writer }, early_output } = self;
        let (mut from_client, mut to_client) = client.into_split();

        let download = async move {
            to_client.write_all(&early_output).await.ok()?;
            while let Some(chunks) = reader.next().await.ok()? {
                for (_, chunk) in chunks.iter().filter(|(output, _)| *output == Output::Stdout) {
                    to_client.write_all(chunk).await.ok()?;
                }
            }
            Some(())
        };
        let upload = async move {
            let mut buffer = vec![0; 64 << 10];
            while let len @ 1.. = from_client.read(&mut buffer).await.ok()? {
                writer.send(&buffer[..len]).await.ok()?;
            }
            Some(())
        };
        tokio::spawn(async move {
            tokio::select! {
                _ = download => {}
                _ = upload => {}
            }
            drop(guard);
        });
    }
}
