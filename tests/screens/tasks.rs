//! Operations on tasks: their prompts, plans and confirmation.

use skep::{action::plan::task::TaskOperation, session::Command, ui::Effect};

use crate::{cluster_fixture::shop, driver::Driver};

fn with_task_selected(read_only: bool) -> Driver {
    let mut driver = Driver::new(&shop(), read_only);
    driver.keys("4/shop_api.3<enter>");
    driver
}

fn sent(driver: &Driver) -> Vec<&TaskOperation> {
    let operations = driver.effects.iter().filter_map(|effect| match effect {
        Effect::Session(_, Command::Job(_, approved, _)) => Some(&approved.plan().operation),
        _ => None,
    });
    operations.collect()
}

#[test]
fn task_restart_is_sent_once_after_confirmation() {
    let mut driver = with_task_selected(false);
    driver.keys("<c-k>");
    insta::assert_snapshot!("task_restart", driver.screen(80, 24));
    driver.keys("<enter>");
    assert!(sent(&driver).is_empty());
    driver.keys("yy");
    let sent = sent(&driver);
    assert!(matches!(sent[..], [TaskOperation::Restart(r)] if r.container.name == "shop_api.3"));
}

#[test]
fn run_prompt_keeps_invalid_input_and_then_shows_the_plan() {
    let mut driver = with_task_selected(false);
    driver.keys(":run<enter>./migrate 'up");
    insta::assert_snapshot!("task_run_prompt", driver.screen(80, 24));
    driver.keys("<enter>'<enter>");
    insta::assert_snapshot!("task_run_plan", driver.screen(80, 24));
    driver.keys("y");
    let [TaskOperation::Run(one_off)] = sent(&driver)[..] else { panic!() };
    assert_eq!(one_off.spec["TaskTemplate"]["ContainerSpec"]["Args"][1], "up");
}

#[test]
fn palette_takes_the_arguments_of_exec_all_and_cp() {
    let mut driver = with_task_selected(false);
    driver.keys(":exec-all shop_web -- nginx -t<enter>");
    insta::assert_snapshot!("task_exec_all_plan", driver.screen(80, 24));
    driver.keys("y:cp<enter>etc/hosts .<enter>");
    insta::assert_snapshot!("task_copy_plan", driver.screen(80, 24));
    driver.keys("y");
    let [TaskOperation::ExecAll(_), TaskOperation::Copy(copy)] = sent(&driver)[..] else {
        panic!()
    };
    assert_eq!(copy.remote.as_str(), "/etc/hosts");
}

#[test]
fn task_operations_are_refused_in_read_only_mode() {
    for keys in [
        "<c-k>",
        ":restart-task shop_api.3<enter>",
        ":run shop_api true<enter>",
        ":exec-all shop_api true<enter>",
        ":cp shop_api.3:/a .<enter>",
    ] {
        let mut driver = with_task_selected(true);
        driver.keys(&format!("{keys}y"));
        assert!(sent(&driver).is_empty(), "{keys}");
    }
}

#[test]
fn backup_prompt_names_the_selected_volume_and_rejects_unknown_flags() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys(":volumes<enter>W");
    insta::assert_snapshot!("volume_backup_prompt", driver.screen(80, 24));
    driver.keys("--stpo<enter>");
    insta::assert_snapshot!("volume_backup_usage", driver.screen(80, 24));
    assert!(sent(&driver).is_empty());
}
