//! A cluster whose names are as long and as similar as those of real clusters. All are invented.

use std::sync::Arc;

use serde_json::json;
use skep::cluster::{Mode, STACK_LABEL, TaskState, UpdateState, wiring::ContainerWiring};

use super::cluster_fixture::{Cluster, cluster};

pub const DOMAIN: &str = ".ap-southeast-2.compute.internal";
/// The hostnames without [`DOMAIN`]. The first three are managers.
pub const HOSTS: [&str; 6] = [
    "ip-172-31-4-19",
    "ip-172-31-20-7",
    "ip-172-31-36-211",
    "ip-172-31-9-140",
    "ip-172-31-25-88",
    "ip-172-31-41-163",
];
pub const REGISTRY: &str = "containers.tooling.freightline.example:8443/logistics/backend";
const COMMIT: &str = "7f3e9a1c44b8d2065e17fa90cc3b5d8e61a2f4b7";
pub const CRASHING_SERVICE: &str = "freightline_production_shipment-tracking-ingest";

/// Each service's stack, its own name, its image and its replicas. An image that starts with a
/// slash is in [`REGISTRY`], with a commit as its tag.
const SERVICES: &[(&str, &str, &str, u64)] = &[
    ("freightline_production", "api-gateway", "/gateway", 3),
    ("freightline_production", "billing-reconciliation-worker", "/billing", 2),
    ("freightline_production", "billing-reconciliation-scheduler", "/billing", 1),
    ("freightline_production", "customs-declarations", "/customs", 2),
    ("freightline_production", "postgres", "postgis/postgis:16-3.4-alpine", 1),
    ("freightline_production", "rabbitmq", "rabbitmq:3.13.7-management", 1),
    ("freightline_production", "route-optimizer", "/optimizer", 4),
    ("freightline_production", "shipment-tracking-ingest", "/tracking", 1),
    ("freightline_production", "web", "/web", 3),
    ("freightline_staging", "api-gateway", "/gateway", 1),
    ("freightline_staging", "postgres", "postgis/postgis:16-3.4-alpine", 1),
    ("freightline_staging", "web", "/web", 1),
    ("document-archive", "gotenberg", "gotenberg/gotenberg:8.11.0", 1),
    ("document-archive", "object-storage", "quay.io/minio/minio:RELEASE.2024-10-13T13-34-11Z", 1),
    ("ingress", "traefik", "traefik:v3.7", 2),
    ("observability", "alertmanager", "prom/alertmanager:v0.27.0", 1),
    ("observability", "container-metrics-exporter", "gcr.io/cadvisor/cadvisor:v0.50.0", 0),
    ("observability", "dashboards", "grafana/grafana-oss:11.2.2", 1),
    ("observability", "victoriametrics-single", "victoriametrics/victoria-metrics:v1.104.0", 1),
    ("請求管理", "帳票出力-worker", "registry.example.jp/keiri/report-renderer:2.14.0", 1),
    ("", "wiki-knowledge-base-frontend-r8w2mx", "wiki-knowledge-base-frontend-r8w2mx:latest", 1),
    ("", "srv-apps--nightly-database-dump", "img-apps-nightly-database-dump:118", 1),
];

/// Returns the cluster without any problem.
pub fn healthy() -> Cluster {
    let mut c = cluster();
    for (index, host) in HOSTS.into_iter().enumerate() {
        let hostname = format!("{host}{DOMAIN}");
        c = if index < 3 { c.manager(&hostname) } else { c.node(&hostname) };
    }
    c = c.network("back", "10.0.1.0/24").secret("db_password");
    c = c.network("freightline_production_message-broker", "10.0.2.0/24");
    c = c.secret("freightline_production_customs-api-client-certificate-2026-11");
    c = c.config("observability_alertmanager-routes-5d41402abc");
    c.secrets[1].labels = vec![(STACK_LABEL.into(), "freightline_production".into())];
    SERVICES.iter().fold(c, |c, &(stack, own, image, replicas)| add(c, stack, own, image, replicas))
}

/// Adds a service, which is global if it has no replicas.
fn add(mut c: Cluster, stack: &str, own: &str, image: &str, replicas: u64) -> Cluster {
    let name = if stack.is_empty() { own.to_owned() } else { format!("{stack}_{own}") };
    let image =
        if image.starts_with('/') { format!("{REGISTRY}{image}:{COMMIT}") } else { image.into() };
    let image: Arc<str> = format!("{image}@sha256:{COMMIT}{}", &COMMIT[..24]).into();
    let first_task = c.tasks.len();
    c = c.service(&name, if replicas == 0 { HOSTS.len() as u64 } else { replicas });
    for task in &mut c.tasks[first_task..] {
        Arc::make_mut(&mut task.spec).image = Arc::clone(&image);
        task.slot = if replicas == 0 { 0 } else { task.slot };
    }
    let service = c.last();
    service.stack = (!stack.is_empty()).then(|| stack.into());
    service.image = image;
    service.mounts[0].source = format!("{name}_data").into();
    if replicas == 0 {
        service.mode = Mode::Global;
    }
    if matches!(own, "web" | "api-gateway" | "dashboards") {
        let host = format!("{own}.{}.apps.freightline.example", stack.replace('_', "-"));
        service.labels = vec![
            (format!("traefik.http.routers.{name}.rule").into(), format!("Host(`{host}`)").into()),
            (format!("traefik.http.services.{name}.loadbalancer.server.port").into(), "80".into()),
        ];
    }
    if own == "traefik" {
        let flags = ["--providers.swarm.endpoint=tcp://socket:2375"];
        service.wiring =
            ContainerWiring::read(json!({ "Image": "traefik:v3.7", "Args": flags })).into();
        c = c.port(80);
    }
    c
}

/// Returns the cluster with one service in a crash loop, and one whose update was rolled back.
pub fn troubled() -> Cluster {
    let mut c = healthy();
    // The builder changes the last service.
    let move_to_end = |c: &mut Cluster, name: &str| {
        c.services.sort_by_key(|service| &*service.name == name);
    };
    move_to_end(&mut c, "freightline_production_customs-declarations");
    c = c.update(UpdateState::RollbackCompleted, "rollback completed");
    move_to_end(&mut c, CRASHING_SERVICE);
    let id = c.last().id.clone();
    let spec = Arc::clone(&c.tasks.iter().find(|task| task.service == id).expect("a task").spec);
    c.tasks.retain(|task| task.service != id);
    for age in [8, 30, 55, 80] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
        c.tasks.last_mut().expect("just added").spec = Arc::clone(&spec);
    }
    c
}
