//! The parts from which the text of a problem is rendered, once it has been grouped.

use std::sync::Arc;

use skep_base::text::{name_list, pluralize};

use crate::problem::{CauseEdge, Problem, RuleId};

/// What a finding states, with the relevant numbers and without a final period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    form: Form,
    text: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    /// The text stands by itself.
    Clause,
    /// The text follows the name of the affected object. The name may follow a noun such as `node`.
    Predicate(Option<String>),
}

/// Returns a statement that follows the name of the affected object, such as `is crash-looping`.
pub(crate) fn predicate(text: impl Into<String>) -> Statement {
    Statement { form: Form::Predicate(None), text: text.into() }
}

impl Statement {
    /// Puts a noun such as `manager` in front of the object's name.
    pub(crate) fn with_noun(self, noun: impl Into<String>) -> Self {
        Self { form: Form::Predicate(Some(noun.into())), ..self }
    }

    pub(crate) fn extend(&mut self, more: &str) {
        self.text += more;
    }

    /// Returns the text for a place that already shows the object's name.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the text if it follows the object's name.
    pub(crate) fn as_predicate(&self) -> Option<&str> {
        (self.form != Form::Clause).then_some(&self.text)
    }

    fn about(&self, object: &str) -> String {
        match &self.form {
            Form::Clause => self.text.clone(),
            Form::Predicate(None) => format!("{object} {}", self.text),
            Form::Predicate(Some(noun)) => format!("{noun} {object} {}", self.text),
        }
    }
}

impl<T: Into<String>> From<T> for Statement {
    fn from(text: T) -> Self {
        Self { form: Form::Clause, text: text.into() }
    }
}

/// The parts of a problem's text. None of them contains log text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wording {
    pub statement: Statement,
    /// A shorter form of the statement. For a symptom, this is the text after the object's name.
    /// For a cause, it is a clause such as `exit 3, 8 failures`.
    pub brief: Option<String>,
    /// The object's condition without numbers, such as `is down`, for the headline of a chain.
    pub condition: Option<&'static str>,
    /// The kind of cause for the headline of a chain, such as `its route has the wrong port`.
    pub reason: Option<String>,
    /// The cause within the same object, as a clause.
    pub cause: Option<String>,
    pub brief_cause: Option<String>,
    /// The stop of another service that came first, such as `db was scaled 1 → 0`.
    pub after: Option<String>,
    /// A clause that comes last, after the consequences for other objects.
    pub details: Option<String>,
}

impl From<Statement> for Wording {
    fn from(statement: Statement) -> Self {
        Self {
            statement,
            brief: Default::default(),
            condition: None,
            reason: None,
            cause: Default::default(),
            brief_cause: Default::default(),
            after: Default::default(),
            details: Default::default(),
        }
    }
}

/// Returns `part` after its `separator`, or an empty string if there is no such part.
pub(crate) fn format_optional(separator: &str, part: Option<impl std::fmt::Display>) -> String {
    part.map(|part| format!("{separator}{part}")).unwrap_or_default()
}

impl Problem {
    /// Returns the start of the message, without its cause and the consequences for other objects.
    pub fn summary(&self) -> String {
        self.wording.statement.about(&self.object)
    }

    /// Returns a message that starts with the cause, if the usual one starts with another object.
    pub fn cause_first_message(&self) -> Option<String> {
        let wording = &self.wording;
        let cause = match self.caused_by {
            Some(CauseEdge::OnlyNode(_)) => wording.brief_cause.as_ref()?,
            _ => wording.reason.as_ref().and(wording.cause.as_ref())?,
        };
        let effect = wording
            .condition
            .map_or_else(|| self.summary(), |state| format!("{} {state}", self.object));
        Some(format!("{cause}: {effect}"))
    }

    /// Renders the message and its short form from the wording and the grouped problems.
    pub(crate) fn render(&mut self) {
        let Wording { statement, brief, cause, brief_cause, after, details, .. } = &self.wording;
        let after = format_optional(", after ", after.as_ref());
        let consequences = self.consequences();
        self.message = format!(
            "{}{}{after}{consequences}{}",
            self.summary(),
            format_optional(": ", cause.as_ref()),
            format_optional("; ", details.as_ref())
        );
        let is_predicate = statement.form != Form::Clause;
        let start = brief.clone().or_else(|| is_predicate.then(|| format!(" {}", statement.text)));
        // The short form has room for the cause or for the consequences, but not for both.
        let consequences = if cause.is_none() { &consequences } else { "" };
        self.brief = start.map_or_else(String::new, |start| {
            format!("{start}{}{after}{consequences}", format_optional(": ", brief_cause.as_ref()))
        });
    }

    /// Summarizes the effects on other objects, as in
    /// `; db is down; 3 services are missing replicas`.
    fn consequences(&self) -> String {
        let objects_with = |rules: &[RuleId]| -> Vec<&str> {
            // A symptom may be grouped under an update problem of the same service.
            let has_rule =
                |other: &&Arc<Self>| other.own_findings().any(|own| rules.contains(&own.rule));
            let others = self.related.iter().filter(|other| other.subject != self.subject);
            others.filter(has_rule).map(|other| &*other.object).collect()
        };
        // What users notice comes first. A traced problem already names its symptom.
        let site = self.related.iter().find(|other| {
            other.is_about_requests() && other.subject != self.subject && !self.is_about_requests()
        });
        let mut text = format_optional("; ", site.map(|site| site.summary()).as_ref());
        if !objects_with(&[RuleId::QuorumRisk]).is_empty() {
            text += "; quorum at risk: can't lose another manager";
        }
        let down = objects_with(&[RuleId::ServiceDown]);
        if !down.is_empty() {
            let verb = if down.len() == 1 { "is" } else { "are" };
            text += &format!("; {} {verb} down", name_list(down.iter().copied()));
        }
        let short = objects_with(&[RuleId::ServiceBelow, RuleId::GlobalMissing]).len();
        if short > 0 {
            text +=
                &format!("; {} missing replicas", pluralize(short, "service is", "services are"));
        }
        text
    }
}
