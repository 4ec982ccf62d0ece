use proptest::prelude::*;

use super::{NameKind::*, *};

fn names_of(services: &[(&str, &str)], hostnames: &[&str]) -> Names {
    let full: Vec<String> = services.iter().map(|(stack, own)| format!("{stack}_{own}")).collect();
    let stacks = services.iter().map(|(stack, _)| Some(*stack));
    Names::new(&Vec::from_iter(full.iter().map(String::as_str).zip(stacks)), hostnames)
}

fn fit_one(names: &Names, kind: NameKind, name: &str, width: usize) -> String {
    names.fit_all(kind, &[name], width).remove(0)
}

#[test]
fn prefix_is_cut_before_the_rest_of_a_name() {
    let names = names_of(&[("ledger_production", "invoice-mailer")], &[]);
    let full = "ledger_production_invoice-mailer";
    let expected =
        [full, "ledger_pro…_invoice-mailer", "ledge…_invoice-mailer", "ledge…ice-mailer"];
    assert_eq!([32, 26, 21, 16].map(|width| fit_one(&names, Object, full, width)), expected);
    let fitted = names.fit(Object, full, &[], 26);
    assert_eq!(&fitted.text[..fitted.dimmed_len], "ledger_pro…_");
}

#[test]
fn cut_prefix_distinguishes_stacks_that_start_alike() {
    let names = names_of(&[("ledger_production", "api"), ("ledger_staging", "api")], &[]);
    assert_eq!(fit_one(&names, Object, "ledger_production_api", 13), "ledger_p…_api");
    assert_eq!(fit_one(&names, Object, "ledger_production_api", 11), "…uction_api");
}

#[test]
fn same_service_of_two_stacks_differs_even_if_each_is_shown_alone() {
    let own = "document-conversion-worker-1";
    let stacks = ["portal_production", "portal_staging"];
    let names = names_of(&stacks.map(|stack| (stack, own)), &[]);
    let titles = stacks.map(|stack| names.title(&format!("{stack}_{own}.1"), 24));
    assert_eq!(titles, ["portal_p…sion-worker-1.1", "portal_s…sion-worker-1.1"]);
}

#[test]
fn title_omits_the_prefix_only_if_the_rest_is_unique() {
    let services = [("accounting", "postgres"), ("warehouse", "postgres"), ("warehouse", "picker")];
    let names = names_of(&services, &[]);
    assert_eq!(names.title("warehouse_picker", 40), "picker");
    assert_eq!(names.title("warehouse_postgres", 16), "wareho…_postgres");
}

#[test]
fn node_loses_its_domain_only_if_the_rest_is_unique_and_not_an_address() {
    let hosts = ["web-1.fra.example.net", "db.fra.example.net", "db.ams.example.net", "10.0.3.7"];
    let names = names_of(&[], &hosts);
    assert_eq!(hosts.map(|host| names.node(host)), ["web-1", hosts[1], hosts[2], hosts[3]]);
}

#[test]
fn node_that_does_not_fit_loses_the_start_that_all_share() {
    let hosts = ["swarm-worker-fra-01", "swarm-worker-ams-02"];
    assert_eq!(names_of(&[], &hosts).fit_all(Node, &hosts, 8), ["…-fra-01", "…-ams-02"]);
}

#[test]
fn site_without_a_host_loses_its_stack_before_its_service() {
    let names = names_of(&[("ledger_production", "invoice-mailer")], &[]);
    let site = "ledger_production_invoice-mailer:8081";
    assert_eq!(fit_one(&names, Site, site, 20), "invoice-mailer:8081");
}

#[test]
fn volume_loses_its_prefix_only_if_the_rest_is_unique() {
    let names = names_of(&[("ledger_production", "db"), ("ledger_staging", "db")], &[]);
    let all = ["ledger_production_data", "ledger_staging_data", "ledger_staging_uploads"];
    let short = all.map(|name| names.unique_part_among(name, all.into_iter()));
    assert_eq!(short, [all[0], all[1], "uploads"]);
}

#[test]
fn site_loses_its_domain_before_its_path() {
    let sites = ["billing.apps.example.net/api", "status.apps.example.net"];
    assert_eq!(Names::default().fit_all(Site, &sites, 18), ["billing.apps…/api", "status.apps…"]);
}

