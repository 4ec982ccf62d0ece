//! The examples at the end of each command's `--help`.

use clap::{Command, builder::Styles};

/// Command lines without the leading `skep`. Those that start with a flag start the UI.
pub const EXAMPLES: &[&str] = &[
    "--demo",
    "-H ssh://ops@mgr-1 -H ssh://ops@mgr-2",
    "--context prod --read-only",
    "--wall",
    "check",
    "check --only service-down --json",
    "monitor --listen 127.0.0.1:9675",
    "monitor --test",
    "report --since 2h -o incident.md",
    "snapshot --json",
    "nodes",
    "nodes --login",
    "node drain node3 --graceful",
    "node activate node3",
    "node logs node3 --kernel --since 1h",
    "rebalance --dry-run",
    "rebalance shop_web",
    "why",
    "why shop_api",
    "why https://shop.example/cart",
    "sites",
    "sites --since 1h --json",
    "routes",
    "reach https://shop.example/cart",
    "reach shop_api db:5432",
    "top --sort cpu",
    "top --by node",
    "images",
    "images --outdated",
    "df --node node3",
    "prune --dry-run",
    "prune --node node3 --build-cache",
    "image copy shop/api:1.8 --from node1 --to node2",
    "container rm old-backup --node node3",
    "volume ls",
    "volume files shop_dbdata:/base",
    "volume cp shop_dbdata:/postgresql.conf .",
    "volume backup shop_dbdata --stop -o db.tar.gz",
    "volume restore shop_dbdata db.tar.gz --replace",
    "volume rm shop_dbdata --node node3",
    "network ls",
    "network check shop_default --probe",
    "network create backend --attachable",
    "network rm backend",
    "demo-serve --socket /tmp/demo.sock --scenario calm",
    "logs shop_api --follow",
    "logs shop_api --since 2h --grep timeout -C 3",
    "errors",
    "errors shop --since 2h",
    "events shop --since yesterday --changes",
    "events --follow --json",
    "exec shop_api.1",
    "exec shop_db -- psql -U postgres",
    "run shop_api -- ./migrate",
    "cp shop_api.1:/tmp/heap.out .",
    "port-forward shop_db 15432:5432",
    "task restart shop_api.2",
    "service ls",
    "service ps shop_api",
    "service inspect shop_api",
    "service logs shop_api --tail 100",
    "service scale shop_web=5",
    "service update shop_api --image shop/api:1.9",
    "service update shop_api --env-add LOG_LEVEL=debug --yes",
    "service rollback shop_api",
    "service stop shop_worker",
    "service start shop_worker",
    "service move shop_db --to node2",
    "service rm shop_worker",
    "stack plan shop -c compose.yml",
    "stack deploy shop -c compose.yml",
    "stack deploy shop -c compose.yml --yes --rollback-on-failure",
    "stack ls",
    "stack ps shop",
    "stack services shop",
    "stack drift shop",
    "stack export shop -o shop",
    "stack stop shop",
    "stack start shop",
    "stack rm shop",
    "stack config -c compose.yml",
    "contexts",
    "doctor",
    "silence add --node node3 --for 2h --comment reboot",
    "silence ls",
    "silence rm NAME",
    "secret create db_password password.txt",
    "secret rotate db_password new-password.txt",
    "config --example",
    "config create nginx_conf nginx.conf",
    "config rotate nginx_conf nginx.conf",
    "help drain",
    "help restore a backup",
    "completions bash",
    "man",
];

/// Ends the help of `command` and its subcommands with examples. `parent` is the path of commands
/// between `skep` and `command`.
pub fn add_examples(command: Command, parent: &str) -> Command {
    let path = format!("{parent}{} ", command.get_name());
    let examples = EXAMPLES.iter().filter(|example| format!("{example} ").starts_with(&path));
    let text = format_examples(examples);
    command.after_help(text).mut_subcommands(|subcommand| add_examples(subcommand, &path))
}

/// Returns the end of `skep --help`.
pub fn ui_examples() -> String {
    let is_shown = |example: &&&str| example.starts_with('-') || example.starts_with("help");
    format_examples(EXAMPLES.iter().filter(is_shown))
}

fn format_examples<'a>(examples: impl Iterator<Item = &'a &'a str>) -> String {
    let styles = Styles::default();
    let header = styles.get_header();
    examples.fold(format!("{header}Examples:{header:#}"), |text, line| text + "\n  skep " + line)
}
