//! Several managers, of which not all list everything.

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

/// Three managers of one Swarm.
struct Managers {
    demo: Demo,
    all: [Between; 3],
    /// The managers that were asked for events, in order. Only one that is watched, or is about to be, is.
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

    /// Has a manager answer a path in this way, and pass all else on.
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

    /// The same, once all is read.
    async fn opened(&self) -> Live {
        let mut live = self.open();
        attend(&mut live, "all is read", is_whole).await;
        live
    }

    fn links(&self) -> usize {
        self.watched.lock().unwrap().len()
    }
}

/// Has tasks in view read often until the screen is so. A key would dismiss what it says.
async fn attend(live: &mut Live, what: &str, is_so: impl Fn(&str) -> bool) {
    let begun = Instant::now();
    live.keys("jk").await;
    while !is_so(&live.text()) {
        assert!(begun.elapsed() < LATER, "never: {what}\n{}", live.text());
        live.listen(Duration::from_millis(200)).await;
    }
}

fn is_whole(screen: &str) -> bool {
    let header = screen.lines().next().unwrap_or_default();
    header.contains("● live") && header.contains("tasks ") && !header.contains(['?', '…'])
}

/// Whichever is in use: only one of the three goes on listing it.
#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_stops_listing_something_is_left_for_the_one_that_does_not() {
    let left = async |path, fate: Fate| {
        let managers = Managers::new();
        let mut live = managers.opened().await;
        let watched = managers.watched.lock().unwrap().clone();
        // On a slow machine all were asked for their lists at first.
        let Some(healthy) = (0..3).find(|manager| !watched.contains(manager)) else { return };
        (0..3).filter(|m| *m != healthy).for_each(|m| managers.answer(m, path, fate.clone()));
        let moved = format!("now through {}", managers.all[healthy].endpoint());
        attend(&mut live, path, |screen| screen.contains(&moved)).await;
    };
    tokio::join!(left("/nodes", refused()), left("/tasks", refused()), left("/tasks", Fate::Hangs));
}

/// A move would mend nothing, cost all lists anew, and keep old tasks on the screen as live.
#[tokio::test(flavor = "multi_thread")]
async fn where_no_manager_lists_tasks_skep_stays_and_says_so() {
    let stays = async |fate, said| {
        let managers = Managers::new();
        let mut live = managers.opened().await;
        let links = managers.links();
        managers.all_answer("/tasks", &fate);
        attend(&mut live, said, |screen| screen.contains(said)).await;
        live.listen(Duration::from_secs(3)).await;
        // A busy machine may keep a manager from answering for a while.
        assert!(managers.links() <= links + 2, "{said}: {} after {links}", managers.links());
    };
    tokio::join!(stays(refused(), "GET /tasks is refused"), stays(Fate::Hangs, "tasks silent"));
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_that_all_fail_take_turns_so_that_one_that_heals_is_found() {
    let found = async |heals| {
        let managers = Managers::new();
        managers.all_answer("/tasks", &cut());
        let mut live = managers.open();
        attend(&mut live, "all are avoided", |_| managers.links() > 6).await;
        managers.heal(heals);
        attend(&mut live, "all is read", is_whole).await;
    };
    tokio::join!(found(0), found(2));
}

/// Each link brings services anew: tasks of long ago would pass for as old as those.
#[tokio::test(flavor = "multi_thread")]
async fn tasks_are_dropped_when_link_after_link_ends_without_them() {
    let managers = Managers::new();
    let mut live = managers.opened().await;
    live.keys("4").await;
    live.until("shop_web.1").await;
    managers.all_answer("/tasks", &cut());
    attend(&mut live, "they are dropped", |screen| !screen.contains("shop_web.1")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_go_on_to_the_manager_that_lists_everything() {
    let managers = Managers::new();
    let hosts = managers.all.each_ref().map(|manager| manager.endpoint().to_string());
    let hosts = hosts.iter().flat_map(|host| ["-H", host]).collect::<Vec<_>>();
    // Each in turn, since any may answer first.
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
    assert!(code == 125 && err.contains("GET /tasks is refused"), "{code}: {err}");
}
