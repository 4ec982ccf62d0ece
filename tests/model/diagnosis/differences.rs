//! Tests what `why` lists for a period, and what it leaves out.

use serde_json::json;
use skep::{
    cluster::{
        Delta, TaskState,
        evidence::{Confinement, Fact, Reading, Vitals},
    },
    triage::{
        Remedy,
        explain::why::{Explanation, Target},
        facts::errors::ErrorQuery,
    },
};

use super::{
    sites::why,
    traces::{APP, DB, REPORTS, WEB, failing, healthy},
    traffic::{lines, pages, requests},
};
use crate::support::{
    cluster_fixture::{NOW, ago, cluster},
    errors_fixture::{Log, answer, is_new_task, released, startup},
};

fn once(age: i64, line: &str) -> Log {
    vec![(age, line.to_owned())]
}

fn rows(answer: &Explanation) -> Vec<(&str, &str)> {
    answer.differences.rows.iter().map(|row| (&*row.name, row.observation.fact.id())).collect()
}

fn quotes(answer: &Explanation) -> Vec<&str> {
    let lines = answer.differences.rows.iter().filter_map(|row| row.observation.line.as_ref());
    lines.map(|line| &*line.text).collect()
}

#[test]
fn new_error_is_shown_with_a_single_ordinary_line_and_a_line_that_stopped() {
    let shop = healthy()
        .logs_since(APP, "ERROR order {} was not saved", 100)
        .log(DB, once(103, "notice: disk resource limit alarm set"))
        .log(REPORTS, lines("report written", (900, 100), 5));
    let answer = shop.why();
    assert_eq!(rows(&answer), [(REPORTS, "stopped-line"), (APP, "new-line"), (DB, "new-line")]);
    assert_eq!((answer.severity(), answer.differences.moment), (None, Some(ago(99))));
    insta::assert_snapshot!(shop.text());
}

#[test]
fn usual_lines_and_a_single_ordinary_one_make_no_list() {
    let answer = healthy()
        .log(WEB, [pages(200, (900, 0)), requests("/.env", 404, (60, 0), 1)].concat())
        .log(APP, lines("ERROR card declined: permission denied", (900, 0), 20))
        .log(DB, once(40, "checkpoint starting"))
        .why();
    assert_eq!((rows(&answer), answer.differences.moment), (vec![], None));
}

#[test]
fn changes_and_ended_errors_are_listed_without_a_symptom_newest_first() {
    let shop =
        healthy().log(DB, lines("ERROR the quota is used up", (660, 600), 1)).released(APP, 50);
    let answer = shop.why();
    assert_eq!(
        (rows(&answer), answer.severity()),
        (vec![(APP, "changed"), (DB, "new-line")], None)
    );
}

#[test]
fn temporary_spec_of_a_rebalance_is_not_listed_as_a_change() {
    let lists_a_change_after_removal_of = |label: &str| {
        let mut c = cluster().manager("m1").service("web", 1);
        let service = c.last();
        let spec = |labels| json!({ "Labels": labels, "TaskTemplate": {} }).to_string().into();
        service.previous = Some(spec(json!({ label: "{}" })));
        service.spec = spec(json!({}));
        service.updated = Some(ago(60));

        rows(&why(&c.store(), &Target::Cluster)).contains(&("web", "changed"))
    };

    assert!(!lists_a_change_after_removal_of("skep.move"));
    assert!(lists_a_change_after_removal_of("team"));
}

#[test]
fn task_that_was_asked_to_stop_is_not_counted_among_the_crashes() {
    let mut c = cluster()
        .manager("m1")
        .service("web", 1)
        .task(1, TaskState::Failed, "task: non-zero exit (1)", 500)
        .task(1, TaskState::Failed, "task: non-zero exit (1)", 480)
        .task(1, TaskState::Failed, "task: non-zero exit (143)", 400);
    c.last().updated = Some(ago(600));

    let answer = why(&c.store(), &Target::Cluster);

    let facts = Vec::from_iter(answer.differences.rows.iter().map(|row| &row.observation.fact));
    let stopped = Fact::Crashed { count: 1, exit_code: Some(143) };
    let crashed = Fact::Crashed { count: 2, exit_code: Some(1) };
    assert_eq!(facts, [&stopped, &crashed]);
    insta::assert_snapshot!(
        Vec::from_iter(answer.lines(80).into_iter().map(|(_, line)| line)).join("\n")
    );
}

