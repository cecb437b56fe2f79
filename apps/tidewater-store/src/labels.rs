//! Labels that tell where a store is, on the command line.

/// A label of the command line, as `zone=a`.
pub fn parse_label(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.trim().to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_a_key_and_a_value() {
        assert_eq!(parse_label(" zone = a"), Ok(("zone".to_owned(), "a".to_owned())));
        assert_eq!(parse_label("zone="), Ok(("zone".to_owned(), String::new())));
        assert!(parse_label("zone").is_err() && parse_label("=a").is_err());
    }
}
