//! Records the README's animation: a release goes wrong beside its log, and is rolled back.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    path::Path,
    time::{Duration, Instant},
};

use super::{demo::Demo, svg};

const SIZE: (u16, u16) = (120, 34);
const CAPTION_ROWS: u16 = 2;
const FRAME_TIME: Duration = Duration::from_millis(500);
const TIMEOUT: Duration = Duration::from_secs(60);

struct Scene {
    keys: &'static str,
    /// Text that must appear before the scene is recorded.
    expected: &'static str,
    caption: &'static str,
    frames: usize,
}

const SCENES: &[Scene] = &[
    Scene { keys: "", expected: "web:2.2", caption: "", frames: 0 },
    Scene {
        keys: "g↓↓↓↓↓↓↓",
        expected: "GET /",
        caption: "The selected service has its live log below it",
        frames: 6,
    },
    Scene { keys: "u", expected: "3.0", caption: "u lists the tags in the registry", frames: 5 },
    Scene { keys: "↑↑↑", expected: "web:3.0", caption: "Pick the new release", frames: 3 },
    Scene {
        keys: "\r",
        expected: "y apply",
        caption: "The plan shows what will happen, and y applies it",
        frames: 7,
    },
    Scene { keys: "y", expected: "Actions", caption: "The release rolls out", frames: 8 },
    Scene {
        keys: "",
        expected: "new error",
        caption: "The new tasks run, but their requests fail",
        frames: 10,
    },
    Scene { keys: "r", expected: "y apply", caption: "r plans the rollback", frames: 6 },
    Scene { keys: "y", expected: "Actions", caption: "The old version is back", frames: 14 },
    Scene { keys: "", expected: "No problems", caption: "The requests succeed again", frames: 6 },
];

/// Runs the scenes and returns them as an SVG animation.
pub fn record(exe: &Path) -> String {
    let mut demo = Demo::start(exe, SIZE, &["--demo", "calm"]);
    let mut frames = Vec::new();
    for scene in SCENES {
        demo.type_keys(scene.keys);
        let started_at = Instant::now();
        while !demo.screen().contents().contains(scene.expected) {
            assert!(started_at.elapsed() < TIMEOUT, "{}", demo.screen().contents());
            std::thread::sleep(Duration::from_millis(50));
        }
        for _ in 0..scene.frames {
            std::thread::sleep(FRAME_TIME);
            let mut rows = svg::rows(&demo.screen(), svg::DARK);
            rows.push(svg::caption(scene.caption, SIZE.1 + CAPTION_ROWS - 1, svg::DARK));
            frames.push(rows);
        }
    }
    svg::document((SIZE.0, SIZE.1 + CAPTION_ROWS), svg::DARK, &animate(&frames))
}

/// Draws each distinct row once, and shows it during the frames that contain it. A viewer without
/// animation shows the first frame.
fn animate(frames: &[Vec<String>]) -> String {
    let mut visibility = BTreeMap::<&str, Vec<&str>>::new();
    for (index, rows) in frames.iter().enumerate() {
        for row in rows {
            visibility.entry(row).or_insert_with(|| vec!["none"; frames.len()])[index] = "inline";
        }
    }
    let seconds = FRAME_TIME.as_secs_f32() * frames.len() as f32;
    let mut out = String::new();
    for (row, values) in visibility {
        let _ = writeln!(
            out,
            "<g display=\"{}\"><animate attributeName=\"display\" values=\"{}\" dur=\"{seconds}s\" \
             calcMode=\"discrete\" repeatCount=\"indefinite\"/>\n{row}</g>",
            values[0],
            values.join(";")
        );
    }
    out
}
