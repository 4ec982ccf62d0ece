//! The tables of commands, in a narrow terminal and in a pipe.

use crate::{
    skep,
    tui::{LONG_TIMEOUT, Tui},
};

const LONGEST_SERVICE: &str = "customer-portal_notification-dispatcher";
const LONGEST_NODE: &str = "prod-worker-eu-central-1a-07";

#[tokio::test(flavor = "multi_thread")]
async fn table_fits_the_terminal_with_whole_names_and_keeps_its_columns_in_a_pipe() {
    for (command, name, minor_column) in [
        ("service ls", LONGEST_SERVICE, "MODE"),
        ("top", LONGEST_SERVICE, "NET OUT"),
        ("df", LONGEST_NODE, "INODES"),
    ] {
        let args = Vec::from_iter(["--demo=calm"].into_iter().chain(command.split(' ')));
        let mut tui = Tui::start(80, 60, &args);
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 0);
        let shown = String::from_utf8(tui.raw()).unwrap();
        assert!(shown.lines().all(|line| line.trim_end().chars().count() <= 80), "{shown}");
        assert!(shown.contains(name), "{shown}");

        let (_, piped, _) = skep(&args).await;
        assert!(piped.lines().next().unwrap().contains(minor_column), "{piped}");
    }
}
