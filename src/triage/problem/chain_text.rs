//! The text of a chain, which leads from what users notice to its cause.

use std::sync::Arc;

use skep_cluster::{Subject, logs::StatedError};

/// The headline and the links of a chain at one time.
/// A resolved problem keeps those of its worst moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainText {
    pub(crate) headline: String,
    pub(crate) links: Vec<Link>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    pub object: String,
    /// The object that actions apply to. For a site, this is the service behind it.
    pub subject: Subject,
    /// The object's state, without a final period.
    pub text: String,
    pub logged_error: Option<Arc<StatedError>>,
    /// A clause that describes the object as the start of a chain, such as `shop_db is down`.
    pub(crate) as_effect: String,
    /// A clause that describes the object as the end of a chain.
    pub(crate) as_cause: String,
    /// The part of `text` that the headline leaves out, if the link is the only one.
    pub(crate) remainder: String,
}
