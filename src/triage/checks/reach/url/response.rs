//! Interprets the response to a request, and looks for the cause of an error.

use skep_cluster::{
    Service,
    overlay::ProbeOutput,
    sites::{RequestError, Response},
    wiring::FaultStage,
};

use super::{Destination, UrlTrace};
use crate::checks::{
    network_check::IssueKind,
    reach::{ConnectionTest, ReachReport, Step, StepKind, StepState, TargetUrl, Verdict},
};

/// The result of one GET request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exchange {
    pub result: Result<Response, RequestError>,
    /// The reason that a browser would reject the server's certificate.
    pub certificate_error: Option<String>,
}

impl<'s> UrlTrace<'s> {
    pub fn add_exchange(&mut self, exchange: Exchange) {
        let has_no_response = !matches!(exchange.result, Ok(_) | Err(RequestError::NotSent(_)));
        let mesh_node =
            self.destination.map(|destination| destination.node).filter(|_| self.uses_mesh);
        if let Some(node) =
            mesh_node.filter(|node| has_no_response && self.store.lacks_ipvs(&node.id))
        {
            let issue = IssueKind::NoIpvs;
            let text = format!("{} has no IPVS", node.hostname);
            self.steps.push(Step {
                fault: Some(issue.id()),
                ..Step::failed(StepKind::Network, text, issue.hint())
            });
        }
        self.exchange = Some(exchange);
    }

    fn response(&self) -> Option<&Response> {
        self.exchange.as_ref()?.result.as_ref().ok()
    }

    fn status(&self) -> Option<u16> {
        self.response().map(|response| response.status)
    }

    /// Returns true if the response looks like Traefik's own 404. A Go server's is the same.
    pub(super) fn may_be_unrouted(&self) -> bool {
        self.front.is_some_and(|front| front.wiring.proxy.is_some())
            && self.response().is_some_and(|response| response.may_be_unrouted())
    }

    /// Adds the suspects that fit the response, unless another step already explains it.
    pub(super) fn confirm_suspects(&mut self) {
        let mut suspects = std::mem::take(&mut self.suspects);
        suspects.retain(|suspect| match suspect.kind {
            StepKind::Certificate => self.certificate_error().is_some(),
            _ if suspect.has_failed() && self.has_failed() => false,
            StepKind::Network => self.is_gateway_error(),
            _ => self.may_be_unrouted(),
        });
        self.steps.append(&mut suspects);
    }

    pub(super) fn certificate_error(&self) -> Option<&str> {
        self.exchange.as_ref()?.certificate_error.as_deref()
    }

    fn has_timed_out(&self) -> bool {
        self.exchange.as_ref().is_some_and(|e| e.result == Err(RequestError::TimedOut))
    }

    /// Returns true if the response suggests that the proxy could not connect to a task.
    fn is_gateway_error(&self) -> bool {
        matches!(self.status(), Some(502 | 504)) || self.has_timed_out()
    }

