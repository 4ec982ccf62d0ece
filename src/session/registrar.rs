//! Assigns Swarms to sessions so that all managers of a Swarm end up in the same session.

use std::collections::HashMap;

use tokio::sync::{mpsc, oneshot};

use super::link::managers::KnownManager;
use crate::grant::ClusterNo;

/// Managers to hand over to the session that already owns their Swarm.
pub(super) struct Join {
    pub managers: Vec<KnownManager>,
    /// Whether the managers come from a read-only session.
    pub read_only: bool,
}

/// A handle to the task that tracks which session owns which Swarm.
#[derive(Clone)]
pub(super) struct Registrar(mpsc::Sender<Question>);

type Joiner = mpsc::Sender<Join>;

pub(super) enum Question {
    /// Registers a session as the owner of a Swarm.
    Claim {
        swarm: String,
        no: ClusterNo,
        joiner: Joiner,
        answer: oneshot::Sender<Option<(ClusterNo, Joiner)>>,
    },
    /// Looks up the session that should receive the managers of a Swarm.
    Home { swarm: String, no: ClusterNo, answer: oneshot::Sender<Option<Joiner>> },
}

impl Registrar {
    /// Creates a registrar and the receiver for its requests.
    pub fn new() -> (Self, mpsc::Receiver<Question>) {
        let (ask, questions) = mpsc::channel(16);
        (Self(ask), questions)
    }

    /// Serves requests until all sessions have ended. `spares` are sessions without managers yet.
    pub async fn answer(mut questions: mpsc::Receiver<Question>, mut spares: Vec<Joiner>) {
        let mut known: HashMap<String, (ClusterNo, Joiner)> = HashMap::new();
        let mut homes: HashMap<String, Joiner> = HashMap::new();
        while let Some(question) = questions.recv().await {
            match question {
                Question::Claim { swarm, no, joiner, answer } => {
                    let other = known.get(&swarm);
                    let other = other.filter(|(of, joiner)| *of != no && !joiner.is_closed());
                    let other = other.cloned();
                    if other.is_none() {
                        known.retain(|_, (of, _)| *of != no);
                        known.insert(swarm, (no, joiner));
                    }
                    let _ = answer.send(other);
                }
                Question::Home { swarm, no, answer } => {
                    let has = known.get(&swarm).filter(|(of, j)| *of != no && !j.is_closed());
                    let home = has.map(|(_, joiner)| joiner.clone());
                    let home = home.or_else(|| homes.get(&swarm).cloned());
                    let home = home.or_else(|| {
                        let spare = spares.pop()?;
                        homes.insert(swarm, spare.clone());
                        Some(spare)
                    });
                    let _ = answer.send(home);
                }
            }
        }
    }

    /// Returns the other session that owns `swarm`, or else assigns a spare session if there is
    /// one.
    pub async fn home_of(&self, swarm: &str, no: ClusterNo) -> Option<Joiner> {
        let (answer, got) = oneshot::channel();
        self.0.send(Question::Home { swarm: swarm.to_owned(), no, answer }).await.ok()?;
        got.await.ok().flatten()
    }

    /// Claims `swarm` for a session. If another live session already owns it, returns that session.
    pub async fn claim(
        &self,
        swarm: &str,
        no: ClusterNo,
        joiner: &mpsc::Sender<Join>,
    ) -> Option<(ClusterNo, mpsc::Sender<Join>)> {
        let (answer, got) = oneshot::channel();
        let (swarm, joiner) = (swarm.to_owned(), joiner.clone());
        self.0.send(Question::Claim { swarm, no, joiner, answer }).await.ok()?;
        got.await.ok().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn joiner() -> (Joiner, mpsc::Receiver<Join>) {
        mpsc::channel(1)
    }

    #[tokio::test]
    async fn swarm_is_owned_by_one_session_until_that_session_ends() {
        let (registrar, questions) = Registrar::new();
        tokio::spawn(Registrar::answer(questions, Vec::new()));
        let ((one, a), (two, _b)) = (joiner(), joiner());
        let claim = async |swarm: &str, no, joiner: &Joiner| {
            registrar.claim(swarm, ClusterNo(no), joiner).await.map(|(no, _)| no.0)
        };
        assert_eq!(claim("red", 1, &one).await, None, "the Swarm had no owner");
        assert_eq!(claim("red", 1, &one).await, None, "the session already owns the Swarm");
        assert_eq!(claim("red", 2, &two).await, Some(1));
        assert_eq!(claim("blue", 2, &two).await, None);
        // A recreated Swarm has a new ID, and claiming it releases the old one.
        assert_eq!(claim("green", 1, &one).await, None);
        assert_eq!(claim("red", 3, &two).await, None);
        drop(a);
        assert_eq!(claim("green", 2, &two).await, None, "the owning session has ended");
    }

    #[tokio::test]
    async fn foreign_managers_join_the_owning_session_or_a_spare() {
        let (registrar, questions) = Registrar::new();
        let ((spare, _s), (one, _a)) = (joiner(), joiner());
        tokio::spawn(Registrar::answer(questions, vec![spare.clone()]));
        let home = async |swarm: &str, no| registrar.home_of(swarm, ClusterNo(no)).await;
        registrar.claim("red", ClusterNo(1), &one).await;
        assert!(home("red", 2).await.is_some_and(|joiner| joiner.same_channel(&one)));
        assert!(home("blue", 1).await.is_some_and(|joiner| joiner.same_channel(&spare)));
        let again = home("blue", 2).await;
        assert!(
            again.is_some_and(|joiner| joiner.same_channel(&spare)),
            "the same spare is reused"
        );
        assert!(home("green", 1).await.is_none(), "no spare session is left");
        assert!(home("red", 1).await.is_none(), "the requesting session is never returned");
    }

    #[tokio::test]
    async fn ended_session_does_not_receive_managers() {
        let (registrar, questions) = Registrar::new();
        let ((spare, _s), (one, a)) = (joiner(), joiner());
        tokio::spawn(Registrar::answer(questions, vec![spare.clone()]));
        registrar.claim("red", ClusterNo(1), &one).await;
        drop(a);
        let home = registrar.home_of("red", ClusterNo(2)).await;
        assert!(home.is_some_and(|joiner| joiner.same_channel(&spare)));
    }
}
