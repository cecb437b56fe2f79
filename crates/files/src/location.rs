//! The string that names files: a path or URL, then options after a `?`.

use glob::{MatchOptions, Pattern};
use percent_encoding::percent_decode_str;
use tidewater_types::SqlError;

use crate::wrong_option;

/// The parameters of an `s3://` URL that configure the connection, with `-` for `_`.
const STORAGE_PARAMETERS: &[&str] =
    &["endpoint", "region", "access-key", "secret-access-key", "session-token", "force-path-style"];

pub(crate) struct Location {
    /// A path, or a URL with its connection parameters.
    pub(crate) path: String,
    pub(crate) options: Vec<(String, String)>,
}

impl Location {
    pub(crate) fn parse(text: &str) -> Result<Self, SqlError> {
        let (path, query) = text.split_once('?').unwrap_or((text, ""));
        let (mut parameters, mut options) = (Vec::new(), Vec::new());
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            // The text is not quoted, because it can be a part of a secret.
            let (name, value) =
                pair.split_once('=').ok_or_else(|| wrong_option("expected name=value after ?"))?;
            let name = name.to_ascii_lowercase();
            if is_url(path) && STORAGE_PARAMETERS.contains(&name.replace('_', "-").as_str()) {
                parameters.push(pair);
            } else {
                let value = percent_decode_str(value).decode_utf8();
                let value =
                    value.map_err(|_| wrong_option(format_args!("the value of {name} is not UTF-8")))?;
                options.push((name, value.into_owned()));
            }
        }
        let path =
            if parameters.is_empty() { path.to_owned() } else { format!("{path}?{}", parameters.join("&")) };
        Ok(Self { path, options })
    }
}

pub(crate) fn is_url(path: &str) -> bool {
    path.contains("://")
}

/// A path with wildcards.
pub(crate) struct Glob {
    /// The directories before the first wildcard. Empty, or ends with a slash.
    pub(crate) base: String,
    pattern: Pattern,
    /// The number of components below `base`, unless the pattern has `**`.
    pub(crate) depth: Option<usize>,
}

impl Glob {
    /// Returns `None` for a path without `*`, in which brackets are therefore ordinary characters.
    pub(crate) fn parse(path: &str) -> Result<Option<Self>, SqlError> {
        let Some(star) = path.find('*') else { return Ok(None) };
        let (base, rest) = path.split_at(path[..star].rfind('/').map_or(0, |slash| slash + 1));
        let pattern = Pattern::new(rest).map_err(|error| crate::invalid(path, error.msg))?;
        let depth = (!rest.contains("**")).then(|| rest.split('/').count());
        Ok(Some(Self { base: base.to_owned(), pattern, depth }))
    }

    /// Whether a path below `base` matches. Wildcards skip hidden files, which include those being written.
    pub(crate) fn matches(&self, path: &str) -> bool {
        let options = MatchOptions {
            case_sensitive: true,
            require_literal_separator: true,
            require_literal_leading_dot: true,
        };
        self.pattern.matches_with(path, options)
    }
}
