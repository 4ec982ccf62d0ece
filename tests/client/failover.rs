//! Failover between managers when some of them can't serve every list.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use skep::demo::Demo;

use super::{
    between::{Between, Fate},
    live::Live,
    serve, skep,
    tui::LATER,
};

fn refused() -> Fate {
    Fate::Answered(
        "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 0\r\n\r\n".into(),
    )
}

fn cut() -> Fate {
    Fate::Answered("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 99\r\n\r\n[".into())
}

/// Three managers of the same Swarm.
struct Managers {
    demo: Demo,
    all: [Between; 3],
    /// The managers that received an events request, in order. skep only requests events from the
    /// manager that it uses or is about to use.
    watched: Arc<Mutex<Vec<usize>>>,
    _dir: tempfile::TempDir,
}

impl Managers {
    fn new() -> Self {
        let (demo, _dir) = serve("calm", &[]);
        let all = std::array::from_fn(|_| Between::new(demo.socket()));
        let managers = Self { demo, all, watched: Arc::default(), _dir };
        (0..3).for_each(|manager| managers.heal(manager));
        managers
    }

    /// Overrides how one manager handles `path`. All other requests are forwarded.
    fn answer(&self, manager: usize, path: &'static str, fate: Fate) {
        let (engine, watched) = (self.demo.socket().to_owned(), Arc::clone(&self.watched));
        self.all[manager].choose(move |line| {
            watched.lock().unwrap().extend(line.contains("/events").then_some(manager));
            if line.contains(path) { fate.clone() } else { Fate::To(engine.clone()) }
        });
    }

    fn all_answer(&self, path: &'static str, fate: &Fate) {
        (0..3).for_each(|manager| self.answer(manager, path, fate.clone()));
    }

    fn heal(&self, manager: usize) {
        self.answer(manager, "", Fate::To(self.demo.socket().to_owned()));
    }

    fn open(&self) -> Live {
        Live::open_at(vec![(self.all.iter().map(Between::endpoint).collect(), true)])
    }

    /// Opens the UI and waits until everything is loaded.
    async fn opened(&self) -> Live {
        let mut live = self.open();
        attend(&mut live, "everything is loaded", is_whole).await;
        live
    }

    fn links(&self) -> usize {
        self.watched.lock().unwrap().len()
    }
}

/// Waits until the screen satisfies `is_so`. Keys are pressed once at the start, so that the
/// visible tasks are polled often. Pressing more keys later would dismiss the message on screen.
async fn attend(live: &mut Live, what: &str, is_so: impl Fn(&str) -> bool) {
    let begun = Instant::now();
    live.keys("jk").await;
    while !is_so(&live.text()) {
        assert!(begun.elapsed() < LATER, "timed out waiting for: {what}\n{}", live.text());
        live.listen(Duration::from_millis(200)).await;
    }
}

fn is_whole(screen: &str) -> bool {
    let header = screen.lines().next().unwrap_or_default();
    header.contains("● live") && header.contains("tasks ") && !header.contains(['?', '…'])
}

/// Only one of the three managers keeps serving the list, and it is not the one in use.
#[tokio::test(flavor = "multi_thread")]
async fn session_fails_over_to_the_manager_that_still_serves_a_list() {
    let left = async |path, fate: Fate| {
        let managers = Managers::new();
        let mut live = managers.opened().await;
        let watched = managers.watched.lock().unwrap().clone();
        // On a slow machine, skep may already have tried all three managers at startup.
        let Some(healthy) = (0..3).find(|manager| !watched.contains(manager)) else { return };
        (0..3).filter(|m| *m != healthy).for_each(|m| managers.answer(m, path, fate.clone()));
        let moved = format!("now connected via {}", managers.all[healthy].endpoint());
        attend(&mut live, path, |screen| screen.contains(&moved)).await;
    };
    tokio::join!(left("/nodes", refused()), left("/tasks", refused()), left("/tasks", Fate::Hangs));
}

/// Failing over would fix nothing, reload every list, and keep showing stale tasks as live.
#[tokio::test(flavor = "multi_thread")]
async fn session_stays_and_reports_the_error_when_no_manager_lists_tasks() {
    let stays = async |fate, said| {
        let managers = Managers::new();
        let mut live = managers.opened().await;
        let links = managers.links();
        managers.all_answer("/tasks", &fate);
        attend(&mut live, said, |screen| screen.contains(said)).await;
        live.listen(Duration::from_secs(3)).await;
        // On a busy machine, a slow response can cause an extra reconnect or two.
        assert!(managers.links() <= links + 2, "{said}: {} after {links}", managers.links());
    };
    tokio::join!(stays(refused(), "GET /tasks is denied"), stays(Fate::Hangs, "tasks silent"));
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_managers_are_tried_in_turn_until_one_recovers() {
    let found = async |heals| {
        let managers = Managers::new();
        managers.all_answer("/tasks", &cut());
        let mut live = managers.open();
        attend(&mut live, "every manager has failed", |_| managers.links() > 6).await;
        managers.heal(heals);
        attend(&mut live, "everything is loaded", is_whole).await;
    };
    tokio::join!(found(0), found(2));
}

/// Each connection reloads the services, so stale tasks would appear to be just as fresh.
#[tokio::test(flavor = "multi_thread")]
async fn stale_tasks_are_dropped_when_repeated_connections_fail_to_load_them() {
    let managers = Managers::new();
    let mut live = managers.opened().await;
    live.keys("4").await;
    live.until("shop_web.1").await;
    managers.all_answer("/tasks", &cut());
    attend(&mut live, "the tasks are dropped", |screen| !screen.contains("shop_web.1")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_fail_over_to_the_manager_that_serves_every_list() {
    let managers = Managers::new();
    let hosts = managers.all.each_ref().map(|manager| manager.endpoint().to_string());
    let hosts = hosts.iter().flat_map(|host| ["-H", host]).collect::<Vec<_>>();
    // Any manager may respond first, so make each one the healthy manager in turn.
    let broken = [("/tasks", refused()), ("/nodes", refused()), ("/tasks", cut())];
    for (healthy, (path, fate)) in broken.iter().cycle().take(6).enumerate() {
        managers.all_answer(path, fate);
        managers.heal(healthy / 2);
        for command in [&["check"][..], &["stack", "ls"]] {
            let (code, out, err) = skep(&[&hosts, command].concat()).await;
            assert_eq!(code, 0, "{path} {command:?}: {out}{err}");
        }
    }
    managers.all_answer("/tasks", &refused());
    let (code, out, _) = skep(&[&hosts[..], &["check"]].concat()).await;
    assert!(code == 3 && out.contains("tasks unknown") && out.contains("services"), "{out}");
    let (code, _, err) = skep(&[&hosts[..], &["exec", "shop_db", "--", "true"]].concat()).await;
    assert!(code == 125 && err.contains("GET /tasks is denied"), "{code}: {err}");
}
