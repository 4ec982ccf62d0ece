//! Classifies requests by how long they occupy an SSH session.

use hyper::{Request, header::UPGRADE};

use crate::connect::SessionUse;

pub(super) fn session_use<B>(request: &Request<B>) -> SessionUse {
    let query = request.uri().query().unwrap_or_default();
    let has = |parameter| query.split('&').any(|pair| pair.starts_with(parameter));
    match request.uri().path().rsplit('/').next().unwrap_or_default() {
        _ if request.headers().contains_key(UPGRADE) => SessionUse::Operation,
        "events" if has("until=") => SessionUse::Request,
        "events" if has("since=") => SessionUse::Events,
        // The stream of task exits only makes skep notice a crash sooner.
        "events" if has("filters=") => SessionUse::Optional,
        "logs" if has("follow=1") => SessionUse::Log,
        "logs" | "stats" | "archive" | "get" | "df" | "wait" => SessionUse::Operation,
        _ => SessionUse::Request,
    }
}
