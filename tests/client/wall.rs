//! The UI on unusual terminals: a locale without UTF-8, and an absurdly large reported size.

use crate::{
    serve,
    tui::{SOON, Tui},
};

#[tokio::test(flavor = "multi_thread")]
async fn locale_without_utf8_produces_ascii_output() {
    let (demo, _dir) = serve("calm", &[]);
    let host = crate::host(&demo);
    tokio::task::block_in_place(|| {
        let locale = ("LC_ALL".to_owned(), "en_US.ISO-8859-1".to_owned());
        let mut tui = Tui::start_in(100, 30, &["--wall", "-H", &host], &[locale]);
        tui.shows(SOON, "tasks running");
        tui.keys("w");
        tui.shows(SOON, "+ Services");
        tui.keys("2?");
        tui.shows(SOON, "describe the selected object");
        tui.keys("\x1b");
        tui.keys("q");
        assert_eq!(tui.ended(SOON), 0);
        let bytes = tui.raw();
        assert!(bytes.is_ascii(), "{}", String::from_utf8_lossy(&bytes));
    });
}

#[test]
fn huge_reported_terminal_size_does_not_hang_the_ui() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.shows(SOON, "● live");
    tui.claim(u16::MAX, u16::MAX);
    // Wait for a frame at the huge size before resizing again.
    let drawn = tui.raw().len();
    tui.keys("?");
    tui.until(SOON, "a frame is drawn", |_| tui.raw().len() > drawn + 10_000);
    tui.resize(100, 30);
    tui.shows(SOON, "any other key closes");
    tui.keys("\x1b");
    tui.quit();
}
