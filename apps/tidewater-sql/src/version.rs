//! The version that an operator has the server tell its clients.

/// What MySQL's own library has room for.
const VERSION_LEN_MAX: usize = 59;

/// Takes a text that drivers can read a version of MySQL from, such as `8.4.0` or `8.4.0-Tidewater`.
///
/// # Errors
/// What is wrong with it, for the operator.
pub fn parse_server_version(text: &str) -> Result<String, String> {
    let numbers = text.split_once('-').map_or(text, |(numbers, _)| numbers);
    let is_number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit()) && part.parse::<u8>().is_ok();
    if numbers.split('.').count() != 3 || !numbers.split('.').all(is_number) {
        return Err(
            "expected three numbers and an optional suffix, such as 8.4.0 or 8.4.0-Tidewater".to_owned()
        );
    }
    if text.len() > VERSION_LEN_MAX || !text.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
        return Err(format!("a server version is at most {VERSION_LEN_MAX} printable ASCII characters"));
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_drivers_can_read_is_a_version() {
        for text in ["8.4.0", "5.7.25-TiDB-v8.5.0"] {
            assert_eq!(parse_server_version(text).as_deref(), Ok(text));
        }
        let long = format!("8.4.0-{}", "x".repeat(60));
        for text in
            ["", "8.4", "8.4.", "8.4.0.1", "v8.4.0", "8.+4.0", "8.4.999", "8.4.0-a\0b", "8.4.0-é", &long]
        {
            assert!(parse_server_version(text).is_err(), "{text}");
        }
    }
}
