//! Finds the data in anonymous volumes, which come from the spec or from an image's `VOLUME`s. Such
//! a location never outlasts its task.

use std::collections::BTreeSet;

use skep_cluster::{
    Mount,
    hosts::{MountedVolume, StoppingTask},
    scheduling::DISCARD_LABEL,
    spec::clean_path,
};

use super::{DataCheck, homes::User};
use crate::plan::risk::LossCause;

impl<'a> DataCheck<'a> {
    pub(super) fn check_anonymous_volumes(&mut self) {
        let change = self.change;
        let Some(before) = change.before else { return };

        let mut paths = BTreeSet::new();
        let mut volumes = Vec::new();
        for user in change.stopping.iter().filter_map(|t| User::of_task(t, before, self.store)) {
            for (path, volume) in self.anonymous_data(&user) {
                if !self.is_taken_over(&user, &path) {
                    paths.insert(path);
                    volumes.push((user.node.clone(), volume));
                }
            }
        }

        let paths = Vec::from_iter(paths);
        let cause = if change.is_scale_down { LossCause::ScaledDown } else { LossCause::Anonymous };
        for path in &paths {
            let advice = self.advice_for_anonymous_volumes(&paths, &volumes);
            self.report(cause, path, None, advice);
        }
    }

    /// Returns the paths at which the task of `user` has an anonymous volume that may hold data, each
    /// with the volume if its node was read.
    fn anonymous_data(&mut self, user: &User<'_>) -> Vec<(String, Option<&'a MountedVolume>)> {
        let facts = self.store.node_facts();
        let Some(task) = user.task else { return Vec::new() };

        let (anonymous, others): (Vec<&Mount>, Vec<_>) =
            user.mounts.iter().partition(|mount| mount.is_anonymous_volume() && mount.holds_data());
        let discarded = self.change.service.label(DISCARD_LABEL).into_iter();
        let discarded = discarded.flat_map(|paths| paths.split(',').map(str::trim));
        let covered = others.iter().map(|mount| &*mount.target).chain(discarded);
        let stopping = StoppingTask {
            node: user.node.clone(),
            image: task.spec.image.clone(),
            anonymous_paths: anonymous.iter().map(|mount| clean_path(&mount.target)).collect(),
            covered_paths: covered.map(clean_path).collect(),
        };

        let declared = facts.image_volumes.get(&task.spec.image).map_or(&[][..], Vec::as_slice);
        let found = task.container.as_ref().and_then(|id| facts.anonymous_volumes.get(id));
        let mut with_data = Vec::new();
        for path in stopping.anonymous_volumes(declared) {
            let volume = found.into_iter().flatten().find(|volume| *volume.path == *path);
            if found.is_none() {
                self.query.unknown_data.insert(user.node.clone());
                with_data.push((path, None));
            } else if volume.is_some_and(|volume| !volume.is_empty) {
                with_data.push((path, volume));
            }
        }

        self.query.stopping.extend(task.container.clone().map(|id| (id, stopping)));
        with_data
    }
}
