//! What a server says of itself in its reply to `HELLO`.

use redis::Value;

use super::answer::text_of;

/// The servers that execute commands and scripts one at a time, and on which the tests run.
const TESTED: [&str; 4] = ["redis", "valkey", "redict", "memory"];

/// The kind of server, as far as the commands and the meaning of their replies depend on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Product {
    /// Redis and its forks, or a server that does not tell.
    #[default]
    Redis,
    /// Like [`Untested`](Self::Untested). It also refuses `TYPE` in `CLIENT LIST` and
    /// `CLIENT KILL`.
    Dragonfly,
    /// Another implementation, such as Garnet. Members may come and go during one command or
    /// script.
    Untested,
}

impl Product {
    /// Reads the reply to `HELLO`.
    pub(crate) fn of(hello: &Value) -> Self {
        match untested_name(hello).as_deref() {
            None => Self::Redis,
            Some("dragonfly") => Self::Dragonfly,
            Some(_) => Self::Untested,
        }
    }

    /// Whether all counts of one command or script are from the same moment.
    pub(super) fn counts_atomically(self) -> bool {
        self == Self::Redis
    }
}

/// The name of the server's product. `None` if it is one of [`TESTED`], or if the server does not
/// tell.
pub(crate) fn untested_name(hello: &Value) -> Option<String> {
    // Dragonfly and Garnet call themselves `redis`, and add a field with their own version.
    let versioned = fields(hello)
        .filter_map(|(key, _)| Some(text_of(key)?.strip_suffix("_version")?.to_owned()));
    versioned.chain(field(hello, "server")).find(|name| !TESTED.contains(&name.as_str()))
}

/// A field of the reply that is a text.
pub(crate) fn field(hello: &Value, name: &str) -> Option<String> {
    let is_it = |key: &Value| matches!(key, Value::BulkString(key) if key == name.as_bytes());
    fields(hello).find(|(key, _)| is_it(key)).and_then(|(_, value)| text_of(value))
}

/// The server's id of the connection.
pub(crate) fn client_id(hello: &Value) -> Option<u64> {
    fields(hello).find_map(|field| match field {
        (Value::BulkString(key), Value::Int(id @ 1..)) if key == b"id" => Some(id.unsigned_abs()),
        _ => None,
    })
}

/// The three numbers of the server's version.
pub(crate) fn version(hello: &Value) -> Option<[u32; 3]> {
    let text = field(hello, "version")?;
    let mut numbers = text.split('.').map(|number| number.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next()??])
}

fn fields(hello: &Value) -> impl Iterator<Item = (&Value, &Value)> {
    hello.as_map_iter().into_iter().flatten()
}
