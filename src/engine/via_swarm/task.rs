//! Starts a helper's task with an image that its node can use, and reads its host key.

use std::{cmp::Reverse, net::IpAddr, time::Duration};

use skep_base::{sort::SharedSort, text::truncate_message};
use skep_cluster::{ListScope, Task, TaskState};
use tokio::time::{sleep, timeout};

use super::{
    HelperError, NodeHelper,
    root::{HelperRoot, HostLayout},
    specs::{self, EXIT_NO_SSHD, READY},
};
use crate::{EngineError, LogRequest, ServiceReader};

/// The maximum number of images that are tried for one node.
const MAX_IMAGES: usize = 3;
/// How long a task may take to start. The node may have to download the image.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long the log may stay silent before the task is checked again.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// A task whose sshd is about to listen.
pub(super) struct StartedTask {
    pub root: HelperRoot,
    pub address: IpAddr,
    pub host_key: String,
}

impl NodeHelper {
    /// Returns the images to try: those that the node has run, or else those of other services.
    pub(super) async fn usable_images(&self) -> Result<Vec<String>, EngineError> {
        let mut list = self.swarm.tasks(&ListScope::Nodes(vec![self.node.id.clone()])).await?;
        let mut tasks = Vec::new();
        while let Some(batch) = list.next().await? {
            tasks.extend(batch.into_iter().filter(|task| task.container.is_some()));
        }
        // The node asks no registry about a digest that it has.
        tasks.shared_sort_by_key(|task| {
            Reverse((task.state == TaskState::Running, task.spec.image.contains('@'), task.created))
        });
        let mut candidates = Vec::from_iter(tasks.iter().map(|task| task.spec.image.clone()));
        candidates.retain(|image| !image.is_empty());

        if candidates.is_empty() {
            let (services, _) = self.swarm.services(&mut ServiceReader::default(), false).await?;
            candidates.extend(services.items.iter().map(|service| service.image.clone()));
        }
        let mut images: Vec<String> = Vec::new();
        for image in candidates {
            if images.len() < MAX_IMAGES && !images.iter().any(|known| *known == *image) {
                images.push(image.to_string());
            }
        }
        Ok(images)
    }

    /// Starts the task with the first of `images` that works. It accepts only the public `key`.
    pub(super) async fn start_task(
        &self,
        images: Vec<String>,
        key: &str,
    ) -> Result<StartedTask, HelperError> {
        let layouts = HostLayout::candidates(&self.node.arch);
        if layouts.is_empty() {
            return Err(HelperError::UnknownArchitecture(self.node.arch.to_string()));
        }

        let mut error = HelperError::NoImage;
        for image in images {
            for layout in &layouts {
                match self.try_image(HelperRoot::new(&image, *layout), key).await {
                    Err(failure @ HelperError::TaskFailed(_)) => error = failure,
                    result => return result,
                }
                self.swarm.remove("services", &self.name).await?;
            }
        }
        Err(error)
    }

    async fn try_image(&self, root: HelperRoot, key: &str) -> Result<StartedTask, HelperError> {
        let spec = specs::service(&self.name, (&self.node.id, &self.socket), &root, key);
        self.swarm.create("services", &spec, None).await?;

        let mut status = "no task was created".to_owned();
        let started = async {
            loop {
                sleep(POLL_INTERVAL).await;
                let Some(task) = self.swarm.helper_tasks(&self.name).await?.pop() else { continue };
                let text = if task.err.is_empty() { &task.message } else { &task.err };
                status = truncate_message(text).into_owned();

                if task.exit_code == Some(EXIT_NO_SSHD) {
                    return Err(HelperError::NoSshd);
                }
                if task.state.is_terminal() {
                    return Err(HelperError::TaskFailed(status.clone()));
                }
                // A lost node reports the task's end only when it returns.
                if !task.is_wanted() {
                    return Err(HelperError::NodeLost);
                }
                if task.state == TaskState::Running
                    && let Some(attachment) = task.attachments.first()
                    && let Ok(host_key) = timeout(LOG_TIMEOUT, self.read_host_key(&task)).await
                    && let Some(host_key) = host_key?
                {
                    return Ok(StartedTask { root, address: attachment.address, host_key });
                }
            }
        };
        let started = timeout(START_TIMEOUT, started).await;
        started.map_err(|_| HelperError::TaskSlow(status))?
    }

    /// Follows the log of `task` until it has the host key. The managers get that log over TLS.
    async fn read_host_key(&self, task: &Task) -> Result<Option<String>, EngineError> {
        let request = LogRequest { follow: true, tail: None, since: None };
        let mut log = self.swarm.task_logs(&task.id, request).await?;
        while let Some(frames) = log.next().await? {
            for frame in frames {
                if let Some(key) = String::from_utf8_lossy(&frame.text).strip_prefix(READY) {
                    return Ok(Some(key.trim().to_owned()));
                }
            }
        }
        Ok(None)
    }
}
