//! The elements of the lists in a spec: how they are named, ordered and written for Docker.

use serde_json::Value;

use super::path::{items, plain_text as text, select};

/// The type of a list's elements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Element {
    /// A value with no key and no notation of its own.
    Plain,
    Capability,
    Config,
    Constraint,
    Env,
    Group,
    Host,
    Mount,
    Network,
    Platform,
    Port,
    Preference,
    Resource,
    Secret,
    Ulimit,
}

impl Element {
    /// Returns the value by which Docker's remove flag finds the element. It depends on the
    /// element's spelling, so compare elements by [`Element::identity`].
    pub fn key(self, item: &Value) -> String {
        match self {
            Self::Env => text(item).split('=').next().unwrap_or_default().to_owned(),
            Self::Mount | Self::Network => text(&item["Target"]),
            Self::Secret => text(&item["SecretName"]),
            Self::Config => text(&item["ConfigName"]),
            Self::Ulimit => text(&item["Name"]),
            Self::Resource => text(&item["DiscreteResourceSpec"]["Kind"]),
            Self::Port if protocol(item) == "tcp" && publish_mode(item) == "ingress" => {
                text(&item["TargetPort"])
            }
            Self::Port => port(item, None),
            Self::Plain
            | Self::Capability
            | Self::Constraint
            | Self::Group
            | Self::Host
            | Self::Platform
            | Self::Preference => self.docker_notation(item).unwrap_or_else(|| text(item)),
        }
    }

    /// Returns the key that orders a normalized list, or `None` if the list keeps its order.
    ///
    /// Stored hashes depend on this order, and thus on the exact text of the key.
    pub(super) fn sort_key(self, item: &Value) -> Option<String> {
        let part = |name: &str| match &item[name] {
            Value::String(text) if !text.is_empty() => text.clone(),
            Value::Number(number) => number.to_string(),
            _ => "0".to_owned(),
        };
        let key = match self {
            Self::Env => return item.is_string().then(|| self.key(item)),
            Self::Constraint => return item.as_str().map(str::to_owned),
            Self::Mount | Self::Network => part("Target"),
            Self::Secret => part("SecretName"),
            Self::Config => part("ConfigName"),
            Self::Port => {
                let target = part("TargetPort");
                let published = part("PublishedPort");
                format!("{target}/{}/{published}/{}", protocol(item), publish_mode(item))
            }
            _ => return None,
        };
        // The same secret can be mounted twice under different file names.
        Some(format!("{key}/{}", item["File"]["Name"].as_str().unwrap_or_default()))
    }

    /// Returns the element's name in a description of changes, and a longer name for use when
    /// several elements of a list have that name.
    pub(super) fn display_names(self, item: &Value) -> (String, Option<String>) {
        let key = self.key(item);
        match self {
            Self::Host => (text(item), None),
            // Shorten network IDs to the usual 12 characters.
            Self::Network if key.len() == 25 && key.bytes().all(|b| b.is_ascii_alphanumeric()) => {
                (key.chars().take(12).collect(), None)
            }
            Self::Secret | Self::Config => {
                let longer = item["File"]["Name"].as_str().map(|file| format!("{key} as {file}"));
                (key, longer)
            }
            Self::Port => match published_port(item) {
                Some(number) => (number.to_string(), Some(format!("{number}/{}", protocol(item)))),
                None => (format!("{}/{} unpublished", item["TargetPort"], protocol(item)), None),
            },
            _ => (key, None),
        }
    }

    /// Formats the element as the value of Docker's add flag, without masking secrets. Returns
    /// `None` if the CLI can't express the element.
    pub fn docker_notation(self, item: &Value) -> Option<String> {
        let notation = match self {
            Self::Plain | Self::Constraint | Self::Env | Self::Group | Self::Platform => text(item),
            // The CLI does not combine `ALL` with other capabilities.
            Self::Capability => {
                Some(text(item)).filter(|name| !name.eq_ignore_ascii_case("ALL"))?
            }
            Self::Host => match text(item).split_whitespace().collect::<Vec<_>>().as_slice() {
                [ip, name] => format!("{name}:{ip}"),
                _ => return None,
            },
            Self::Mount => mount(item),
            Self::Network => network(item),
            Self::Port => port(item, published_port(item)),
            Self::Preference => format!("spread={}", item["Spread"]["SpreadDescriptor"].as_str()?),
            Self::Resource => {
                format!("{}={}", self.key(item), text(&item["DiscreteResourceSpec"]["Value"]))
            }
            Self::Secret | Self::Config => file_reference(&self.key(item), &item["File"]),
            Self::Ulimit => {
                let [soft, hard] = ["Soft", "Hard"].map(|name| item[name].as_i64().unwrap_or(0));
                format!("{}={soft}:{hard}", self.key(item))
            }
        };
        Some(notation).filter(|notation| !notation.is_empty())
    }
}

