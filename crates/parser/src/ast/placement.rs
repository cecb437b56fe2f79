//! Placement policies.

use super::Ident;

/// CREATE, ALTER or DROP PLACEMENT POLICY.
#[derive(Clone, Debug, PartialEq)]
pub struct ChangePolicy {
    /// Which of them.
    pub verb: PolicyVerb,
    /// IF NOT EXISTS, or IF EXISTS.
    pub is_lenient: bool,
    /// The policy.
    pub name: Ident,
    /// Names in capitals, and values; numbers as their digits.
    pub options: Vec<(String, String)>,
}

/// What happens to a placement policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are TiDB's words")]
pub enum PolicyVerb {
    Create,
    CreateOrReplace,
    Alter,
    Drop,
}
