//! MySQL errors that only the binder raises.

use tidewater_types::ErrorDefinition;

pub(super) const COLUMN_NOT_UPDATABLE: ErrorDefinition =
    ErrorDefinition::new(1348, b"HY000", "Column '%s' is not updatable");
pub(super) const JOIN_VIEW_TWO_TABLES: ErrorDefinition = ErrorDefinition::new(
    1393,
    b"HY000",
    "Can not modify more than one base table through a join view '%s.%s'",
);
pub(super) const JOIN_VIEW_WITHOUT_COLUMNS: ErrorDefinition =
    ErrorDefinition::new(1394, b"HY000", "Can not insert into join view '%s.%s' without fields list");
pub(super) const AGGREGATE_ORDERS_UNION: ErrorDefinition = ErrorDefinition::new(
    3028,
    b"HY000",
    "Expression #%d of ORDER BY contains aggregate function and applies to a UNION, EXCEPT or INTERSECT",
);
pub(super) const AGGREGATE_ORDERS_ROWS: ErrorDefinition = ErrorDefinition::new(
    3029,
    b"HY000",
    "Expression #%d of ORDER BY contains aggregate function and applies to the result of a non-aggregated query",
);
pub(super) const AGGREGATE_NOT_SELECTED: ErrorDefinition = ErrorDefinition::new(
    3066,
    b"HY000",
    "Expression #%d of ORDER BY clause is not in SELECT list, contains aggregate function; \
     this is incompatible with DISTINCT",
);
pub(super) const EMPTY_VALUES_ROW: ErrorDefinition = ErrorDefinition::new(
    3942,
    b"HY000",
    "Each row of a VALUES clause must have at least one column, unless when used as source in an INSERT statement.",
);
pub(super) const DEFAULT_IN_VALUES: ErrorDefinition = ErrorDefinition::new(
    3943,
    b"HY000",
    "A VALUES clause cannot use DEFAULT values, unless used as a source in an INSERT statement.",
);
