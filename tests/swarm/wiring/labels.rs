//! Gives generated sets of labels to Traefik, and compares the status of each router in its API
//! with the state that `skep routes` reports.

use std::collections::{BTreeMap, BTreeSet};

use fastrand::Rng;
use serde_json::{Value, json};

use super::site::Site;

/// The number of services that carry a set of labels at the same time.
const SERVICES: usize = 20;

/// Labels without `traefik.`. `%` stands for the service's own name, and `~` for its neighbor's.
type Labels = BTreeMap<String, String>;

#[rustfmt::skip]
const VALID_RULES: &[&str] = &[
    "Host(`%.test`)", "host(\"%.test\") && PATHPREFIX(`/a`)", "Host(`%.test`) ||\n Host(`www.%.test`)\n",
    r"HostRegexp(`^[a-z]{2}\.%\.test$`)", "Host(`%.test`) && !(Method(`PUT`) || \
        ClientIP(`10.0.0.0/8`))",
    "Host(`%.test`) && Header(`A`, `b`) && Query(`c`)", "Pathprefix(`/%`)", "PathRegexp(`^/%/(a|b)`)",
];

/// Valid additions to an HTTP router with a port. Spaces separate the labels.
#[rustfmt::skip]
const FEATURES: &[&str] = &[
    "http.routers.%.entrypoints=web,websecure", "http.routers.%.service=%", "http.routers.%.priority=7",
    "http.routers.%.tls=true", "http.routers.%.tls.domains[0].main=%.test", "http.routers.%.tls.options=default",
    "http.routers.%.observability.accessLogs=false", "swarm.network=edge",
    "http.services.%.loadBalancer.sticky.cookie=true", "http.services.%.loadbalancer.passHostHeader=true",
    "http.services.%.loadbalancer.responseForwarding.flushInterval=1m30s",
    "http.routers.%.middlewares=%Zip http.middlewares.%Zip.compress=true",
    "http.routers.%.middlewares=%-s@swarm http.middlewares.%-s.stripPrefix.prefixes=/a,/b",
    "http.routers.%.middlewares=%-r http.middlewares.%-r.redirectScheme.scheme=https \
     http.middlewares.%-r.redirectScheme.permanent=true",
    "http.routers.%.middlewares=%-i http.middlewares.%-i.ipAllowList.sourceRange=10.0.0.0/8,::1",
    "http.routers.%.middlewares=%-b http.middlewares.%-b.basicAuth.users=a:b",
    "http.routers.%.middlewares=%-c http.middlewares.%-c.chain.middlewares=%-l \
     http.middlewares.%-l.rateLimit.average=5",
    "http.routers.%.middlewares=%-h http.middlewares.%-h.headers.customResponseHeaders.X-Team=a",
    "tcp.routers.%.rule=HostSNI(`db.%.test`) tcp.routers.%.tls.passthrough=true \
     tcp.services.%.loadbalancer.server.port=8080",
];

