//! The log options that a node rejects.
//!
//! A node adds the defaults from its `daemon.json`, so a missing option is an error only if the
//! driver's own default can't work.

use serde_json::Value;

use super::container::{Findings, is_among};

/// The options that both `json-file` and `local` accept.
const FILE_OPTIONS: &str =
    "compress env env-regex labels labels-regex max-buffer-size max-file max-size mode tag";
/// The built-in drivers that don't rotate files.
const STREAMING_DRIVERS: &str = "awslogs fluentd gcplogs gelf journald splunk syslog";
const TRUE_VALUES: &str = "1 t T true True TRUE";
const FALSE_VALUES: &str = "0 f F false False FALSE";

/// Checks the `LogDriver` of a task template.
pub(super) fn check_log_options(driver: &Value, found: &mut Findings) {
    let name = driver["Name"].as_str().unwrap_or_default();
    // Without a name, the node's default driver applies, which may be `none`.
    if matches!(name, "" | "none") {
        return;
    }

    if let Some(meant) = misspelled_driver(name) {
        found.add("log driver", name, &format!("is unknown, but {meant} exists"));
    }

    let options = &driver["Options"];
    let writes_files = matches!(name, "json-file" | "local");
    for (key, value) in options.as_object().into_iter().flatten() {
        let value = value.as_str().unwrap_or_default();
        let is_unknown = if writes_files {
            !is_among(FILE_OPTIONS, key) && !key.starts_with("cache-")
        } else {
            is_among(STREAMING_DRIVERS, name) && is_among("max-file max-size", key)
        };

        let problem = match delivery_problem(key, value, options) {
            None if writes_files => rotation_problem(name, key, value, options),
            problem => problem,
        };
        if is_unknown {
            found.add("log option", key, &format!("is unknown to the {name} driver"));
        } else if let Some(problem) = problem {
            found.add("log option", format_args!("{key}={value}"), problem);
        }
    }
}

/// Returns the built-in driver from which `name` differs only in case or punctuation. Any other
/// unknown name may be that of a plugin.
fn misspelled_driver(name: &str) -> Option<&'static str> {
    let letters = |name: &str| name.to_ascii_lowercase().replace(['-', '_'], "");
    let mut built_in = STREAMING_DRIVERS.split(' ').chain(["json-file", "local", "none"]);
    built_in.find(|driver| *driver != name && letters(driver) == letters(name))
}

/// Checks an option that all drivers share.
fn delivery_problem(key: &str, value: &str, options: &Value) -> Option<&'static str> {
    match key {
        "mode" if !matches!(value, "" | "blocking" | "non-blocking") => {
            Some("must be blocking or non-blocking")
        }
        "max-buffer-size" if size_number(value).is_none() => Some("is not a size"),
        "max-buffer-size" if options["mode"] == "blocking" => Some("needs mode=non-blocking"),
        _ => None,
    }
}

/// Checks an option of the `json-file` or `local` driver.
fn rotation_problem(driver: &str, key: &str, value: &str, options: &Value) -> Option<&'static str> {
    // For the local driver, 0 stands for no limit.
    let allows_zero = driver == "local";
    match key {
        "max-size" => match size_number(value) {
            None => Some("is not a size"),
            Some(number) => (number == 0.0 && !allows_zero).then_some("must be above 0"),
        },
        "max-file" => match value.parse::<u64>() {
            Err(_) => Some("is not a number of files"),
            // The local driver compresses by default, and only rotated files can be compressed.
            Ok(0 | 1) if driver == "local" && !turns_compression_off(options) => {
                Some("needs compress=false")
            }
            Ok(count) => (count == 0 && !allows_zero).then_some("must be at least 1"),
        },
        "compress" if is_among(TRUE_VALUES, value) => (driver != "local"
            && options["max-file"] == "1")
            .then_some("needs a max-file of at least 2"),
        "compress" if !is_among(FALSE_VALUES, value) => Some("must be true or false"),
        _ => None,
    }
}

fn turns_compression_off(options: &Value) -> bool {
    options["compress"].as_str().is_some_and(|value| is_among(FALSE_VALUES, value))
}

/// Returns the number in a size such as `10m` or `1.5 MiB`, without its unit.
fn size_number(text: &str) -> Option<f64> {
    let text = text.to_ascii_lowercase();
    let text = text.strip_suffix('b').unwrap_or(&text);
    let text = text.strip_suffix('i').unwrap_or(text);
    let text = text.strip_suffix(['k', 'm', 'g', 't', 'p']).unwrap_or(text);
    text.trim_end().parse().ok().filter(|number| *number >= 0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_driver_is_distinguished_from_a_plugin() {
        for name in ["jsonfile", "json_file", "JSON-File"] {
            assert_eq!(misspelled_driver(name), Some("json-file"));
        }
        for name in ["json-file", "loki", "grafana/loki-docker-driver:latest", "local2"] {
            assert_eq!(misspelled_driver(name), None);
        }
    }
}
