//! Parses list elements from the short and long syntax of Docker's flags, such as `9000:80/udp`
//! and `published=9000,target=80`.

use std::ops::RangeInclusive;

use serde_json::{Map, Value, json};

use super::{
    element::Element,
    path::plain_text,
    units::{ParseQuantityError, Unit},
};

/// The reason why text is not a valid list element.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseElementError {
    #[error("expected {0}")]
    Expected(&'static str),
    #[error("invalid port '{0}': expected a single number from 1 to 65535")]
    InvalidPort(String),
    #[error("a range can have at most {MAX_PORT_RANGE_LEN} ports")]
    PortRangeTooLong,
    #[error("unknown option '{0}'")]
    UnknownOption(String),
    #[error("the option '{0}' is required")]
    MissingOption(&'static str),
    #[error("{0} {1}")]
    InvalidQuantity(String, ParseQuantityError),
    #[error("'{0}' must be an absolute path")]
    RelativePath(String),
}

type Result<T> = std::result::Result<T, ParseElementError>;

/// The permissions that Docker gives a secret or config by default.
const DEFAULT_FILE_MODE: u64 = 0o444;

/// The maximum number of ports in a range. Each port becomes an entry of the spec.
const MAX_PORT_RANGE_LEN: usize = 256;

impl Element {
    /// Splits text that stands for several elements, such as the port range `8000-8001:80-81`, into
    /// one text per element. Any other text is returned as it is.
    ///
    /// # Errors
    /// Fails if a range is malformed or too long.
    pub fn expand(self, text: &str) -> Result<Vec<String>> {
        match self {
            Self::Port if text.contains('-') && !text.contains('=') => expand_ports(text.trim()),
            _ => Ok(vec![text.to_owned()]),
        }
    }

    /// Parses the value of the element's `docker service create` flag. Networks, secrets and
    /// configs are referred to by name. An element without a syntax of its own is a string.
    ///
    /// # Errors
    /// Fails if the text is malformed. Values that the engine checks are not validated here.
    pub fn parse(self, text: &str) -> Result<Value> {
        let trimmed = text.trim();
        match self {
            // Trailing spaces can be part of a variable's value.
            Self::Env => split_assignment(text).map(|(key, value)| format!("{key}={value}").into()),
            Self::Port => parse_port(trimmed),
            Self::Mount => parse_mount(trimmed),
            Self::Network => parse_network(trimmed),
            Self::Secret => parse_file_reference("SecretName", trimmed),
            Self::Config => parse_file_reference("ConfigName", trimmed),
            _ => Ok(trimmed.into()),
        }
    }

    /// Formats the element in the short syntax if that is equivalent to the long one.
    pub fn short_notation(self, item: &Value) -> String {
        let long = self.docker_notation(item).unwrap_or_else(|| plain_text(item));
        let part = |name: &str| plain_text(&item[name]);
        let candidates = match self {
            Self::Port => {
                let target = format!("{}/{}", part("TargetPort"), part("Protocol"));
                let target = target.trim_end_matches("tcp").trim_end_matches('/');
                vec![target.to_owned(), format!("{}:{target}", part("PublishedPort"))]
            }
            Self::Mount => {
                let both = format!("{}:{}", part("Source"), part("Target"));
                vec![part("Target"), format!("{both}:ro"), both]
            }
            Self::Secret | Self::Config => {
                let name = self.key(item);
                vec![name.clone(), format!("{name}:{}", plain_text(&item["File"]["Name"]))]
            }
            _ => Vec::new(),
        };
        let parsed = self.parse(&long);
        let is_equivalent = |short: &String| parsed.is_ok() && self.parse(short) == parsed;
        candidates.into_iter().find(is_equivalent).unwrap_or(long)
    }
}

/// Splits `KEY=value`.
///
/// # Errors
/// Fails if there is no `=`, or if the key is empty or contains whitespace.
pub fn split_assignment(text: &str) -> Result<(&str, &str)> {
    let parts = text.trim_start().split_once('=');
    parts
        .filter(|(key, _)| !key.is_empty() && !key.contains(char::is_whitespace))
        .ok_or(ParseElementError::Expected("KEY=value, with no spaces in the key"))
}

/// Splits the long syntax, which is a CSV record of `key=value` options.
fn options(text: &str) -> Result<Vec<(String, String)>> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut is_quoted = false;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '"' if is_quoted && chars.next_if_eq(&'"').is_some() => field.push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(std::mem::take(&mut field)),
            _ => field.push(c),
        }
    }
    if is_quoted {
        return Err(ParseElementError::Expected("a closing quote"));
    }
    fields.push(field);
    let split = |field: &String| {
        let (key, value) = field.split_once('=').unwrap_or((field, ""));
        (key.trim().to_ascii_lowercase(), value.to_owned())
    };
    Ok(fields.iter().map(split).collect())
}

