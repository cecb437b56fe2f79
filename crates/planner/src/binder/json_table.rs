//! JSON_TABLE in FROM.

use std::sync::Arc;

use tidewater_expr::{JsonColumn, JsonResponse, JsonTable, TableFunction};
use tidewater_parser::ast;
use tidewater_types::{ErrorCode, FieldType, Json, JsonPath, SqlError, TypeCode, TypeFlags, deeper};

use super::from::{From, name_derived};
use super::{Binder, Env, ScopeColumn};
use crate::PlanError;
use crate::logical::{Generate, Logical};

impl Binder<'_> {
    pub(super) fn bind_json_table(&mut self, table: &ast::JsonTable) -> Result<From, PlanError> {
        let mut env = Env::empty("a table function argument");
        let levels = self.see_tables_beside();
        let document = self.bind_expr(&mut env, &table.document);
        self.outer.truncate(levels);
        let document = document?;
        let is_document = |field_type: &FieldType| {
            field_type.is_string() || matches!(field_type.code, TypeCode::Json | TypeCode::Null)
        };
        if !is_document(document.field_type_ref()) {
            return Err(PlanError::Sql(SqlError::with(ErrorCode::InvalidTypeForJson, &[&1, &"json_table"])));
        }
        let (mut names, mut types) = (Vec::new(), Vec::new());
        let rows = self.json_rows(&table.rows, &mut names, &mut types)?;
        let columns: Vec<_> = types.into_iter().map(|field_type| self.computed_column(field_type)).collect();
        let scope = columns.iter().cloned().zip(names);
        let scope = scope.map(|(column, name)| ScopeColumn::computed(column, name)).collect();
        let plan = Logical::Generate(Box::new(Generate {
            child: env.plan,
            function: TableFunction::JsonTable(Arc::new(rows)),
            args: vec![document],
            columns,
            outer: false,
            has_distinct_rows: false,
            is_optional: false,
            consumed: Default::default(),
        }));
        name_derived(plan, scope, &table.alias, &[])
    }

    fn json_rows(
        &self,
        rows: &ast::JsonRows,
        names: &mut Vec<Arc<str>>,
        types: &mut Vec<FieldType>,
    ) -> Result<JsonTable, PlanError> {
        let mut columns = Vec::new();
        for column in &rows.columns {
            let mut named = |name: &ast::Ident, field_type: &FieldType| {
                names.push(name.as_str().into());
                types.push(field_type.clone());
            };
            columns.push(match column {
                ast::JsonColumn::Ordinality(name) => {
                    named(name, &FieldType::int());
                    JsonColumn::Ordinality
                }
                ast::JsonColumn::Value { name, data_type, path, on_empty, on_error } => {
                    let field_type = self.column_type(data_type)?;
                    named(name, &field_type);
                    JsonColumn::Value {
                        name: name.as_str().into(),
                        field_type,
                        path: json_path(path)?,
                        on_empty: response(name, on_empty.as_ref())?,
                        on_error: response(name, on_error.as_ref())?,
                    }
                }
                ast::JsonColumn::Exists { name, data_type, path } => {
                    let field_type = self.column_type(data_type)?;
                    named(name, &field_type);
                    JsonColumn::Exists { field_type, path: json_path(path)? }
                }
                ast::JsonColumn::Nested(inner) => {
                    JsonColumn::Nested(deeper(|| self.json_rows(inner, names, types))?)
                }
            });
        }
        Ok(JsonTable { path: json_path(&rows.path)?, columns })
    }
}

impl Binder<'_> {
    /// The type of a column, which has the limits and the padding of a stored column, not those of a CAST.
    fn column_type(&self, data_type: &ast::DataType) -> Result<FieldType, PlanError> {
        use ast::TypeName as T;
        let cast = self.cast_type(data_type)?;
        let mut own = match (data_type.name, data_type.length.zip(data_type.scale)) {
            (T::Bool | T::TinyInt, _) => FieldType::new(TypeCode::Tiny),
            (T::SmallInt, _) => FieldType::new(TypeCode::Short),
            (T::MediumInt, _) => FieldType::new(TypeCode::Int24),
            (T::Int, _) => FieldType::new(TypeCode::Long),
            (T::Float | T::Double, Some((digits, scale))) => {
                let real = if data_type.name == T::Float { FieldType::float() } else { cast };
                FieldType { length: digits.min(255) as i32, decimals: scale.min(30) as i32, ..real }
            }
            (T::Timestamp, _) => FieldType { code: TypeCode::Timestamp, ..cast },
            (T::Char | T::Binary, _) if data_type.length.is_none() => {
                FieldType { code: TypeCode::String, length: 1, ..cast }
            }
            (T::Char, _) => FieldType { code: TypeCode::String, ..cast },
            (T::VarBinary, _) => FieldType { code: TypeCode::VarString, ..cast },
            (T::TinyText | T::TinyBlob, _) => FieldType { code: TypeCode::TinyBlob, length: 0xff, ..cast },
            _ => cast,
        };
        if data_type.unsigned {
            own.flags.insert(TypeFlags::UNSIGNED);
        }
        Ok(own)
    }
}

fn json_path(text: &str) -> Result<JsonPath, PlanError> {
    JsonPath::parse(text).map_err(|error| tidewater_expr::ExprError::Json(error).into())
}

fn response(name: &ast::Ident, response: Option<&ast::JsonResponse>) -> Result<JsonResponse, PlanError> {
    Ok(match response {
        None | Some(ast::JsonResponse::Null) => JsonResponse::Null,
        Some(ast::JsonResponse::Error) => JsonResponse::Error,
        Some(ast::JsonResponse::Default(text)) => {
            let invalid = |_| PlanError::Sql(SqlError::with(ErrorCode::InvalidDefault, &[&name.as_str()]));
            JsonResponse::Default(Json::parse(text).map_err(invalid)?)
        }
    })
}
