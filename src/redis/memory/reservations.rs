//! The Lua scripts for reservations (`src/redis/scripts`), written in Rust for servers without Lua.
//! The simulator checks that both versions do the same.

use std::collections::BTreeMap;

use super::frame::{Frame, bulk};
use crate::redis::reservations::{REMOVE_FIELD, RESERVE};

/// The reply to `INFO replication`, and the key that says since when the server is the master. A
/// memory server claims to have been the master since time 0, under the replication id `1`, so it
/// never pauses.
const REPLICATION: &str = "master_replid:1\r\n";
const MASTER_KEY: &[u8] = b"portalock-master";
const MASTER_VALUE: &[u8] = b"1 0";

const PERIOD: &[u8] = b"period";
const PAUSE: &[u8] = b"pause";
/// A reservation begins with its term: the id of the master's time in office. A period or a stored
/// pause begins with this value instead, because it is valid at every master.
const NO_TERM: &str = "0";
/// The suffix of the key in which claims record a lock's pause.
const RECORD: &[u8] = b"lock-hold-pause";
const MOST_VISITED: usize = 64;

/// The keys of reservations. Times are in milliseconds, by the server's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reservations {
    /// The entries, by their keys.
    pub hashes: BTreeMap<Vec<u8>, Hash>,
    /// The keys that say since when the server is the master. Each value is `<term> <since>`.
    pub texts: BTreeMap<Vec<u8>, Vec<u8>>,
    /// For each lock that has met a pause at a new master, the key that says when the pause ends.
    /// Each value comes with the time after which the key expires.
    pub records: BTreeMap<Vec<u8>, (Vec<u8>, u64)>,
}

/// A Redis hash with the entries of one lock in one mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hash {
    /// The time after which the key expires.
    pub expires: u64,
    /// `<term> <expiry> <pong>`, by the id of the holder.
    pub fields: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl Hash {
    /// Each holder's id has five hex digits that announce its session timeout and grace. Returns
    /// the highest of these numbers, or 0 if there is no holder.
    fn announcement(&self) -> u64 {
        let of = |id: &[u8]| u64::from_str_radix(str::from_utf8(id.get(16..21)?).ok()?, 16).ok();
        self.fields.keys().filter_map(|id| of(id)).max().unwrap_or(0)
    }
}

/// The reply to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// A number.
    Number(i64),
    /// A text.
    Text(Vec<u8>),
    /// A list.
    List(Vec<Reply>),
}

/// The arguments of one claim, and the values that `reserve.lua` computes from them.
struct Claim<'a> {
    own: &'a [u8],
    other: &'a [u8],
    record: &'a [u8],
    kind: &'a [u8],
    id: &'a [u8],
    is_reader: bool,
    is_size: bool,
    is_proven: bool,
    age: u64,
    /// When the pause ends according to the reservation times of the members that have claimed the
    /// lock. `stored_end` is the end of a longer pause that a member has stored for all. Both are
    /// read from the key `record`.
    own_end: u64,
    stored_end: u64,
    life: u64,
    pause: u64,
    /// For how long the server has to have been the master before this lock's pause is over.
    needed: u64,
    /// How long the server had already been the master when the client asked the sentinels for
    /// their latest votes. `votes_last` is how long such votes stay valid.
    vouched: u64,
    votes_last: u64,
    term: String,
    wait: u64,
    announcement: u64,
    now: u64,
}

impl<'a> Claim<'a> {
    fn writer(&self) -> &'a [u8] {
        if self.is_reader { self.other } else { self.own }
    }
}

impl Reservations {
    /// Executes a command for a `memory://` server, which has always been the master. Returns
    /// `None` if the command is not about reservations.
    pub(super) fn serve(
        &mut self,
        words: &[&[u8]],
        now: u64,
        count: impl Fn(&[u8]) -> usize,
    ) -> Option<Frame> {
        if self.texts.is_empty() {
            self.texts.insert(MASTER_KEY.to_vec(), MASTER_VALUE.to_vec());
        }
        match words {
            [b"INFO", b"replication"] => Some(bulk(REPLICATION)),
            [b"PEXPIRE", key, b"0"] => {
                Some(Frame::Number(self.texts.remove(*key).is_some().into()))
            }
            _ => self.execute(words, now, count).map(Frame::from),
        }
    }