/// Returns the value at `path`, creating it and its parents if necessary.
fn entry<'v>(value: &'v mut Value, path: &[&str]) -> &'v mut Value {
    path.iter().fold(value, |value, name| {
        if !value.is_object() {
            *value = Map::new().into();
        }
        match value {
            Value::Object(map) => map.entry(*name).or_insert(Value::Null),
            other => other,
        }
    })
}

fn append(list: &mut Value, item: &str) {
    match list {
        Value::Array(items) => items.push(item.into()),
        _ => *list = json!([item]),
    }
}

fn quantity(unit: Unit, key: &str, text: &str) -> Result<Value> {
    let parsed = unit.parse(text).map(Value::from);
    parsed.map_err(|error| ParseElementError::InvalidQuantity(key.to_owned(), error))
}

/// Parses a switch such as `readonly` or `readonly=false`.
fn switch(text: &str) -> Result<Value> {
    match text {
        "" | "true" | "1" => Ok(true.into()),
        "false" | "0" => Ok(false.into()),
        _ => Err(ParseElementError::Expected("true or false")),
    }
}

fn port_number(text: &str) -> Result<u16> {
    let number = text.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| ParseElementError::InvalidPort(text.to_owned()))
}

/// Parses `FIRST-LAST` or a single port.
fn port_range(text: &str) -> Result<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = port_number(first)?..=port_number(last)?;
    match range.len() {
        0 => Err(ParseElementError::Expected("a range that starts with its lowest port")),
        1..=MAX_PORT_RANGE_LEN => Ok(range),
        _ => Err(ParseElementError::PortRangeTooLong),
    }
}

