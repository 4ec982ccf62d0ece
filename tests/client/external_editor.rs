//! Hands the terminal to a real process as `$VISUAL`, against the simulated Swarm.

use std::{fs, path::Path};

use super::tui::{LONG_TIMEOUT, Tui};

/// Opens a spec in an editor that runs `script` in `dir`, with the file in `$1`.
fn open_editor(dir: &Path, script: &str) -> Tui {
    fs::create_dir(dir.join("runtime")).unwrap();
    fs::write(dir.join("my editor"), format!("cd '{}'\n{script}", dir.display())).unwrap();
    let env = [
        ("VISUAL".to_owned(), format!("sh '{}/my editor'", dir.display())),
        ("XDG_RUNTIME_DIR".to_owned(), format!("{}/runtime", dir.display())),
    ];
    let mut tui = Tui::start_with_env(80, 24, &["--demo"], &env);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.select_service("shop_web");
    tui.keys("e");
    tui.wait_for_text(LONG_TIMEOUT, "TaskTemplate");
    tui.keys("\x0f");
    tui
}

fn assert_file_was_removed(dir: &Path) {
    let path = fs::read_to_string(dir.join("path")).unwrap();
    assert!(!Path::new(path.trim()).parent().unwrap().exists(), "{path}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs GNU stat and sed")]
fn editor_gets_the_keyboard_and_a_private_file_that_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let script = r#"echo "$1" > path; stat -c %a "${1%/*}" "$1" > modes; cp "$1" "$1~"
        echo ready; read count; sed -i "s/ Replicas: .*/ Replicas: $count/" "$1""#;
    let mut tui = open_editor(dir.path(), script);
    tui.wait_for_text(LONG_TIMEOUT, "ready");
    tui.keys("17\r");
    tui.show_plan_details();
    tui.wait_for_line(LONG_TIMEOUT, &["+", "Replicas: 17"]);
    assert_eq!(fs::read_to_string(dir.path().join("modes")).unwrap(), "700\n600\n");
    assert_file_was_removed(dir.path());
}

#[test]
fn ctrl_c_ends_the_editor_but_not_skep() {
    let dir = tempfile::tempdir().unwrap();
    let mut tui = open_editor(dir.path(), r#"echo "$1" > path; : > "$1"; echo ready; read line"#);
    tui.wait_for_text(LONG_TIMEOUT, "ready");
    tui.keys("\x03");
    tui.wait_for_text(LONG_TIMEOUT, "TaskTemplate");
    assert_file_was_removed(dir.path());
    tui.keys("\x1b");
    tui.wait_for_text(LONG_TIMEOUT, " Services ");
    tui.quit();
}

#[test]
fn file_is_removed_when_skep_is_terminated() {
    let dir = tempfile::tempdir().unwrap();
    let mut tui = open_editor(dir.path(), r#"echo "$1" > path; kill -TERM $PPID; read line"#);
    tui.wait_for_exit(LONG_TIMEOUT);
    assert_file_was_removed(dir.path());
}