    /// Executes a command, if it is about reservations. `count` returns the number of subscribers
    /// of a channel.
    pub fn execute(
        &mut self,
        words: &[&[u8]],
        now: u64,
        count: impl Fn(&[u8]) -> usize,
    ) -> Option<Reply> {
        Some(match words {
            [b"EXISTS", keys @ ..] => {
                Reply::Number(keys.iter().filter(|key| self.hash(key, now).is_some()).count() as i64)
            }
            [b"TIME"] => {
                let parts = [now / 1_000, now % 1_000 * 1_000];
                Reply::List(parts.map(|part| Reply::Text(part.to_string().into())).into())
            }
            [b"GET", key] if key.ends_with(RECORD) => Reply::Text(self.record(key, now).into()),
            [b"SET", key, text, b"PX", span] if key.ends_with(RECORD) => {
                self.records.insert(key.to_vec(), (text.to_vec(), now + number(span)?));
                Reply::Text(b"OK".into())
            }
            [b"HDEL", key, id] => Reply::Number(self.remove(key, id, now).into()),
            [b"HGETALL", key] => {
                let fields = self.hash(key, now).into_iter().flat_map(|hash| hash.fields.clone());
                Reply::List(
                    fields.flat_map(|(id, entry)| [Reply::Text(id), Reply::Text(entry)]).collect(),
                )
            }
            [b"EVAL", script, b"1", key, id, holder @ ..] if REMOVE_FIELD.is(script) => {
                let entry = self.hash(key, now).and_then(|hash| hash.fields.get(*id));
                let is_of_other = entry.zip(holder.first()).is_some_and(|(entry, holder)| {
                    !String::from_utf8_lossy(entry).contains(&*String::from_utf8_lossy(holder))
                });
                Reply::Number((!is_of_other && self.remove_field(key, id, now)).into())
            }
            [b"EVAL" | b"EVALSHA", script, _, words @ ..] if RESERVE.is(script) => {
                self.claim(words, now, count)?
            }
            _ => return None,
        })
    }

    /// Returns the hash with this name. One that has expired or is empty is deleted instead, as in
    /// Redis.
    pub fn hash(&mut self, name: &[u8], now: u64) -> Option<&mut Hash> {
        if self.hashes.get(name).is_some_and(|hash| hash.expires < now || hash.fields.is_empty()) {
            self.hashes.remove(name);
        }
        self.hashes.get_mut(name)
    }

    /// Returns the record of a pause. It is empty if there is none.
    pub fn record(&self, key: &[u8], now: u64) -> &str {
        let record = self.records.get(key).filter(|(_, expires)| now <= *expires);
        record.and_then(|(text, _)| str::from_utf8(text).ok()).unwrap_or_default()
    }

    /// Returns the hash with this name, creating it if needed, and makes it live at least until
    /// `expires`.
    fn hash_until(&mut self, name: &[u8], now: u64, expires: u64) -> &mut Hash {
        self.hash(name, now);
        let hash = self.hashes.entry(name.to_vec()).or_default();
        hash.expires = hash.expires.max(expires);
        hash
    }

    /// Stores a period in the hash `key`, which keeps the lock taken until `expiry`. A period that
    /// ends later is left as it is.
    pub(super) fn begin_period(&mut self, key: &[u8], now: u64, expiry: u64, pong: &[u8]) {
        let fields = &mut self.hash_until(key, now, expiry).fields;
        let entry = fields.entry(PERIOD.into()).or_default();
        if parts(entry).is_none_or(|(_, other, _)| other <= expiry) {
            *entry = [format!("0 {expiry} ").as_bytes(), pong].concat();
        }
    }

    fn remove(&mut self, key: &[u8], id: &[u8], now: u64) -> bool {
        let is_removed = self.hash(key, now).and_then(|hash| hash.fields.remove(id)).is_some();
        self.hash(key, now);
        is_removed
    }

    fn remove_field(&mut self, key: &[u8], id: &[u8], now: u64) -> bool {
        let is_removed = self.remove(key, id, now);
        if let Some(hash) = self.hash(key, now).filter(|hash| hash.fields.len() <= MOST_VISITED) {
            let expiry = |entry: &Vec<u8>| parts(entry).map_or(u64::MAX, |(_, expiry, _)| expiry);
            let latest = hash.fields.values().map(expiry).max().unwrap_or(0);
            if latest < hash.expires {
                hash.expires = if latest > now { latest } else { 0 };
            }
        }
        is_removed
    }

