//! Checks that skep's requests find a failing site, and raise no alarm for an unusual one.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::{
    FAILURE_TIMEOUT,
    site::{Site, app, stack},
};
use crate::support::{poll, wait};

/// How long the sites are checked after an update has started. The update takes a few seconds.
const UPDATE_PERIOD: Duration = Duration::from_secs(10);

/// Returns an application for the host `NAME.test`, with the options of one middleware.
fn with_middleware(name: &str, options: &[(&str, &str)]) -> Value {
    let mut app = app(name, name);
    (app["networks"], app["environment"]) = (json!(["edge"]), json!({}));
    let labels = &mut app["deploy"]["labels"];
    for (key, value) in options {
        labels[format!("traefik.http.middlewares.{name}.{key}")] = (*value).into();
        labels[format!("traefik.http.routers.{name}.middlewares")] = name.into();
    }
    app
}

/// Returns the exit code of `check` with `options`, and the state and the status of `address`.
fn check(site: &Site<'_>, options: &[&str], address: &str) -> (i32, Value) {
    let (code, result) = site.skep_json(&[&["check"], options].concat());
    let mut sites = result["sites"].as_array().unwrap().iter();
    let found = sites.find(|site| site["site"] == address).unwrap();
    (code, json!([found["state"], found["status"]]))
}

pub fn judge(site: &mut Site<'_>) {
    let mut empty = with_middleware("empty", &[]);
    empty["command"] = json!("httpd -f -p 8080 -h /bin");
    let redirect = [("redirectregex.regex", "test/$$"), ("redirectregex.replacement", "test/new")];
    let mut stacks = site.stacks.clone();
    stacks.other = stack(json!({
        "empty": empty,
        "login": with_middleware("login", &[("basicauth.users", "ann:secret")]),
        "moved": with_middleware("moved", &redirect),
    }));
    site.deploy(stacks);
    for (address, state, status) in [
        ("shop.test", "works", 200),
        ("empty.test", "untested", 404),
        ("login.test", "untested", 401),
        ("moved.test", "untested", 302),
    ] {
        assert_eq!(check(site, &["--sites"], address), (0, json!([state, status])), "{address}");
    }

    let update = "service update -d --no-resolve-image --update-order start-first --force shop_app";
    site.lab.docker(1, &Vec::from_iter(update.split(' ')));
    let started_at = Instant::now();
    while started_at.elapsed() < UPDATE_PERIOD {
        assert_eq!(check(site, &["--sites"], "shop.test").0, 0, "during a start-first update");
    }

    // Every task keeps running, but the page can't find its row.
    let delete = "service create -d --no-resolve-image --name eraser --network shop_back \
        --endpoint-mode dnsrr --restart-condition on-failure db psql -h db -d postgres -c";
    let delete = delete.split_whitespace().chain(["DELETE FROM rows"]);
    site.lab.docker(1, &Vec::from_iter(delete));
    wait(FAILURE_TIMEOUT, "the page fails", || site.get(&site.stacks.url) == "no database");
    site.lab.docker(1, &["service", "rm", "eraser"]);
    assert_eq!(check(site, &[], "shop.test"), (0, json!(["untested", null])));
    assert_eq!(check(site, &["--sites"], "shop.test"), (2, json!(["fails", 500])));
    poll(FAILURE_TIMEOUT, || {
        let (_, why) = site.skep_json(&["why"]);
        let first = &why["problems"][0];
        let is_found = first["rule"] == "site-failing" && first["object"] == "shop_app";
        is_found.then_some(()).ok_or_else(|| format!("for the failing site: {why:#}"))
    });
    // The database gets its row back when it starts.
    site.lab.docker(1, &["service", "update", "-d", "--no-resolve-image", "--force", "shop_db"]);
    site.restore();
}