#[test]
fn image_has_its_name_and_tag_or_only_its_tag() {
    let commit = "9c41e07b5d2a4f6688a1b3c5d7e9f00112233445";
    for (reference, short, tag) in [
        ("registry.example.net:5000/team/api:1.8@sha256:abcdef0123".into(), "api:1.8", "1.8"),
        (format!("team/api:{commit}"), "api:9c41e07", "9c41e07"),
        (format!("api:main-{commit}"), "api:main-9c41e07", "main-9c41e07"),
        (format!("api@sha256:{commit}"), "api@9c41e07", "9c41e07"),
        ("api:20270103141500".into(), "api:20270103141500", "20270103141500"),
        ("localhost:5000/api".into(), "api:latest", "latest"),
    ] {
        let fit = |width| fit_one(&Names::default(), Image, &reference, width);
        assert_eq!([fit(80), fit(short.len() - 1)], [short, tag]);
    }
}

#[test]
fn change_of_image_names_only_what_changed() {
    let names = Names::default();
    for (change, short) in [
        ("r.example/a/api:1.8 → r.example/a/api:1.9, replicas", "1.8 → 1.9, replicas"),
        ("r.example/a/api:1.8 → r.example/a/web:1.8", "api:1.8 → web:1.8"),
        ("r.example/api:1.8 → s.example/api:1.8", "r.example/api:1.8 → s.example/api:1.8"),
    ] {
        assert_eq!(names.in_message(&format!("image {change}")), format!("image {short}"));
    }
    assert_eq!(names.fit_message("image api:1.8 → api:1.9", 12), "image → 1.9");
}

#[test]
fn message_loses_the_domains_of_nodes_but_not_those_of_other_hosts() {
    let names = names_of(&[("logs", "agent")], &["edge.example.net"]);
    let message = "logs_agent.edge.example.net failed on edge.example.net: api.edge.example.net";
    assert_eq!(names.in_message(message), "logs_agent.edge failed on edge: api.edge.example.net");
}

/// Generates names from few parts, so that they often start or end alike. One part is wide, and
/// one has a combining mark.
fn similar_name() -> impl Strategy<Value = String> {
    let parts = vec!["api", "worker", "production", "請求書", "e\u{301}tat", "eu", "1", "2"];
    let words = prop::collection::vec(prop::sample::select(parts), 1..6);
    words.prop_map(|words| words.join("-"))
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn cut_names_fit_have_one_ellipsis_and_differ(
        parts in prop::collection::vec((similar_name(), similar_name()), 1..12),
        kind in prop::sample::select(vec![Object, Node, Site]),
        width in 4..50_usize,
    ) {
        let separator = if kind == Object { '_' } else { '.' };
        let full: HashSet<String> = parts.iter().map(|(a, b)| format!("{a}{separator}{b}")).collect();
        let full: Vec<&str> = full.iter().map(String::as_str).collect();
        let services: Vec<(&str, &str)> = parts.iter().map(|(a, b)| (&**a, &**b)).collect();
        let names = names_of(&services, if kind == Node { &full } else { &[] });
        let shown = names.fit_all(kind, &full, width);
        for (name, fitted) in full.iter().zip(&shown) {
            let is_cut = text::width(&names.short(kind, name)) > width;
            prop_assert!(text::width(fitted) <= width, "{fitted}");
            prop_assert_eq!(fitted.matches('…').count(), usize::from(is_cut), "{}", fitted);
        }
        prop_assert_eq!(HashSet::<_>::from_iter(&shown).len(), full.len(), "{:?}", shown);
    }

    #[test]
    fn name_keeps_its_own_part_at_its_minimum_width(stack in similar_name(), own in similar_name()) {
        let names = names_of(&[(&stack, &own)], &[]);
        let full = format!("{stack}_{own}");
        let fitted = names.fit(Object, &full, &[], names.min_width(Object, &full));
        prop_assert_eq!(&fitted.text[fitted.dimmed_len..], own);
    }
}

#[test]
fn sentence_omits_long_prefixes_unless_the_spelling_matters() {
    let services =
        [("warehouse", "picker"), ("warehouse", "db"), ("ledger", "db"), ("shop", "api")];
    let names = names_of(&services, &[]);
    let short = names.without_prefixes("warehouse_picker's task (warehouse_picker.2) is down");
    assert_eq!(short, "picker's task (picker.2) is down");
    let unchanged = "shop_api warehouse_db ledger_picker 'warehouse_picker' warehouse_picker:80";
    assert_eq!(names.without_prefixes(unchanged), unchanged);
}

#[test]
fn message_gives_up_stack_prefixes_only_as_far_as_it_must() {
    let services = [("acme-production", "api"), ("acme-production", "db"), ("beta-stage", "db")];
    let names = names_of(&services, &[]);
    let message = "acme-production_api fails, as acme-production_db: is down";
    let expected =
        [message, "api fails, as acme-production_db: is down", "api fails, as acme-…_db: is down"];
    assert_eq!([57, 56, 20].map(|width| names.fit_services_in(message, width)), expected);
}