/// Expands `[PUBLISHED:]TARGET[/PROTOCOL]`, where the ports are ranges.
fn expand_ports(text: &str) -> Result<Vec<String>> {
    let (ranges, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let Some((published, targets)) = ranges.split_once(':') else {
        return Ok(port_range(ranges)?.map(|target| format!("{target}/{protocol}")).collect());
    };
    let published = port_range(published)?;
    let targets = port_range(targets)?;
    if published.len() != targets.len() {
        return Err(ParseElementError::Expected("two ranges with the same number of ports"));
    }
    let pairs = published.zip(targets);
    Ok(pairs.map(|(published, target)| format!("{published}:{target}/{protocol}")).collect())
}

fn parse_port(text: &str) -> Result<Value> {
    let number = |text: &str| port_number(text).map(Value::from);
    let options = if text.contains('=') {
        options(text)?
    } else {
        let (numbers, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
        let parts = match numbers.split(':').collect::<Vec<_>>()[..] {
            [target] => vec![("target", target)],
            [published, target] => vec![("target", target), ("published", published)],
            _ => return Err(ParseElementError::Expected("[PUBLISHED:]TARGET[/PROTOCOL]")),
        };
        let parts = parts.into_iter().chain([("protocol", protocol)]);
        parts.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    };
    let mut port = json!({ "Protocol": "tcp", "TargetPort": null, "PublishMode": "ingress" });
    for (key, value) in options {
        let (name, value) = match key.as_str() {
            "target" => ("TargetPort", number(&value)?),
            "published" => ("PublishedPort", number(&value)?),
            "protocol" => ("Protocol", value.to_ascii_lowercase().into()),
            "mode" => ("PublishMode", value.to_ascii_lowercase().into()),
            _ => return Err(ParseElementError::UnknownOption(key)),
        };
        *entry(&mut port, &[name]) = value;
    }
    if port["TargetPort"].is_null() {
        return Err(ParseElementError::MissingOption("target"));
    }
    Ok(port)
}

fn parse_mount(text: &str) -> Result<Value> {
    let is_long = text.contains('=') && !text.starts_with('/');
    let mount = if is_long { parse_long_mount(text)? } else { parse_short_mount(text)? };
    let target = mount["Target"].as_str().ok_or(ParseElementError::MissingOption("target"))?;
    let host_path = (mount["Type"] == "bind").then(|| mount["Source"].as_str().unwrap_or_default());
    // Windows paths start with a drive letter or a backslash, and a template may expand
    // to any path.
    let is_absolute =
        |path: &str| path.starts_with(['/', '\\', '{']) || path.get(1..2) == Some(":");
    if let Some(path) = host_path.into_iter().chain([target]).find(|path| !is_absolute(path)) {
        return Err(ParseElementError::RelativePath(path.to_owned()));
    }
    Ok(mount)
}

/// Parses the syntax of `docker run --volume`.
fn parse_short_mount(text: &str) -> Result<Value> {
    let (source, target, is_read_only) = match text.split(':').collect::<Vec<_>>()[..] {
        [target] => return Ok(json!({ "Type": "volume", "Target": target })),
        [source, target] | [source, target, "rw"] => (source, target, false),
        [source, target, "ro"] => (source, target, true),
        _ => return Err(ParseElementError::Expected("SOURCE:TARGET[:ro]")),
    };
    let kind = if source.starts_with(['/', '.', '~']) { "bind" } else { "volume" };
    let mut mount = json!({ "Type": kind, "Source": source, "Target": target });
    if is_read_only {
        *entry(&mut mount, &["ReadOnly"]) = true.into();
    }
    Ok(mount)
}

fn parse_long_mount(text: &str) -> Result<Value> {
    let mut mount = json!({ "Type": "volume" });
    for (key, text) in options(text)? {
        let string = || Value::from(text.as_str());
        let (name, assigned) = text.split_once('=').unwrap_or((&text, ""));
        let (path, value) = match key.as_str() {
            "type" => (vec!["Type"], text.to_ascii_lowercase().into()),
            "source" | "src" => (vec!["Source"], string()),
            "target" | "destination" | "dst" => (vec!["Target"], string()),
            "readonly" | "ro" => (vec!["ReadOnly"], switch(&text)?),
            "consistency" => (vec!["Consistency"], string()),
            "bind-propagation" => (vec!["BindOptions", "Propagation"], string()),
            "volume-nocopy" => (vec!["VolumeOptions", "NoCopy"], switch(&text)?),
            "volume-subpath" => (vec!["VolumeOptions", "Subpath"], string()),
            "volume-label" => (vec!["VolumeOptions", "Labels", name], assigned.into()),
            "volume-driver" => (vec!["VolumeOptions", "DriverConfig", "Name"], string()),
            "volume-opt" => {
                (vec!["VolumeOptions", "DriverConfig", "Options", name], assigned.into())
            }
            "tmpfs-size" => {
                (vec!["TmpfsOptions", "SizeBytes"], quantity(Unit::Bytes, &key, &text)?)
            }
            "tmpfs-mode" => (vec!["TmpfsOptions", "Mode"], quantity(Unit::FileMode, &key, &text)?),
            _ => return Err(ParseElementError::UnknownOption(key)),
        };
        *entry(&mut mount, &path) = value;
    }
    Ok(mount)
}

fn parse_network(text: &str) -> Result<Value> {
    if !text.contains('=') {
        return Ok(json!({ "Target": text }));
    }
    let mut network = json!({ "Target": null });
    for (key, value) in options(text)? {
        match key.as_str() {
            "name" => *entry(&mut network, &["Target"]) = value.into(),
            "alias" => append(entry(&mut network, &["Aliases"]), &value),
            "driver-opt" => {
                let (name, value) = split_assignment(&value)?;
                *entry(&mut network, &["DriverOpts", name]) = value.into();
            }
            _ => return Err(ParseElementError::UnknownOption(key)),
        }
    }
    if network["Target"].is_null() {
        return Err(ParseElementError::MissingOption("name"));
    }
    Ok(network)
}

/// Parses a reference to a secret or config. The short syntax is `NAME[:TARGET]`.
fn parse_file_reference(name_field: &str, text: &str) -> Result<Value> {
    let options = if text.contains('=') {
        options(text)?
    } else {
        let (name, target) = text.split_once(':').unwrap_or((text, ""));
        vec![("source".to_owned(), name.to_owned()), ("target".to_owned(), target.to_owned())]
    };
    let mut source = String::new();
    let mut target = String::new();
    let mut uid = "0".to_owned();
    let mut gid = "0".to_owned();
    let mut mode = Value::from(DEFAULT_FILE_MODE);
    for (key, value) in options {
        match key.as_str() {
            "source" | "src" => source = value,
            "target" => target = value,
            "uid" => uid = value,
            "gid" => gid = value,
            "mode" => mode = quantity(Unit::FileMode, &key, &value)?,
            _ => return Err(ParseElementError::UnknownOption(key)),
        }
    }
    if source.is_empty() {
        return Err(ParseElementError::MissingOption("source"));
    }
    if [&uid, &gid].iter().any(|id| id.parse::<u32>().is_err()) {
        return Err(ParseElementError::Expected("a numeric uid and gid"));
    }
    let name = if target.is_empty() { &source } else { &target };
    let file = json!({ "Name": name, "UID": uid, "GID": gid, "Mode": mode });
    Ok(json!({ "File": file, name_field: source }))
}
