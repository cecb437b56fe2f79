//! The fields of pprof's `profile.proto` that a symbolized profile needs.

use std::collections::HashMap;
use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

use super::{Kind, PERIOD};

const MAPPING_ID: u64 = 1;

pub(super) fn encode(source: &super::Profile) -> Vec<u8> {
    let (kind, unit, period, duration_nanos) = match source.kind {
        Kind::Cpu(duration) => ("cpu", "nanoseconds", PERIOD.as_nanos() as u64, duration.as_nanos() as u64),
        Kind::Heap => ("inuse_space", "bytes", 1, 0),
    };
    let mut profile =
        Profile { time_nanos: source.time_micros * 1000, duration_nanos, period, ..Profile::default() };
    let [_, kind, unit, filename] = ["", kind, unit, "tidewater"].map(|text| profile.add_string(text));
    profile.sample_type.push(ValueType { kind, unit });
    profile.period_type = Some(ValueType { kind, unit });
    profile.mapping.push(Mapping { id: MAPPING_ID, filename, has_functions: true });
    let mut locations = HashMap::new();
    for (frames, weight) in &source.stacks {
        let frames = frames.iter().rev();
        let location_id =
            frames.map(|name| *locations.entry(name).or_insert_with(|| profile.add_function(name))).collect();
        profile.sample.push(Sample { location_id, value: vec![weight * period] });
    }
    let mut gzip = GzEncoder::new(Vec::new(), Compression::fast());
    gzip.write_all(&profile.encode_to_vec())
        .and_then(|()| gzip.finish())
        .expect("writing to memory cannot fail")
}

impl Profile {
    fn add_string(&mut self, text: &str) -> u64 {
        self.string_table.push(text.to_owned());
        self.string_table.len() as u64 - 1
    }

    /// Returns the ID of the function and of its only location.
    fn add_function(&mut self, name: &str) -> u64 {
        let (id, name) = (self.function.len() as u64 + 1, self.add_string(name));
        self.function.push(Function { id, name });
        self.location.push(Location { id, mapping_id: MAPPING_ID, line: vec![Line { function_id: id }] });
        id
    }
}

#[derive(Message)]
struct Profile {
    #[prost(message, repeated, tag = "1")]
    sample_type: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    sample: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    mapping: Vec<Mapping>,
    #[prost(message, repeated, tag = "4")]
    location: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    function: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    string_table: Vec<String>,
    #[prost(int64, tag = "9")]
    time_nanos: i64,
    #[prost(uint64, tag = "10")]
    duration_nanos: u64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(uint64, tag = "12")]
    period: u64,
}

#[derive(Message)]
struct ValueType {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(uint64, tag = "2")]
    unit: u64,
}

#[derive(Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    location_id: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    value: Vec<u64>,
}

#[derive(Message)]
struct Mapping {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "5")]
    filename: u64,
    #[prost(bool, tag = "7")]
    has_functions: bool,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    mapping_id: u64,
    #[prost(message, repeated, tag = "4")]
    line: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function_id: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    name: u64,
}
