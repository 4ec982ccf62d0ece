//! `skep run`: runs a command once with a service's image, environment, secrets and networks.

use skep_action::plan::task::TaskRequest;

/// Returns the request for [`super::shared::job::run`].
pub fn request(service: &str, command: &[String], no_entrypoint: bool) -> TaskRequest {
    TaskRequest::Run { service: service.to_owned(), command: command.to_vec(), no_entrypoint }
}
