//! Regenerates the screenshots in this directory. Run `cargo build --release`, then
//! `cargo run --release --example screenshots`.
//!
//! Each screenshot runs `skep --demo` in a pseudo-terminal and saves the screen as SVG.

#![allow(clippy::unwrap_used, clippy::print_stdout, reason = "a tool for developers")]

use std::{
    fmt::Write as _,
    io::{Read, Write},
    num::NonZero,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Duration,
};

use portable_pty::{CommandBuilder, PtySize, native_pty_system};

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
    args: &'static [&'static str],
    /// The terminal's default foreground and background, used where the theme sets no color.
    default_colors: (&'static str, &'static str),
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
        args: &[],
        default_colors: ("#d7dae0", "#181a1f"),
    }
}

const LIGHT: (&str, &str) = ("#24292f", "#ffffff");

const SCREENSHOTS: &[Screenshot] = &[
    screenshot("overview", (120, 36), 31.0, "", 0.5),
    screenshot("small", (80, 24), 31.0, "", 0.5),
    screenshot("plan", (100, 34), 4.0, "/web\r~ushop/web:2.4\r", 1.0),
    screenshot("following", (120, 36), 10.0, "/db\r~f~~y", 3.0),
    screenshot("logs", (120, 30), 30.0, "2/worker\r~l", 2.0),
    screenshot("describe", (100, 44), 31.0, "2/shop_api\r~d", 1.0),
    screenshot("drain", (100, 30), 6.0, "3jjj~D", 1.0),
    screenshot("problems", (120, 36), 50.0, "7", 1.5),
    screenshot("stacks", (120, 20), 50.0, "9", 1.0),
    screenshot("networks", (120, 20), 10.0, ":networks\r", 1.0),
    screenshot("events", (120, 36), 50.0, "5V", 1.0),
    Screenshot { args: &["--wall"], ..screenshot("wall", (120, 36), 2.0, " ", 48.0) },
    Screenshot { args: &["--wall"], ..screenshot("wall-services", (120, 36), 2.0, " ~jj", 30.0) },
    Screenshot {
        args: &["--theme", "light"],
        default_colors: LIGHT,
        ..screenshot("light", (120, 36), 31.0, "", 0.5)
    },
    Screenshot { args: &["--theme", "nord"], ..screenshot("nord", (120, 30), 31.0, "2", 0.5) },
];

fn main() {
    let dir = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/screenshots"));
    let exe = std::env::current_exe().unwrap().parent().unwrap().parent().unwrap().join("skep");
    assert!(exe.exists(), "build skep first: cargo build --release");
    let jobs: Vec<_> = SCREENSHOTS
        .iter()
        .map(|picture| {
            let (exe, dir) = (exe.clone(), dir.clone());
            std::thread::spawn(move || {
                let svg = capture(&exe, picture);
                let path = dir.join(format!("{}.svg", picture.name));
                std::fs::write(&path, svg).unwrap();
                println!("{}.svg", picture.name);
            })
        })
        .collect();
    for job in jobs {
        job.join().unwrap();
    }
}

