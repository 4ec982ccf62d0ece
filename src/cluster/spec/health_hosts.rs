//! Finds the hosts that a health check connects to.

use std::collections::HashMap;

/// Longer commands are not analyzed.
const MAX_COMMAND_BYTES: usize = 4_096;
/// Programs whose `-h` or `--host` option names the server.
const HOST_OPTION_PROGRAMS: [&str; 11] = [
    "pg_isready",
    "psql",
    "mysql",
    "mysqladmin",
    "mariadb",
    "mariadb-admin",
    "redis-cli",
    "valkey-cli",
    "mongo",
    "mongosh",
    "mosquitto_sub",
];
/// Programs that take `HOST` or `HOST:PORT/PATH` as an argument.
const HOST_ARGUMENT_PROGRAMS: [&str; 4] = ["curl", "wget", "nc", "ping"];
/// Options of those programs whose value may look like a host, but is not one.
const OPTIONS_WITH_TEXT: [&str; 14] = [
    "-u",
    "--user",
    "-H",
    "--header",
    "-A",
    "--user-agent",
    "-U",
    "-e",
    "--referer",
    "-o",
    "-O",
    "-d",
    "--data",
    "--password",
];
/// Options that make curl connect to another host than the one in its URL.
const REDIRECTING_OPTIONS: [&str; 5] =
    ["--resolve", "--connect-to", "--unix-socket", "--proxy", "-x"];

/// Returns the hosts that must resolve for a health check to pass. `test` is the `Test` field of
/// the check. The result is empty if the check has a fallback, as in `a || b`.
pub(super) fn called_hosts(test: &[&str], variables: HashMap<&str, &str>) -> Vec<String> {
    if test.iter().map(|word| word.len()).sum::<usize>() > MAX_COMMAND_BYTES {
        return Vec::new();
    }
    match test {
        ["CMD-SHELL", script] | ["CMD", "sh" | "bash" | "/bin/sh" | "/bin/bash", "-c", script] => {
            let script = script.trim().trim_end_matches(';');
            let script = match script.rsplit_once("||") {
                Some((check, end)) if matches!(end.trim(), "exit 1" | "false") => check,
                _ => script,
            };
            if script.contains("||") || script.contains([';', '!', '\n']) {
                return Vec::new();
            }
            let words = shlex::split(script).unwrap_or_default();
            let words: Vec<&str> = words.iter().map(|word| expand(word, &variables)).collect();
            let hosts = words.split(|word| matches!(*word, "&&" | "|")).flat_map(hosts_of_command);
            hosts.map(str::to_owned).collect()
        }
        ["CMD", command @ ..] => hosts_of_command(command).into_iter().map(str::to_owned).collect(),
        _ => Vec::new(),
    }
}

/// Returns the value of the variable if `word` is `$NAME` or `${NAME}`.
fn expand<'w>(word: &'w str, variables: &HashMap<&str, &'w str>) -> &'w str {
    let name = word.strip_prefix('$').map(|name| name.trim_matches(['{', '}']));
    name.and_then(|name| variables.get(name).copied()).unwrap_or(word)
}

fn hosts_of_command<'w>(command: &[&'w str]) -> Vec<&'w str> {
    let Some(program) = command.first().and_then(|path| path.rsplit('/').next()) else {
        return Vec::new();
    };
    let has_option = HOST_OPTION_PROGRAMS.contains(&program);
    let has_argument = HOST_ARGUMENT_PROGRAMS.contains(&program);
    if command.iter().any(|word| REDIRECTING_OPTIONS.contains(word)) && program == "curl" {
        return Vec::new();
    }
    let address = |pair: &[&'w str]| match *pair {
        ["-h" | "--host", host] if has_option => Some(host),
        [_, word] if has_option => word.strip_prefix("--host="),
        [option, word] if has_argument && !OPTIONS_WITH_TEXT.contains(&option) => Some(word),
        _ => None,
    };
    command.windows(2).filter_map(address).filter_map(host_of).collect()
}

/// Returns the host of `HOST`, `HOST:PORT/PATH` or a URL.
fn host_of(address: &str) -> Option<&str> {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = rest.split(['/', '?']).next()?.rsplit('@').next()?;
    let (host, port) = authority.split_once(':').unwrap_or((authority, ""));
    let is_port = port.starts_with('$') || port.bytes().all(|byte| byte.is_ascii_digit());
    (is_port && !host.is_empty()).then_some(host)
}
