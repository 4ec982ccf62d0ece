//! Creates an overlay network outside a stack.

use std::{collections::BTreeMap, net::IpAddr};

use ipnet::IpNet;
use serde_json::{Value, json};
use skep_cluster::Store;

use super::{Change, Operation};
use crate::{
    plan::{
        effects::{
            Prediction, SpecUpdate,
            subnets::{conflicts, overlaps},
        },
        object::{
            Document, Names, Profile, Refusal, Request, RolloutRole, Target, Targets,
            command::quote_arg,
        },
    },
    spec::{
        StackObject,
        mask::mask_env,
        validate::{PREDEFINED_NETWORKS, check_name},
    },
};

/// The settings of a new overlay network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewNetwork {
    pub name: String,
    /// Swarm chooses a subnet if there is none.
    pub subnets: Vec<IpNet>,
    /// Each gateway belongs to the subnet that contains it.
    pub gateways: Vec<IpAddr>,
    /// The parts of the subnets to assign addresses from.
    pub ranges: Vec<IpNet>,
    pub attachable: bool,
    pub internal: bool,
    pub ipv6: bool,
    pub options: BTreeMap<String, String>,
    pub labels: BTreeMap<String, String>,
}

impl NewNetwork {
    /// Returns the object to plan for and the change to plan.
    pub fn into_change(self) -> (Document, Change) {
        let name = self.name.clone();
        let target = Target::New(StackObject::Network, self.name.clone());
        let document = Document { target, name, version: 0, spec: json!({}), previous: None };
        (document, Change::CreateNetwork(Box::new(self)))
    }

    fn check_addresses(&self) -> Result<(), String> {
        for (index, subnet) in self.subnets.iter().enumerate() {
            if *subnet != subnet.trunc() {
                return Err(format!("{subnet} is not a subnet. Use {}", subnet.trunc()));
            }
            if let Some(other) = self.subnets[..index].iter().find(|other| overlaps(subnet, other))
            {
                return Err(format!("the subnets {other} and {subnet} overlap"));
            }
        }
        let gateways = self.gateways.iter().copied().map(IpNet::from).collect();
        for (kind, parts) in [("gateway", &gateways), ("range", &self.ranges)] {
            let mut free = self.subnets.clone();
            for part in parts {
                let index = free.iter().position(|subnet| subnet.contains(part));
                let error = || format!("the {kind} {} needs a subnet of its own", part.addr());
                free.remove(index.ok_or_else(error)?);
            }
        }
        Ok(())
    }

    fn pool(&self, subnet: &IpNet) -> Value {
        let range = self.ranges.iter().find(|range| subnet.contains(*range));
        let gateway = self.gateways.iter().find(|gateway| subnet.contains(*gateway));
        let fields = [
            ("Subnet", Some(subnet.to_string())),
            ("IPRange", range.map(ToString::to_string)),
            ("Gateway", gateway.map(ToString::to_string)),
        ];
        fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
    }
}

impl Operation for &NewNetwork {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("create"),
            targets: Targets::Objects,
            request: Request::Update,
            rollout: RolloutRole::None,
            done_label: Some("created"),
        }
    }

    fn check(&self, _: &Document, store: &Store) -> Result<(), Refusal> {
        let existing = store.networks().map(|network| &*network.name);
        if existing
            .chain(PREDEFINED_NETWORKS.iter().copied())
            .any(|name| name.eq_ignore_ascii_case(&self.name))
        {
            return Err(Refusal::NetworkExists);
        }
        self.check_addresses().map_err(Refusal::InvalidAddresses)?;
        check_name(StackObject::Network, &self.name).map_or(Ok(()), |error| Err(error.into()))
    }

    fn apply(&self, _: &Document) -> Result<Value, Refusal> {
        let pools: Vec<Value> = self.subnets.iter().map(|subnet| self.pool(subnet)).collect();
        let flag = |is_set: bool| is_set.then_some(Value::Bool(true));
        let map = |map: &BTreeMap<String, String>| (!map.is_empty()).then(|| json!(map));
        let fields = [
            ("Name", Some(json!(self.name))),
            ("Driver", Some(json!("overlay"))),
            ("Attachable", flag(self.attachable)),
            ("Internal", flag(self.internal)),
            ("EnableIPv6", flag(self.ipv6)),
            ("IPAM", (!pools.is_empty()).then(|| json!({ "Driver": "default", "Config": pools }))),
            ("Options", map(&self.options)),
            ("Labels", map(&self.labels)),
        ];
        Ok(fields.into_iter().filter_map(|(name, value)| Some((name, value?))).collect())
    }

    fn command(&self, _: &Document, name: &str, _: &Value) -> String {
        let switches =
            [("attachable", self.attachable), ("internal", self.internal), ("ipv6", self.ipv6)];
        let mut args = vec!["--driver overlay".to_owned()];
        args.extend(
            switches.iter().filter(|(_, is_set)| *is_set).map(|(flag, _)| format!("--{flag}")),
        );
        args.extend(self.subnets.iter().map(|subnet| format!("--subnet {subnet}")));
        args.extend(self.ranges.iter().map(|range| format!("--ip-range {range}")));
        args.extend(self.gateways.iter().map(|gateway| format!("--gateway {gateway}")));
        for (flag, map) in [("opt", &self.options), ("label", &self.labels)] {
            let entries = map.iter().map(|(key, value)| mask_env(&format!("{key}={value}")));
            args.extend(entries.map(|entry| format!("--{flag} {}", quote_arg(&entry))));
        }
        format!("docker network create {} {}", args.join(" "), quote_arg(name))
    }

    fn predict(&self, update: SpecUpdate<'_>, store: &Store) -> Prediction {
        let warnings = conflicts(update.after, store);
        Prediction { summary: "no tasks are affected".into(), warnings, ..Prediction::default() }
    }
}
