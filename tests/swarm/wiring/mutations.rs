//! The changes that break the shop, and those that only look as if they might.

use serde_json::{Value, json};

use self::Expected::{Observed, Proven, Works};
use super::site::{Stacks, app, service, stack};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    Works,
    /// The specs prove this fault, so the plan and `check` must report it too.
    Proven(&'static str),
    /// `reach` must name this step, and this fault if it has an ID.
    Observed(&'static str, Option<&'static str>),
}

pub type Mutation = (&'static str, Expected, fn(&mut Stacks));

const RULE: &str = "http.routers.shop.rule";
const PORT: &str = "http.services.shop.loadbalancer.server.port";
const REDIRECT: &str = "--entryPoints.web.http.redirections.entryPoint.to=websecure";

/// The breaking mutations for which `why` finds no problem. It must still blame no other service.
pub const KNOWN_MISSES: &[&str] = &[
    "redirect to a router without TLS",
    "router turned off",
    "typo in the host",
    "rule for another path",
    "router on the other entry point",
    "router only for HTTPS",
    "port 80 not published",
    "application scaled to 0",
];

/// The mutations after which two specs contradict each other, each with the service that was not
/// changed. Either spec can be corrected, so `why` may name that service.
pub const OTHER_ENDS: &[(&str, &str)] = &[
    ("another stack reuses the router", "shop_app"),
    ("another stack reuses the service", "shop_app"),
    ("another stack copies all labels", "shop_app"),
    ("another stack's db answers first", "shop_app"),
    ("two stacks share the name db", "shop_app"),
    ("database on another network", "shop_app"),
    ("database on another port", "shop_db"),
];

#[rustfmt::skip]
pub const MUTATIONS: &[Mutation] = &[
    ("labels on the container", Proven("container-labels"), |s| s.app()["labels"] = std::mem::replace(&mut s.app()["deploy"]["labels"], json!({}))),
    ("no enable label", Proven("not-enabled"), |s| s.remove("enable")),
    ("no port label", Proven("no-port"), |s| s.remove(PORT)),
    ("misspelled label", Proven("invalid-label"), |s| s.set("http.routers.shop.entrypoint", "web")),
    ("both network prefixes", Proven("both-prefixes"), |s| s.set("docker.network", "edge")),
    ("single quotes in the rule", Proven("invalid-rule"), |s| s.set(RULE, "Host('shop.test')")),
    ("two hosts in one matcher", Proven("invalid-rule"), |s| s.set(RULE, "Host(`shop.test`, `www.test`)")),
    ("labels of Traefik 1", Proven("version-1-labels"), |s| { s.remove(RULE); s.remove(PORT); s.set("frontend.rule", "Host:shop.test"); s.set("port", "8080") }),
    ("two services and no choice", Proven("no-service-chosen"), |s| s.set("http.services.admin.loadbalancer.server.port", "9090")),
    ("unknown service", Proven("unknown-object"), |s| s.set("http.routers.shop.service", "shpo")),
    ("unknown middleware", Proven("unknown-object"), |s| s.set("http.routers.shop.middlewares", "gzip")),
    ("middleware with the suffix of Traefik 2", Proven("unknown-object"), |s| { s.set("http.middlewares.gzip.compress", "true"); s.set("http.routers.shop.middlewares", "gzip@docker") }),
    ("unknown entry point", Proven("unknown-entry-point"), |s| s.set("http.routers.shop.entrypoints", "http")),
    ("not on the proxy's network", Proven("proxy-network-missing"), |s| s.app()["networks"] = json!(["back"])),
    ("label names the private network", Proven("proxy-network-missing"), |s| s.set("swarm.network", "shop_back")),
    ("label names no network", Proven("arbitrary-network"), |s| s.set("swarm.network", "proxy")),
    ("two networks and no label", Proven("arbitrary-network"), |s| s.remove("swarm.network")),
    ("another stack reuses the router", Proven("name-conflict"), |s| s.other = stack(json!({ "app": neighbor("shop") }))),
    ("another stack reuses the service", Proven("merged-service"), |s| s.other = stack(json!({ "app": with_service("shop") }))),
    ("another stack copies all labels", Proven("merged-service"), |s| s.other = stack(json!({ "app": same_host("shop") }))),
    ("redirect to a router without TLS", Observed("router", Some("no-https")), |s| s.flag(REDIRECT)),
    ("host pattern of Traefik 2", Proven("invalid-rule"), |s| s.set(RULE, "HostRegexp(`{name:[a-z]+}.test`)")),
    ("application on the host network", Proven("host-network"), |s| { s.shop["networks"]["host"] = json!({ "external": true }); s.app()["networks"] = json!(["host"]) }),
    ("value that only Traefik rejects", Observed("router", Some("proxy-error")), |s| { s.set("http.middlewares.again.retry.attempts", "0"); s.set("http.routers.shop.middlewares", "again") }),
    ("Traefik on a worker", Proven("proxy-on-worker"), |s| s.traefik()["deploy"]["placement"]["constraints"][0] = json!("node.role==worker")),
    ("Traefik without the socket", Proven("proxy-without-socket"), |s| drop(s.traefik()["volumes"].as_array_mut().unwrap().remove(0))),
    ("another stack's db answers first", Proven("other-stack"), |s| s.other = stack(json!({ "db": empty_database() }))),
    ("two stacks share the name db", Proven("ambiguous-name"), |s| { s.db()["networks"] = json!(["edge"]); s.other = stack(json!({ "db": empty_database() })) }),
    ("router turned off", Observed("router", Some("disabled")), |s| s.set("enable", "false")),
    ("typo in the host", Observed("router", None), |s| s.set(RULE, "Host(`shpo.test`)")),
    ("rule for another path", Observed("router", None), |s| s.set(RULE, "Host(`shop.test`) && PathPrefix(`/api`)")),
    ("router on the other entry point", Observed("router", None), |s| s.set("http.routers.shop.entrypoints", "websecure")),
    ("router only for HTTPS", Observed("router", None), |s| s.set("http.routers.shop.tls", "true")),
    ("port 80 not published", Observed("entry", None), |s| drop(s.traefik()["ports"].as_array_mut().unwrap().remove(0))),
    ("application scaled to 0", Observed("tasks", None), |s| s.app()["deploy"]["replicas"] = json!(0)),
    ("wrong port in the label", Observed("socket", Some("wrong-target-port")), |s| s.set(PORT, "80")),
    ("server bound to loopback", Observed("socket", Some("bound-address")), |s| s.app()["command"] = json!("httpd -f -p 127.0.0.1:8080 -h /www")),
    ("HTTPS to a plain server", Observed("request", None), |s| s.set("http.services.shop.loadbalancer.server.scheme", "https")),
    ("database on another network", Observed("dependency", Some("no-shared-network")), |s| s.db()["networks"] = json!(["default"])),
    ("database removed", Observed("dependency", None), |s| drop(s.shop["services"].as_object_mut().unwrap().remove("db"))),
    ("database scaled to 0", Observed("dependency", None), |s| s.db()["deploy"]["replicas"] = json!(0)),
    ("database on another port", Observed("dependency", Some("wrong-target-port")), |s| { s.env("DB_PORT", "5433"); s.env("DB_URL", "postgres://db:5433") }),

    ("enable written as 1", Works, |s| s.set("enable", "1")),
    ("keys in mixed case", Works, |s| { s.remove(PORT); s.set("HTTP.Services.shop.LoadBalancer.Server.Port", "8080") }),
    ("labels repeated on the container", Works, |s| s.app()["labels"] = s.app()["deploy"]["labels"].clone()),
    ("old network prefix", Works, |s| { s.remove("swarm.network"); s.set("docker.network", "edge") }),
    ("network from the provider", Works, |s| { s.remove("swarm.network"); s.flag("--providers.swarm.network=edge") }),
    ("wrong label with one network", Works, |s| { s.set("swarm.network", "proxy"); s.app()["networks"] = json!(["edge"]); s.db()["networks"] = json!(["edge"]) }),
    ("two services and a choice", Works, |s| { s.set("http.services.admin.loadbalancer.server.port", "9090"); s.set("http.routers.shop.service", "shop") }),
    ("one known and one unknown entry point", Works, |s| s.set("http.routers.shop.entrypoints", "web,old")),
    ("rule with alternatives", Works, |s| s.set(RULE, "(Host(`www.test`) || Host(\"shop.test\")) \
        && !PathPrefix(`/admin`)")),
    ("rule with a pattern", Works, |s| s.set(RULE, r"HostRegexp(`^shop\..+`)")),
    ("middleware with its suffix", Works, |s| { s.set("http.middlewares.gzip.compress", "true"); s.set("http.routers.shop.middlewares", "gzip@swarm") }),
    ("dashboard with a dummy port", Works, |s| { s.traefik()["deploy"]["labels"] = dashboard(); s.env("A", "1") }),
    ("redirect to HTTPS", Works, |s| { s.set("http.routers.shop.tls", "true"); s.other = stack(json!({ "app": redirect() })) }),
    ("redirect on the entry point", Works, |s| { s.flag(REDIRECT); s.flag("--entryPoints.websecure.http.tls") }),
    ("another stack has an app too", Works, |s| s.other = stack(json!({ "app": neighbor("other") }))),
    ("another stack has a private db", Works, |s| s.other = stack(json!({ "app": app("other", "other"), "db": with_networks(empty_database(), "back") }))),
    ("a canary shares the router", Works, |s| s.shop["services"]["canary"] = s.app().clone()),
    ("full name next to another stack's db", Works, |s| { s.env("DB_HOST", "shop_db"); s.other = stack(json!({ "db": empty_database() })) }),
    ("shared env file on another network", Works, |s| s.shop["services"]["mailer"] = unrelated()),
    ("external host and a user named db", Works, |s| { s.env("SMTP_HOST", "mail"); s.env("CACHE_URL", "redis://db:secret@cache.example:6379") }),
];

impl Stacks {
    fn app(&mut self) -> &mut Value {
        &mut self.shop["services"]["app"]
    }

    fn db(&mut self) -> &mut Value {
        &mut self.shop["services"]["db"]
    }

    fn traefik(&mut self) -> &mut Value {
        &mut self.edge["services"]["traefik"]
    }

    fn set(&mut self, label: &str, value: &str) {
        self.app()["deploy"]["labels"][format!("traefik.{label}")] = value.into();
    }

    fn remove(&mut self, label: &str) {
        self.app()["deploy"]["labels"].as_object_mut().unwrap().remove(&format!("traefik.{label}"));
    }

    fn env(&mut self, name: &str, value: &str) {
        self.app()["environment"][name] = value.into();
    }

    fn flag(&mut self, flag: &str) {
        self.traefik()["command"].as_array_mut().unwrap().push(flag.into());
    }
}

fn with_networks(mut service: Value, network: &str) -> Value {
    service["networks"] = json!([network]);
    service
}

/// Returns another stack's application, whose router and Traefik service are called `name`.
fn neighbor(name: &str) -> Value {
    let mut app = with_networks(app("other", name), "edge");
    app["environment"] = json!({});
    app
}

/// Returns another stack's application with its own router, whose Traefik service is called `name`.
fn with_service(name: &str) -> Value {
    let mut app = neighbor(name);
    let labels = app["deploy"]["labels"].as_object_mut().unwrap();
    let rule = labels.remove(&format!("traefik.http.routers.{name}.rule")).unwrap();
    labels.insert("traefik.http.routers.other.rule".into(), rule);
    app
}

/// Returns another stack's application with the shop's rule.
fn same_host(name: &str) -> Value {
    let mut app = neighbor(name);
    app["deploy"]["labels"][format!("traefik.http.routers.{name}.rule")] =
        "Host(`shop.test`)".into();
    app
}

fn redirect() -> Value {
    let mut app = same_host("other");
    let labels = &mut app["deploy"]["labels"];
    labels["traefik.http.routers.other.middlewares"] = "secure".into();
    labels["traefik.http.middlewares.secure.redirectscheme.scheme"] = "https".into();
    app
}

fn dashboard() -> Value {
    json!({
        "traefik.enable": "true",
        "traefik.http.routers.dashboard.rule": "Host(`traefik.test`)",
        "traefik.http.routers.dashboard.service": "api@internal",
        "traefik.http.services.dummy.loadbalancer.server.port": "9999",
    })
}

/// Returns a database without the shop's row, on the proxy's network.
fn empty_database() -> Value {
    let mut db = service("db", &["edge"]);
    db["command"] = json!("/start");
    db
}

/// Returns a service that has the name of the database, but neither needs nor can resolve it.
fn unrelated() -> Value {
    let mut mailer = service("app", &["default"]);
    mailer["command"] = json!("sleep 9999");
    mailer["environment"]["DB_HOST"] = "db".into();
    mailer
}