    /// Returns a connection from the proxy to the tasks, if that may explain the response.
    pub fn connection_test(&self) -> Option<ConnectionTest<'s>> {
        let route = self.route.filter(|_| self.is_gateway_error() && !self.has_failed())?;
        let port = u16::try_from(route.router().and(route.tcp_port())?).ok();
        let source = self.store.representative_task(self.front?)?;
        let test = ConnectionTest::new(self.store, source, self.backend(), (String::new(), port));
        Some(ConnectionTest { host: test.tasks.first()?.1.to_string(), ..test })
    }

    pub fn add_connection(
        &mut self,
        test: &ConnectionTest<'_>,
        output: Result<ProbeOutput, String>,
    ) {
        self.steps.push(test.step(self.store, output));
    }

    /// Returns the backend with each host name of its spec that may explain the response. A name
    /// without a domain that matches no service comes last, because its service may be gone.
    pub fn suspect_dependencies(&self) -> Vec<(&'s Service, &'s str)> {
        let is_error = self.status().is_some_and(|status| status >= 500) || self.has_timed_out();
        let Some(client) = self.backend().filter(|_| is_error && !self.has_failed()) else {
            return Vec::new();
        };
        let dependencies = self
            .store
            .wiring()
            .dependencies_of(&client.id)
            .filter(|d| d.reference.origin != skep_cluster::wiring::Origin::ForwardAuth);
        let mut hosts: Vec<&str> =
            dependencies.map(|dependency| &*dependency.reference.host).collect();
        for host in client.wiring.references.iter().map(|reference| &*reference.host) {
            if !host.contains('.') && !client.has_name(host) && !hosts.contains(&host) {
                hosts.push(host);
            }
        }
        hosts.into_iter().map(|host| (client, host)).collect()
    }

    /// Adds the result of tracing one of [`Self::suspect_dependencies`].
    pub fn add_dependency(&mut self, report: &ReachReport) {
        let step = report.decisive_step().cloned();
        self.steps.extend(step.map(|step| Step { kind: StepKind::Dependency, ..step }));
    }

    /// Completes the trace. `redirected_from` is the URL that redirected to this one.
    pub fn finish(mut self, redirected_from: Option<&TargetUrl>) -> ReachReport {
        self.confirm_suspects();
        if let Some(from) = redirected_from {
            let text = format!("{from} redirects to {}", self.url);
            self.steps.insert(0, Step::new(StepKind::Redirect, StepState::Ok, text));
        }
        self.warn_about_ambiguous_names();
        self.warn_about_certificate();
        let verdict = self.add_request();
        self.add_lead();
        let mut sites =
            self.route.into_iter().flat_map(|route| self.store.wiring().sites_of(route));
        let site = sites.find(|site| site.host.as_ref().is_none_or(|host| *host == self.url.host));
        ReachReport { verdict, site: site.map(|site| site.address.clone()), steps: self.steps }
    }

    /// Adds the names that may lead the backend to the wrong server, unless they have been traced.
    fn warn_about_ambiguous_names(&mut self) {
        let are_traced = self.steps.iter().any(|step| step.kind == StepKind::Dependency);
        let Some(route) = self.route.filter(|_| !are_traced) else { return };
        let dependencies = self.store.wiring().dependencies_of(&route.service);
        let faults = dependencies.filter_map(|dependency| dependency.fault.as_ref());
        for fault in faults.filter(|fault| fault.stage() == FaultStage::Name) {
            self.steps.push(Step {
                kind: StepKind::Dependency,
                state: StepState::Warning,
                ..Step::from_fault(fault)
            });
        }
    }

    fn warn_about_certificate(&mut self) {
        let step = self
            .certificate_error()
            .map(|error| Step::new(StepKind::Certificate, StepState::Warning, error));
        self.steps
            .extend(step.map(|step| Step { fix: "Browsers will show a warning.".into(), ..step }));
    }

    /// Returns true if the request went to another port or service than the URL leads to.
    fn is_detour(&self) -> bool {
        let mut untested = self.steps.iter().filter(|step| step.state == StepState::NotTested);
        untested.any(|step| {
            step.kind == StepKind::Entry || step.kind == StepKind::Router && self.route.is_some()
        })
    }

    /// Adds the step of the request itself, and returns the verdict.
    fn add_request(&mut self) -> Verdict {
        let Some((exchange, destination)) = self.exchange.as_ref().zip(self.destination) else {
            return if self.has_failed() { Verdict::No } else { Verdict::NotFullyTested };
        };
        let mut request = self.request_step(exchange, destination);
        let verdict = match request.state {
            _ if self.has_failed() => self.compare_with_failed_step(&mut request),
            StepState::Failed => Verdict::No,
            StepState::Ok if !self.is_detour() => Verdict::Yes,
            _ => Verdict::NotFullyTested,
        };
        self.steps.push(request);
        verdict
    }

    /// Returns the verdict if an earlier step has failed, and adapts `request` to that.
    fn compare_with_failed_step(&self, request: &mut Step) -> Verdict {
        match request.state {
            // The response contradicts the step.
            StepState::Ok if !self.may_succeed_wrongly => {
                request.text += ", although a step has failed";
                request.fix = "The proxy may not have read the last change yet. Try again.".into();
                request.state = StepState::NotTested;
                return Verdict::NotFullyTested;
            }
            // The step explains an ambiguous response, and has the better advice.
            StepState::NotTested if self.response().is_some() => {
                request.state = StepState::Failed;
                request.fix = String::new();
            }
            StepState::Failed => request.fix.clear(),
            _ => {}
        }
        Verdict::No
    }

    fn request_step(
        &self,
        exchange: &Exchange,
        Destination { node, port }: Destination<'_>,
    ) -> Step {
        let kind = StepKind::Request;
        let place = format!("{}:{port}", node.hostname);
        let front = self.front.map_or("the server", |service| &service.name);
        let backend = self.backend().map_or("the service behind it", |service| &service.name);
        let status = match &exchange.result {
            Ok(response) => response.status,
            Err(RequestError::NotSent(reason)) => {
                return Step::new(kind, StepState::NotTested, reason);
            }
            Err(error) => {
                let text = match error {
                    RequestError::Refused => format!("{place} refused the connection"),
                    RequestError::Protocol(reason) => {
                        format!("{place} sent no valid response ({reason})")
                    }
                    _ => format!("{place} accepted the connection, but did not respond"),
                };
                let fix = format!("See the logs of {backend}, and run skep network check --probe.");
                return Step::failed(kind, text, fix);
            }
        };
        let text = format!("GET {} through {place} returned {status}", self.url);
        let not_tested = |fix: String| Step { fix, ..Step::new(kind, StepState::NotTested, &text) };
        let has_router = self.route.is_some_and(|route| route.router().is_some());
        match status {
            500.. if self.route.is_none() => {
                Step::failed(kind, text, format!("See the logs of {front} and of {backend}."))
            }
            502 | 504 if has_router => {
                let fix =
                    format!("Check the scheme that {front} uses for {backend}, and their logs.");
                Step::failed(kind, text, fix)
            }
            503 if has_router => {
                let fix = format!(
                    "See the logs of {backend}. {front} also sends that response if its own health \
                     check of the tasks fails."
                );
                Step::failed(kind, text, fix)
            }
            500.. if has_router => {
                let fix = format!(
                    "See the logs of {backend}. If no request arrived there, check the scheme, the \
                     middlewares and the logs of {front}."
                );
                Step::failed(kind, text, fix)
            }
            500.. => Step::failed(kind, text, format!("See the logs of {backend}.")),
            _ if self.may_be_unrouted() => not_tested(format!(
                "Traefik sends that response if it has no such router. See the logs of {front}."
            )),
            400.. => not_tested("The proxy or a middleware may have sent that response.".into()),
            300.. if self.has_middlewares || self.route.is_none() => {
                not_tested("A middleware may have sent that redirect.".into())
            }
            _ => Step::new(kind, StepState::Ok, text),
        }
    }
}