/// Mistakes that people make. Traefik tolerates some of them.
#[rustfmt::skip]
const MISTAKES: &[&str] = &[
    "http.routers.%.rule=Host(``)", "http.routers.%.rule=Host(`%.test`)||Host(``)", "http.routers.%.rule=Host()",
    "http.routers.%.rule=Host(`%.test`,`b.test`)", "http.routers.%.rule=HostHeader(`%.test`)",
    "http.routers.%.rule=Host(`%.test`)&&Headers(`a`,`b`)", "http.routers.%.rule=Host(`%.test`)&&Header(`a`)",
    "http.routers.%.rule=Host(`%.test`)&&!PathPrefix(`api`)", "http.routers.%.rule=pathPrefix(`/%`)",
    "http.routers.%.rule=Host('%.test')", "http.routers.%.rule=Host(`%.test`)\n||Host(`b.test`)",
    "http.routers.%.rule=HostRegexp(`*.%.test`)", r#"http.routers.%.rule=HostRegexp("%\.test")"#,
    "http.routers.%.rule=Host(`bücher.%.test`)", "http.routers.%.rule=ClientIP(`office`)", "http.routers.%.rule=HostSNI(`%.test`)",
    "http.routers.%.ruleSyntax=v2", "http.routers.%.ruleSyntax=v2 \
        http.routers.%.rule=Host(`%.test`,`www.%.test`)",
    "http.routers.%.entrypoints=Web", "http.routers.%.entrypoints=web,old", "http.routers.%.entrypoints[0]=old",
    "http.routers.%.middlewares=%zip http.middlewares.%Zip.compress=true", "http.routers.%.middlewares=~Zip",
    "http.routers.%.middlewares=%Zip, http.middlewares.%Zip.compress=true",
    "http.routers.%.middlewares=%-2 http.middlewares.%-2.compress=true \
     http.middlewares.%-2.addPrefix.prefix=/a",
    "http.routers.%.middlewares=auth@file", "http.routers.%.tls.options=modern", "http.routers.%.tls.certresolver=le",
    "http.routers.%.tls=false", "http.routers.%.service=~", "http.routers.%.service=api@internal",
    "http.routers.~.rule=Host(`other.%.test`)", "http.routers..rule=Host(`%.test`)", "https.routers.%.tls=true",
    "http.middlewares.%-x.stripprefix=/a", "http.services.%.loadbalancer.port=8080", "http.services.%-2.loadbalancer.server.port=8080",
    "http.services.%.loadbalancer.server.url=http://127.0.0.1:1", "http.services.%-w.weighted.services[0].name=%",
    "enabled=true", "docker.network=edge", "port=8080",
    "tcp.routers.%.rule=HostSNI(`db.%.test`) tcp.services.%.loadbalancer.server.port=8080",
];

fn add(labels: &mut Labels, text: &str) {
    let pairs = text.split(' ').map(|label| label.split_once('=').unwrap());
    labels.extend(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())));
}

fn generate(rng: &mut Rng) -> Labels {
    let mut labels = Labels::from([(
        "http.routers.%.rule".to_owned(),
        (*rng.choice(VALID_RULES).unwrap()).to_owned(),
    )]);
    add(&mut labels, "enable=true http.services.%.loadbalancer.server.port=8080");
    for _ in 0..rng.usize(..4) {
        add(&mut labels, rng.choice(FEATURES).unwrap());
    }
    let key = rng.choice(labels.keys()).unwrap().clone();
    match rng.usize(..10) {
        0..2 => {}
        2..6 => add(&mut labels, rng.choice(MISTAKES).unwrap()),
        6 => drop(labels.remove(&key)),
        7 => {
            let value = rng.choice(["", "yes"]).unwrap();
            // Without users, Traefik 3.7.1 panics and stops applying changes, so it would give no
            // verdict on any other set. A model test covers this label.
            let freezes_traefik = key.ends_with("basicAuth.users") && value.is_empty();
            if !freezes_traefik {
                labels.insert(key, value.into());
            }
        }
        _ => {
            let value = labels.remove(&key).unwrap();
            labels.insert(misspell(&key, rng), value);
        }
    }
    labels
}

/// Drops, doubles or capitalizes one letter.
fn misspell(key: &str, rng: &mut Rng) -> String {
    let (index, letter) =
        rng.choice(Vec::from_iter(key.match_indices(char::is_alphabetic))).unwrap();
    let replacement = rng.choice([String::new(), letter.repeat(2), letter.to_uppercase()]).unwrap();
    format!("{}{replacement}{}", &key[..index], &key[index + 1..])
}

/// Gives a service new labels, and returns them.
fn relabel(site: &Site<'_>, index: usize, rng: &mut Rng) -> Value {
    let [name, neighbor] = [index, (index + 1) % SERVICES].map(|n| format!("set{n:02}"));
    let expand = |text: &str| text.replace('%', &name).replace('~', &neighbor);
    let labels = Value::from_iter(
        generate(rng)
            .iter()
            .map(|(key, value)| (format!("traefik.{}", expand(key)), expand(value))),
    );
    let (_, mut service) = site.lab.request(1, "GET", &format!("/services/{name}"), &Value::Null);
    service["Spec"]["Labels"] = labels.clone();
    let path = format!("/services/{name}/update?version={}", service["Version"]["Index"]);
    let (status, body) = site.lab.request(1, "POST", &path, &service["Spec"]);
    assert_eq!(status, 200, "{body}");
    labels
}