#[test]
fn row_is_not_dropped_for_being_far_from_the_onset() {
    let log = [lines("checkpoint complete", (900, 60), 200), once(400, "WARNING disk is slow")];
    assert_eq!(quotes(&failing(500, 60).log(DB, log.concat()).why()), ["disk is slow"]);
}

#[test]
fn release_has_the_line_that_only_its_tasks_have_logged() {
    let c = released(cluster().manager("m1").service("web", 1), 100);
    let mut store = c.store();
    let query = ErrorQuery::recent(&c.services[0], &store, ago(900), NOW);
    let new_log = [once(99, "no handlers are registered"), once(98, "listening")].concat();
    let errors =
        answer(&query, |log| Some(if is_new_task(&c, log) { new_log.clone() } else { startup() }));
    store.apply(Delta::Evidence(Reading::RecentErrors(errors.into_evidence())), NOW);
    let line = store.recent_errors(&c.services[0].id).unwrap().release_line.clone();
    assert_eq!(&*line.unwrap().text, "no handlers are registered");
}

#[test]
fn errors_that_differ_in_a_path_a_url_or_an_id_are_one_row() {
    let values = ["/a/b", "/c/d", "https://e.test/f", "QxZtRu", "7f3a"];
    let log =
        values.iter().zip(1..).map(|(value, n)| (9 * n, format!("ERROR cannot store {value}")));
    let answer = healthy().log(APP, log.collect()).why();
    let facts = Vec::from_iter(answer.differences.rows.iter().map(|row| &row.observation.fact));
    assert!(matches!(facts[..], [Fact::NewLine { count: 5, .. }]), "{facts:?}");
}

#[test]
fn multiplied_request_rate_is_listed_with_its_path_but_a_short_burst_is_not() {
    let facts = |seconds| {
        let flood = vec![requests("/search", 200, (seconds, 0), 1); 9].concat();
        let answer = healthy().log(WEB, [pages(200, (900, 0)), flood].concat()).why();
        Vec::from_iter(answer.differences.rows.into_iter().map(|row| row.observation.fact))
    };
    let [Fact::MoreRequests { before: 55..=65, path, user_agent, .. }] = &facts(60)[..] else {
        panic!("{:?}", facts(60))
    };
    assert_eq!([path.as_deref(), user_agent.as_deref()], [Some("GET /search"), Some("Mozilla")]);
    assert_eq!(facts(8), []);
}

#[test]
fn new_service_that_shares_a_server_is_shown() {
    let mut shop = failing(500, 60);
    shop.cluster.services.iter_mut().find(|s| *s.name == *REPORTS).unwrap().created = Some(ago(70));
    assert_eq!(rows(&shop.why()), [(REPORTS, "created")]);
}

#[test]
fn file_is_shown_only_if_it_was_written_in_the_period() {
    let count = |age| {
        let vitals =
            Vitals { files: vec![("/srv/site.conf".into(), ago(age))], ..Vitals::default() };
        failing(500, 60).measured(WEB, vitals).why().differences.rows.len()
    };
    assert_eq!([3_000, 70, 5].map(count), [0, 1, 1]);
}

#[test]
fn outage_that_has_ended_takes_one_row_and_is_no_problem() {
    let log = [pages(200, (900, 600)), pages(502, (600, 540)), pages(200, (540, 0))].concat();
    let answer = healthy().log(WEB, log).log(DB, once(601, "received fast shutdown request")).why();
    assert_eq!((answer.severity(), rows(&answer)), (None, vec![(WEB, "status")]));
    let outage = &answer.differences.rows[0].observation;
    assert_eq!((outage.began_at, outage.ended_at), (Some(ago(599)), Some(ago(540))));
}

#[test]
fn asked_time_selects_the_rows() {
    let shop =
        healthy().log(DB, once(600, "reloading configuration")).log(APP, once(20, "cache flushed"));
    assert_eq!(rows(&shop.why_at(Some(ago(590)))), [(DB, "new-line")]);
}

#[test]
fn nothing_is_new_in_a_log_that_starts_at_the_moment() {
    let answer = healthy().log(DB, once(890, "reloading configuration")).why_at(Some(ago(895)));
    assert_eq!(rows(&answer), []);
    assert!(answer.differences.without_baseline.contains(&DB.into()));
}