/// The paths of mount options, with the corresponding `--mount` keys.
const MOUNT_OPTIONS: [(&str, &str); 6] = [
    ("BindOptions.Propagation", "bind-propagation"),
    ("VolumeOptions.NoCopy", "volume-nocopy"),
    ("VolumeOptions.Subpath", "volume-subpath"),
    ("VolumeOptions.DriverConfig.Name", "volume-driver"),
    ("TmpfsOptions.SizeBytes", "tmpfs-size"),
    ("Consistency", "consistency"),
];

fn mount(mount: &Value) -> String {
    let mut options = vec![format!("type={}", mount["Type"].as_str().unwrap_or("volume"))];
    options.extend(mount["Source"].as_str().map(|source| format!("src={source}")));
    options.push(format!("dst={}", text(&mount["Target"])));
    if mount["ReadOnly"] == true {
        options.push("readonly".into());
    }
    for (path, name) in MOUNT_OPTIONS {
        options.extend(select(mount, path).iter().map(|value| format!("{name}={}", text(value))));
    }
    let mode = mount["TmpfsOptions"]["Mode"].as_u64();
    options.extend(mode.map(|mode| format!("tmpfs-mode={mode:o}")));
    let volume = &mount["VolumeOptions"];
    options.extend(map_options("volume-label", &volume["Labels"]));
    options.extend(map_options("volume-opt", &volume["DriverConfig"]["Options"]));
    // The CLI parses the value as a CSV record, so some options need quoting.
    let quote_csv = |option: String| {
        let is_plain = !option.contains([',', '"', '\n']);
        if is_plain { option } else { format!("\"{}\"", option.replace('"', "\"\"")) }
    };
    options.into_iter().map(quote_csv).collect::<Vec<_>>().join(",")
}

/// Formats each entry of a map as `name=key=value`.
fn map_options(name: &str, map: &Value) -> impl Iterator<Item = String> {
    let entries = map.as_object().into_iter().flatten();
    entries.map(move |(key, value)| format!("{name}={key}={}", text(value)))
}

fn network(network: &Value) -> String {
    let target = text(&network["Target"]);
    let aliases = items(&network["Aliases"]).iter().map(|alias| format!("alias={}", text(alias)));
    let options: Vec<_> =
        aliases.chain(map_options("driver-opt", &network["DriverOpts"])).collect();
    if options.is_empty() { target } else { format!("name={target},{}", options.join(",")) }
}

/// Formats a secret or config reference. The owner and mode are omitted if they are the defaults.
fn file_reference(source: &str, file: &Value) -> String {
    let mut out = format!("source={source},target={}", text(&file["Name"]));
    for (field, name) in [("UID", "uid"), ("GID", "gid")] {
        if let Some(id) = file[field].as_str().filter(|id| !matches!(*id, "" | "0")) {
            out += &format!(",{name}={id}");
        }
    }
    if let Some(mode) = file["Mode"].as_u64().filter(|mode| *mode != 0o444) {
        out += &format!(",mode=0{mode:o}");
    }
    out
}

fn port(port: &Value, published: Option<u64>) -> String {
    let mut out = format!("mode={},target={}", publish_mode(port), text(&port["TargetPort"]));
    if let Some(published) = published {
        out += &format!(",published={published}");
    }
    if protocol(port) != "tcp" {
        out += &format!(",protocol={}", protocol(port));
    }
    out
}

/// Returns the published port, unless the engine chooses it.
pub(super) fn published_port(port: &Value) -> Option<u64> {
    port["PublishedPort"].as_u64().filter(|number| *number > 0)
}

pub(super) fn protocol(port: &Value) -> &str {
    port["Protocol"].as_str().filter(|protocol| !protocol.is_empty()).unwrap_or("tcp")
}

fn publish_mode(port: &Value) -> &str {
    port["PublishMode"].as_str().filter(|mode| !mode.is_empty()).unwrap_or("ingress")
}
