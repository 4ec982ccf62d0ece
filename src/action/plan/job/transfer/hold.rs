//! Stops a service for the duration of a transfer.
//!
//! The service is stopped as by `skep service stop`, so `skep service start` also works after a
//! crash. Further labels name the transfer, the process that runs it and the target of a move.

use crate::plan::{
    object::constraints::is_pin,
    risk::{Consequence, Warning, WarningId},
};
use std::{collections::BTreeSet, time::Duration};

use serde_json::Value;
use skep_cluster::{
    Mode, Mount, NodeId, Service, ServiceId,
    scheduling::may_run,
    spec::{
        PIN_LABEL, STOPPED_CONSTRAINT, STOPPED_LABEL, STOPPED_NODE_LABEL, TEMPORARY_PIN_LABEL,
        TRANSFER_LABEL, TRANSFER_OWNER_LABEL, TRANSFER_STAYS_STOPPED_LABEL, TRANSFER_TARGET_LABEL,
        is_stopped_spec, items, remove_start_pin, remove_transfer_labels, undo_stop,
    },
    volumes::{Storage, Stray},
};

use super::{
    Site, TransferRefusal,
    draft::{Draft, Planned},
};
use crate::plan::{
    effects::{
        Turnover,
        volumes::{allowed_nodes, may_stay_behind, pin_constraint},
    },
    object::{
        DocumentError,
        constraints::add_constraint,
        document::{replicas, set_field},
    },
};

/// The engine's default for the time between SIGTERM and SIGKILL.
const DEFAULT_STOP_GRACE: Duration = Duration::from_secs(10);

/// A service that a transfer stops and starts again.
#[derive(Clone, Debug)]
pub struct Hold {
    pub id: ServiceId,
    pub name: String,
    /// The spec that the plan was built from.
    pub spec: Value,
    /// The node that has the service's data.
    pub node: NodeId,
    /// The nodes on which the service's tasks must stop, and may start again.
    pub nodes: BTreeSet<NodeId>,
    /// True if all of the service's data is on network shares, so it may start on any node.
    pub is_roaming: bool,
    /// The constraint that is added so that the service starts on `node` again.
    pub pin: Option<String>,
    /// True if `pin` is removed once the service runs, because its data may be on another node.
    pub is_pin_temporary: bool,
    /// False if the user had stopped the service, which then stays stopped.
    pub restarts: bool,
    pub stop_grace: Duration,
    /// The time that the new tasks must keep running.
    pub monitor: Duration,
    /// True if the service runs periodically, so that a new task may exit with code 0.
    pub may_complete: bool,
}

impl Hold {
    /// Returns the spec that stops the service for the transfer `id`, which `owner` runs.
    ///
    /// # Errors
    /// Fails if the spec is malformed.
    pub fn stopped(
        &self,
        (id, owner): (&str, &str),
        target: Option<&NodeId>,
    ) -> Result<Value, DocumentError> {
        let mut spec = self.spec.clone();
        remove_transfer_labels(&mut spec);
        let node = if self.is_roaming { None } else { Some(&self.node) };
        stop(&mut spec, node)?;
        set_field(&mut spec, &["Labels", TRANSFER_LABEL], id)?;
        set_field(&mut spec, &["Labels", TRANSFER_OWNER_LABEL], owner)?;
        if let Some(target) = target {
            set_field(&mut spec, &["Labels", TRANSFER_TARGET_LABEL], target.as_str())?;
        }
        if !self.restarts {
            set_field(&mut spec, &["Labels", TRANSFER_STAYS_STOPPED_LABEL], "true")?;
        }
        Ok(spec)
    }

    /// Returns `spec` without the transfer's labels. Also undoes the stop if `restarts` is set.
    ///
    /// # Errors
    /// Fails if the spec is malformed.
    pub fn released(&self, mut spec: Value) -> Result<Value, DocumentError> {
        remove_transfer_labels(&mut spec);
        if self.restarts {
            undo_stop(&mut spec);
            if let Some(pin) = &self.pin {
                add_constraint(&mut spec, pin)?;
                set_field(&mut spec, &["Labels", PIN_LABEL], pin.as_str())?;
                if self.is_pin_temporary {
                    set_field(&mut spec, &["Labels", TEMPORARY_PIN_LABEL], "true")?;
                }
            }
        }
        Ok(spec)
    }

    /// Returns a copy of this hold in which the constraint `pin` ties the service to `target`.
    ///
    /// # Errors
    /// Fails if the spec is malformed.
    pub fn relocated(&self, target: &NodeId, pin: &str) -> Result<Self, DocumentError> {
        let mut spec = self.spec.clone();
        remove_start_pin(&mut spec);
        let mut constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]).to_vec();
        constraints.retain(|constraint| !constraint.as_str().is_some_and(is_pin));
        constraints.push(pin.into());
        set_field(&mut spec, &["TaskTemplate", "Placement", "Constraints"], constraints)?;
        let nodes = BTreeSet::from([target.clone()]);
        Ok(Self { spec, node: target.clone(), nodes, pin: None, ..self.clone() })
    }
}

