//! Decodes tasks.

use std::{borrow::Cow, net::IpAddr, sync::Arc};

use serde::{Deserialize, de::value::MapAccessDeserializer};
use skep_base::text::truncate_message;
use skep_cluster::{
    Attachment, NodeId, ServiceId, Task, TaskId, TaskSpec, TaskState, mask_mount_error,
};

use super::{
    Interner, MAX_ID_LEN, Text, WireVersion, check_id,
    members::{Members, RawMember, skip},
    or_default,
};
use crate::{
    DecodeError,
    json_array::{ArrayParser, DecodeErrors},
};

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireTask<'a> {
    #[serde(rename = "ID", borrow)]
    id: Text<'a>,
    version: WireVersion,
    #[serde(borrow)]
    created_at: Text<'a>,
    #[serde(borrow)]
    updated_at: Text<'a>,
    #[serde(borrow)]
    spec: RawMember<'a>,
    #[serde(rename = "ServiceID", borrow)]
    service_id: Text<'a>,
    slot: u64,
    #[serde(rename = "NodeID", borrow)]
    node_id: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    status: WireStatus<'a>,
    #[serde(borrow)]
    desired_state: Text<'a>,
    #[serde(deserialize_with = "or_default")]
    job_iteration: WireVersion,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireTaskAttachment<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    addresses: Vec<Cow<'a, str>>,
}

/// Parses the network attachments at the start of `text` into `attached` and returns their JSON
/// length. Each attachment embeds a large network object that many tasks share, so networks are
/// cached in `interner`.
fn parse_attachments(
    text: &str,
    interner: &mut Interner,
    attached: &mut Vec<Attachment>,
) -> Result<usize, serde_json::Error> {
    if !text.starts_with('[') {
        // The value is `null` or otherwise not an array.
        return skip(text);
    }
    let bytes = text.as_bytes();
    let mut position = 1;
    loop {
        match bytes.get(position) {
            Some(b' ' | b'\n' | b'\r' | b'\t' | b',') => position += 1,
            Some(b'{') => {
                let mut network = None;
                let mut members = Members::new(&text[position..], |name, text| {
                    if name != "Network" {
                        return Ok(None);
                    }
                    let (id, length) = interner.network(text)?;
                    network = Some(id);
                    Ok(Some(length))
                })?;
                let attachment =
                    WireTaskAttachment::deserialize(MapAccessDeserializer::new(&mut members))?;
                position += members.length();
                let network = network.unwrap_or_else(|| interner.intern("").into());
                // Skip invalid addresses.
                let addresses = attachment.addresses.iter().filter_map(|text| {
                    text.split('/').next().unwrap_or(text).parse::<IpAddr>().ok()
                });
                attached.extend(
                    addresses.map(|address| Attachment { network: network.clone(), address }),
                );
            }
            Some(b']') => return Ok(position + 1),
            _ => return skip(text),
        }
    }
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireStatus<'a> {
    #[serde(borrow)]
    timestamp: Text<'a>,
    #[serde(borrow)]
    state: Text<'a>,
    #[serde(borrow)]
    message: Text<'a>,
    #[serde(borrow)]
    err: Text<'a>,
    #[serde(borrow)]
    container_status: Option<WireContainerStatus<'a>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireContainerStatus<'a> {
    #[serde(rename = "ContainerID", borrow)]
    container_id: Text<'a>,
    exit_code: i64,
}

/// Returns true if `text` is a valid container ID. IDs are inserted into commands and request
/// paths, so only hex digits are allowed.
fn is_container_id(text: &str) -> bool {
    (1..=MAX_ID_LEN).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_hexdigit())
}

fn task(
    wire: &WireTask<'_>,
    interner: &mut Interner,
    attached: &mut Vec<Attachment>,
) -> Result<Task, serde_json::Error> {
    check_id(&wire.id)?;
    let state = TaskState::from_api(&wire.status.state);
    let container = wire.status.container_status.as_ref();
    let exit_code = container.filter(|_| state.is_terminal()).map(|c| c.exit_code);
    interner.text_bytes += size_of_val(attached.as_slice());
    Ok(Task {
        attachments: attached.drain(..).collect(),
        id: TaskId::from(&*wire.id),
        version: wire.version.index,
        service: ServiceId::from(interner.intern(&wire.service_id)),
        slot: wire.slot,
        node: (!wire.node_id.is_empty()).then(|| NodeId::from(interner.intern(&wire.node_id))),
        desired: TaskState::from_api(&wire.desired_state),
        since: wire.status.timestamp.time(),
        created: wire.created_at.time(),
        updated: wire.updated_at.time(),
        message: interner.intern(&truncate_message(&wire.status.message)),
        err: interner.intern(&truncate_message(&mask_mount_error(&wire.status.err))),
        container: container
            .filter(|c| is_container_id(&c.container_id))
            .map(|c| (*c.container_id).into()),
        // The engine reports exit code 0 even if the container was never created.
        exit_code: exit_code
            .filter(|code| *code != 0 || container.is_some_and(|c| !c.container_id.is_empty())),
        state,
        job_iteration: wire.job_iteration.index,
        spec: match wire.spec.0 {
            "" | "null" => Arc::<TaskSpec>::default(),
            text => interner.spec(text)?,
        },
    })
}

/// Decodes a task list incrementally to keep memory use low.
#[derive(Debug, Default)]
pub struct TaskReader {
    parser: ArrayParser,
    interner: Interner,
}