/// Returns the protocol and the name of each generated router that Traefik serves.
fn served_routers(site: &Site<'_>) -> BTreeSet<(String, String)> {
    let data: Value =
        serde_json::from_str(&site.get("http://traefik.test:8080/api/rawdata")).unwrap();
    let mut served = BTreeSet::new();
    for (protocol, key) in [("http", "routers"), ("tcp", "tcpRouters")] {
        for (name, router) in data[key].as_object().into_iter().flatten() {
            if name.starts_with("set") && router["status"] != "disabled" {
                served.insert((protocol.to_owned(), name.trim_end_matches("@swarm").to_owned()));
            }
        }
    }
    served
}

/// Returns the states of each generated router. Several services may define the same one.
fn reported_states(site: &Site<'_>) -> BTreeMap<(String, String), Vec<String>> {
    let mut states: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for route in site.skep_json(&["routes"]).1["routes"].as_array().unwrap() {
        let [protocol, name, state] =
            [&route["router"]["protocol"], &route["router"]["name"], &route["state"]]
                .map(|text| text.as_str().unwrap_or_default().to_owned());
        if name.starts_with("set") {
            states.entry((protocol, name)).or_default().push(state);
        }
    }
    states
}

pub fn compare(site: &mut Site<'_>) {
    for index in 0..SERVICES {
        let container = json!({ "Image": "app", "Command": ["httpd", "-f", "-p", "8080"] });
        let template = json!({ "ContainerSpec": container, "Networks": [{ "Target": "edge" }] });
        let spec = json!({ "Name": format!("set{index:02}"), "TaskTemplate": template, "EndpointSpec": { "Mode": "dnsrr" } });
        assert_eq!(site.lab.request(1, "POST", "/services/create", &spec).0, 201);
    }
    (0..SERVICES).for_each(|index| site.lab.wait_for_replicas(&format!("set{index:02}"), "1"));

    let mut rng = Rng::with_seed(crate::seed());
    let rounds = crate::setting::<usize>("SKEP_CASES")
        .unwrap_or(if crate::is_full() { 240 } else { 60 })
        .div_ceil(SERVICES);
    let mut working = 0;
    let mut broken = 0;
    let mut uncertain = 0;
    let mut mismatches = Vec::new();
    for _ in 0..rounds {
        let sets =
            Vec::from_iter((0..SERVICES).map(|index| relabel(site, index, &mut rng).to_string()));
        site.wait_for_traefik();
        let served = served_routers(site);
        let reported = reported_states(site);
        for router in BTreeSet::from_iter(served.iter().chain(reported.keys())) {
            let has = |state: &str| {
                reported.get(router).is_some_and(|all| all.iter().any(|s| s == state))
            };
            match (served.contains(router), has("ok") || has("degraded")) {
                (_, false) if has("unchecked") => uncertain += 1,
                (true, true) => working += 1,
                (false, false) => broken += 1,
                (is_served, _) => {
                    let sets =
                        Vec::from_iter(sets.iter().filter(|set| set.contains(&router.1)).cloned())
                            .join("\n");
                    mismatches.push(format!(
                        "{router:?}: served {is_served}, reported {:?}\n{sets}",
                        reported.get(router)
                    ));
                }
            }
        }
    }
    println!(
        "        {} sets: {working} routers work, {broken} are broken, {uncertain} are uncertain",
        rounds * SERVICES
    );
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    assert!(uncertain * 10 <= working + broken + uncertain, "too many verdicts are uncertain");
    assert!(working.min(broken) * 5 >= working + broken, "the sets are too one-sided");
}