#[test]
fn ordinary_line_is_quoted_without_its_values() {
    let line = "reset link /reset/Zk3hunter2Qw7?code=hunter2 sent to 'hunter2' at \
        hunter2@example.com";
    let text = failing(500, 60).log(APP, once(61, line)).text();
    assert!(text.contains("reset link") && !text.contains("hunter2"), "{text}");
}

#[test]
fn replica_that_answers_differently_is_named_and_restarted_only_for_server_errors() {
    let c = cluster().manager("m1").service("web", 3);
    let second = Confinement::Task(c.tasks[1].id.clone());
    let judge = |odd_log: Log| {
        let mut store = c.store();
        let query =
            ErrorQuery::recent(store.service_by_name("web").unwrap(), &store, ago(900), NOW);
        let errors = answer(&query, |log| {
            Some(if log.task == c.tasks[1].id { odd_log.clone() } else { pages(200, (200, 0)) })
        });
        store.apply(Delta::Evidence(Reading::RecentErrors(errors.into_evidence())), NOW);
        let answer = why(&store, &Target::Cluster);
        let mut steps =
            answer.chains.iter().flat_map(|chain| &chain.next_steps).chain(&answer.next_steps);
        let mut facts = answer.differences.rows.iter().map(|row| &row.observation.fact);
        (
            facts
                .any(|fact| matches!(fact, Fact::OddReplica { replica, .. } if *replica == second)),
            steps.any(|step| step.remedy == Remedy::RestartTask),
        )
    };
    assert_eq!(judge(pages(500, (200, 0))), (true, true));
    assert_eq!(judge(pages(409, (200, 0))), (true, false));
    let with_scanner = [pages(200, (200, 0)), requests("/.env", 404, (200, 0), 1)].concat();
    assert_eq!(judge(with_scanner), (false, false));
}

#[test]
fn line_at_the_asked_time_outranks_a_change_minutes_away() {
    let shop = healthy()
        .log(DB, once(400, "reloading configuration"))
        .log(APP, once(200, "ERROR broken pipe"))
        .released(WEB, 470);
    let rows = shop.why_at(Some(ago(400))).differences.rows;
    assert_eq!(&*rows.iter().find(|row| row.rank == 0).unwrap().name, DB);
}

#[test]
fn quote_keeps_the_reason_and_not_the_frames_of_a_trace_on_one_line() {
    for trace in [
        r"\nStack trace:".to_owned() + &r"\n#1 /srv/Loader.php(41): called from here".repeat(9),
        r"\n\tat shop.Loader.load(Loader.java:41): called from here".repeat(9),
    ] {
        let line = format!("ERROR Unable to open the theme{trace}");
        assert_eq!(
            quotes(&healthy().logs_since(APP, &line, 60).why()),
            ["Unable to open the theme"]
        );
    }
}

#[test]
fn named_service_comes_first_even_if_its_errors_have_ended() {
    let shop = healthy().log(APP, lines("ERROR job failed", (400, 380), 1)).released(DB, 30);
    let store = shop.investigate().0;
    let first = |target| {
        let rows = why(&store, &target).differences.rows;
        rows.into_iter().find(|row| row.rank == 0).unwrap().name.to_string()
    };
    assert_eq!([Target::Cluster, Target::find(&store, APP).unwrap()].map(first), [DB, APP]);
}

#[test]
fn first_task_of_a_bad_release_is_not_blamed_as_an_odd_replica() {
    let c = released(cluster().manager("m1").service("shop_api", 3), 100);
    let first_new = c.tasks[3].id.clone();
    let mut store = c.store();
    let query =
        ErrorQuery::recent(store.service_by_name("shop_api").unwrap(), &store, ago(900), NOW);
    // The old tasks were still serving, and the other new ones have had no request yet.
    let errors = answer(&query, |log| {
        Some(if log.task == first_new {
            pages(500, (100, 0))
        } else if is_new_task(&c, log) {
            Vec::new()
        } else {
            pages(200, (300, 10))
        })
    });
    store.apply(Delta::Evidence(Reading::RecentErrors(errors.into_evidence())), NOW);

    let answer = why(&store, &Target::Cluster);
    let steps = answer.chains.iter().flat_map(|chain| &chain.next_steps).chain(&answer.next_steps);
    let remedies = Vec::from_iter(steps.map(|step| step.remedy));
    assert!(answer.severity().is_some(), "the failures should be reported");
    assert!(!remedies.contains(&Remedy::RestartTask), "{remedies:?}");
    assert!(rows(&answer).iter().all(|(_, fact)| *fact != "odd-replica"), "{:?}", rows(&answer));
}
