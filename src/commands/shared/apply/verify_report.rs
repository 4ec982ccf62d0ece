//! Prints the progress and the verdict of `--verify`.

use std::collections::BTreeSet;

use skep_base::text::{format_duration_exact, name_list, pluralize};
use skep_cluster::{ServiceId, Store, Timestamp};
use skep_triage::{
    facts::errors::Trigger,
    release::{
        Comparisons, Doubt, ReleaseCheck, ReleaseFault, RequestFault, Verdict, Verification,
    },
};

use super::{ApplyOutcome, failures::FailedTask, progress::ProgressLog};
use crate::shared::output::print_notices;

/// The maximum number of faults, and of passing errors, that are printed for a service.
const MAX_PRINTED: usize = 5;

/// The output of a verification, and what it has reported as failing.
#[derive(Default)]
pub(super) struct VerifyReport {
    pub log: ProgressLog,
    /// The services in which a fault was found.
    pub failing: BTreeSet<ServiceId>,
    /// The new tasks that failed.
    pub failed_tasks: Vec<FailedTask>,
}

impl VerifyReport {
    pub fn print_start(&mut self, verification: &Verification) {
        let names = service_names(verification);
        let duration = format_duration_exact(verification.duration);
        self.log.print_line(&format!("  verifying {names} for {duration}"));
    }

    pub fn print_verdict(
        &mut self,
        verdict: Verdict<'_>,
        verification: &Verification,
        store: &Store,
    ) -> ApplyOutcome {
        match verdict {
            Verdict::Failed { faults, requests } => {
                for (check, faults) in faults {
                    self.print_faults(check, faults, store);
                }
                self.print_request_faults(&requests);
                ApplyOutcome::Failed
            }
            Verdict::Doubtful(doubt) => self.print_doubt(doubt),
            Verdict::NoFaults { end, comparisons } => {
                print_caveats(verification, store, end);
                let Some(comparisons) = comparisons else {
                    return unverified("no log and no port could be read");
                };
                self.log.print_line(&success_line(&service_names(verification), comparisons));
                ApplyOutcome::Converged
            }
        }
    }

    fn print_faults(&mut self, check: &ReleaseCheck, faults: Vec<ReleaseFault>, store: &Store) {
        self.failing.insert(check.watch.service.clone());
        for fault in faults.into_iter().take(MAX_PRINTED) {
            self.log.print_line(&format!("✗ {}: {fault}", check.name));
            if let ReleaseFault::TaskFailed { task, .. } = fault
                && let Some(task) = store.task(&task)
            {
                self.failed_tasks.push(FailedTask::new(&check.name, task, store));
            }
        }
    }

    fn print_request_faults(&mut self, faults: &[RequestFault]) {
        for fault in faults.iter().take(MAX_PRINTED) {
            self.log.print_line(&format!("✗ {fault}"));
        }
        self.failing.extend(faults.iter().map(|fault| fault.service.clone()));
    }

    fn print_doubt(&mut self, doubt: Doubt<'_>) -> ApplyOutcome {
        match doubt {
            Doubt::Superseded(check) => {
                unverified(&format!("{} was changed or removed meanwhile", check.name))
            }
            Doubt::TasksNotListed => {
                unverified("no manager has listed the tasks since the period ended")
            }
            Doubt::Requests(faults) => {
                self.print_request_faults(&faults);
                unverified("it stays in place, because it may not be the cause")
            }
            Doubt::UnusualPath(check, error) => {
                let line = format!("✗ {}: {}, {} times", check.name, error.pattern, error.count);
                self.log.print_line(&line);
                unverified("it stays in place, because that path was not seen to work before")
            }
            Doubt::ErrorBeforeSilence(check, error) => {
                let fault = ReleaseFault::NewError(error.clone().into());
                self.log.print_line(&format!("✗ {}: {fault}", check.name));
                unverified(
                    "it stays in place, but the errors may not be over, because the usual log \
                     lines have not resumed",
                )
            }
            Doubt::UnjudgedError(check, error, gap) => {
                let name = &check.name;
                let line = error.stated().line;
                self.log.print_line(&format!("✗ {name}: error, {} times: {line}", error.count));
                unverified(&format!("this error may be new, but {gap}"))
            }
        }
    }
}

pub(super) fn unverified(reason: &str) -> ApplyOutcome {
    print_notices(&[format!("the release is not verified: {reason}")]);
    ApplyOutcome::Unverified
}

fn service_names(verification: &Verification) -> String {
    name_list(verification.checks().iter().map(|check| &*check.name))
}

/// Prints the errors that did not count, and what was not checked.
fn print_caveats(verification: &Verification, store: &Store, end: Timestamp) {
    for check in verification.checks() {
        let name = &check.name;
        let passing = check.final_report(end).into_iter().flat_map(|report| report.new_errors());
        for error in passing.take(MAX_PRINTED) {
            let times = pluralize(error.count, "time", "times");
            print_notices(&[format!(
                "{name}: a new error did not recur ({times}): {}",
                error.pattern
            )]);
        }
        let errors = check.final_report(end).into_iter().flat_map(|report| &report.errors);
        for error in errors.filter(|error| error.is_new() && error.is_harmless()).take(MAX_PRINTED)
        {
            let source = match error.trigger {
                Trigger::Skep => "skep's own requests",
                _ => "paths that never worked before",
            };
            print_notices(&[format!("{name}: ignored an error from {source}: {}", error.pattern)]);
        }
        for gap in check.gaps(store, end) {
            print_notices(&[format!("{name}: not checked: {gap}")]);
        }
    }
    let gaps = verification.request_gaps(end).into_iter().chain(store.skipped_route_files());
    for gap in gaps.take(MAX_PRINTED) {
        print_notices(&[format!("not compared: {gap}")]);
    }
}

fn success_line(names: &str, comparisons: Comparisons) -> String {
    let has_requests = !comparisons.requests.is_empty();
    let mut compared = comparisons.requests;
    match comparisons.has_passing_errors {
        Some(true) => compared.push("no lasting new errors".to_owned()),
        Some(false) => compared.push("no new errors".to_owned()),
        None => {}
    }
    if compared.is_empty() {
        let watched =
            if comparisons.has_read_ports { "the tasks and their ports" } else { "the tasks" };
        format!(
            "✓ {names}: only {watched} were watched, as there was no site, request or log line to \
             compare"
        )
    } else if comparisons.is_still_failing {
        format!("! {names}: {}", compared.join(", "))
    } else if has_requests {
        format!("✓ {names}: verified: {}", compared.join(", "))
    } else {
        format!("✓ {names}: {} in the log, but no site or request to compare", compared.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn release_without_requests_is_not_called_verified() {
        let line = |requests| {
            let comparisons = Comparisons {
                requests,
                is_still_failing: false,
                has_passing_errors: Some(false),
                has_read_ports: true,
            };
            success_line("web", comparisons)
        };
        assert!(line(vec!["1 site responds as before".into()]).contains("verified"));
        assert!(!line(Vec::new()).contains("verified"));
    }
}
