//! The wall, and the UI on unusual terminals: a locale without UTF-8, and an absurdly large size.

use crate::{
    serve,
    tui::{LONG_TIMEOUT, Tui},
};

#[tokio::test(flavor = "multi_thread")]
async fn locale_without_utf8_produces_ascii_output() {
    let (demo, _dir) = serve("calm", &[]);
    let host = crate::host(&demo);
    tokio::task::block_in_place(|| {
        let locale = ("LC_ALL".to_owned(), "en_US.ISO-8859-1".to_owned());
        let mut tui = Tui::start_with_env(100, 30, &["--wall", "-H", &host], &[locale]);
        tui.wait_for_text(LONG_TIMEOUT, " live ");
        tui.keys("w");
        tui.wait_for_text(LONG_TIMEOUT, "+ Services");
        tui.keys("2?");
        tui.wait_for_text(LONG_TIMEOUT, "describe the selected object");
        tui.keys("\x1b");
        tui.keys("q");
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 0);
        let bytes = tui.raw();
        assert!(bytes.is_ascii(), "{}", String::from_utf8_lossy(&bytes));
    });
}

#[test]
fn huge_reported_terminal_size_does_not_hang_the_ui() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.report_size(u16::MAX, u16::MAX);
    // Wait for a frame at the huge size before resizing again.
    let bytes_before = tui.raw().len();
    tui.keys("?");
    tui.wait_until(LONG_TIMEOUT, "a frame is drawn", |_| tui.raw().len() > bytes_before + 10_000);
    tui.resize(100, 30);
    tui.wait_for_text(LONG_TIMEOUT, "any other key closes");
    tui.keys("\x1b");
    tui.quit();
}

/// The blog's route is broken, while its own log has only requests that succeed.
#[test]
fn site_that_is_down_shows_no_healthy_figures() {
    let tui = Tui::start(160, 50, &["--demo", "incidents", "--wall"]);
    tui.wait_for_line(LONG_TIMEOUT, &["✗ DOWN", "✓ ok", "% failed"]);
    let screen = tui.screen();
    let states = screen.lines().find(|line| line.contains("✓ ok")).unwrap();
    let (blog, _) = states.split_once("✓ ok").unwrap();
    assert!(!blog.contains("/s"), "{screen}");
    tui.quit();
}
