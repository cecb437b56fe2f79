//! The settings file of `tidewater sql`: the released [`Settings`], which cannot gain fields, and `keyspace-name`.

use std::fmt;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeSeed, IntoDeserializer, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::Settings;

pub(crate) const KEYSPACE_NAME: &str = "keyspace-name";

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SettingsFile {
    /// Empty for no keyspace.
    pub(crate) keyspace_name: String,
    #[serde(flatten)]
    pub(crate) settings: Settings,
}

/// Deriving this with `flatten` would accept unknown keys and lose the line numbers of errors.
impl<'de> Deserialize<'de> for SettingsFile {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FileVisitor)
    }
}

struct FileVisitor;

impl<'de> Visitor<'de> for FileVisitor {
    type Value = SettingsFile;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table of settings")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<SettingsFile, A::Error> {
        let mut rest = OtherEntries { map, keyspace_name: String::new() };
        let settings = Settings::deserialize(MapAccessDeserializer::new(&mut rest))?;
        Ok(SettingsFile { keyspace_name: rest.keyspace_name, settings })
    }
}

/// Passes on all entries except `keyspace-name`.
struct OtherEntries<A> {
    map: A,
    keyspace_name: String,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for OtherEntries<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, mut seed: K) -> Result<Option<K::Value>, A::Error> {
        loop {
            match self.map.next_key_seed(OtherKey(seed))? {
                Some(Ok(key)) => return Ok(Some(key)),
                Some(Err(unused)) => (seed, self.keyspace_name) = (unused, self.map.next_value()?),
                None => return Ok(None),
            }
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

/// Gives a key to the seed of [`Settings`], or returns that seed if the key is `keyspace-name`.
struct OtherKey<K>(K);

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for OtherKey<K> {
    type Value = Result<K::Value, K>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        let key = String::deserialize(deserializer)?;
        if key == KEYSPACE_NAME {
            return Ok(Err(self.0));
        }
        self.0.deserialize(IntoDeserializer::<'de, D::Error>::into_deserializer(key)).map(Ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keyspace_is_one_setting_among_the_others() {
        let text = "port = 1\nkeyspace-name = 'shop'\nhost = 'h'\n[status]\nstatus-port = 2\n";
        let printed = toml::to_string_pretty(&toml::from_str::<SettingsFile>(text).unwrap()).unwrap();
        let SettingsFile { keyspace_name, settings } = toml::from_str(&printed).unwrap();
        assert_eq!(
            (&*keyspace_name, settings.port, &*settings.host, settings.status.status_port),
            ("shop", 1, "h", 2)
        );
        for (text, expected) in [("keyspace = 'a'", "unknown field"), ("keyspace-name = 7", "invalid type")] {
            let error = toml::from_str::<SettingsFile>(&format!("port = 1\n{text}")).unwrap_err().to_string();
            assert!(error.contains(expected) && error.contains("line 2"), "{error}");
        }
    }
}
