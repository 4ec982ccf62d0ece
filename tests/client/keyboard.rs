//! Bursts of input, as caused by a paste, a held key or a stalled connection. The next key after a
//! burst must take effect immediately.

use super::tui::{LONG_TIMEOUT, Tui};

use crate::support::Sweep;

/// Sends `bytes` all at once, then checks that the next key works without further input.
fn send_burst(tui: &mut Tui, bytes: &str) {
    tui.keys(bytes);
    tui.keys("?");
    tui.wait_until(LONG_TIMEOUT, &format!("the help opens after {} bytes", bytes.len()), |s| {
        s.contains("any other key closes")
    });
    tui.keys("\x1b");
    tui.wait_until(LONG_TIMEOUT, "the help closes", |s| !s.contains("any other key closes"));
}

#[test]
fn key_after_a_burst_takes_effect_immediately() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    for size in Sweep::Ordinary.one_in(3, [1, 1_023, 1_024, 1_025, 2_048, 4_096, 5_000]) {
        send_burst(&mut tui, &"k".repeat(size));
    }
    let bytes = if Sweep::Ordinary.is_whole() { 230_000 } else { 9_000 };
    send_burst(&mut tui, &"\x1b[A".repeat(bytes / 3));
    // Mouse drag and scroll events, first complete and then with the start cut off.
    let mouse_events: String = Sweep::Ordinary
        .one_in(8, 0..4_000)
        .into_iter()
        .map(|i| format!("\x1b[<{};{};{}M", [32, 64, 65][i % 3], i % 99 + 1, i % 29 + 1))
        .collect();
    send_burst(&mut tui, &mouse_events);
    send_burst(&mut tui, &mouse_events[1..mouse_events.len()]);
    send_burst(&mut tui, "\x1b[<0;0;0M\x1b[<32;0;0M\x1b[<64;0;0M\x1b[<0;0;0m");
    tui.keys("q");
    assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 0);
}

#[test]
fn incomplete_escape_sequence_blocks_neither_drawing_nor_input() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.keys("?\x1b[<35;1");
    tui.wait_for_text(LONG_TIMEOUT, "any other key closes");
    tui.keys("\x1b");
    tui.wait_until(LONG_TIMEOUT, "the help closes", |s| !s.contains("any other key closes"));
}
