//! Reads `memory://name[?…]`. The name is usually that of a test, so it may contain characters
//! that separate the parts of other URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use url::Url;

use super::error::invalid;
use super::parameters::Parameters;
use crate::base::error::Result;
use crate::redis::memory::Memory;
use crate::redis::server::{Access, Server};
use crate::redis::transport::Location;

/// The characters that [`escape_name`] escapes. A `%` is not among them, because a name may be
/// escaped already. An `@` is left for [`parse`] to refuse.
const NOT_IN_NAME: &AsciiSet = &NON_ALPHANUMERIC.remove(b'%').remove(b'@');

/// Escapes the name, so that no other reader takes a part of it for a path, a fragment or a
/// parameter. `rest` is the part of the URL after the scheme and its colon.
pub(super) fn escape_name(rest: &str) -> String {
    let (place, query) = rest.split_at(start_of_query(rest).unwrap_or(rest.len()));
    if let Some(host) = lone_host(place) {
        return format!("//{host}{query}");
    }
    match place.strip_prefix("//") {
        Some(name) => format!("//{}{query}", utf8_percent_encode(name, NOT_IN_NAME)),
        None => rest.to_owned(),
    }
}

/// The position of the `?` that begins the parameters. Other question marks belong to the name, as
/// in Ruby's `test_empty?_is_true`.
fn start_of_query(rest: &str) -> Option<usize> {
    let first = rest.find('?')?;
    if Parameters::take(&rest[first..], &[]).is_ok() {
        return Some(first);
    }
    // An unknown `word=` is a parameter too, so that a misspelt one gets an error.
    let is_of_word = |c: char| c.is_ascii_alphanumeric() || "_-.&".contains(c);
    let begins_parameter =
        |at: &usize| rest[at + 1..].trim_start_matches(is_of_word).starts_with('=');
    rest.match_indices('?').map(|(at, _)| at).find(begins_parameter)
}

/// The host of a well-formed URL that has no other part. The host is then the name, so that
/// `memory://name/` and `memory://name` are the same server.
fn lone_host(place: &str) -> Option<String> {
    let url = Url::parse(&format!("memory:{place}")).ok()?;
    let is_alone = url.username().is_empty()
        && url.password().is_none()
        && url.port().is_none()
        && matches!(url.path(), "" | "/")
        && url.query().is_none()
        && url.fragment().is_none();
    is_alone.then(|| url.host_str().unwrap_or_default().to_owned())
}

/// Reads the result of [`escape_name`]. The parameters for the client are already removed.
pub(super) fn parse(rest: &str) -> Result<Server> {
    let Some(name) = rest.strip_prefix("//").filter(|name| !name.is_empty()) else {
        return Err(invalid("the URL has no name; expected memory://name"));
    };
    if name.contains('?') {
        return Err(invalid(
            "a memory:// URL takes no parameters for a server, such as db or password; \
             in its name, write ? as %3F",
        ));
    }
    // The text before an `@` may be a password, and messages show the name.
    if name.contains('@') {
        return Err(invalid(
            "a memory:// URL takes no user or password; in its name, write @ as %40",
        ));
    }
    let name = percent_decode_str(name).decode_utf8();
    let name =
        name.map_err(|_| invalid("the name in the URL is not valid UTF-8; write % as %25"))?;
    Ok(Server::named(Location::Local(Memory::named(&name)?), Access::default()))
}

#[cfg(test)]
mod tests {
    use super::super::normalize_url;
    use super::super::tests::{reads, refuses};
    use crate::base::error::Status;
    use crate::base::options::ClientOptions;
    use crate::routing::target::Target;

    #[test]
    fn the_names_of_tests_are_read_as_they_are_written() {
        for name in [
            "TestOrders/busy",
            "TestOrders/lost#01",
            "TestOrders/a,password=b",
            "Shop::OrderTest",
            "test_0001_charges once",
            "test_#empty?_is_true",
            "Order #paid? takes [10% off] if a=b",
            "./spec/order_spec.rb[1:2]",
            "/app/spec/order_spec.rb:7",
            "x:7",
            "gr\u{f6}\u{df}e + 1",
        ] {
            let url = format!("memory://{name}");
            reads((&url, &url), (None, None, 0));
            reads((&normalize_url(&url).unwrap(), &url), (None, None, 0));
            let with_prefix = format!("{url}?prefix=a@b");
            let (target, options) =
                Target::parse_with_options(&with_prefix, ClientOptions::new()).unwrap();
            assert_eq!((target.to_string(), &*options.prefix), (url, "a@b"));
        }
    }

    #[test]
    fn the_name_of_a_well_formed_url_is_its_host() {
        for rest in
            ["x", "%78", "x/", "x/.", "x:", "x?", "x?prefix", "x/?%70refix=a", "x ?timeout=1"]
        {
            reads((&format!("memory://{rest}"), "memory://x"), (None, None, 0));
        }
        reads(("memory://[0::1]", "memory://[::1]"), (None, None, 0));
        reads(("memory://a%40b%3Fc=d", "memory://a@b?c=d"), (None, None, 0));
    }

    #[test]
    fn a_login_or_a_wrong_parameter_is_not_taken_for_a_name() {
        for (rest, part) in [
            ("me:hunter2@x/y", "%40"),
            ("me:hunter2 #?a@x", "%40"),
            ("@x/y", "%40"),
            ("x/y?password=hunter2", "no parameters for a server"),
            ("x?a&password=hunter2", "unknown parameter"),
            ("a? b?prefx=hunter2", "prefx"),
            ("/", "no name"),
        ] {
            refuses(&format!("memory://{rest}"), Status::Invalid, part);
        }
    }
}
