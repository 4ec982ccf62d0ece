//! Looks in Traefik's own log for the cause of a failure that the specs don't explain.

use skep_cluster::{
    Node, Service, Timestamp, logs::ProxyError, sites::RequestError, wiring::traefik_name,
};

use super::UrlTrace;
use crate::checks::reach::{PROXY_ERROR, Step, StepKind, StepState};

const MAX_UNATTRIBUTED_ERRORS: usize = 3;

type Logged<'l> = (Timestamp, ProxyError<'l>);

impl<'s> UrlTrace<'s> {
    /// Returns the proxy and the node that received the request, if its log may
    /// explain the response.
    pub fn proxy_to_read(&self) -> Option<(&'s Service, &'s Node)> {
        let is_needed =
            self.lacks_router_for_unknown_reason() || self.certificate_error().is_some();
        let proxy = self.front.filter(|front| is_needed && front.wiring.proxy.is_some())?;
        Some((proxy, self.destination?.node))
    }

    fn lacks_router_for_unknown_reason(&self) -> bool {
        // Traefik ends the handshake if a router's TLS options are invalid.
        let is_rejected = self
            .exchange
            .as_ref()
            .is_some_and(|e| matches!(e.result, Err(RequestError::Protocol(_))));
        (self.may_be_unrouted() || is_rejected) && !self.has_failed()
    }

    /// Adds the errors among the last `lines` of [`Self::proxy_to_read`] that concern the request.
    pub fn add_proxy_log(&mut self, lines: Result<Vec<(Timestamp, String)>, String>) {
        let lines = match lines {
            Ok(lines) => lines,
            Err(reason) => {
                return self.note(
                    StepKind::Proxy,
                    StepState::NotTested,
                    format!("can't read the proxy's log: {reason}"),
                );
            }
        };
        let newest_first =
            lines.iter().rev().filter_map(|(at, line)| Some((*at, ProxyError::parse(line)?)));
        let (certificates, others): (Vec<_>, Vec<_>) =
            newest_first.partition(|(_, error)| error.is_about_certificate());
        if self.lacks_router_for_unknown_reason() {
            // A suspect that fits the response comes first, because it names the label to correct.
            self.confirm_suspects();
            self.explain_missing_router(&others);
        }
        if self.certificate_error().is_some()
            && let Some(logged) = certificates
                .iter()
                .find(|(_, error)| self.is_own(error) || error.names_host(&self.url.host))
        {
            let mut step = Step::new(StepKind::Certificate, StepState::Warning, self.quote(logged));
            if self.has_changed_since(logged.0) {
                step.fix =
                    "The service has changed since then, so the error may be outdated.".into();
            }
            self.steps.push(Step { fault: Some(PROXY_ERROR), ..step });
        }
    }

    fn explain_missing_router(&mut self, errors: &[Logged<'_>]) {
        if let Some(logged @ (at, _)) = errors.iter().find(|(_, error)| self.is_own(error)) {
            if self.has_changed_since(*at) {
                self.lead = Some(self.quote(logged));
            } else {
                let caveat = if self.route.is_none() {
                    "If its file has changed since then, the error may be outdated."
                } else {
                    ""
                };
                let step = Step::failed(StepKind::Router, self.quote(logged), caveat);
                self.steps.retain(|step| step.kind != StepKind::Router || step.has_failed());
                self.steps.push(Step { fault: Some(PROXY_ERROR), ..step });
            }
        }
        let mut quoted = Vec::new();
        for logged @ (_, error) in errors {
            if !self.may_be_own(error) || quoted.contains(&(error.router, error.provider)) {
                continue;
            }
            quoted.push((error.router, error.provider));
            let router = error.router.and_then(|name| name.split('@').next());
            let is_named_after_host = router == self.url.host.split('.').next();
            if is_named_after_host {
                self.lead = Some(self.quote(logged));
            } else if quoted.len() <= MAX_UNATTRIBUTED_ERRORS {
                self.note(
                    StepKind::Proxy,
                    StepState::NotTested,
                    format!("possibly unrelated: {}", self.quote(logged)),
                );
            }
        }
    }

    /// Returns true if the backend's last change may have fixed an error that was logged `at`.
    fn has_changed_since(&self, at: Timestamp) -> bool {
        self.backend().and_then(|service| self.store.spec_changed_at(service)) > Some(at)
    }

    /// Returns true if `error` is about the request's router. Only its host identifies a router in
    /// a file.
    fn is_own(&self, error: &ProxyError<'_>) -> bool {
        match self.route.and_then(|route| route.router()).zip(self.backend()) {
            Some((router, service)) => error
                .labeled_object()
                .is_some_and(|object| object.includes(&router.name, &traefik_name(&service.name))),
            None => is_outside_labels(error) && error.names_host(&self.url.host),
        }
    }

    /// Returns true if `error` is about a whole provider, or about a router whose host is unknown.
    fn may_be_own(&self, error: &ProxyError<'_>) -> bool {
        let is_about_provider =
            error.provider.is_some() && error.router.or(error.service).is_none();
        is_about_provider
            || self.route.is_none()
                && !self.has_failed()
                && is_outside_labels(error)
                && !error.names_any_host()
    }

    fn quote(&self, (at, error): &Logged<'_>) -> String {
        let proxy = self.front.map_or("Traefik", |front| &front.name);
        let subject = match (error.router, error.service) {
            (Some(router), _) => format!("router {router}"),
            (None, Some(service)) => format!("the labels of {service}"),
            (None, None) => format!("provider {}", error.provider.unwrap_or_default()),
        };
        format!(
            "{proxy} logged an error for {subject} at {}: {}",
            at.format_date_time(),
            error.message()
        )
    }

    /// Adds the lead as the last step, where it explains an open verdict.
    pub(super) fn add_lead(&mut self) {
        if let Some(text) = self.lead.take() {
            let fix = "That may be why the request failed, unless it is outdated or about another \
                site."
                .into();
            self.steps.push(Step { fix, ..Step::new(StepKind::Proxy, StepState::NotTested, text) });
        }
    }
}

fn is_outside_labels(error: &ProxyError<'_>) -> bool {
    let provider = error.router.and_then(|name| name.split_once('@'));
    provider.is_some_and(|(_, provider)| !matches!(provider, "swarm" | "docker"))
}