    fn term_and_age(
        &mut self,
        key: &[u8],
        term: &str,
        is_sure: bool,
        proven: u64,
        now: u64,
    ) -> (String, u64) {
        let noted = self.texts.get(key).and_then(|text| parts(text));
        let (term, proven) = match noted {
            Some((noted, ..)) if noted != term && !is_sure => (noted.to_owned(), 0),
            _ if term.is_empty() => return (String::new(), 0),
            _ => (term.to_owned(), proven),
        };
        let age = noted
            .filter(|(noted, ..)| *noted == term)
            .and_then(|(_, since, _)| now.checked_sub(since));
        if age.is_none_or(|age| proven > age + 1_000) {
            self.texts
                .insert(key.to_vec(), format!("{term} {}", now.saturating_sub(proven)).into());
        }
        (term, proven.max(age.unwrap_or(0)))
    }

    fn claim(
        &mut self,
        words: &[&[u8]],
        now: u64,
        count: impl Fn(&[u8]) -> usize,
    ) -> Option<Reply> {
        let &[
            own,
            other,
            master,
            common,
            record,
            kind,
            id,
            pong,
            mode,
            life,
            pause,
            term,
            sureness,
            proven,
            vouched,
            votes_last,
            ref early @ ..,
        ] = words
        else {
            return None;
        };
        if kind != b"renewal" {
            self.remove(own, id, now);
        }
        let is_there = self.hash(own, now).is_some_and(|hash| hash.fields.contains_key(id));
        let (life, pause, proven) = (number(life)?, number(pause)?, number(proven));
        let (assumed, is_sure) = (str::from_utf8(term).ok()?, sureness == b"sure");
        let (mut term, mut age) =
            self.term_and_age(master, assumed, is_sure, proven.unwrap_or(0), now);
        if let Some((noted, since, _)) = self.texts.get(common).and_then(|text| parts(text))
            && (age < pause && common != master && (term == noted || term.is_empty()))
            && now > since + age
        {
            let noted = noted.to_owned();
            (term, age) = self.term_and_age(master, &noted, true, now - since, now);
        }
        let vouched = if term == assumed { number(vouched)? } else { 0 };
        let votes_last = number(votes_last)?;
        let is_reader = mode != b"exclusive";
        let mut claim = Claim {
            own,
            other,
            record,
            kind,
            id,
            is_reader,
            is_size: mode == b"size",
            is_proven: proven.is_some(),
            age,
            own_end: 0,
            stored_end: 0,
            life,
            pause,
            needed: pause,
            vouched: vouched.max(age.saturating_sub(votes_last)),
            votes_last,
            term,
            wait: 0,
            announcement: 0,
            now,
        };
        if age.min(claim.vouched) < pause {
            self.read_record(&mut claim);
        }
        claim.wait = claim.needed.saturating_sub(age);
        let is_crowded = matches!(early, [_, members, readers, line]
            if count(members) + count(line) > count(readers) * usize::from(is_reader));
        let objection = match () {
            () if claim.term.is_empty() => Some("no-term"),
            () if is_there => None,
            () => self.objection(&mut claim, is_crowded),
        };
        if objection.is_none() {
            self.write_entry(&mut claim, pong);
        }
        let texts = [objection.unwrap_or("kept"), &claim.term].map(|text| Reply::Text(text.into()));
        let numbers =
            [age, claim.wait, claim.announcement].map(|number| Reply::Number(number as i64));
        Some(Reply::List([&texts[..], &numbers].concat()))
    }

    fn read_record(&mut self, claim: &mut Claim<'_>) {
        let words: Vec<_> = self.record(claim.record, claim.now).split(' ').collect();
        match words[..] {
            [term, "returned"] if term == claim.term => claim.needed = 0,
            [term, ends, stored] if term == claim.term => {
                claim.own_end = ends.parse().unwrap_or(0);
                claim.stored_end = stored.parse().unwrap_or(0);
                let writer = self.hash(claim.writer(), claim.now);
                let is_stored = writer.is_some_and(|hash| hash.fields.contains_key(PAUSE));
                if claim.now < claim.stored_end && !is_stored {
                    claim.needed = claim.life;
                }
            }
            _ => {}
        }
    }

