//! Runs the library's scripts in Lua 5.1, as Redis does.

use std::cell::RefCell;
use std::collections::HashMap;

use mlua::{Function, Lua, Table, Value, Variadic};
use portalock::simulation::{Hash, Reply, ScriptHost};

use crate::scripts::{Data, number};

/// No script is expected to fail here, so `pcall` need not catch anything. As in Redis 7, a script
/// can ask what is allowed.
const PRELUDE: &str = "redis = {call = function(...) return redis.pcall(...) end, acl_check_cmd = function() return true end}";

/// The expiry of a key that has none.
const NEVER: u64 = u64::MAX;

thread_local! {
    static LUA: Lua = {
        let lua = Lua::new();
        lua.load(PRELUDE).exec().unwrap();
        lua
    };
    static COMPILED: RefCell<HashMap<String, Function>> = RefCell::default();
}

/// Runs a script with the words that follow it in `EVAL`. Panics if it fails, calls `INFO`, or
/// touches a key that the words do not declare: managed services refuse that.
pub fn run(script: &str, words: &[&[u8]], data: &mut Data<'_>) -> Reply {
    let (keys, arguments) = words[1..].split_at(number(words[0]) as usize);
    let outcome = LUA.with(|lua| {
        let function = COMPILED.with_borrow_mut(|compiled| match compiled.get(script) {
            Some(function) => function.clone(),
            None => {
                let function = lua.load(script).into_function().unwrap();
                compiled.entry(script.to_owned()).or_insert(function).clone()
            }
        });
        for (name, words) in [("KEYS", keys), ("ARGV", arguments)] {
            let texts = words.iter().map(|word| lua.create_string(word).unwrap());
            lua.globals().set(name, lua.create_sequence_from(texts)?)?;
        }
        lua.scope(|scope| {
            let call = scope.create_function_mut(|lua, words: Variadic<mlua::BString>| {
                let name = words[0].to_ascii_uppercase();
                let words: Vec<&[u8]> = words[1..].iter().map(|word| word.as_slice()).collect();
                let has_key = ![&b"PUBLISH"[..], b"PUBSUB", b"TIME", b"INFO"].contains(&&name[..]);
                assert!(!has_key || keys.contains(&words[0]), "a key is not declared: {script}");
                command(data, &name, &words)
                    .map_or(Ok(Value::Boolean(false)), |reply| to_lua(lua, reply))
            })?;
            lua.globals().get::<Table>("redis")?.set("pcall", call)?;
            function.call(()).and_then(from_lua)
        })
    });
    outcome.unwrap_or_else(|error| panic!("{error}\nin {script}"))
}

/// Executes a command of a script. `None` is the reply for a missing key.
fn command(data: &mut Data<'_>, name: &[u8], words: &[&[u8]]) -> Option<Reply> {
    let now = data.keys.now();
    let text = |number: u64| Reply::Text(number.to_string().into());
    let is_masters = |key: &[u8]| key.ends_with(b"portalock-master");
    Some(Reply::Number(match (name, words) {
        (b"TIME", []) => {
            return Some(Reply::List(vec![text(now / 1_000), text(now % 1_000 * 1_000)]));
        }
        (b"PUBLISH", [channel, payload]) => {
            data.send(channel, payload);
            data.subscribers(channel) as i64
        }
        (b"PUBSUB", [_, channels @ ..]) => {
            let pair = |channel: &&[u8]| {
                [Reply::Text(channel.to_vec()), Reply::Number(data.subscribers(channel) as i64)]
            };
            return Some(Reply::List(channels.iter().flat_map(pair).collect()));
        }
        (b"GET", [key]) if is_masters(key) => {
            return data.reservations.texts.get(*key).cloned().map(Reply::Text);
        }
        (b"SET", [key, value, only_new @ ..]) if is_masters(key) => {
            if only_new.is_empty() || !data.reservations.texts.contains_key(*key) {
                data.reservations.texts.insert(key.to_vec(), value.to_vec());
            }
            1
        }
        (b"GET", [key]) if key.ends_with(b"-pause") || is_of_offers(key) => {
            return Some(Reply::Text(data.reservations.record(key, now).into()));
        }
        (b"SET", [key, value, only_new @ .., b"px", span]) if key.ends_with(b"fence") => {
            if only_new.is_empty() || data.keys.get(key).is_none() {
                data.keys.set(key, number(value) as i64);
                data.keys.expire_at(key, now + number(span));
            }
            1
        }
        (b"SET", [key, value, b"px", span]) => {
            data.reservations.records.insert(key.to_vec(), (value.to_vec(), now + number(span)));
            1
        }
        (b"GET", [key]) => return data.keys.get(key).map(|value| text(value as u64)),
        (b"SET", [key, value]) => {
            data.keys.set(key, number(value) as i64);
            1
        }
        (b"EXISTS", keys) => {
            keys.iter().filter(|key| data.reservations.hash(key, now).is_some()).count() as i64
        }
        (b"INCR", [key]) => data.keys.increment(key),
        (b"EXPIRE", [key, seconds]) => data.keys.expire(key, number(seconds)).into(),
        (b"EXPIRE", [key, seconds, b"GT"]) => data.keys.prolong(key, number(seconds)).into(),
        (b"EXPIRE", [key, seconds, b"NX"]) => {
            let is_lasting = data.keys.lasting().any(|other| other == *key);
            (is_lasting && data.keys.expire(key, number(seconds))).into()
        }
        (b"PEXPIREAT", [key, at]) => data.keys.expire_at(key, number(at)).into(),
        (b"HSET", [key, field, value]) => {
            data.reservations.hash(key, now);
            let new = Hash { expires: NEVER, ..Hash::default() };
            let hash = data.reservations.hashes.entry(key.to_vec()).or_insert(new);
            hash.fields.insert(field.to_vec(), value.to_vec()).is_none().into()
        }
        (_, [key, rest @ ..]) => {
            return Some(of_hash(data.reservations.hash(key, now), name, rest, now));
        }
        _ => panic!("a script calls {}", String::from_utf8_lossy(name)),
    }))
}

