//! The UI in multiplexers and unusual terminals, and the bytes that terminals send
//! for editing keys.

use std::{fs, os::unix::fs::PermissionsExt};

use super::tui::{LONG_TIMEOUT, Tui, UPDATE_END, UPDATE_START};

fn start(env: &[(&str, &str)]) -> Tui {
    let env = Vec::from_iter(env.iter().map(|(name, value)| (name.to_string(), value.to_string())));
    let tui = Tui::start_with_env(100, 30, &["--demo", "--view", "services"], &env);
    tui.wait_for_text(LONG_TIMEOUT, "shop_web");
    tui
}

#[test]
fn prompt_is_edited_as_in_a_shell() {
    let mut tui = start(&[]);
    tui.keys("/");
    for (keys, expected) in [
        ("\x1b[200~whole\r\n\x1b[201~!", "whole!"),
        ("abx\x08c", "abc"),
        ("shop_web\x1bb1", "shop_1web"),
        ("shop_web\x1b[1;5D2", "shop_2web"),
        ("shop_web\x1bOd3", "shop_3web"),
        ("shop_web\x01\x1bf\x0b4", "shop4"),
        ("shop_web\x1b\x7f5", "shop_5"),
        ("shop_web\x01\x1bd\x04\x05\x19", "webshop"),
        ("a/b/\x17c\x02\x02\x066", "a/6c"),
    ] {
        tui.keys(&format!("\x05\x15{keys}"));
        tui.wait_for_text(LONG_TIMEOUT, &format!(" /{expected} "));
    }
}

#[test]
fn gnu_screen_in_the_c_locale_gets_ascii_and_256_colors() {
    let tui =
        start(&[("STY", "1.lab"), ("TERM", "screen"), ("LC_ALL", "C"), ("COLORTERM", "truecolor")]);
    let output = String::from_utf8_lossy(&tui.raw()).into_owned();
    assert!(
        output.is_ascii() && output.contains("38;5;") && !output.contains("[38;2;"),
        "{output:?}"
    );
}

#[test]
fn whole_screen_is_drawn_as_one_synchronized_update() {
    let output = String::from_utf8_lossy(&start(&[]).raw()).into_owned();
    let [start, end] = [UPDATE_START, UPDATE_END].map(|mark| str::from_utf8(mark).unwrap());
    let mut updates = output.split(start).skip(1).filter_map(|rest| rest.split_once(end));
    assert!(updates.any(|(frame, _)| frame.contains('╭') && frame.contains('╯')), "{output:?}");
}

#[test]
fn terminal_without_a_size_gets_80_columns() {
    let tui = start(&[]);
    tui.report_size(0, 0);
    tui.wait_until(LONG_TIMEOUT, "a border of 80 columns", |screen| {
        screen.lines().any(|line| line.chars().position(|c| c == '╯') == Some(79))
    });
}

#[test]
fn copy_goes_to_tmux_or_names_the_setting_that_it_needs() {
    let dir = tempfile::tempdir().unwrap();
    let tmux = dir.path().join("tmux");
    let buffer = dir.path().join("tmux.load-buffer");
    fs::write(&tmux, "#!/bin/sh\n/bin/cat >\"$0.$1\"\n").unwrap();
    fs::set_permissions(&tmux, fs::Permissions::from_mode(0o755)).unwrap();
    let mut tui = start(&[("TMUX", "test"), ("PATH", dir.path().to_str().unwrap())]);
    tui.select_service("shop_web");
    tui.keys("cn");
    tui.wait_for_text(LONG_TIMEOUT, "Copied shop_web");
    assert_eq!(fs::read(buffer).unwrap(), b"shop_web");
    fs::remove_file(tmux).unwrap();
    tui.keys("cn");
    tui.wait_for_text(LONG_TIMEOUT, "set-clipboard");
}

#[test]
fn copy_uses_the_desktops_clipboard_unless_skep_runs_over_ssh() {
    let dir = tempfile::tempdir().unwrap();
    let xclip = dir.path().join("xclip");
    let clipboard = dir.path().join("xclip.text");
    fs::write(&xclip, "#!/bin/sh\n/bin/cat >\"$0.text\"\n").unwrap();
    fs::set_permissions(&xclip, fs::Permissions::from_mode(0o755)).unwrap();
    for (ssh_tty, message) in [("/dev/pts/1", "Asked the terminal"), ("", "Copied shop_web")] {
        let path = dir.path().to_str().unwrap();
        let mut tui = start(&[("DISPLAY", ":77"), ("SSH_TTY", ssh_tty), ("PATH", path)]);
        tui.select_service("shop_web");
        tui.keys("cn");
        tui.wait_for_text(LONG_TIMEOUT, message);
        let expected = ssh_tty.is_empty().then_some("shop_web");
        assert_eq!(fs::read_to_string(&clipboard).ok().as_deref(), expected);
    }
}

/// GNU screen prints whatever follows the first 767 bytes of an OSC sequence.
#[test]
fn copy_in_gnu_screen_sends_no_sequence_that_would_be_printed() {
    for (terminal, is_sent) in [("xterm-256color", true), ("screen.xterm-256color", false)] {
        let mut tui = start(&[("TERM", terminal)]);
        tui.select_service("shop_web");
        tui.keys("l");
        tui.wait_until(LONG_TIMEOUT, "many log lines", |screen| screen.matches("GET").count() > 9);
        // Select the last 30 lines.
        tui.keys(&format!("k {}c", "k".repeat(30)));
        tui.wait_for_text(LONG_TIMEOUT, if is_sent { "Asked the terminal" } else { "GNU screen" });
        let output = String::from_utf8_lossy(&tui.raw()).into_owned();
        let mut sequences = output.split("\x1b]52;").skip(1);
        let is_long = |rest: &str| rest.find(['\x07', '\x1b']).is_some_and(|length| length > 767);
        assert_eq!(sequences.any(is_long), is_sent, "{terminal}");
    }
}

#[test]
fn verdict_of_a_printed_plan_is_styled_without_visible_escape_codes() {
    let env = [("TERM".to_owned(), "xterm-256color".to_owned())];
    let args = ["--demo", "calm", "service", "scale", "shop_web=1", "--dry-run"];
    let mut command = Tui::start_with_env(100, 30, &args, &env);
    assert_eq!(command.wait_for_exit(LONG_TIMEOUT), 0);
    assert!(!command.screen().contains("[1m"), "{}", command.screen());
    assert!(String::from_utf8_lossy(&command.raw()).contains("\x1b[1m"));
}
