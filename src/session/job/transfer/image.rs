//! Streams an image from one node to others.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use skep_action::{
    audit::AuditRecord,
    plan::transfer::{ImageCopy, Site},
};
use skep_base::text::name_list;
use tokio::sync::mpsc;

use super::{Run, on_site, stream::CHANNEL_CAPACITY};
use crate::job::copy::{Interrupted, monitor};

/// How long a node may take to unpack an image that it has received.
const UNPACK_TIMEOUT: Duration = Duration::from_secs(15 * 60);

impl Run<'_> {
    pub(super) async fn copy_image(self, copy: &ImageCopy) -> Result<String> {
        let mut failed = Vec::new();
        for target in &copy.targets {
            match self.send_image(copy, target).await {
                Ok(()) => {}
                Err(error) if error.is::<Interrupted>() => return Err(error),
                Err(error) => {
                    self.context.warn(format!("{}: {error:#}", target.name)).await;
                    failed.push(target.name.as_str());
                }
            }
        }
        failed.extend(copy.missed.iter().map(|site| site.name.as_str()));
        if !failed.is_empty() {
            bail!("{} was not copied to {}", copy.image, name_list(failed));
        }
        let targets = name_list(copy.targets.iter().map(|site| site.name.as_str()));
        Ok(format!("copied {} to {targets}", copy.image))
    }

    async fn send_image(self, copy: &ImageCopy, target: &Site) -> Result<()> {
        let ImageCopy { image, build, source, .. } = copy;
        self.status(format!("copying {image} from {} to {}", source.name, target.name)).await;
        let from = self.engine(source).await?;
        let to = self.engine(target).await?;
        let is_planned = from.image_build(image).await?.is_some_and(|now| now.is_same(build));
        ensure!(is_planned, "{image} has changed on {} since the plan was made", source.name);
        let mut archive = self.interruptible(from.save_image(image)).await??;
        let (chunks, body) = mpsc::channel(CHANNEL_CAPACITY);
        let counter = &AtomicU64::new(0);
        let forward = async move {
            while let Some(chunk) = archive.next().await? {
                counter.fetch_add(chunk.len() as u64, Ordering::Relaxed);
                if chunks.send(Ok(chunk)).await.is_err() {
                    break;
                }
            }
            anyhow::Ok(())
        };
        let watchdog = async {
            monitor(self.context, forward, counter, Some(build.size)).await??;
            self.interruptible(tokio::time::sleep(UNPACK_TIMEOUT)).await?;
            bail!("the node has not finished loading the image")
        };
        let record = AuditRecord::new("load image", "docker load".into()).with("image", &**image);
        tokio::select! {
            loaded = self.audited(on_site(record, target), to.load_image(body)) => loaded?,
            failed = watchdog => return failed,
        }
        let loaded = to.image_build(image).await.context("can't verify the image")?;
        ensure!(loaded.is_some_and(|loaded| loaded.is_same(build)), "the node has another build");
        Ok(())
    }
}
