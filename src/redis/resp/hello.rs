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
    /// Like [`Other`](Self::Other). It also refuses `TYPE` in `CLIENT LIST` and
    /// `CLIENT KILL`.
    Dragonfly,
    /// Another implementation, such as Garnet or Kvrocks. Members may come and go during one command
    /// or script.
    Other,
}

impl Product {
    /// Reads the reply to `HELLO`.
    pub(crate) fn of(hello: &Value) -> Self {
        match untested_name(hello).as_deref() {
            None if only_claims_to_be_redis(hello) => Self::Other,
            None => Self::Redis,
            Some("dragonfly") => Self::Dragonfly,
            Some(_) => Self::Other,
        }
    }

    /// Whether the server runs one command or script at a time. All its counts are then from the
    /// same moment, and all members get messages in the same order.
    pub(crate) fn is_serial(self) -> bool {
        self == Self::Redis
    }
}

/// Whether the server calls itself `redis` in a reply that no version of Redis sends, as Kvrocks
/// does. `HELLO` came with Redis 6, and has always had the field `id`.
fn only_claims_to_be_redis(hello: &Value) -> bool {
    let has_id = fields(hello).any(|(key, _)| is_named(key, "id"));
    let is_too_old = version(hello).is_some_and(|[major, ..]| major < 6);
    field(hello, "server").is_some_and(|name| name == "redis") && (is_too_old || !has_id)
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
    fields(hello).find(|(key, _)| is_named(key, name)).and_then(|(_, value)| text_of(value))
}

fn is_named(key: &Value, name: &str) -> bool {
    matches!(key, Value::BulkString(key) if key == name.as_bytes())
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
