//! Bursts of input, as caused by a paste, a held key or a stalled connection. The next key after a
//! burst must take effect immediately.

use std::time::Duration;

use super::tui::{LATER, SOON, Tui};

/// Sends `bytes` all at once, then checks that the next key works without further input.
fn burst(tui: &mut Tui, bytes: &str) {
    tui.keys(bytes);
    tui.keys("?");
    tui.until(LATER, &format!("the help opens after {} bytes", bytes.len()), |s| {
        s.contains("any other key closes")
    });
    tui.keys("\x1b");
    tui.until(SOON, "the help closes", |s| !s.contains("any other key closes"));
}

#[test]
fn key_after_a_burst_takes_effect_immediately() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.shows(SOON, "● live");
    for size in [1, 1_023, 1_024, 1_025, 2_048, 4_096, 5_000] {
        burst(&mut tui, &"k".repeat(size));
    }
    burst(&mut tui, &"\x1b[A".repeat(230_000 / 3));
    // Mouse drag and scroll events, first complete and then with the start cut off.
    let storm: String = (0..4_000)
        .map(|i| format!("\x1b[<{};{};{}M", [32, 64, 65][i % 3], i % 99 + 1, i % 29 + 1))
        .collect();
    burst(&mut tui, &storm);
    burst(&mut tui, &storm[1..storm.len()]);
    burst(&mut tui, "\x1b[<0;0;0M\x1b[<32;0;0M\x1b[<64;0;0M\x1b[<0;0;0m");
    tui.keys("q");
    assert_eq!(tui.ended(Duration::from_secs(20)), 0);
}

#[test]
fn incomplete_escape_sequence_blocks_neither_drawing_nor_input() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.shows(SOON, "● live");
    tui.keys("?\x1b[<35;1");
    tui.shows(SOON, "any other key closes");
    tui.keys("\x1b");
    tui.until(SOON, "the help closes", |s| !s.contains("any other key closes"));
}