    fn share_pause(&mut self, claim: &Claim<'_>) {
        let Claim { now, wait, life, age, own_end: ends, stored_end: mut stored, .. } = *claim;
        if wait + age > life
            && self.hash(claim.writer(), now).is_none_or(|hash| hash.expires < now + wait)
        {
            stored = now + wait;
            let fields = &mut self.hash_until(claim.writer(), now, stored).fields;
            fields.insert(PAUSE.to_vec(), format!("{NO_TERM} {stored}").into());
        }
        let ends = ends.max((now + life).saturating_sub(age));
        let text = format!("{} {ends} {stored}", claim.term);
        self.records.insert(claim.record.to_vec(), (text.into(), ends.max(stored).max(now + 1)));
    }

    fn objection(&mut self, claim: &mut Claim<'_>, is_crowded: bool) -> Option<&'static str> {
        let Claim { own, other, now, wait, .. } = *claim;
        let rivals = if claim.is_reader { &[other][..] } else { &[other, own] };
        let mut shared_wait = 0;
        let mut counts = |hash: &mut Hash| {
            claim.announcement = claim.announcement.max(hash.announcement());
            if hash.fields.keys().eq([PAUSE]) {
                shared_wait = hash.expires - now;
                return false;
            }
            wait == 0 || hash.fields.values().any(|entry| entry.starts_with(claim.term.as_bytes()))
        };
        if rivals.iter().any(|key| self.hash(key, now).is_some_and(&mut counts)) {
            return Some("taken");
        }
        match (claim.kind, wait) {
            (b"renewal", 0) => Some("gone"),
            (b"renewal", _) => {
                for key in rivals {
                    if let Some(hash) = self.hash(key, now) {
                        hash.fields.retain(|field, _| {
                            field == PERIOD || claim.is_reader && field == PAUSE
                        });
                    }
                }
                None
            }
            (_, 1..) if !claim.is_proven => Some("unproven"),
            _ => {
                if wait > 0 {
                    self.share_pause(claim);
                }
                claim.wait = wait.max(shared_wait);
                let is_paused = claim.wait > 0 && !claim.is_size;
                if !is_paused && claim.vouched < claim.needed && !claim.is_size {
                    claim.wait = claim.needed + claim.votes_last - claim.age;
                    return Some("unvouched");
                }
                is_paused.then_some("too-new").or(is_crowded.then_some("crowded"))
            }
        }
    }

    fn write_entry(&mut self, claim: &mut Claim<'_>, pong: &[u8]) {
        let Claim { now, life, pause, ref term, .. } = *claim;
        let hash = self.hash_until(claim.own, now, now + life);
        claim.announcement = claim.announcement.max(hash.announcement());
        let Hash { expires, fields } = hash;
        let has_period = fields.contains_key(PERIOD);
        fields.retain(|_, entry| match parts(entry) {
            Some((its, expiry, _)) if its == term || its == NO_TERM => expiry >= now,
            found => {
                let rest = found.map_or(&[][..], |(.., rest)| rest);
                let expiry = match found {
                    Some((_, expiry, _)) if has_period => expiry.max(now + pause).min(*expires),
                    _ => *expires,
                };
                *entry = [format!("{term} {expiry}").as_bytes(), rest].concat();
                true
            }
        });
        fields.insert(
            claim.id.to_vec(),
            [format!("{term} {} ", now + life).as_bytes(), pong].concat(),
        );
    }
}

/// Splits the value of an entry (`<term> <expiry> <pong>`) or of a master's key (`<term> <since>`)
/// into term, time and rest.
fn parts(entry: &[u8]) -> Option<(&str, u64, &[u8])> {
    let mut words = entry.splitn(3, |byte| *byte == b' ');
    let (term, time) = (words.next()?, words.next()?);
    Some((str::from_utf8(term).ok()?, number(time)?, &entry[term.len() + 1 + time.len()..]))
}

fn number(word: &[u8]) -> Option<u64> {
    str::from_utf8(word).ok()?.parse().ok()
}

impl From<Reply> for Frame {
    fn from(reply: Reply) -> Self {
        match reply {
            Reply::Number(number) => Self::Signed(number),
            Reply::Text(text) => bulk(text),
            Reply::List(items) => Self::List(items.into_iter().map(Self::from).collect()),
        }
    }
}
