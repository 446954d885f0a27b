//! Removes keys and the passwords of URLs from messages, and from the environment of the command.

pub use portalock::may_be_secret;
use url::Url;

/// The text in place of a password.
const HIDDEN: &str = "***";

/// The parameters of a URL's query that have a password.
const FIELDS: [&str; 4] = ["pass", "password", "sentinel_password", "ssl_password"];

/// Stands for `^` while a URL is parsed. The parser would encode it in a path, but programs compare
/// the result with their own URL, or take the socket's path from it.
const CARET: &str = "~portalock~caret~";

/// Replaces the passwords of all URLs in a text.
///
/// These count as passwords: the text after `pass=` or a similar parameter, up to the end of the
/// word; everything between `://` and the last `@`; and a port that is no number. This may replace
/// too much, but never too little.
pub fn conceal(text: &str) -> String {
    let text: String = text.split_inclusive(char::is_whitespace).map(conceal_field).collect();
    let Some((scheme, rest)) = text.split_once("://") else {
        return text;
    };
    // Cut at the last `@` of the whole text, because a password may itself contain spaces and `@`.
    match rest.rsplit_once('@') {
        Some((_, host)) => format!("{scheme}://{HIDDEN}@{host}"),
        None => text.split_inclusive(char::is_whitespace).map(conceal_host).collect(),
    }
}

/// Replaces an argument that the command line does not accept, if it may be a secret.
pub fn conceal_value(value: &str) -> String {
    if may_be_secret(value) { HIDDEN.to_owned() } else { conceal(value) }
}

fn conceal_field(word: &str) -> String {
    let lower = word.to_ascii_lowercase();
    let start = |field: &str| {
        let mark =
            |sign: char| lower.find(&format!("{sign}{field}=")).map(|at| at + 2 + field.len());
        ['?', '&', ',', ';'].into_iter().filter_map(mark).min()
    };
    let Some(start) = FIELDS.into_iter().filter_map(start).min() else {
        return word.to_owned();
    };
    let end = word.trim_end().len();
    format!("{}{HIDDEN}{}", &word[..start], &word[end..])
}

/// Hides the rest of a URL whose port is not a number. If the user has forgotten `@host`, as in
/// `redis://me:secret`, that "port" is the password.
fn conceal_host(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else {
        return word.to_owned();
    };
    let host = rest.split(['/', '?']).next().unwrap_or_default();
    let host = host.trim_end_matches(|c: char| !c.is_alphanumeric());
    let is_odd = |(_, port): (&str, &str)| !port.bytes().all(|byte| byte.is_ascii_digit());
    if host.starts_with('[') || !host.split_once(':').is_some_and(is_odd) {
        return word.to_owned();
    }
    let end = word.trim_end().len();
    format!("{scheme}://{HIDDEN}{}", &word[end..])
}

/// Removes the password from a URL, and keeps the user. Returns `None` if the text is no URL.
pub fn without_password(url: &str) -> Option<String> {
    let (single, others) = split_hosts(url);
    let mut url = Url::parse(&single.replace('^', CARET)).ok()?;
    if url.username().contains(CARET) {
        url.set_username(&url.username().replace(CARET, "%5E")).ok()?;
    }
    if url.password().is_some() {
        url.set_password(None).ok()?;
    }
    // The other parameters stay as they are written: an encoder for forms would turn `%20` into
    // `+`.
    let is_secret = |pair: &str| {
        url::form_urlencoded::parse(pair.as_bytes()).any(|(name, _)| FIELDS.contains(&&*name))
    };
    let kept: Vec<_> =
        url.query().unwrap_or_default().split('&').filter(|pair| !is_secret(pair)).collect();
    let query = kept.join("&");
    url.set_query(Some(query.as_str()).filter(|query| !query.is_empty()));
    let mut rest = url.as_str().replace(CARET, "^");
    rest.insert_str(hosts_of(&rest).end, &others);
    Some(rest)
}

/// The range of the hosts in a URL: from `://`, or the last `@` after it, to the path.
fn hosts_of(url: &str) -> std::ops::Range<usize> {
    let start = url.find("://").map_or(0, |at| at + 3);
    let end = url[start..].find(['/', '?']).map_or(url.len(), |at| start + at);
    let start = url[start..end].rfind('@').map_or(start, |at| start + at + 1);
    start..end
}

