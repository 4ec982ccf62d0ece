//! Keeps the cause of an outage while its evidence is being read again.
//!
//! A verdict compares readings of several services, which arrive and expire at different times.

use std::{collections::HashMap, time::Duration};

use skep_cluster::{ServiceId, Timestamp};

use super::{
    case::{Case, Sign},
    judge::Verdict,
};
use crate::facts::onset_window::SpecChange;

/// The time in which the UI completes a new round of readings. A reading after that shows that a
/// whole round has failed to confirm the cause.
const REEXAMINATION_TIME: Duration = Duration::from_secs(45);

/// The last cause that was found for each problem about requests, by its incident key.
#[derive(Default)]
pub(crate) struct KnownCauses(pub(super) HashMap<String, KnownCause>);

pub(super) struct KnownCause {
    path: Vec<ServiceId>,
    sign: Sign,
    /// When the evidence has last led to this cause.
    confirmed_at: Timestamp,
    /// When the service that is the cause was last changed, as known at that time.
    changed_at: Option<Timestamp>,
}

impl KnownCause {
    /// Returns the cause of `verdict`, if it rests on readings.
    /// The state of tasks is always current.
    pub fn of(verdict: &Verdict, case: &Case<'_>) -> Option<Self> {
        let sign = verdict.cause.clone().filter(|sign| !sign.is_absence())?;
        let path = verdict.path.iter().map(|index| case.suspects[*index].service.id.clone());
        let changed_at = case.store.spec_changed_at(case.suspects[verdict.end()].service);
        Some(Self { path: path.collect(), sign, confirmed_at: case.now, changed_at })
    }

    /// Returns this cause as a verdict, unless `latest` or other new evidence has replaced it.
    pub fn overrule(&self, latest: &Verdict, case: &Case<'_>) -> Option<Verdict> {
        let cause = case.store.service(self.path.last()?)?;
        let has_equal_rival = latest.cause.as_ref().map(Sign::is_independent_of_client)
            >= Some(self.sign.is_independent_of_client());
        // A change may have been the fix, which must not be offered again.
        let sign = match &self.sign {
            sign if case.store.spec_changed_at(cause) == self.changed_at => sign.clone(),
            Sign::Changed(_) => {
                Sign::Changed(SpecChange::undone_release(cause, case.store, case.now)?)
            }
            _ => return None,
        };
        let read_at = case.store.recent_errors(&cause.id)?.read_at;
        let was_reexamined = self.confirmed_at.age(read_at) > REEXAMINATION_TIME;
        if has_equal_rival || was_reexamined {
            return None;
        }
        let index_of =
            |id: &ServiceId| case.suspects.iter().position(|suspect| suspect.service.id == *id);
        let path = self.path.iter().map(index_of).collect::<Option<_>>()?;
        Some(Verdict { path, cause: Some(sign), leads: Vec::new() })
    }
}
