//! Moves, backs up and restores PostgreSQL, and checks that no acknowledged row is lost.

use std::{
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use serde_json::json;

use super::{
    SetOnDrop,
    client::Client,
    postgres::Connection,
    site::{HOME, Site},
    stack::Stack,
    table::{self, Cell},
};
use crate::{
    forward_process::ForwardProcess,
    support::{skep_command, wait},
    tui::LONG_TIMEOUT,
};

type Test = fn(&Stack<'_>);

/// The tests. Each name selects its test like that of a cell, and ends with the service's shape.
pub const TESTS: [(&str, Test); 3] = [
    ("transfer/db-named-pinned", move_and_restore),
    ("transfer-stopped/db-named-pinned", move_while_stopped),
    ("transfer/db-shared", back_up_shared_storage),
];

#[track_caller]
fn expect(stack: &Stack<'_>, expected: i32, line: &str) {
    let mut command = skep_command();
    command.env("XDG_STATE_HOME", stack.dir()).env("DOCKER_CONFIG", stack.dir());
    command.arg("--config").arg(stack.site.config_file()).args(["-H", &stack.site.lab.endpoint(1)]);
    let output = command.args(line.split(' ')).arg("--yes").output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(expected), "{line}: {errors}");
}

/// Runs `operation` while `client` writes, and then waits for one more acknowledged row.
fn under_load(client: &mut Client<'_>, operation: impl FnOnce()) {
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = SetOnDrop(&is_over);
        scope.spawn(|| client.run_until(|_| is_over.load(Relaxed)));
        operation();
    });
    assert_eq!(client.missing_rows(), Some(0));
    let count = client.acknowledged.len();
    client.run_until(|client| client.acknowledged.len() > count);
}

/// Runs the test with this index in [`TESTS`].
pub fn run(site: &Site<'_>, index: usize) {
    let cells = table::cells();
    let (name, test) = TESTS[index];
    let shape = &name[name.find('/').unwrap()..];
    let template = cells.iter().find(|cell| cell.name.ends_with(shape)).unwrap();
    let cell = Cell { name: name.into(), number: cells.len() + 1 + index, ..template.clone() };
    let stack = Stack::new(site, &cell);
    test(&stack);
    assert!(!stack.has_overlapped());
    println!("ok      {name}");
}

fn deploy_on(stack: &Stack<'_>, node: u32) {
    let placement = json!({ "constraints": [format!("node.hostname==node{node}")] });
    stack.deploy(|service| service["deploy"]["placement"] = placement);
    wait(LONG_TIMEOUT, "the task has moved", || stack.running().iter().any(|t| t.node == node));
}

/// Only an older task is left of a stopped service, and it ran next to an old copy.
fn move_while_stopped(stack: &Stack<'_>) {
    deploy_on(stack, 2);
    Client::start(stack);
    deploy_on(stack, HOME);
    let mut client = Client::start(stack);
    client.run_until(|client| client.acknowledged.len() > 10);
    let service = &stack.service;
    expect(stack, 0, &format!("service stop {service}"));
    expect(stack, 0, &format!("service move {service} --to node1"));
    expect(stack, 0, &format!("service start {service}"));
    assert_eq!((stack.running()[0].node, client.missing_rows()), (1, Some(0)));
}

/// The backup reads a share on another node than the one from which PostgreSQL writes.
fn back_up_shared_storage(stack: &Stack<'_>) {
    deploy_on(stack, HOME);
    let mut client = Client::start(stack);
    let lab = stack.site.lab;
    // The engine ignores the type of a bind mount, and skep takes this one for a share.
    let name = &stack.name;
    let path = stack.dir().join("data").display().to_string();
    let mount = format!(
        "src={name},dst=/data,volume-opt=type=nfs,volume-opt=o=bind,volume-opt=device={path}"
    );
    let unpin = format!("--constraint-rm=node.hostname==node{HOME}");
    lab.docker(1, &["service", "update", "-q", &unpin, "--mount-add", &mount, &stack.service]);
    let other = if stack.running()[0].node == 2 { 1 } else { 2 };
    let device = format!("device={path}");
    lab.docker(
        other,
        &["volume", "create", "-o", "type=nfs", "-o", "o=bind", "-o", &device, "alias"],
    );
    let archive = stack.dir().join("backup.tar.gz").display().to_string();
    let backup = format!("volume backup alias --node node{other} -o {archive}");
    expect(stack, 1, &backup);
    under_load(&mut client, || expect(stack, 0, &format!("{backup} --stop")));
    let names = Command::new("tar").args(["tzf", &archive]).output().unwrap().stdout;
    let names = String::from_utf8_lossy(&names);
    assert!(names.contains("PG_VERSION") && !names.contains("postmaster.pid"), "{names}");
    assert!(stack.inspect()["Spec"]["TaskTemplate"]["Placement"]["Constraints"][0].is_null());
}

/// Moves PostgreSQL to another node and back under load, and starts it from a restored backup.
/// One port forward reaches it on every node.
fn move_and_restore(stack: &Stack<'_>) {
    let site = stack.site;
    stack.deploy(|_| {});
    let mut client = Client::start(stack);
    let service = &stack.service;
    let file = stack.write_file(|_| {});
    let config = site.config_file().display().to_string();
    let endpoint = site.lab.endpoint(1);
    let options = ["--config", &config, "-H", &endpoint];
    let forward = ForwardProcess::start(&stack.dir(), (&options, &[]), service, &[5432]);
    let move_to = |client: &mut Client<'_>, node: u32| {
        under_load(client, || expect(stack, 0, &format!("service move {service} --to node{node}")));
        assert_eq!(stack.running()[0].node, node);
        let mut forwarded = Connection::open(([127, 0, 0, 1], forward.ports[0]).into()).unwrap();
        let rows = forwarded.query("SELECT n FROM rows").unwrap();
        assert!(client.acknowledged.iter().all(|row| rows.contains(row)));
    };
    move_to(&mut client, 2);
    expect(stack, 1, &stack.deploy_args(&file).join(" "));
    move_to(&mut client, HOME);
    expect(stack, 0, &stack.deploy_args(&file).join(" "));

    let volume = format!("{}_data --node node{HOME}", stack.name);
    let archive = stack.dir().join("backup.tar.gz").display().to_string();
    expect(stack, 0, &format!("volume backup {volume} --stop -o {archive}"));
    let backed_up = client.acknowledged.len();
    under_load(&mut client, || ());
    expect(stack, 0, &format!("volume restore {volume} --replace {archive}"));
    assert_eq!(client.missing_rows(), Some(client.acknowledged.len() - backed_up));
}
