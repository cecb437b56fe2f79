//! What a file says about its columns outside its schema: Arrow's types and GeoParquet's reference systems.

use arrow::ipc;
use base64::Engine;
use parquet::basic::LogicalType;
use parquet::file::metadata::FileMetaData;
use parquet::schema::types::ColumnDescriptor;
use serde_json::Value;

/// Longitude and latitude, the default of Parquet and GeoParquet. MySQL stores its coordinates in this order too.
const WGS_84: u32 = 4326;

pub(super) struct Annotations<'a> {
    metadata: &'a FileMetaData,
    /// By leaf; empty if the file has no Arrow schema that fits.
    arrow: Vec<ArrowLeaf>,
    geo: Value,
}

#[derive(Clone, Copy, Default)]
pub(super) struct ArrowLeaf {
    /// The unit, if the integers are durations.
    pub(super) per_second: Option<i64>,
    /// The length of the enclosing list, if that is fixed.
    pub(super) list_length: Option<i32>,
}

impl<'a> Annotations<'a> {
    pub(super) fn of(metadata: &'a FileMetaData) -> Self {
        let arrow = entry(metadata, "ARROW:schema").and_then(arrow_leaves);
        Self {
            metadata,
            arrow: arrow
                .filter(|leaves| leaves.len() == metadata.schema_descr().num_columns())
                .unwrap_or_default(),
            geo: entry(metadata, "geo").and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default(),
        }
    }

    pub(super) fn arrow(&self, leaf: usize) -> ArrowLeaf {
        self.arrow.get(leaf).copied().unwrap_or_default()
    }

    /// Returns the SRID of a geometry column, which is 0 if its reference system has no EPSG code.
    pub(super) fn srid(&self, column: &ColumnDescriptor) -> Option<u32> {
        let name = match (column.logical_type_ref(), column.path().parts()) {
            (Some(LogicalType::Geometry(geometry)), _) => geometry.crs.as_deref(),
            (Some(LogicalType::Geography(geography)), _) => geography.crs.as_deref(),
            (None, [name]) if self.geo["columns"][name]["encoding"] == "WKB" => {
                let system = self.geo["columns"][name].get("crs");
                return Some(system.map_or(Some(WGS_84), projjson_code).unwrap_or(0));
            }
            _ => return None,
        };
        let Some(name) = name.filter(|name| !name.is_empty()) else { return Some(WGS_84) };
        let projjson = |text: &str| projjson_code(&serde_json::from_str(text).ok()?);
        let code = match name.split_once(':') {
            Some(("projjson", key)) => entry(self.metadata, key).and_then(projjson),
            Some((authority, code)) if !name.starts_with('{') => epsg_code(authority, code),
            _ => projjson(name),
        };
        Some(code.unwrap_or(0))
    }
}

fn entry<'a>(metadata: &'a FileMetaData, key: &str) -> Option<&'a str> {
    metadata.key_value_metadata()?.iter().find(|entry| entry.key == key)?.value.as_deref()
}

fn projjson_code(system: &Value) -> Option<u32> {
    epsg_code(system["id"]["authority"].as_str()?, system["id"]["code"].to_string().trim_matches('"'))
}

fn epsg_code(authority: &str, code: &str) -> Option<u32> {
    match (authority, code) {
        ("OGC", "CRS84") => Some(WGS_84),
        ("EPSG" | "srid", _) => code.parse().ok(),
        _ => None,
    }
}

fn arrow_leaves(text: &str) -> Option<Vec<ArrowLeaf>> {
    let bytes = base64::engine::general_purpose::STANDARD.decode(text).ok()?;
    let message = if bytes.starts_with(&[0xff; 4]) { bytes.get(8..)? } else { &bytes[..] };
    let mut leaves = Vec::new();
    for field in ipc::root_as_message(message).ok()?.header_as_schema()?.fields()? {
        add_leaves(field, None, &mut leaves);
    }
    Some(leaves)
}

/// The verifier of the message has limited the depth.
fn add_leaves(field: ipc::Field<'_>, list_length: Option<i32>, leaves: &mut Vec<ArrowLeaf>) {
    if let Some(children) = field.children().filter(|children| !children.is_empty()) {
        let length = field.type_as_fixed_size_list().map(|list| list.listSize());
        return children.iter().for_each(|child| add_leaves(child, length, leaves));
    }
    let per_second = field.type_as_duration().map(|duration| match duration.unit() {
        ipc::TimeUnit::SECOND => 1,
        ipc::TimeUnit::MILLISECOND => 1_000,
        ipc::TimeUnit::MICROSECOND => 1_000_000,
        _ => 1_000_000_000,
    });
    leaves.push(ArrowLeaf { per_second, list_length });
}
