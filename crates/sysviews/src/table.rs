//! The declaration of a virtual table.

use std::sync::Arc;

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use tidewater_accounts::{Privileges, Rights};
use tidewater_types::{Collation, FieldType, SqlError, TypeCode, TypeFlags};

use crate::source::Located;
use crate::{Row, Source};

/// The number of catalog tables that are described in one batch.
const TABLES_PER_BATCH: usize = 64;

/// A table whose rows are computed on each read.
#[derive(Clone)]
pub struct VirtualTable {
    pub(crate) schema: &'static str,
    pub(crate) name: String,
    pub(crate) columns: Vec<(&'static str, Column)>,
    pub(crate) privilege: Privilege,
    pub(crate) rows: Rows,
    pub(crate) has_cluster_form: bool,
    pub(crate) is_across_nodes: bool,
    /// The node's copies of the schema and the grants are current only under its lease, so this is the default.
    pub(crate) needs_lease: bool,
    /// The number of final columns that `SELECT *` omits.
    pub(crate) invisible_columns: usize,
}

impl VirtualTable {
    /// Declares a table. In a stored database, such as `mysql`, it is found by name but not listed.
    ///
    /// A node that has lost its schema lease refuses to read it, unless it describes single nodes, as declared by
    /// [`Self::with_cluster_form`] or [`Self::across_nodes`].
    pub fn new(schema: &'static str, name: &str, columns: &[(&'static str, Column)], rows: Rows) -> Self {
        let (name, columns) = (name.to_owned(), columns.to_vec());
        let needs_lease = !matches!(rows, Rows::Empty);
        Self {
            schema,
            name,
            columns,
            privilege: Privilege::None,
            rows,
            has_cluster_form: false,
            is_across_nodes: false,
            needs_lease,
            invisible_columns: 0,
        }
    }

    /// Sets the privilege that a reader needs.
    pub fn requiring(self, privilege: Privilege) -> Self {
        Self { privilege, ..self }
    }

    /// Appends columns that are returned only if a query names them.
    pub fn with_invisible_columns(mut self, columns: Columns) -> Self {
        self.columns.extend(columns);
        self.invisible_columns += columns.len();
        self
    }

    /// Also declares `CLUSTER_<name>`, which has the rows of all SQL nodes and their address in a column `INSTANCE`.
    pub fn with_cluster_form(self) -> Self {
        Self { has_cluster_form: true, ..self.without_lease() }
    }

    /// Makes the table itself return the rows of all SQL nodes. A column `INSTANCE` receives their address.
    pub fn across_nodes(self) -> Self {
        Self { is_across_nodes: true, ..self.without_lease() }
    }

    /// Keeps the table readable during an outage. It must be constant, or serve to diagnose the outage.
    pub(crate) fn without_lease(self) -> Self {
        Self { needs_lease: false, ..self }
    }

    pub(crate) fn position(&self, column: &str) -> Option<usize> {
        self.columns.iter().position(|(name, _)| name.eq_ignore_ascii_case(column))
    }

    /// Checks the reader's privilege and starts to compute the rows.
    pub(crate) fn read(&self, source: Source) -> Result<Batches, SqlError> {
        self.check(&source.privileges)?;
        if self.is_across_nodes {
            return Ok(stream::once(crate::fan_out::gather(self.clone(), source)).try_flatten().boxed());
        }
        Ok(self.rows.start(source))
    }

    pub(crate) fn check(&self, privileges: &Privileges) -> Result<(), SqlError> {
        match self.privilege {
            Privilege::None => Ok(()),
            Privilege::Process => privileges.check_global(Rights::PROCESS, "PROCESS"),
            Privilege::Select if privileges.on_table(self.schema, &self.name).contains(Rights::SELECT) => {
                Ok(())
            }
            Privilege::Select => Err(privileges.table_denied(&self.name, "SELECT")),
        }
    }
}

/// What a reader needs in addition to the checks that apply to every table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Privilege {
    /// Nothing. The table omits the rows that the reader may not see.
    None,
    /// `PROCESS`.
    Process,
    /// A `SELECT` grant, which is otherwise implied for `performance_schema`.
    Select,
}