fn capture(exe: &std::path::Path, picture: &Screenshot) -> String {
    let &Screenshot {
        size: (cols, rows), secs_before, keys, secs_after, args, default_colors, ..
    } = picture;
    let size = PtySize { cols, rows, pixel_width: 0, pixel_height: 0 };
    let pair = native_pty_system().openpty(size).unwrap();
    let mut command = CommandBuilder::new(exe);
    command.arg("--demo");
    command.args(args);
    // Mark the help as already used, which hides the first-run hint.
    let state = std::env::temp_dir().join(format!("skep-pictures-{}", std::process::id()));
    std::fs::create_dir_all(state.join("skep")).unwrap();
    std::fs::write(state.join("skep/help-used"), "").unwrap();
    command.env("XDG_STATE_HOME", &state);
    command.env("XDG_CONFIG_HOME", &state);
    command.env("TERM", "xterm-256color");
    command.env("COLORTERM", "truecolor");
    command.env_remove("NO_COLOR");
    let mut child = pair.slave.spawn_command(command).unwrap();
    let cells = |n| NonZero::new(n).unwrap();
    let parser = Arc::new(Mutex::new(vt100::Parser::new(cells(rows), cells(cols), 0)));
    let mut reader = pair.master.try_clone_reader().unwrap();
    let reader_parser = Arc::clone(&parser);
    std::thread::spawn(move || {
        let mut buffer = [0; 1 << 16];
        while let Ok(n) = reader.read(&mut buffer) {
            if n == 0 {
                break;
            }
            reader_parser.lock().unwrap().process(&buffer[..n]);
        }
    });
    let mut writer = pair.master.take_writer().unwrap();
    std::thread::sleep(Duration::from_secs_f32(secs_before));
    for key in keys.chars() {
        if key != '~' {
            write!(writer, "{key}").unwrap();
            writer.flush().unwrap();
        }
        std::thread::sleep(Duration::from_millis(150));
    }
    std::thread::sleep(Duration::from_secs_f32(secs_after));
    let svg = svg(parser.lock().unwrap().screen(), (cols, rows), default_colors);
    child.kill().unwrap();
    child.wait().unwrap();
    svg
}

const CELL_SIZE: (f32, f32) = (8.4, 18.0);

fn svg(
    screen: &vt100::Screen,
    (cols, rows): (u16, u16),
    (foreground, background): (&str, &str),
) -> String {
    let (width, height) =
        (f32::from(cols) * CELL_SIZE.0 + 16.0, f32::from(rows) * CELL_SIZE.1 + 16.0);
    let mut out = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width:.0}\" height=\"{height:.0}\" \
         font-family=\"DejaVu Sans Mono, Menlo, Consolas, monospace\" font-size=\"14\">\n\
         <rect width=\"100%\" height=\"100%\" rx=\"6\" fill=\"{background}\"/>\n"
    );
    for y in 0..rows {
        let mut x = 0;
        while x < cols {
            let Some(cell) = screen.cell(y, x) else { break };
            let style =
                (hex(cell.fgcolor(), foreground), hex(cell.bgcolor(), background), cell.bold());
            let start = x;
            let mut text = String::new();
            while let Some(next) = screen.cell(y, x).filter(|_| x < cols) {
                if (hex(next.fgcolor(), foreground), hex(next.bgcolor(), background), next.bold())
                    != style
                {
                    break;
                }
                text.push_str(if next.has_contents() { next.contents() } else { " " });
                x += if next.is_wide() { 2 } else { 1 };
            }
            let (left, top) =
                (8.0 + f32::from(start) * CELL_SIZE.0, 8.0 + f32::from(y) * CELL_SIZE.1);
            let run_width = f32::from(x - start) * CELL_SIZE.0;
            if style.1 != background {
                let _ = writeln!(
                    out,
                    "<rect x=\"{left:.1}\" y=\"{top:.1}\" width=\"{run_width:.1}\" height=\"{:.1}\" fill=\"{}\"/>",
                    CELL_SIZE.1, style.1
                );
            }
            if !text.trim().is_empty() {
                let weight = if style.2 { " font-weight=\"bold\"" } else { "" };
                let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
                let _ = writeln!(
                    out,
                    "<text x=\"{left:.1}\" y=\"{:.1}\" textLength=\"{run_width:.1}\" fill=\"{}\"{weight} xml:space=\"preserve\">{escaped}</text>",
                    top + 13.5,
                    style.0
                );
            }
        }
    }
    out.push_str("</svg>\n");
    out
}

fn hex(color: vt100::Color, default: &str) -> String {
    match color {
        vt100::Color::Rgb(r, g, b) => format!("#{r:02x}{g:02x}{b:02x}"),
        vt100::Color::Default | vt100::Color::Idx(_) => default.to_owned(),
    }
}
