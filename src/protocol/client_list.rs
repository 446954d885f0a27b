//! Reads a reply to `CLIENT LIST`, above all the subscribed connections that have a member's name.

use super::contender::{KnownBy, Suspect};
use super::names::{Names, SHARED_PREFIX};

/// The members of all locks in one reply to `CLIENT LIST`. They are sorted by name, so that each
/// lock finds its own quickly.
#[derive(Debug, Default)]
pub struct ClientList(Vec<ListedConnection>);

#[derive(Debug)]
struct ListedConnection {
    client: u64,
    name: Box<str>,
    account: Account,
}

/// The user and the database of a connection. Connections with the same account can write the same
/// keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    user: Option<Box<str>>,
    database: Option<u64>,
}

/// A connection whose name says that it is a member of a lock, or a shared connection, which may be
/// one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The server's id of the connection, and what the connection's name says.
    pub suspect: Suspect,
    /// The user and the database of the connection.
    pub account: Account,
}

impl ClientList {
    /// Reads a reply, and leaves out the connections of other programs.
    pub fn read(reply: &str) -> Self {
        let mut connections: Vec<_> = reply.lines().filter_map(ListedConnection::read).collect();
        connections.sort_by(|one, other| one.name.cmp(&other.name));
        Self(connections)
    }

    /// Returns the members of this lock, and all shared connections.
    pub fn candidates(&self, names: &Names) -> Vec<Listed> {
        let stem = names.legacy_client_name().unwrap_or(names.client_prefix());
        let named = self.with_prefix(stem).filter_map(|one| one.listed(names));
        let shared = self.with_prefix(SHARED_PREFIX).filter_map(|one| one.listed(names));
        // A lock's name can begin like that of a shared connection, so both searches may find the
        // same connection.
        let is_shared = |one: &Listed| one.suspect.is_shared();
        named.filter(|one| !is_shared(one)).chain(shared.filter(is_shared)).collect()
    }

    /// Returns the user and the database of the connection with this name, if it is on the list.
    pub fn account_of(&self, name: &str) -> Option<&Account> {
        self.with_prefix(name).next().filter(|one| *one.name == *name).map(|one| &one.account)
    }

    fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = &ListedConnection> {
        let first = self.0.partition_point(|one| *one.name < *prefix);
        let count = self.0[first..].partition_point(|one| one.name.starts_with(prefix));
        self.0[first..first + count].iter()
    }
}

impl ListedConnection {
    fn read(line: &str) -> Option<Self> {
        let field = |key| field_of(line, key);
        let name = field("name").filter(|name| Names::may_be_member(name))?;
        // A reply to `CLIENT LIST ID` can include connections without subscriptions, which are not
        // members.
        if !is_subscribed(line) {
            return None;
        }
        let database = field("db").and_then(|number| number.parse().ok());
        let account = Account { user: field("user").map(Box::from), database };
        Some(Self { client: field("id")?.parse().ok()?, name: name.into(), account })
    }

    fn listed(&self, names: &Names) -> Option<Listed> {
        let suspect = Suspect { client: self.client, known_by: known_by(names, &self.name)? };
        Some(Listed { suspect, account: self.account.clone() })
    }
}

/// Reads the name of a connection. Only the exact names for this lock count, so members of other
/// locks are safe.
fn known_by(names: &Names, name: &str) -> Option<KnownBy> {
    match (names.member_of(name), Names::link_of(name)) {
        (Some(member), _) => Some(KnownBy::Member(member)),
        (_, Some(shared_id)) => Some(KnownBy::SharedConnection(shared_id)),
        _ => (Some(name) == names.legacy_client_name()).then_some(KnownBy::Legacy),
    }
}

/// One line of a reply to `CLIENT LIST`: a connection of any program.
pub struct ClientLine<'a> {
    /// The server's id of the connection.
    pub client: u64,
    /// The connection's address, as the server shows it.
    pub address: &'a str,
    /// The connection's name, which is empty if it has none.
    pub name: &'a str,
    /// Whether the connection is subscribed to channels. The reply does not say to which.
    pub is_subscribed: bool,
}

/// Reads all connections of a reply.
pub fn lines(reply: &str) -> impl Iterator<Item = ClientLine<'_>> {
    reply.lines().filter_map(|line| {
        let text = |key| field_of(line, key).unwrap_or_default();
        let (client, is_subscribed) = (text("id").parse().ok()?, is_subscribed(line));
        Some(ClientLine { client, address: text("addr"), name: text("name"), is_subscribed })
    })
}

/// Some servers show no counts of subscriptions. Their connections count as subscribed.
fn is_subscribed(line: &str) -> bool {
    field_of(line, "sub") != Some("0") || field_of(line, "ssub").is_some_and(|count| count != "0")
}

fn field_of<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    line.split(' ').find_map(|field| field.strip_prefix(key)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{HolderId, SharedConnectionId};

    #[test]
    fn only_subscribed_connections_with_the_exact_names_are_candidates() {
        let shared = Names::library_connection_name(SharedConnectionId(9));
        for lock in ["a", "portalock-a", "a b", "ä", "{tag}a", "a}"] {
            for names in [Names::new(lock).unwrap(), Names::in_one_slot(lock).unwrap()] {
                let member = |id| names.client_name(HolderId(id));
                let list = ClientList::read(&format!(
                    "id=1 name={shared} sub=1\nid=2 name={} sub=0 ssub=3\nid=3 name={} sub=0 ssub=0\n\
                     id=4 name={}-lock sub=1\nid=5 name= sub=1\nid=6 name={}\n",
                    member(2),
                    member(3),
                    member(4),
                    member(6),
                ));
                let found = list.candidates(&names).into_iter().map(|one| one.suspect.client);
                assert_eq!(found.collect::<Vec<_>>(), [2, 6, 1], "{lock}");
            }
        }
    }

    #[test]
    fn accounts_differ_by_user_and_by_database() {
        let list = ClientList::read(
            "id=1 name=a-lock db=0 user=u\nid=2 name=b-lock db=0 user=u\n\
             id=3 name=c-lock db=1 user=u\nid=4 name=d-lock db=0 user=v\n",
        );
        let is_same = |name| list.account_of(name) == list.account_of("a-lock");
        assert_eq!(["b-lock", "c-lock", "d-lock", "a"].map(is_same), [true, false, false, false]);
    }
}