fn of_hash(hash: Option<&mut Hash>, name: &[u8], words: &[&[u8]], now: u64) -> Reply {
    let (is_there, mut missing) = (hash.is_some(), Hash::default());
    let Hash { expires, fields } = hash.unwrap_or(&mut missing);
    Reply::Number(match (name, words) {
        (b"HGETALL", []) => {
            let pairs = fields.iter().flat_map(|(field, value)| [field, value]);
            return Reply::List(pairs.cloned().map(Reply::Text).collect());
        }
        (b"HLEN", []) => fields.len() as i64,
        (b"HEXISTS", [field]) => fields.contains_key(*field).into(),
        (b"HDEL", [field]) => fields.remove(*field).is_some().into(),
        (b"PTTL", []) if !is_there => -2,
        (b"PTTL", []) if *expires == NEVER => -1,
        (b"PTTL", []) => (*expires - now) as i64,
        (b"PEXPIRE", [span]) => {
            match str::from_utf8(span).unwrap().parse::<i64>().unwrap() {
                ..=0 => fields.clear(),
                span => *expires = now + span as u64,
            }
            is_there.into()
        }
        _ => panic!("a script calls {}", String::from_utf8_lossy(name)),
    })
}

fn to_lua(lua: &Lua, reply: Reply) -> mlua::Result<Value> {
    Ok(match reply {
        Reply::Number(number) => Value::Number(number as f64),
        Reply::Text(text) => Value::String(lua.create_string(text)?),
        Reply::List(items) => {
            let items: mlua::Result<Vec<_>> =
                items.into_iter().map(|item| to_lua(lua, item)).collect();
            Value::Table(lua.create_sequence_from(items?)?)
        }
    })
}

/// No client reads a reply of nil. It becomes an empty list.
fn from_lua(value: Value) -> mlua::Result<Reply> {
    Ok(match value {
        Value::Integer(number) => Reply::Number(number),
        Value::Number(number) => Reply::Number(number as i64),
        Value::String(text) => Reply::Text(text.as_bytes().to_vec()),
        Value::Table(table) => {
            if let Some(error) = table.get::<Option<Value>>("err")? {
                return Err(mlua::Error::runtime(error.to_string()?));
            }
            Reply::List(
                table.sequence_values().map(|item| from_lua(item?)).collect::<mlua::Result<_>>()?,
            )
        }
        _ => Reply::List(Vec::new()),
    })
}

/// In a cluster, the semaphore's hash tag stands between the two parts.
fn is_of_offers(key: &[u8]) -> bool {
    String::from_utf8_lossy(key).contains("-permits-0") && key.ends_with(b"-lock-line")
}