impl TaskReader {
    /// Consumes the next chunk of the response and returns the tasks that it completes.
    ///
    /// # Errors
    /// Fails if the response is not a JSON array.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<Vec<Task>, DecodeError> {
        let mut tasks = Vec::new();
        let Self { parser, interner } = self;
        let mut attached = Vec::new();
        parser.feed(bytes, |text| {
            attached.clear();
            let mut members = Members::new(text, |name, text| match name {
                "Spec" => interner.match_cached_spec(text).map_or_else(|| skip(text), Ok).map(Some),
                "NetworksAttachments" => parse_attachments(text, interner, &mut attached).map(Some),
                _ => Ok(None),
            })?;
            let wire = WireTask::deserialize(MapAccessDeserializer::new(&mut members))?;
            let length = members.length();
            tasks.push(task(&wire, interner, &mut attached)?);
            Ok(length)
        })?;
        Ok(tasks)
    }

    /// Returns the elements that have failed to decode so far.
    pub fn gaps(&self) -> &DecodeErrors {
        self.parser.decode_errors()
    }

    /// Returns the approximate memory used by the strings and lists of the decoded tasks.
    pub(crate) fn text_bytes(&self) -> usize {
        self.interner.text_bytes
    }

    /// Resets the reader to start at an element boundary in the middle of a list.
    pub(crate) fn start_mid_list(&mut self) {
        self.parser = ArrayParser::mid_array();
    }

    /// Returns true if the reader is between two elements.
    pub(crate) fn is_between_elements(&self) -> bool {
        self.parser.is_between_elements()
    }

    /// Takes over the parsing position of another reader of the same list.
    pub(crate) fn resume_from(&mut self, other: &mut Self) {
        self.parser.continue_from(std::mem::take(&mut other.parser));
    }

    /// Checks that the whole list has been read.
    ///
    /// # Errors
    /// Fails if the list is incomplete.
    pub fn finish(&self) -> Result<(), DecodeError> {
        self.parser.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes one task per attachment list. Formats each attachment as `network address`.
    fn attached(attachment_lists: &[&str]) -> Vec<Vec<String>> {
        let task = |(i, attached): (usize, &&str)| {
            format!(
                r#"{{"ID":"t{i}","NetworksAttachments":{attached},"Status":{{"State":"running"}}}}"#
            )
        };
        let json: Vec<String> = attachment_lists.iter().enumerate().map(task).collect();
        let json = format!("[{}]", json.join(","));
        let tasks = TaskReader::default().feed(json.as_bytes()).expect("a list");
        assert_eq!(tasks.len(), attachment_lists.len(), "{json}");
        let format_attachment = |a: &Attachment| format!("{} {}", a.network.as_str(), a.address);
        tasks.iter().map(|task| task.attachments.iter().map(format_attachment).collect()).collect()
    }

    #[test]
    fn ended_task_remembers_the_address_that_it_has_released() {
        let json = br#"[{"ID":"t","Status":{"State":"shutdown"},
            "NetworksAttachments":[{"Network":{"ID":"n"},"Addresses":["10.0.1.5/24"]}]}]"#;
        let tasks = TaskReader::default().feed(json).expect("a list");
        assert_eq!((tasks[0].attachments.len(), tasks[0].held_addresses().len()), (1, 0));
    }

    #[test]
    fn attachments_decode_with_cached_and_uncached_networks() {
        let network = |version: u8| {
            format!(
                r#"{{"ID":"hjad8vt902lujal23rr4ml0cy","Version":{{"Index":{version}}},"Spec":{{}}}}"#
            )
        };
        let json_for = |version| {
            format!(r#"[{{"Network":{},"Addresses":["10.0.1.{version}/24"]}}]"#, network(version))
        };
        let first = json_for(1);
        let again = json_for(1);
        let changed = json_for(2);
        let two = format!(
            r#"[ {{ "Addresses" : ["10.0.0.7/16", "fd00::1/64", "odd"] , "Network" : {{"ID":"short"}} }} , {{"Network":{},"Addresses":null}},{{"Addresses":["10.0.9.9"]}} ]"#,
            network(1)
        );
        let read = attached(&[&first, &again, &changed, &two, "null", "[]", "{}", "[7]"]);
        let id = "hjad8vt902lujal23rr4ml0cy";
        let expected: [&[String]; 8] = [
            &[format!("{id} 10.0.1.1")],
            &[format!("{id} 10.0.1.1")],
            &[format!("{id} 10.0.1.2")],
            &["short 10.0.0.7".into(), "short fd00::1".into(), " 10.0.9.9".into()],
            &[],
            &[],
            &[],
            &[],
        ];
        assert_eq!(read, expected);
    }

    /// The memory limit for task lists relies on this count.
    #[test]
    fn memory_estimate_includes_mounts_constraints_and_addresses() {
        let many = |item: &str| [item; 1_000].join(",");
        for rest in [
            format!(r#""Spec":{{"ContainerSpec":{{"Mounts":[{}]}}}}"#, many("{}")),
            format!(r#""Spec":{{"Placement":{{"Constraints":[{}]}}}}"#, many(r#""""#)),
            format!(r#""NetworksAttachments":[{{"Addresses":[{}]}}]"#, many(r#""::""#)),
        ] {
            let mut reader = TaskReader::default();
            reader.feed(format!(r#"[{{"ID":"t",{rest}}}]"#).as_bytes()).expect("a list");
            assert!(reader.text_bytes() >= 32_000, "{}", &rest[..40]);
        }
    }
}
