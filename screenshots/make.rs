//! Regenerates the screenshots in this directory. Run `cargo build --release`, then
//! `cargo run --release --example screenshots`.
//!
//! Arguments select files by name, such as `demo` for the animation.
//!
//! Each screenshot runs `skep --demo` in a pseudo-terminal and saves the screen as SVG. The plan of
//! `shop.yml` needs the docker CLI.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a tool for developers")]

mod animation;
mod demo;
mod svg;

use std::{path::Path, time::Duration};

use demo::Demo;

const MAX_RUNNING_DEMOS: usize = 6;

/// The script for one screenshot.
struct Screenshot {
    name: &'static str,
    size: (u16, u16),
    /// Seconds to let the demo run before typing the keys.
    secs_before: f32,
    /// The keys to type. `~` pauses instead of typing.
    keys: &'static str,
    /// Seconds to wait between the last key and the capture.
    secs_after: f32,
    /// The flag that selects the demo.
    scenario: &'static str,
    args: &'static [&'static str],
    /// The terminal's default foreground and background, used where the theme sets no color.
    default_colors: svg::Colors,
}

const fn screenshot(
    name: &'static str,
    size: (u16, u16),
    secs_before: f32,
    keys: &'static str,
    secs_after: f32,
) -> Screenshot {
    Screenshot {
        name,
        size,
        secs_before,
        keys,
        secs_after,
        scenario: "--demo=incidents",
        args: &[],
        default_colors: svg::DARK,
    }
}

const SCREENSHOTS: &[Screenshot] = &[
    Screenshot {
        scenario: "--demo=calm",
        ..screenshot("overview", (160, 45), 4.0, "g↓↓↓↓↓↓↓", 60.0)
    },
    screenshot("incident", (120, 36), 31.0, "", 0.5),
    Screenshot {
        scenario: "--demo=calm",
        ..screenshot(
            "deploy",
            (100, 24),
            4.0,
            ":stack deploy shop.yml shop --resolve-image never\r",
            5.0,
        )
    },
    Screenshot { scenario: "--demo=calm", ..screenshot("disk", (100, 26), 4.0, "3~~~~~~.", 8.0) },
    screenshot("small", (80, 24), 31.0, "", 0.5),
    Screenshot {
        scenario: "--demo=calm",
        ..screenshot("plan", (100, 24), 4.0, "2/shop_web\r~u~~~~~~↑↑\r", 3.0)
    },
    Screenshot {
        scenario: "--demo=calm",
        ..screenshot("following", (120, 30), 4.0, "2/shop_web\r~u~~~~~~↑↑\r~~~~~~~~~~y", 9.0)
    },
    screenshot("logs", (120, 30), 30.0, "2/shop_worker\r~l", 2.0),
    screenshot("describe", (100, 44), 31.0, "2/shop_api\r~d", 1.0),
    Screenshot { scenario: "--demo=calm", ..screenshot("drain", (100, 30), 4.0, "3jjjjjj~D", 3.0) },
    screenshot("problems", (120, 36), 45.0, "7", 14.0),
    screenshot("usage", (140, 36), 1.0, "%~~~~~~j", 50.0),
    screenshot("map", (140, 42), 1.0, "M~~~~\t\t", 50.0),
    screenshot("stacks", (120, 20), 50.0, "9", 1.0),
    screenshot("networks", (120, 20), 10.0, ":networks\r", 1.0),
    screenshot("events", (120, 24), 50.0, "5V", 1.0),
    Screenshot { scenario: "--demo", ..screenshot("sites", (80, 24), 4.0, ":sites\r", 8.0) },
    Screenshot { args: &["--wall"], ..screenshot("wall", (160, 50), 2.0, "", 48.0) },
    Screenshot {
        args: &["--theme", "light"],
        default_colors: svg::LIGHT,
        ..screenshot("light", (120, 36), 31.0, "", 0.5)
    },
    Screenshot { args: &["--theme", "nord"], ..screenshot("nord", (120, 30), 31.0, "2", 0.5) },
];

fn main() {
    let exe = std::env::current_exe().unwrap().parent().unwrap().parent().unwrap().join("skep");
    assert!(exe.exists(), "build skep first: cargo build --release");
    let selected: Vec<String> = std::env::args().skip(1).collect();
    // The scripts are timed, so too many demos at once would capture unfinished screens.
    let is_selected = |name: &str| selected.is_empty() || selected.iter().any(|one| one == name);
    let pictures = Vec::from_iter(SCREENSHOTS.iter().filter(|picture| is_selected(picture.name)));
    for batch in pictures.chunks(MAX_RUNNING_DEMOS) {
        std::thread::scope(|scope| {
            for picture in batch {
                scope.spawn(|| save(picture.name, &capture(&exe, picture)));
            }
        });
    }
    if is_selected("demo") {
        save("demo", &animation::record(&exe));
    }
}

fn save(name: &str, svg: &str) {
    let path = format!("{}/screenshots/{name}.svg", env!("CARGO_MANIFEST_DIR"));
    std::fs::write(path, svg).unwrap();
    println!("{name}.svg");
}

fn capture(exe: &Path, picture: &Screenshot) -> String {
    let mut demo = Demo::start(exe, picture.size, &[&[picture.scenario], picture.args].concat());
    std::thread::sleep(Duration::from_secs_f32(picture.secs_before));
    demo.type_keys(picture.keys);
    std::thread::sleep(Duration::from_secs_f32(picture.secs_after));
    let rows = svg::rows(&demo.screen(), picture.default_colors);
    svg::document(picture.size, picture.default_colors, &rows.concat())
}
