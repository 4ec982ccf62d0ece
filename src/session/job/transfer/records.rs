//! Reads and writes the configs that record stale copies of volumes.

use anyhow::{Context, Result};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use skep_action::{audit::AuditRecord, plan::transfer::Site};
use skep_cluster::volumes::{StaleCopy, Staleness};

use super::{Run, on_site};

impl Run<'_> {
    pub(super) async fn records(self) -> Result<Vec<StaleCopy>> {
        let configs = self.read(|manager| async move { manager.configs().await }).await;
        let (configs, _) = configs.context("can't read the records of stale copies")?;
        Ok(configs.items.iter().filter_map(StaleCopy::from_config).collect())
    }

    pub(super) async fn records_of(self, volume: &str, site: &Site) -> Result<Vec<StaleCopy>> {
        let mut records = self.records().await?;
        records.retain(|record| record.is_about(volume, &site.id));
        Ok(records)
    }

    /// Records that the copy of `volume` on `site` must not be used.
    pub(super) async fn mark_stale(
        self,
        volume: &str,
        site: &Site,
        staleness: Staleness,
    ) -> Result<()> {
        let is_same = |old: &StaleCopy| old.staleness == staleness && old.transfer == self.id;
        if self.records_of(volume, site).await?.iter().any(is_same) {
            return Ok(());
        }
        let copy = StaleCopy {
            config: format!("skep-stale-{:08x}", fastrand::u32(..)),
            volume: volume.to_owned(),
            node: site.id.clone(),
            staleness,
            transfer: self.id.to_owned(),
        };
        let text = format!("The volume {volume} on {} is {}.\n", site.name, staleness.as_str());
        let spec =
            json!({ "Name": copy.config, "Labels": copy.labels(), "Data": STANDARD.encode(text) });
        let command = format!("docker config create {} -", copy.config);
        let record = AuditRecord::new("mark volume as stale", command).with("volume", volume);
        let manager = self.context.manager();
        let create = manager.create("configs", &spec, None);
        self.audited(on_site(record, site), create).await.map(drop)
    }

    /// Removes the records of the copy of `volume` on `site` that `is_selected` accepts.
    pub(super) async fn unmark_stale(
        self,
        volume: &str,
        site: &Site,
        is_selected: impl Fn(&StaleCopy) -> bool,
    ) -> Result<()> {
        for copy in self.records_of(volume, site).await? {
            if is_selected(&copy) {
                let command = format!("docker config rm {}", copy.config);
                let record = AuditRecord::new("unmark volume", command).with("volume", volume);
                let manager = self.context.manager();
                let remove = manager.remove("configs", &copy.config);
                self.audited(on_site(record, site), remove).await?;
            }
        }
        Ok(())
    }
}
