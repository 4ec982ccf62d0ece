//! Simulates a few non-interactive commands in the containers of tasks.

use std::path::Path;

use axum::http::{HeaderValue, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{
    SimContainer,
    files::{files_of, mounted_files},
    helper,
    logs::encode_frame,
};
use crate::{
    http::response::{ApiError, ApiResult, api_error, build_response, ok},
    sim::{ExecResult, Files, Sim},
};

/// The number of results to store. Older ones are forgotten.
const MAX_EXECS: usize = 1_000;
const STDOUT: u8 = 1;
const STDERR: u8 = 2;

/// Stores the result of a command and returns its exec ID.
fn store(sim: &mut Sim, result: ExecResult) -> u64 {
    let id = sim.execs.last_key_value().map_or(1, |(last, _)| last + 1);
    sim.execs.insert(id, result);
    if sim.execs.len() > MAX_EXECS {
        sim.execs.pop_first();
    }
    id
}

fn find<'s>(sim: &'s Sim, id: &str) -> Result<&'s ExecResult, ApiError> {
    let result = id.parse().ok().and_then(|id| sim.execs.get(&id));
    result.ok_or_else(|| api_error(404, format!("No such exec instance: {id}")))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreateRequest {
    cmd: Vec<String>,
    #[serde(default)]
    tty: bool,
}

/// Handles `POST /containers/{id}/exec`. The command runs at once, before the exec is started.
pub(crate) fn create(sim: &mut Sim, node: &str, container: &str, body: &[u8]) -> ApiResult {
    let request: CreateRequest =
        serde_json::from_slice(body).map_err(|error| api_error(400, error.to_string()))?;
    let helper_target = helper::target_of(container);
    let container = helper_target.unwrap_or(container);
    let task = sim.task_with_container(node, container).map(|number| &sim.tasks[&number]);
    let found = task.and_then(|task| SimContainer::from_task(sim, task));
    let found = found.ok_or_else(|| api_error(404, format!("No such container: {container}")))?;
    if found.state() != "running" {
        return Err(api_error(409, format!("container {container} is not running")));
    }
    let command: Vec<&str> = request.cmd.iter().map(String::as_str).collect();
    let output = match (helper_target, command.as_slice()) {
        (Some(_), ["busybox", "nc", _, port]) => Some(helper::connect(sim, &found, port)),
        (None, ["sh", "-c", _, "listeners"]) => Some(Ok(helper::list_sockets(sim, &found))),
        (None, ["sh", "-c", _, "connection", host, port, ..]) => {
            Some(Ok(helper::test_connection(sim, host, port)))
        }
        _ => {
            let mut files = files_of(sim, node, container)?.clone();
            files.extend(mounted_files(sim, node, container));
            run(&command, &found.env, &files)
        }
    };
    let output = output.ok_or_else(|| {
        api_error(501, "demo containers can run only cat, echo, env, hostname and ls")
    })?;
    let (channel, text, exit_code) = match output {
        Ok(text) => (STDOUT, text, 0),
        Err(text) => (STDERR, text, 1),
    };
    let stream = if request.tty {
        text.replace('\n', "\r\n").into_bytes()
    } else {
        encode_frame(channel, text.as_bytes())
    };
    let id = store(sim, ExecResult { stream, exit_code });
    Ok(build_response(StatusCode::CREATED, json!({ "Id": id.to_string() }).to_string()))
}

/// Returns the command's output or its error message, or `None` if it is not simulated.
fn run(command: &[&str], env: &[String], files: &Files) -> Option<Result<String, String>> {
    let cat = |path: &&str| match files.get(Path::new(path)) {
        Some(Some(data)) => Ok(String::from_utf8_lossy(data).into_owned()),
        Some(None) => Err(format!("cat: {path}: Is a directory\n")),
        None => Err(format!("cat: {path}: No such file or directory\n")),
    };
    let ls = |path: &str| match files.get(Path::new(path)) {
        Some(Some(_)) => Ok(format!("{path}\n")),
        Some(None) => {
            let children = files.keys().filter(|file| file.parent() == Some(Path::new(path)));
            Ok(children
                .filter_map(|file| Some(format!("{}\n", file.file_name()?.display())))
                .collect())
        }
        None => Err(format!("ls: {path}: No such file or directory\n")),
    };
    Some(match command {
        ["cat", paths @ ..] => paths.iter().map(cat).collect(),
        ["echo", words @ ..] => Ok(words.join(" ") + "\n"),
        ["env"] => Ok(env.iter().map(|variable| format!("{variable}\n")).collect()),
        ["hostname"] => cat(&"/etc/hostname"),
        ["ls"] => ls("/"),
        ["ls", path] => ls(path),
        _ => return None,
    })
}

/// Handles `POST /exec/{id}/start`. Sends the output on the upgraded connection, then closes it.
pub(crate) fn start(sim: &Sim, id: &str, upgrade: Option<OnUpgrade>) -> ApiResult {
    let stream = find(sim, id)?.stream.clone();
    let Some(upgrade) = upgrade else { return Ok(build_response(StatusCode::OK, stream)) };
    tokio::spawn(async move {
        let Ok(connection) = upgrade.await else { return };
        let mut connection = TokioIo::new(connection);
        if connection.write_all(&stream).await.is_ok() && connection.shutdown().await.is_ok() {
            // Closing a socket that has unread input would reset the connection.
            let _ = tokio::io::copy(&mut connection, &mut tokio::io::sink()).await;
        }
    });
    Ok(switching_protocols())
}

/// Returns the response that upgrades a connection to a raw stream.
pub(super) fn switching_protocols() -> axum::response::Response {
    let mut response = build_response(StatusCode::SWITCHING_PROTOCOLS, "");
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    response.headers_mut().insert(header::UPGRADE, HeaderValue::from_static("tcp"));
    response
}

/// Handles `GET /exec/{id}/json`.
pub(crate) fn inspect(sim: &Sim, id: &str) -> ApiResult {
    let exit_code = find(sim, id)?.exit_code;
    Ok(ok(&json!({ "ID": id, "Running": false, "ExitCode": exit_code, "Pid": 0 })))
}
