//! From syntax to descriptions: what CREATE and ALTER TABLE say becomes [`TableInfo`](tidewater_catalog::TableInfo)s,
//! columns and indexes, checked as MySQL checks them. Pure functions: no storage, no clock.

mod auto_random;
mod check;
mod check_text;
mod column;
mod data_type;
mod default_expression;
mod default_text;
mod expression_index;
mod generated;
mod index;
mod index_rules;
mod options;
mod partition;
mod sequence;
mod table;
mod table_rules;
mod ttl;
mod vector_index;

pub(crate) use auto_random::{SHARD_BITS_MAX, check_auto_random, check_auto_random_change};
pub use check::build_check;
pub(crate) use check::{build_check_in_mode, refuse};
pub use check_text::catalog_text;
pub(crate) use column::primary_cant_be_null;
pub use column::{ColumnParts, build_column, set_default};
pub(crate) use column::{check_identifier, check_place, store_literal};
pub(crate) use data_type::duplicate_element;
pub use data_type::{auto_increment_max, build_field_type};
#[doc(hidden)]
pub use default_expression::default_inputs;
pub use default_text::column_expression_text;
pub(crate) use default_text::parse_expression;
#[doc(hidden)]
pub use expression_index::drop_unused_keys;
pub(crate) use expression_index::{
    current_index_name, drop_hidden_keys, is_hidden_key, outgrows_hidden_keys, rename_hidden_keys,
    retype_hidden_keys,
};
pub use generated::check_generated;
pub(crate) use generated::dependencies;
pub use index::{add_index, add_index_in_zone, check_index_columns, free_index_name};
pub(crate) use index::{check_indexed_type, check_key_lengths, column_key};
pub(crate) use index_rules::{check_index_name, fit_index};
pub use options::check_same_charset;
pub(crate) use options::{charsets, check_options, table_comment};
pub use partition::partition_table;
pub(crate) use partition::retype_partitions;
pub(crate) use partition::{
    Bounds, add_definitions, add_numbered, build_partitions, check_definitions, check_global,
    check_unique_key, evaluate, partition_columns,
};
pub use sequence::build_sequence;
pub(crate) use table::{
    COLUMNS_MAX, check_auto_increment, cluster, collation_of_options, next_foreign_key_name,
    order_unique_keys, separate_counters,
};
pub use table::{
    DefineContext, build_table, build_table_like, build_table_with, foreign_key_info, resolve_charset,
};
pub(crate) use table_rules::check_changed_table;
#[doc(hidden)]
pub use table_rules::row_bytes;
pub(crate) use ttl::{build_ttl, check_ttl};
