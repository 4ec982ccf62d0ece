//! Applies and audits an approved change to the Swarm itself.

use skep_cluster::{JoinRole, SwarmSettings, UnlockKey};
use skep_engine::{Engine, EngineError};

use super::{
    audit::Audit,
    plan::{ApprovedSwarmChange, Outcome, SwarmChange, SwarmReport},
};

/// Reads the Swarm's settings and join tokens.
///
/// # Errors
/// Fails if the request fails or the response is incomplete.
pub async fn read_settings(engine: &Engine) -> Result<SwarmSettings, EngineError> {
    SwarmSettings::parse(&engine.inspect_swarm().await?).ok_or_else(|| EngineError::Api {
        request: "GET /swarm".into(),
        status: 200,
        message: "the Swarm has no ID, version or spec".into(),
    })
}

/// Sends the change to `engine` once. `cluster` identifies the Swarm in the audit file.
pub async fn apply(
    approved: &ApprovedSwarmChange,
    engine: &Engine,
    audit: &Audit,
    cluster: &str,
) -> SwarmReport {
    let change = approved.plan();
    let engine = engine.for_writing(approved.grant());
    let send = async {
        match change {
            SwarmChange::RotateToken { swarm, role } => rotate_token(&engine, swarm, *role).await,
            SwarmChange::Unlock { key, .. } => unlock(&engine, key).await,
        }
    };
    let (outcome, audit_error) = audit.write(cluster, change.into(), Box::pin(send)).await;
    SwarmReport { change: change.clone(), outcome, audit_error }
}

async fn rotate_token(engine: &Engine, swarm: &str, role: JoinRole) -> Outcome {
    // The write replaces the whole spec, so it must carry the current one.
    let before = match read_settings(engine).await {
        Ok(settings) if *settings.id == *swarm => settings,
        Ok(_) => {
            return Outcome::Rejected(format!("{} belongs to another Swarm", engine.endpoint()));
        }
        Err(error) => return Outcome::Rejected(error.brief()),
    };
    let sent = engine.rotate_join_token(role, before.version, &before.spec).await;
    match (sent, read_settings(engine).await) {
        (_, Ok(after)) if after.id == before.id && is_rotated(&before, &after, role) => {
            Outcome::Applied { version: after.version, warnings: Vec::new() }
        }
        (Err(EngineError::OutOfSequence), _) => {
            Outcome::Outdated("the Swarm's settings changed at the same time".into())
        }
        (Err(error), _) if error.is_outcome_unknown() => Outcome::Unknown(error.brief()),
        (Err(error), _) => Outcome::Rejected(error.brief()),
        (Ok(()), Ok(_)) => {
            Outcome::Unknown("the write was accepted, but the token is unchanged".into())
        }
        (Ok(()), Err(error)) => Outcome::Unknown(format!(
            "the write was accepted, but the token can't be read back: {}",
            error.brief()
        )),
    }
}

fn is_rotated(before: &SwarmSettings, after: &SwarmSettings, role: JoinRole) -> bool {
    before.join_token(role).zip(after.join_token(role)).is_some_and(|(old, new)| old != new)
}

async fn unlock(engine: &Engine, key: &UnlockKey) -> Outcome {
    let applied = |warnings: Vec<String>| Outcome::Applied { version: 0, warnings };
    match engine.unlock(key).await {
        Ok(()) => applied(Vec::new()),
        Err(error) if error.is_outcome_unknown() => {
            match engine.local_node_state().await.as_deref() {
                Ok("active") => applied(Vec::new()),
                // A wrong key fails at once, so a manager that is still starting has accepted it.
                Ok("pending") if error.is_timeout() => {
                    applied(vec!["It is waiting for a majority of the managers.".into()])
                }
                _ => Outcome::Unknown(error.brief()),
            }
        }
        // The engine rejects a wrong key with status 401, as a proxy rejects a request.
        Err(EngineError::Forbidden { message, .. } | EngineError::Api { message, .. }) => {
            Outcome::Rejected(message)
        }
        Err(error) => Outcome::Rejected(error.brief()),
    }
}
