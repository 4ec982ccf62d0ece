//! Faults of real programs, which `skep why` has to find in their logs.
//!
//! Each fault adds the service `worker` to the network of the shop's database.

use serde_json::Value;

use self::Expected::{Crash, Harmless, Logged, Warning};
use super::{FAILURE_TIMEOUT, assert_quiet, check_each_object, site::Site};
use crate::support::poll;

#[derive(Clone, Copy)]
pub enum Expected {
    /// The worker exits, and the first chain ends at this object.
    Crash(&'static str),
    /// The worker keeps running, and this rule reports it.
    Warning(&'static str),
    /// The worker keeps running, and `why worker` lists its error first.
    Logged,
    /// Like [`Self::Logged`], and `why` must also report no problem in the cluster.
    Harmless,
}

/// A name, the result, text of the quoted line, the options and the image, and the shell command.
pub type ProgramFault = (&'static str, Expected, &'static str, &'static str, &'static str);

#[rustfmt::skip]
pub const FAULTS: &[ProgramFault] = &[
    ("program: wrong password", Crash("worker"), "password authentication failed", "-e PGPASSWORD=wrong db", "psql -h db -U guarded -c 'SELECT 1'"),
    ("program: missing table", Crash("worker"), "\"orders\" does not exist", "db", "psql -h db -c 'TABLE orders'"),
    ("program: missing database", Crash("worker"), "\"shop\" does not exist", "db", "psql -h db -d shop -c 'SELECT 1'"),
    ("program: too many connections", Crash("worker"), "too many connections", "db", "psql -h db -U batch -c 'SELECT 1'"),
    ("program: database listens elsewhere", Crash("shop_db"), "Connection refused", "db", "psql -h db -p 5433 -c 'SELECT 1'"),
    ("program: database on localhost", Crash("worker"), "Connection refused", "db", "psql -h 127.0.0.1 -c 'SELECT 1'"),
    ("program: misspelled host", Crash("worker"), "could not translate", "db", "psql -h bd -c 'SELECT 1'"),
    ("program: unknown option", Crash("worker"), "unrecognized option", "app", "httpd -f --colour=80"),
    ("program: unknown setting", Crash("worker"), "shared_bufers", "db", "echo shared_bufers=1 >>/seed/postgresql.conf; /start"),
    ("program: full volume", Crash("worker"), "No space left", "--mount \
        type=tmpfs,dst=/data,tmpfs-size=1m --user 0 db", "set -e; cp -a /seed /data/pg; /start"),
    ("program: read-only volume", Crash("worker"), "Read-only file system", "--mount src=frozen,dst=/data,readonly db", "/start"),
    ("program: wrong user", Crash("worker"), "Permission denied", "--user 1000 db", "/start"),
    ("program: missing config file", Crash("worker"), "No such file", "web", "/usr/sbin/nginx -c /run/secrets/site.conf"),
    ("program: host name in a config file", Crash("worker"), "host not found", "web", "echo \
        'events {} http { upstream u { server marker; } }' >/c; /usr/sbin/nginx -c /c"),
    ("program: one replica crashes", Crash("worker"), "Permission denied", "--replicas 2 -e SLOT={{.Task.Slot}} db", "[ $SLOT = 1 ] && sleep 999; cp /start /etc"),
    ("program: keeps retrying another network", Warning("dependency-failing"), "could not translate", "db", "while sleep 1; do psql -h marker; done"),
    ("program: one node's volume is full", Warning("errors-on-one-node"), "No space left", "--mode \
        global -e NODE={{.Node.Hostname}} --mount type=tmpfs,dst=/node2,tmpfs-size=4k app", "while \
    sleep 0.5; do busybox cp /bin/busybox /$NODE; done"),
    ("program: keeps querying a missing table", Logged, "\"orders\" does not exist", "db", "while sleep 1; do psql -h db -c 'TABLE orders'; done"),
    ("program: optional server is missing", Harmless, "could not translate", "db", "while sleep 1; do psql -h statistics; done"),
];

pub fn judge(site: &Site<'_>, (_, expected, quote, options, script): ProgramFault) {
    // The resolver on loopback makes the lookup of an unknown name fail at once.
    let create = format!(
        "service create -d --no-resolve-image --name worker --network shop_back --dns 127.0.0.1 \
         --endpoint-mode dnsrr --stop-grace-period 0s --restart-delay 3s -e PGDATABASE=postgres \
         {options}"
    );
    site.lab.docker(1, &Vec::from_iter(create.split_whitespace().chain(["sh", "-c", script])));
    let quotes = |item: &Value| item["log_line"].as_str().is_some_and(|line| line.contains(quote));
    let args: &[&str] =
        if matches!(expected, Logged | Harmless) { &["why", "worker"] } else { &["why"] };
    poll(FAILURE_TIMEOUT, || {
        let (_, why) = site.skep_json(args);
        let problem = &why["problems"][0];
        let error = &why["errors"][0];
        let is_found = match expected {
            Crash(object) => problem["object"] == object && quotes(problem),
            Warning(rule) => {
                problem["object"] == "worker" && problem["rule"] == rule && quotes(problem)
            }
            Logged | Harmless => quotes(error) && error["count"].as_u64() >= Some(4),
        };
        is_found.then_some(()).ok_or_else(|| format!("for the cause: {why:#}"))?;
        if matches!(expected, Logged | Harmless) {
            Ok(())
        } else {
            check_each_object(site, problem)
        }
    });
    if matches!(expected, Harmless) {
        assert_quiet(site);
    }
}
