//! Moves PostgreSQL to another node and back under load, and starts it from a restored backup.
//! One port forward reaches it on every node.

use std::{
    process::Command,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
};

use super::{
    SetOnDrop,
    client::Client,
    postgres::Connection,
    site::{HOME, Site},
    stack::Stack,
    table::{self, Cell},
};
use crate::forward_process::ForwardProcess;

/// The name that selects this test, like that of a cell.
pub const NAME: &str = "transfer/db-named-pinned";

#[track_caller]
fn expect(stack: &Stack<'_>, expected: i32, line: &str) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_skep"));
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

pub fn run(site: &Site<'_>) {
    let cells = table::cells();
    let template = cells.iter().find(|cell| cell.name.ends_with("/db-named-pinned")).unwrap();
    let cell = Cell { name: NAME.into(), number: cells.len() + 1, ..template.clone() };
    let stack = Stack::new(site, &cell);
    stack.deploy(|_| {});
    let mut client = Client::start(&stack);
    let (service, file) = (&stack.service, stack.write_file(|_| {}));
    let (config, endpoint) = (site.config_file().display().to_string(), site.lab.endpoint(1));
    let options = ["--config", &config, "-H", &endpoint];
    let forward = ForwardProcess::start(&stack.dir(), (&options, &[]), service, &[5432]);
    let move_to = |client: &mut Client<'_>, node: u32| {
        under_load(client, || {
            expect(&stack, 0, &format!("service move {service} --to node{node}"))
        });
        assert_eq!(stack.running()[0].node, node);
        let mut forwarded = Connection::open(([127, 0, 0, 1], forward.ports[0]).into()).unwrap();
        let rows = forwarded.query("SELECT n FROM rows").unwrap();
        assert!(client.acknowledged.iter().all(|row| rows.contains(row)));
    };
    move_to(&mut client, 2);
    expect(&stack, 1, &stack.deploy_args(&file).join(" "));
    move_to(&mut client, HOME);
    expect(&stack, 0, &stack.deploy_args(&file).join(" "));

    let volume = format!("{}_data --node node{HOME}", stack.name);
    let archive = stack.dir().join("backup.tar.gz").display().to_string();
    expect(&stack, 0, &format!("volume backup {volume} --stop -o {archive}"));
    let backed_up = client.acknowledged.len();
    under_load(&mut client, || ());
    expect(&stack, 0, &format!("volume restore {volume} --replace {archive}"));
    assert_eq!(client.missing_rows(), Some(client.acknowledged.len() - backed_up));
    assert!(!stack.has_overlapped());
    println!("ok      {NAME} ({backed_up} rows)");
}
