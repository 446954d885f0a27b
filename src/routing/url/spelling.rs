//! Turns a URL as people write it into its plain form.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use super::error::invalid;
use super::memory;
use super::server::split_login;
use crate::base::error::{Error, Result};
use crate::base::options::check_length;

/// The characters that have to be escaped when a user or a password moves from before the host into
/// a parameter.
const NOT_IN_PARAMETER: &AsciiSet = &CONTROLS.add(b' ').add(b'&').add(b'#').add(b'?').add(b'@');

/// Removes white space and quotes around a URL, writes its scheme in lower case, and escapes its
/// password, or the name of a `memory://` URL. The login of a unix socket becomes parameters.
///
/// # Errors
/// `Invalid`: the text is longer than [`MAX_TEXT_BYTES`](crate::MAX_TEXT_BYTES), is ambiguous, is
/// a connection string, or ends with a comment.
pub fn normalize_url(text: &str) -> Result<String> {
    check_length("the URL", text)?;
    let url = plain_form(text);
    // In the plain form, a `#` that belongs to a password or a name is escaped. If there is no
    // plain form, a comment is the likely reason, because it may contain any character.
    if has_comment(url.as_deref().unwrap_or(text)) {
        return Err(invalid(
            "the URL is followed by a comment (# …); remove the comment, \
             or write # as %23 if it is part of the URL",
        ));
    }
    url
}

fn has_comment(text: &str) -> bool {
    text.contains(" #") || text.contains("\t#") || text.contains("\n#")
}

fn plain_form(text: &str) -> Result<String> {
    let url = unquoted(text)?;
    if !url.starts_with("memory:") && is_connection_string(url) {
        return Err(invalid(
            "the URL is a connection string with settings after the host; \
             write redis://:PASSWORD@HOST:PORT, or rediss://… for TLS",
        ));
    }
    let Some((scheme, rest)) = url.split_once(':') else { return Ok(url.to_owned()) };
    let scheme = scheme.to_ascii_lowercase();
    if scheme == "memory" {
        return Ok(format!("memory:{}", memory::escape_name(rest)));
    }
    let has_host = !scheme.ends_with("+unix") && scheme != "unix";
    Ok(match rest.strip_prefix("//") {
        Some(rest) if has_host => format!("{scheme}://{}", escape_password(rest)?),
        Some(rest) => format!("{scheme}://{}", login_as_parameters(rest)?),
        None if has_host && has_port(authority(url)) && !url.contains('@') => {
            format!("redis://{url}")
        }
        _ => format!("{scheme}:{rest}"),
    })
}

fn unquoted(text: &str) -> Result<&str> {
    let text = trimmed(text);
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) else {
        return Ok(text);
    };
    let inner = text[1..].trim_end().strip_suffix(quote);
    inner
        .map(trimmed)
        .ok_or_else(|| invalid("the URL begins with a quote, but does not end with it"))
}

fn trimmed(text: &str) -> &str {
    let is_blank = |c: char| c.is_whitespace() || c == '\u{feff}';
    let last = text.rsplit(['?', '&']).next().unwrap_or_default();
    // If the URL ends in `sentinel_password`, or in the master's `password` of go-redis, a space at
    // the end is part of the password.
    let keeps_spaces = last.starts_with("sentinel_password=")
        || last.starts_with("password=") && text.contains("master_name=");
    text.trim_start_matches(is_blank)
        .trim_end_matches(|c| is_blank(c) && !(keeps_spaces && c == ' '))
}

/// Whether the text is like `host:port,password=…`. Such a connection string has to be refused:
/// with an `@` in the password, it would parse as a URL whose host is the end of the password.
fn is_connection_string(url: &str) -> bool {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let mut parts = authority(rest).split([',', ';', '&']);
    let is_password = |part: &str| part.trim_start().to_ascii_lowercase().starts_with("password=");
    parts.next().is_some_and(is_address) && parts.any(is_password)
}

fn authority(rest: &str) -> &str {
    rest.split(['/', '?', '#']).next().unwrap_or_default()
}

