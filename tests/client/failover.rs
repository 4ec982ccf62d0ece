//! Several managers, of which not all list everything.

use std::{
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use skep::demo::Demo;

use super::{
    between::{Between, Fate},
    live::Live,
    serve,
    tui::LATER,
};

const REFUSED: &str = "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
const CUT: &str = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 99\r\n\r\n[";

/// Two managers of one Swarm, and skep on both.
struct TwoManagers {
    demo: Demo,
    managers: [Between; 2],
    /// The managers that were asked for tasks, in order. Only one that is watched, or is about to be, is.
    asked: Arc<Mutex<Vec<usize>>>,
    _dir: tempfile::TempDir,
}

impl TwoManagers {
    fn new() -> Self {
        let (demo, _dir) = serve("calm", &[]);
        let managers = [Between::new(demo.socket()), Between::new(demo.socket())];
        let both = Self { demo, managers, asked: Arc::default(), _dir };
        (0..2).for_each(|manager| both.answer(manager, None));
        both
    }

    /// Has a manager answer a path in this way, and pass all else on.
    fn answer(&self, manager: usize, own: Option<(&'static str, &'static str)>) {
        let (engine, asked) = (self.demo.socket().to_owned(), Arc::clone(&self.asked));
        self.managers[manager].choose(move |line| {
            asked.lock().unwrap().extend(line.contains("/tasks").then_some(manager));
            match own.filter(|(path, _)| line.contains(path)) {
                Some((_, answer)) => Fate::Answered(answer.into()),
                None => Fate::To(engine.clone()),
            }
        });
    }

    fn open(&self) -> Live {
        Live::open_at(vec![(self.managers.iter().map(Between::endpoint).collect(), true)])
    }

    fn last_asked(&self) -> Option<usize> {
        self.asked.lock().unwrap().last().copied()
    }

    /// Keeps the screen attended until something is so.
    async fn until(&self, live: &mut Live, what: &str, is_so: impl Fn(&str) -> bool) {
        let begun = Instant::now();
        while !is_so(live.text().lines().next().unwrap_or_default()) {
            assert!(begun.elapsed() < LATER, "never: {what}\n{}", live.text());
            live.keys("jk").await;
            live.listen(Duration::from_millis(200)).await;
        }
    }
}

/// Whether a header says that all is read.
fn is_whole(header: &str) -> bool {
    header.contains("● live") && header.contains("tasks ") && !header.contains(['?', '…'])
}

#[tokio::test(flavor = "multi_thread")]
async fn a_manager_that_begins_to_refuse_a_list_is_left() {
    let left = async |path| {
        let both = TwoManagers::new();
        let mut live = both.open();
        both.until(&mut live, "all is read", is_whole).await;
        // On a slow machine both were asked for their lists at first.
        both.asked.lock().unwrap().clear();
        both.until(&mut live, "tasks in view are read", |_| both.last_asked().is_some()).await;
        let in_use = both.last_asked().unwrap();
        both.answer(in_use, Some((path, REFUSED)));
        let has_moved = |header: &str| both.last_asked() != Some(in_use) && is_whole(header);
        both.until(&mut live, path, has_moved).await;
    };
    tokio::join!(left("/nodes"), left("/tasks"));
}

/// As behind proxies that have the same rules.
#[tokio::test(flavor = "multi_thread")]
async fn where_all_refuse_tasks_one_other_is_tried_and_then_skep_stays() {
    let both = TwoManagers::new();
    (0..2).for_each(|manager| both.answer(manager, Some(("/tasks", REFUSED))));
    let mut live = both.open();
    live.keys("4").await;
    live.until("GET /tasks is refused").await;
    live.listen(Duration::from_secs(8)).await;
    let mut asked = both.asked.lock().unwrap().clone();
    asked.dedup();
    // Each of two races may have asked both.
    assert!(asked.len() <= 4, "{asked:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_that_all_fail_take_turns_so_that_one_that_heals_is_found() {
    let found = async |heals| {
        let both = TwoManagers::new();
        (0..2).for_each(|manager| both.answer(manager, Some(("/tasks", CUT))));
        let mut live = both.open();
        // Each race asks both, and the link of its winner ends.
        both.until(&mut live, "both are avoided", |_| both.asked.lock().unwrap().len() > 5).await;
        both.answer(heals, None);
        both.until(&mut live, "all is read", is_whole).await;
    };
    tokio::join!(found(0), found(1));
}