/// Rows in batches of any size. A scan can be killed between two batches.
pub type Batches = BoxStream<'static, Result<Vec<Row>, SqlError>>;

/// How a table gets its rows.
#[derive(Clone)]
#[non_exhaustive]
pub enum Rows {
    /// The table exists for clients that expect it, and never has rows.
    Empty,
    /// A function computes them.
    From(Arc<dyn Fn(Source) -> Batches + Send + Sync>),
}

impl Rows {
    /// For a small table that is computed from memory.
    pub fn computed(rows: impl Fn(&Source) -> Vec<Row> + Send + Sync + 'static) -> Self {
        Self::streamed(move |source| stream::iter([Ok(rows(&source))]))
    }

    /// For a small table that needs I/O.
    pub fn fetched<F>(rows: impl Fn(Source) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Vec<Row>, SqlError>> + Send + 'static,
    {
        Self::streamed(move |source| stream::once(rows(source)))
    }

    /// For a table that is computed as it is read.
    pub fn streamed<S>(rows: impl Fn(Source) -> S + Send + Sync + 'static) -> Self
    where
        S: Stream<Item = Result<Vec<Row>, SqlError>> + Send + 'static,
    {
        Self::From(Arc::new(move |source| rows(source).boxed()))
    }

    pub(crate) fn start(&self, source: Source) -> Batches {
        match self {
            Self::Empty => stream::empty().boxed(),
            Self::From(provider) => provider(source),
        }
    }

    /// For a table that describes the catalog's tables. `names` are its columns with their database and name.
    pub(crate) fn per_table(names: [&'static str; 2], rows: fn(&Source, &[Located<'_>]) -> Vec<Row>) -> Self {
        Self::streamed(move |source| {
            let tables = source.tables(names).into_iter();
            let tables: Vec<_> = tables.map(|(home, table)| (Arc::clone(home), Arc::clone(table))).collect();
            stream::iter(tables).chunks(TABLES_PER_BATCH).map(move |batch| {
                Ok(rows(&source, &batch.iter().map(|(home, table)| (home, table)).collect::<Vec<_>>()))
            })
        })
    }
}

/// The names and types of a table's columns.
pub type Columns = &'static [(&'static str, Column)];

/// The type of a column.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Column {
    /// VARCHAR(n).
    Text(i32),
    /// LONGTEXT.
    Long,
    /// BIGINT.
    Int,
    /// BIGINT UNSIGNED.
    UInt,
    /// DATETIME.
    DateTime,
    /// DATETIME(6).
    DateTime6,
    /// TIME(6).
    Time6,
    /// DOUBLE.
    Double,
    /// JSON.
    Json,
    /// INT UNSIGNED.
    #[doc(hidden)]
    UInt32,
}

impl Column {
    pub(crate) fn field_type(self) -> FieldType {
        let collation = Collation::Utf8mb4GeneralCi;
        match self {
            Self::Text(length) => FieldType::varchar(length).with_collation(collation),
            Self::Long => FieldType::new(TypeCode::LongBlob).with_collation(collation),
            Self::Int => FieldType::int(),
            Self::UInt => FieldType::uint(),
            Self::UInt32 => {
                FieldType { length: 10, ..FieldType::new(TypeCode::Long).with_flags(TypeFlags::UNSIGNED) }
            }
            Self::DateTime => FieldType::datetime(0),
            Self::DateTime6 => FieldType::datetime(6),
            Self::Time6 => FieldType::duration(6),
            Self::Double => FieldType::double(),
            Self::Json => FieldType::json(),
        }
    }
}

/// Declares [`Columns`]. Adjacent columns can share a type: `columns! { USER HOST: Text(64), ID: UInt }`.
macro_rules! columns {
    ($($($name:ident)+: $kind:expr),+ $(,)?) => {{
        use $crate::Column::*;
        &[$($((stringify!($name), $kind)),+),+]
    }};
}
pub(crate) use columns;