fn has_port(address: &str) -> bool {
    address
        .rsplit_once(':')
        .is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

fn is_address(text: &str) -> bool {
    let text = text.trim_end_matches(':');
    has_port(text) || text.ends_with(']') || !text.is_empty() && !text.contains(':')
}

/// Escapes `/`, `?` and `#` in a password. `rest` follows the `//`.
fn escape_password(rest: &str) -> Result<String> {
    let (start, tail) = rest.split_at(authority(rest).len());
    let Some((between, after)) = tail.split_once('@') else { return Ok(rest.to_owned()) };
    let is_in_parameter = between.split_once('?').is_some_and(|(_, query)| query.contains('='));
    if is_in_parameter && (start.is_empty() || split_login(start).1.split(',').all(is_address)) {
        return Ok(rest.to_owned());
    }
    let may_be_parameter = is_in_parameter && !start.starts_with(':');
    // `host:port/0,password=a@b` could be read as a login before the host `b`. That would send the
    // end of the password to DNS.
    let may_be_setting = has_port(start.trim_end()) && between.contains(['=', ' ']);
    if may_be_parameter || may_be_setting || !start.contains(':') || rest.matches('@').count() > 1 {
        return Err(unclear_password());
    }
    let escaped = between.replace('/', "%2F").replace('?', "%3F").replace('#', "%23");
    Ok(format!("{start}{escaped}@{after}"))
}

/// Turns the login of a Unix socket's `user:password@/path`, as go-redis and redis-py write it,
/// into parameters. The URL parser allows no login in a URL without a host.
fn login_as_parameters(rest: &str) -> Result<String> {
    let is_login = |text: &str| authority(text) == text || authority(text).contains(':');
    let Some((login, path)) = rest.split_once("@/").filter(|(login, _)| is_login(login)) else {
        return Ok(rest.to_owned());
    };
    if path.contains("@/") {
        return Err(unclear_password());
    }
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    let mut url = format!("/{path}");
    for (name, value) in [("username", user), ("password", password)] {
        if !value.is_empty() {
            let mark = if url.contains('?') { '&' } else { '?' };
            url = format!("{url}{mark}{name}={}", utf8_percent_encode(value, NOT_IN_PARAMETER));
        }
    }
    Ok(url)
}

fn unclear_password() -> Error {
    invalid(
        "it is not clear where the password in the URL ends; \
         in a user or a password, write / as %2F, ? as %3F, # as %23 and @ as %40",
    )
}

#[cfg(test)]
mod tests {
    use super::super::tests::{reads, refuses};
    use super::*;
    use crate::base::error::Status;

    #[test]
    fn a_url_means_the_same_however_it_is_wrapped() {
        for url in [
            "REDIS://h:7/2",
            " \tredis://h:7/2 \r\n",
            "\u{feff}redis://h:7/2\u{a0}",
            "\"redis://h:7/2\"\r",
            "' redis://h:7/2'",
            "h:7/2",
            "h:7?db=2",
        ] {
            reads((url, "h:7"), (None, None, 2));
        }
        for address in ["redis:6379", "127.0.0.1:7", "[::1]:7"] {
            reads((address, address), (None, None, 0));
        }
    }

    #[test]
    fn a_password_may_have_the_separators_of_a_url() {
        for password in ["a/b", "a?b", "a#b", "12/3", "/+x==", "#?/", "a,b=c", "a@b", "a'"] {
            let login = (Some("me"), Some(password), 0);
            reads((&format!("redis://me:{password}@h:7/0?protocol=3"), "h:7"), login);
            reads((&format!("redis-cluster://me:{password}@h:7"), "the cluster of h:7"), login);
        }
    }

    #[test]
    fn a_unix_socket_may_have_a_login_before_its_path() {
        for password in ["p", "a/b", "a?b", "a#b", "a&db=2", "a@b", "a:b", "+ ", "\u{e4}"] {
            let url = format!("unix://me:{password}@/run/redis@1.sock?db=1");
            reads((&url, "/run/redis@1.sock"), (Some("me"), Some(password), 1));
        }
        reads(("redis+unix://:p%40@/s", "/s"), (None, Some("p@"), 0));
        reads(("unix://me@/s?pass=p", "/s"), (Some("me"), Some("p"), 0));
        refuses("unix://:a@/hunter2@/s", Status::Invalid, "%40");
        refuses("unix://:hunter2@/s?pass=p", Status::Invalid, "password is set twice");
    }

    #[test]
    fn a_comment_after_a_url_is_named() {
        for url in [
            "redis://:hunter2@h:7  # production",
            "redis://h:7/0?password=hunter2\t#production",
            "redis://h:7 # ask me@hunter2",
            "\"redis://:hunter2@h:7\" # production",
            "h:7 # production",
            "unix:///s # production",
        ] {
            refuses(url, Status::Invalid, "comment");
        }
        reads(("redis://:a #b@h", "h:6379"), (None, Some("a #b"), 0));
        reads(("unix://:a #b@/s", "/s"), (None, Some("a #b"), 0));
    }

    #[test]
    fn a_huge_url_is_refused() {
        let longest = format!("redis://:{}@h", "p".repeat(crate::MAX_TEXT_BYTES - 11));
        assert_eq!(normalize_url(&longest).unwrap(), longest);
        let url = format!("redis://:{}@h", "hunter2".repeat(10_000));
        refuses(&url, Status::Invalid, "the URL is longer than 65536 bytes");
    }

    #[test]
    fn a_valid_url_is_not_changed() {
        for url in [
            "rediss://h:7/1?tls_ca_file=/etc/a@b",
            "rediss://me:p@[::1]?tls_ca_file=/etc/a@b",
            "redis://:a,password=b@h",
            "redis://a:1?master_name=m&password=p@q ",
            "redis-sentinel://a:1,b/m?sentinel_password=p@q ",
            "unix:///run/a:b/redis@1.sock?pass=x'",
            "unix:///run/a:b@/s?pass=a@/b",
            "memory://Tests",
            "memory://a,password=b",
        ] {
            assert_eq!(normalize_url(url).unwrap(), url);
        }
    }

    #[test]
    fn a_password_is_never_taken_for_a_host() {
        for (url, part) in [
            ("redis://127.0.0.1,password=hunter2,ssl=True", "connection string"),
            ("redis://h:6380,ssl=True,Password=a@hunter2", "connection string"),
            ("h:6380,password=hunter2", "connection string"),
            ("redis-cluster://a,password=hunter2", "connection string"),
            ("redis-sentinel://a,pwd=hunter2/m", "host"),
            ("redis://h&password=hunter2", "host"),
            ("redis://h:7/0,password=a@hunter2", "%40"),
            ("redis://h:7&password=a@hunter2", "connection string"),
            ("redis://h;hunter2", "host"),
            ("redis://me%3Ahunter2%40h", "host"),
            ("redis://a?addr=pwd=hunter2:1", "host"),
            ("redis://:a@hunter2/b@h", "%2F"),
            ("redis://h:99999?password=a@hunter2", "%40"),
            ("\"redis://:hunter2@h", "quote"),
        ] {
            refuses(url, Status::Invalid, part);
        }
    }
}
