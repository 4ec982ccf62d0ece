//! Prints the result of a change as JSON.

use anyhow::Result;
use serde_json::{Value, json};
use skep_action::follow::Precision;

use super::{PlanApplier, PlanOutput};
use crate::shared::{args::ReleaseArgs, output::print, table::json_text};

impl PlanApplier<'_> {
    /// With `--json`, keeps standard output free for [`Self::print_result`].
    pub fn set_format(&mut self, args: ReleaseArgs) {
        if args.json {
            self.reviewer.output = PlanOutput::Stderr;
            self.log.uses_stderr = true;
        }
    }

    /// With `--json`, prints the result of the command. Returns its exit `code`.
    pub fn print_result(&self, code: u8) -> Result<u8> {
        if !self.log.uses_stderr {
            return Ok(code);
        }
        let downtimes = self.downtimes.iter().map(|(service, downtime)| {
            let precision = match downtime.precision {
                Precision::Exact => "exact",
                Precision::AtMost => "at_most",
                Precision::AtLeast => "at_least",
            };
            let seconds = downtime.time.as_millis() as f64 / 1e3;
            json!({ "service": &**service, "seconds": seconds, "precision": precision })
        });
        print(json_text(&json!({ "exit_code": code, "downtime": Value::from_iter(downtimes) })))?;
        Ok(code)
    }
}
