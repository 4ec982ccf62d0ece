//! The wall as a process on a pseudo-terminal: the locale knows no UTF-8, and a command is run when it matters.

use crate::{
    serve,
    tui::{SOON, Tui},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_locale_without_utf8_gets_ascii() {
    let (demo, _dir) = serve("calm", &[]);
    let host = crate::host(&demo);
    tokio::task::block_in_place(|| {
        let locale = ("LC_ALL".to_owned(), "en_US.ISO-8859-1".to_owned());
        let mut tui = Tui::start_in(100, 30, &["--wall", "-H", &host], &[locale]);
        tui.shows(SOON, "tasks running");
        tui.keys("w");
        tui.shows(SOON, "+ Services");
        tui.keys("2?");
        tui.shows(SOON, "everything about the selection");
        tui.keys("\x1b");
        tui.keys("q");
        assert_eq!(tui.ended(SOON), 0);
        let bytes = tui.raw();
        assert!(bytes.is_ascii(), "{}", String::from_utf8_lossy(&bytes));
    });
}

#[test]
fn no_size_that_a_terminal_claims_costs_more_than_a_screen() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.shows(SOON, "● live");
    tui.claim(u16::MAX, u16::MAX);
    // It is drawn so, before the next one.
    let drawn = tui.raw().len();
    tui.keys("?");
    tui.until(SOON, "it draws", |_| tui.raw().len() > drawn + 10_000);
    tui.resize(100, 30);
    tui.shows(SOON, "any other key closes");
    tui.keys("\x1b");
    tui.quit();
}
