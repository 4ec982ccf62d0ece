//! Makes sure that a transfer doesn't drop extended attributes and ACLs unnoticed.

use anyhow::{Result, bail};
use skep_action::plan::transfer::Site;
use skep_engine::{AttributeScan, EngineError};

use super::{
    Run,
    volume::{Helper, find_volume},
};

/// What a look at a volume has shown about the copies that can be made of it.
#[derive(Debug, Default)]
pub(super) struct Examination {
    /// Describes the attributes that a copy lacks, if any.
    pub loss: Option<String>,
    /// True if every directory of the volume is known to be readable.
    pub is_readable: bool,
}

impl Run<'_> {
    /// Looks for extended attributes and ACLs in the volume of `helper`. If it has any, later
    /// downloads include them.
    pub(super) async fn examine(self, helper: &mut Helper) -> Result<Examination> {
        let place = format!("{} on {}", helper.volume, helper.host);
        let scan = match self.interruptible(self.scan(helper)).await? {
            Ok(scan) if scan.is_complete || scan.has_attributes => scan,
            unknown => {
                let reason = unknown.map_or_else(|e| e.brief(), |_| "a file is unreadable".into());
                let message =
                    format!("Not checked: extended attributes and ACLs in {place}: {reason}");
                self.context.warn(message).await;
                return Ok(Examination::default());
            }
        };

        let mut examination = Examination { loss: None, is_readable: scan.is_complete };
        if scan.has_attributes {
            match self.interruptible(helper.engine.check_tar_helper(self.owner)).await? {
                Ok(()) => helper.reads_attributes = true,
                Err(error) => {
                    let reason = error.brief();
                    examination.loss = Some(format!(
                        "the extended attributes and ACLs of {place} can't be copied ({reason})"
                    ));
                }
            }
        }
        Ok(examination)
    }

    /// Scans the volume from a shell, which needs no container. Most logins can't read the engine's
    /// files, and a share is mounted only for a container.
    async fn scan(self, helper: &Helper) -> Result<AttributeScan, EngineError> {
        let volume = find_volume(&helper.engine, &helper.volume).await.ok().flatten();
        let directory = volume.filter(|volume| volume.is_plain).and_then(|v| v.mountpoint);
        if let Some(directory) = directory
            && let Ok(scan) = helper.engine.scan_from_shell(&directory).await
            && scan.is_complete
        {
            return Ok(scan);
        }
        helper.engine.scan_in_helper(&helper.volume, self.owner).await
    }

    /// Opens a volume whose copy takes its place.
    ///
    /// # Errors
    /// Fails if the copy would lack extended attributes or ACLs.
    pub(super) async fn open_original(self, volume: &str, site: &Site) -> Result<Helper> {
        let mut helper = self.open(volume, site).await?;
        if let Some(loss) = self.examine(&mut helper).await?.loss {
            self.require_consent(loss).await?;
        }
        Ok(helper)
    }

    /// Fails unless extended attributes and ACLs can be read back from `site`.
    pub(super) async fn require_attribute_support(self, site: &Site) -> Result<()> {
        let engine = self.engine(site).await?;
        let Err(error) = self.interruptible(engine.check_tar_helper(self.owner)).await? else {
            return Ok(());
        };
        let reason = error.brief();
        let loss =
            format!("extended attributes and ACLs can't be verified on {} ({reason})", site.name);
        self.require_consent(loss).await
    }

    /// Fails with the description of a `loss`, unless the user has accepted losses.
    pub(super) async fn require_consent(self, loss: String) -> Result<()> {
        if !self.accepts_losses {
            bail!("{loss}. To accept that, run the command with --fail-on never");
        }
        self.context.warn(loss).await;
        Ok(())
    }
}
