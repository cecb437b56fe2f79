//! `mysql://user:password@host:port/database?option=value`.

use mysql_async::Opts;
use percent_encoding::percent_decode_str;

use super::{Setting, Source};

pub(super) fn is_url(text: &str) -> bool {
    text.get(..8).is_some_and(|scheme| scheme.eq_ignore_ascii_case("mysql://"))
}

/// Errors quote no part of the URL, since a malformed one can have its password anywhere.
pub(super) fn parse(url: &str, source: Source) -> Result<Vec<Setting>, String> {
    let (base, query) = url.split_once('?').unwrap_or((url, ""));
    let is_plain = !url.contains('#') && base.matches('/').count() <= 3;
    let parts = Opts::from_url(base).ok().filter(|_| is_plain).ok_or(
        "expected mysql://user:password@host:port/database, with special characters percent-encoded",
    )?;
    let (host, port) = (parts.ip_or_hostname().trim_matches(['[', ']']), parts.tcp_port().to_string());
    let fields = [
        ("host", Some(host)),
        ("port", Some(port.as_str())),
        ("user", parts.user()),
        ("password", parts.pass()),
        ("database", parts.db_name()),
    ];
    let mut settings = Vec::from_iter(
        fields.into_iter().filter_map(|(name, value)| Some(Setting::new(name, value?.to_owned(), source))),
    );
    for (number, pair) in (1..).zip(query.split('&').filter(|pair| !pair.is_empty())) {
        let setting = pair.split_once('=').and_then(|(name, value)| {
            Setting::parse(name, Some(&percent_decode_str(value).decode_utf8().ok()?), source).ok()?
        });
        // A URL often comes from elsewhere, so it cannot set options that run SQL or programs.
        let setting = setting.filter(|setting| {
            setting.name.starts_with("ssl")
                || ["socket", "connect-timeout", "compress", "tls-sni-servername"].contains(&setting.name)
        });
        settings
            .push(setting.ok_or_else(|| format!("parameter {number} is unknown or has an invalid value"))?);
    }
    Ok(settings)
}
