//! MySQL errors that only table definitions raise.

use tidewater_types::ErrorDefinition;

const fn general(number: u16, template: &'static str) -> ErrorDefinition {
    ErrorDefinition::new(number, b"HY000", template)
}

pub(crate) const BLOB_IN_PARTITION_FUNCTION: ErrorDefinition =
    general(1502, "A BLOB field is not allowed in partition function");
pub(crate) const MIXED_PARTITION_ENGINES: ErrorDefinition =
    general(1497, "The mix of handlers in the partitions is not allowed");
pub(crate) const TOO_MANY_PARTITION_FIELDS: ErrorDefinition =
    general(1655, "Too many fields in 'list of partition fields'");
pub(crate) const UNKNOWN_ALGORITHM: ErrorDefinition = general(1800, "Unknown ALGORITHM '%s'");
pub(crate) const UNKNOWN_LOCK: ErrorDefinition = general(1801, "Unknown LOCK type '%s'");
pub(crate) const INVALID_YEAR_WIDTH: ErrorDefinition =
    general(1818, "Invalid display width. Use YEAR instead.");
pub(crate) const INVALID_FIELD_SIZE: ErrorDefinition = general(3013, "Invalid size for column '%s'.");
pub(crate) const ELEMENT_TOO_LONG: ErrorDefinition =
    general(3505, "Too long enumeration/set value for column %s.");
pub(crate) const SPATIAL_UNIQUE_INDEX: ErrorDefinition =
    general(3728, "Spatial indexes can't be primary or unique indexes.");
pub(crate) const SPATIAL_INDEX_TYPE: ErrorDefinition =
    general(3729, "The index type %s is not supported for spatial indexes.");
pub(crate) const FOREIGN_KEY_ON_VIRTUAL_COLUMN: ErrorDefinition =
    general(3733, "Foreign key '%s' uses virtual column '%s' which is not supported.");
pub(crate) const FULLTEXT_FUNCTIONAL_INDEX: ErrorDefinition =
    general(3759, "Fulltext functional index is not supported.");
pub(crate) const SPATIAL_FUNCTIONAL_INDEX: ErrorDefinition =
    general(3760, "Spatial functional index is not supported.");
pub(crate) const GENERATED_NAMED_FUNCTION: ErrorDefinition =
    general(3763, "Expression of generated column '%s' contains a disallowed function: %s.");
pub(crate) const GENERATED_ROW_VALUE: ErrorDefinition =
    general(3764, "Expression of generated column '%s' cannot refer to a row value.");
pub(crate) const DEFAULT_NON_PRIOR: ErrorDefinition = general(
    3767,
    "Default value expression of column '%s' cannot refer to a column defined after it if that column is a \
     generated column or has an expression as default value.",
);
pub(crate) const DEFAULT_AUTO_INCREMENT: ErrorDefinition =
    general(3768, "Default value expression of column '%s' cannot refer to an auto-increment column.");
pub(crate) const DEFAULT_FUNCTION: ErrorDefinition =
    general(3769, "Default value expression of column '%s' contains a disallowed function.");
pub(crate) const DEFAULT_ROW_VALUE: ErrorDefinition =
    general(3771, "Default value expression of column '%s' cannot refer to a row value.");
pub(crate) const DEFAULT_VARIABLES: ErrorDefinition =
    general(3772, "Default value expression of column '%s' cannot refer user or system variables.");
pub(crate) const CHECK_ON_REFERENTIAL_ACTION: ErrorDefinition = general(
    3823,
    "Column '%s' cannot be used in a check constraint '%s': needed in a foreign key constraint '%s' \
     referential action.",
);
pub(crate) const AMBIGUOUS_CONSTRAINT: ErrorDefinition = general(
    3939,
    "Table has multiple constraints with the name '%s'. Please use constraint specific 'DROP' clause.",
);
pub(crate) const ENFORCEMENT_NOT_SUPPORTED: ErrorDefinition =
    general(3941, "Altering constraint enforcement is not supported for the constraint '%s'.");