/// Splits a URL with several hosts: the URL with only the first host, and the other hosts with
/// their leading comma.
fn split_hosts(url: &str) -> (String, String) {
    let hosts = hosts_of(url);
    match url[hosts.clone()].find(',') {
        Some(at) => {
            let others = hosts.start + at..hosts.end;
            let single = format!("{}{}", &url[..others.start], &url[others.end..]);
            (single, url[others].to_owned())
        }
        None => (url.to_owned(), String::new()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_passwords_are_replaced_in_a_text() {
        for (text, shown) in [
            ("no such file: redis.url", "no such file: redis.url"),
            ("'redis://:hunter2@h:1/2' is odd", "'redis://***@h:1/2' is odd"),
            ("redis://me:hunt@er2@h\nUsage: portalock", "redis://***@h\nUsage: portalock"),
            ("at unix:///s?db=1&pass=hunter2&user=me: no", "at unix:///s?db=1&pass=*** no"),
            ("unix:///s?user=me&pass=hunt@er2", "unix:///s?user=me&pass=***"),
            ("unix:///s?password=a&pass=b\n", "unix:///s?password=***\n"),
            ("'redis://:my secret@h' is odd", "'redis://***@h' is odd"),
            ("redis://:hunter2 is odd", "redis://*** is odd"),
            ("redis://me:hunter2/1", "redis://***"),
            ("redis://h:6379/1: refused", "redis://h:6379/1: refused"),
            ("redis://[::1]:6379: refused", "redis://[::1]:6379: refused"),
            ("h:1,Password=hunter2,ssl=True", "h:1,Password=***"),
            ("redis://h --url", "redis://h --url"),
        ] {
            assert_eq!(conceal(text), shown);
        }
    }

    #[test]
    fn an_argument_that_may_be_a_url_is_replaced() {
        for (value, shown) in
            [("redis://h", "***"), ("me:hunter2@h", "***"), ("--url", "--url"), ("5", "5")]
        {
            assert_eq!(conceal_value(value), shown);
        }
    }

    #[test]
    fn only_the_password_is_removed_from_a_url() {
        for (url, rest) in [
            ("redis://me:hunter2@h:1/2", "redis://me@h:1/2"),
            ("redis://:hunter2@h", "redis://h"),
            ("redis://h?password=hunter2&prefix=a%20b", "redis://h?prefix=a%20b"),
            ("redis://h:1", "redis://h:1"),
            ("unix:///s?pass=hunter2", "unix:///s"),
            (
                "redis-sentinel://me:hunter2@h1:1,[::1]:2,h3/m/1?sentinel_user=s&sentinel_password=hunter2",
                "redis-sentinel://me@h1:1,[::1]:2,h3/m/1?sentinel_user=s",
            ),
            ("redis-sentinel://h1:1,h2/m", "redis-sentinel://h1:1,h2/m"),
            (
                "redis://s:hunter2@h1:1/3?master_name=m&addr=h2:2&username=me&password=hunter2&addr=h3:3",
                "redis://s@h1:1/3?master_name=m&addr=h2:2&username=me&addr=h3:3",
            ),
            ("redis-cluster://me:hunter2@h1:1,[::1]:2,h3", "redis-cluster://me@h1:1,[::1]:2,h3"),
            ("redis://:hunter2@h?protocol=resp2", "redis://h?protocol=resp2"),
            ("unix:///s?db=1&pass=hunter2&user=me", "unix:///s?db=1&user=me"),
            ("unix:///a^b?pass=hunter2&prefix=%5E", "unix:///a^b?prefix=%5E"),
            ("unix:///a^b%5Ec?pass=hunter2&prefix=^", "unix:///a^b%5Ec?prefix=^"),
            ("unix:/a^b?prefix=a://b", "unix:/a^b?prefix=a://b"),
            ("redis://a^b:hunter^2@h", "redis://a%5Eb@h"),
        ] {
            assert_eq!(without_password(url).as_deref(), Some(rest));
        }
        assert_eq!(without_password("hunter2"), None);
    }
}
