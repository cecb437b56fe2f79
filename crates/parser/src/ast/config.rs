//! `SET CONFIG`.

/// `SET CONFIG {type | 'instance'} name = value`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SetConfig {
    /// The instances to change.
    pub target: ConfigTarget,
    /// The name of the item, in lower case.
    pub name: String,
    /// The text of the constant.
    pub value: String,
}

/// The instances that `SET CONFIG` changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigTarget {
    /// All instances of a type, in lower case, such as `tikv`.
    Type(String),
    /// The instance with this address.
    Instance(String),
}
