//! Plans describe a write: what it changes, which tasks it affects and what could go wrong.
//!
//! This module performs no I/O. A plan is built from freshly read documents and the store, and is
//! then shown to the user. Its `approve` method turns it into the only type that an executor accepts.
//!
//! Each folder is one layer, and imports only from the layers below it.
//!
//! | Layer | Question |
//! |---|---|
//! | `job` | What does a job, a shell or a cleanup do? |
//! | `maintenance` | How do tasks move without an outage? |
//! | `stack` | Which writes does a deploy make, and in which order? |
//! | `input` | Which change has the user entered? |
//! | `change` | What does one change write to each of its objects? |
//! | `review` | What does the user see and confirm? |
//! | `effects` | What happens to the running tasks? |
//! | `risk` | What can go wrong, and how bad is that? |
//! | `object` | What is written to, and why is a write refused? |

mod change;
mod effects;
mod input;
mod job;
pub mod maintenance;
mod object;
mod review;
mod risk;
mod stack;

pub(crate) use self::effects::{describe_paused_nodes, placement::explain_shortage};
pub use self::{change::*, effects::*, input::*, job::*, object::*, review::*, risk::*, stack::*};