fn stop(spec: &mut Value, node: Option<&NodeId>) -> Result<(), DocumentError> {
    let count = replicas(spec);
    if let Some(node) = count.and(node) {
        set_field(spec, &["Labels", STOPPED_NODE_LABEL], node.as_str())?;
    }
    match count {
        _ if is_stopped_spec(spec) => Ok(()),
        Some(count) => {
            set_field(spec, &["Mode", "Replicated", "Replicas"], 0)?;
            set_field(spec, &["Labels", STOPPED_LABEL], count.to_string())
        }
        None => {
            add_constraint(spec, STOPPED_CONSTRAINT)?;
            set_field(spec, &["Labels", STOPPED_LABEL], "global")
        }
    }
}

impl Draft<'_> {
    /// Plans a stop of `service`, whose data is on `site`.
    pub(super) fn hold(&mut self, service: &Service, site: &Site) -> Planned<Hold> {
        let store = self.store;
        let name = service.name.to_string();
        let refuse = |reason| Err(TransferRefusal::CannotHold { service: name.clone(), reason });
        let Ok(spec) = serde_json::from_str::<Value>(&service.spec) else {
            return refuse("its spec can't be read");
        };
        let is_share = |mount: &Mount| matches!(mount.storage(), Some(Storage::Share(_)));
        let is_roaming = (service.mounts.iter().any(is_share)
            || service.writable_bind_mount().is_some())
            && !service.mounts.iter().any(Mount::is_local_volume)
            && !service.mounts.iter().any(|mount| may_stay_behind(mount, service, store));
        let needs_pin =
            !is_roaming && !service.mode.is_global() && allowed_nodes(service, store) > 1;
        if service.mode.is_job() || service.is_one_off() || store.has_finished(service) {
            return refuse("it runs to completion");
        } else if service.is_updating() || service.handover_marker().is_some() {
            return refuse("an update, a drain or a rebalance is in progress");
        } else if needs_pin && matches!(service.mode, Mode::Replicated(2..)) {
            return refuse("its replicas could start on nodes without their data");
        }
        if service.transfer().is_some() {
            self.warn_about_takeover();
        }
        if !service.is_stopped() {
            let text = format!("{name} is down until the transfer has finished.");
            let warning = Warning::danger(WarningId::DownDuringTransfer, text);
            self.warnings.push(warning.for_service(&name).causing(Consequence::Downtime));
        }
        let grace = spec["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"].as_u64();
        let node = store.node(&site.id).filter(|_| needs_pin);
        let was_stopped_by_transfer =
            service.transfer().is_some() && service.label(TRANSFER_STAYS_STOPPED_LABEL).is_none();
        Ok(Hold {
            id: service.id.clone(),
            node: site.id.clone(),
            nodes: BTreeSet::from([site.id.clone()]),
            is_roaming,
            pin: node.map(|node| pin_constraint(node, store)),
            is_pin_temporary: Stray::of_service(service, store).is_some(),
            restarts: !service.is_stopped() || was_stopped_by_transfer,
            stop_grace: grace.map_or(DEFAULT_STOP_GRACE, Duration::from_nanos),
            monitor: service.update_config.monitor,
            may_complete: service.restart.is_periodic() && !service.is_server(),
            name,
            spec,
        })
    }

    /// Adds the queries that predict the risks of restarting each service that mounts `volume`. It
    /// is not yet known which of these services the transfer stops.
    pub(super) fn request_restart_checks(&mut self, volume: &str) {
        let store = self.store;
        for service in store.services_with_volume(volume) {
            self.query.merge(Turnover::of_transfer(service, store).assess(store).query);
        }
    }

    /// Plans a stop of `service`, and its start on the same node.
    pub(super) fn hold_in_place(&mut self, service: &Service, site: &Site) -> Planned<Hold> {
        let store = self.store;
        let hold = self.hold(service, site)?;
        let mut nodes = store.nodes().filter(|node| hold.is_roaming || node.id == site.id);
        if !service.is_stopped() && !nodes.any(|node| may_run(service, node)) {
            let reason = "its node accepts no new task";
            return Err(TransferRefusal::CannotHold { service: hold.name, reason });
        }
        let mut restarted = service.clone();
        if let Some(pin) = &hold.pin {
            restarted.constraints.push(pin.as_str().into());

            if !hold.is_pin_temporary {
                let text = format!(
                    "{} is pinned to this copy with {pin}. Add that to its Compose file.",
                    hold.name
                );
                self.warnings.push(Warning::note(WarningId::PinnedToCopy, text));
            }
        }
        let prediction = Turnover::of_transfer(&restarted, store).assess(store);
        self.query.merge(prediction.query);
        self.warnings.extend(prediction.warnings);
        self.details.push(("stop", hold.name.clone()));
        Ok(hold)
    }
}
