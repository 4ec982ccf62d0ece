//! Tests what `why` shows to be different, and what it leaves out.

use skep::{
    cluster::{Confinement, Delta, Fact, Reading, Vitals},
    triage::{
        Remedy,
        differences::Moment,
        errors::ErrorQuery,
        why::{Explanation, Target},
    },
};

use super::{
    sites::why,
    traces::{APP, DB, REPORTS, WEB, failing, healthy},
    traffic::{lines, pages, requests},
};
use crate::support::{
    cluster_fixture::{NOW, ago, cluster},
    errors_fixture::{Log, answer},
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
    assert_eq!(rows(&answer), [(APP, "new-line"), (REPORTS, "stopped-line"), (DB, "new-line")]);
    assert_eq!((answer.severity(), answer.differences.moment.at()), (None, Some(ago(99))));
    insta::assert_snapshot!(shop.text());
}

#[test]
fn healthy_cluster_has_no_moment_and_no_rows() {
    let answer = healthy()
        .log(WEB, [pages(200, (900, 0)), requests("/.env", 404, (60, 0), 1)].concat())
        .log(
            APP,
            [lines("ERROR card declined", (900, 0), 20), once(30, "ERROR broken pipe")].concat(),
        )
        .log(DB, once(40, "checkpoint starting"))
        .log(REPORTS, lines("report written", (900, 200), 5))
        .released(APP, 50)
        .why();
    assert_eq!((rows(&answer), &answer.differences.moment), (vec![], &Moment::None));
}

#[test]
fn usual_lines_and_those_long_before_the_onset_are_left_out() {
    let noise = [lines("checkpoint complete", (900, 60), 200), once(400, "autovacuum launched")];
    assert_eq!(rows(&failing(500, 60).log(DB, noise.concat()).why()), []);
}

#[test]
fn new_service_that_shares_a_server_is_shown() {
    let mut shop = failing(500, 60);
    shop.cluster.services.iter_mut().find(|s| *s.name == *REPORTS).unwrap().created = Some(ago(70));
    assert_eq!(rows(&shop.why()), [(REPORTS, "created")]);
}

#[test]
fn file_is_shown_only_if_it_was_written_shortly_before_the_onset() {
    let count = |age| {
        let vitals =
            Vitals { files: vec![("/srv/site.conf".into(), ago(age))], ..Vitals::default() };
        failing(500, 60).measured(WEB, vitals).why().differences.rows.len()
    };
    assert_eq!([3_000, 70, 5].map(count), [0, 1, 0]);
}

#[test]
fn outage_that_has_ended_is_dated_but_is_no_problem() {
    let log = [pages(200, (900, 600)), pages(502, (600, 540)), pages(200, (540, 0))].concat();
    let answer = healthy().log(WEB, log).log(DB, once(601, "received fast shutdown request")).why();
    assert_eq!((answer.severity(), rows(&answer)), (None, vec![(WEB, "status"), (DB, "new-line")]));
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
    let line =
        "reset link /reset/Zk3hunter2Qw7?code=hunter2 sent to 'hunter2' at hunter2@example.com";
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
fn line_at_the_asked_time_comes_before_a_change_minutes_away() {
    let shop = healthy()
        .log(DB, once(400, "reloading configuration"))
        .log(APP, once(200, "ERROR broken pipe"))
        .released(WEB, 470);
    assert_eq!(rows(&shop.why_at(Some(ago(400))))[0], (DB, "new-line"));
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
