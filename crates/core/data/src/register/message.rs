//! What nodes say to one another of registers, as bytes: each message is its fields in order.

use super::Fate;
use super::RequestId;
use crate::Entry;
use crate::fragment::bytes_in::BytesIn;
use crate::fragment::bytes_in::Damage;
use crate::fragment::bytes_in::put_sized;
use crate::fragment::bytes_in::put_varint;
use bytes::Bytes;
use quorate_types::Ballot;
use quorate_types::ConsistencyLevel;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::NowInSeconds;
use quorate_types::TableId;
use uuid::Uuid;

/// Bytes that are no message about registers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Paxos message is corrupt at byte {offset}: expected {what}")]
pub struct CorruptMessage {
    /// Where reading stopped.
    pub offset: usize,
    /// What was expected there.
    pub what: &'static str,
}

/// Which register.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// Of which table.
    pub table: TableId,
    /// Of which partition, by its key's bytes.
    pub key: Bytes,
    /// The datacenter whose replicas have it for themselves (LOCAL_SERIAL); `None`: that of all replicas (SERIAL).
    pub datacenter: Option<Bytes>,
}

/// What a node asks of another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    /// To the partition's home: have this done.
    Ask(Ask),
    /// To a replica.
    Prepare(Prepare),
    /// To a replica.
    Propose(Propose),
}

/// What is answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// Of a home.
    Answer(Answer),
    /// To a prepare.
    Promise(Promise),
    /// A ballot that is in the way: a next try must exceed it.
    Outbid(Ballot),
    /// To a propose: it is durable, and applied if it was decided.
    Accepted,
}

/// Promise nothing smaller any more, and say what there is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Prepare {
    /// Which register.
    pub place: Place,
    /// The epoch that the round is planned under.
    pub epoch: Epoch,
    /// The ballot.
    pub ballot: Ballot,
    /// The last change that the proposer has decided itself: rows of later ones are to be sent.
    pub knows: Ballot,
    /// Requests whose fate is asked for.
    pub requests: Vec<RequestId>,
    /// Read commands whose rows are asked for.
    pub reads: Vec<Bytes>,
}

/// It is promised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Promise {
    /// The fragment of the register.
    pub register: Option<Bytes>,
    /// What is stored where the last decided change wrote, when the proposer has not decided that itself.
    pub last: Vec<Entry>,
    /// A data reply to each command.
    pub rows: Vec<Bytes>,
    /// What is known of each request.
    pub fates: Vec<Option<Fate>>,
    /// Of requests named at or before this (microseconds) some may be forgotten.
    pub remembers_since: u64,
}

/// Accept a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Propose {
    /// Which register.
    pub place: Place,
    /// The ballot.
    pub ballot: Ballot,
    /// The change, as it is to be applied.
    pub mutation: Bytes,
}

/// A request, or what became of one, for the partition's home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ask {
    /// Which register.
    pub place: Place,
    /// Its name.
    pub id: RequestId,
    /// Whether another home, or this one earlier, may have it.
    pub was_sent: bool,
    /// Whether it may be sent to another home.
    pub may_move: bool,
    /// The epoch that it was planned under.
    pub epoch: Epoch,
    /// How many replicas must have applied what it writes.
    pub level: ConsistencyLevel,
    /// Which datacenter is local to that level.
    pub datacenter: Bytes,
    /// How long the client waits, microseconds.
    pub patience: u64,
    /// What is wanted.
    pub wish: Wish,
}

/// What is wanted of a home.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wish {
    /// The rows that this read command asks for, as all requests see them that are answered by now.
    Read(Bytes),
    /// That these statements are carried out if all of their conditions hold.
    Write {
        /// By which second conditions, expiry and times to live count, in every try.
        now: NowInSeconds,
        /// The client's node's clock, milliseconds since 1970.
        now_millis: i64,
        /// Whether they were given as a batch.
        is_batch: bool,
        /// What to do.
        statements: Vec<Statement>,
    },
    /// To know what became of it; that nothing becomes of it any more, if nothing has.
    Settle,
}

/// A statement and its values.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    /// The id under which it was prepared; its plan is kept then.
    pub prepared: Option<[u8; 16]>,
    /// CQL.
    pub text: String,
    /// The keyspace of names without one.
    pub keyspace: Option<String>,
    /// One for each marker.
    pub values: Vec<Given>,
}

/// A value for a marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Given {
    /// Not set.
    Unset,
    /// CQL's null.
    Null,
    /// Of the marker's type.
    Value(Bytes),
}

/// How an answer came about.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Told {
    /// Under which ballot, when there was one.
    pub ballot: Option<Ballot>,
    /// Round trips between replicas.
    pub round_trips: u32,
    /// How often others were in the way.
    pub contentions: u32,
    /// Replicas that had promised, accepted or applied it, whichever came last.
    pub received: u32,
    /// How many are needed for that.
    pub block_for: u32,
    /// Who had.
    pub hosts: Vec<HostId>,
    /// When the steps C4 to C8 were done, as far as they were, microseconds since the home has it.
    pub steps: Vec<u64>,
}

/// What became of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// It is applied, on as many replicas as its level says.
    Applied(Told),
    /// It is applied, and too few replicas have said that they hold it.
    AppliedLate(Told),
    /// Nothing was written. An encoded data reply: the rows that were asked for, or that conditions were judged by.
    Shown(Bytes, Told),
    /// No majority in time. Nothing was written, nor will be.
    Nothing(Told),
    /// It may be applied, now or later, or not.
    Unknown(Told),
    /// Nobody can tell any more what became of it.
    Forgotten,
    /// Nothing was done, for its name is too old or too new to be judged. It may be asked under another one.
    Anew,
    /// Nothing was done: that node is the partition's home.
    Elsewhere(HostId),
    /// Too few replicas are up. Nothing was done.
    Unavailable {
        /// The level that cannot be reached.
        level: ConsistencyLevel,
        /// Replicas it needs.
        required: u32,
        /// Replicas alive.
        alive: u32,
    },
    /// Too much waits for the partition. Nothing was done.
    Overloaded,
    /// It makes no sense for what is there. Nothing was done.
    Invalid(String),
    /// The home failed. Nothing was done.
    Failed(String),
}

/// Something that messages are made of.
pub(super) trait Field: Sized {
    fn put(&self, out: &mut Vec<u8>);
    /// Values are slices of `whole`, which is being read.
    fn take(input: &mut BytesIn<'_>, whole: &Bytes) -> Result<Self, Damage>;
}

/// Structs as their fields in order.
macro_rules! fields {
    ($($name:ident { $($field:ident),* })*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)*
            }

            fn take(input: &mut BytesIn<'_>, whole: &Bytes) -> Result<Self, Damage> {
                Ok(Self { $($field: Field::take(input, whole)?),* })
            }
        }
    )*};
}

fields! {
    Place { table, key, datacenter }
    RequestId { micros, unique }
    Ballot { micros, proposer }
    Entry { suffix, fragment }
    Prepare { place, epoch, ballot, knows, requests, reads }
    Promise { register, last, rows, fates, remembers_since }
    Propose { place, ballot, mutation }
    Ask { place, id, was_sent, may_move, epoch, level, datacenter, patience, wish }
    Statement { prepared, text, keyspace, values }
    Told { ballot, round_trips, contentions, received, block_for, hosts, steps }
}

impl Field for u64 {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(*self, out);
    }

    fn take(input: &mut BytesIn<'_>, _: &Bytes) -> Result<Self, Damage> {
        input.varint("a number")
    }
}

impl Field for u32 {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(u64::from(*self), out);
    }

    fn take(input: &mut BytesIn<'_>, _: &Bytes) -> Result<Self, Damage> {
        input.varint_u32("a number")
    }
}

impl Field for i64 {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_be_bytes());
    }

    fn take(input: &mut BytesIn<'_>, _: &Bytes) -> Result<Self, Damage> {
        input.array("a number").map(Self::from_be_bytes)
    }
}

impl Field for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn take(input: &mut BytesIn<'_>, _: &Bytes) -> Result<Self, Damage> {
        let damage = input.damage("a boolean");
        match input.byte("a boolean")? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(damage),
        }
    }
}

impl Field for [u8; 16] {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn take(input: &mut BytesIn<'_>, _: &Bytes) -> Result<Self, Damage> {
        input.array("an id")
    }
}

impl Field for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        put_sized(self, out);
    }

    fn take(input: &mut BytesIn<'_>, whole: &Bytes) -> Result<Self, Damage> {
        input.sized_shared(whole, "bytes")
    }
}

impl Field for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_sized(self.as_bytes(), out);
    }

    fn take(input: &mut BytesIn<'_>, _: &Bytes) -> Result<Self, Damage> {
        let damage = input.damage("a text");
        let bytes = input.sized("a text")?.to_vec();
        Self::from_utf8(bytes).map_err(|_| damage)
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(input: &mut BytesIn<'_>, whole: &Bytes) -> Result<Self, Damage> {
        let is_there = bool::take(input, whole)?;
        is_there.then(|| T::take(input, whole)).transpose()
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(self.len() as u64, out);
        for each in self {
            each.put(out);
        }
    }

    fn take(input: &mut BytesIn<'_>, whole: &Bytes) -> Result<Self, Damage> {
        let count = input.count("a count")?;
        (0..count).map(|_| T::take(input, whole)).collect()
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut BytesIn<'_>, whole: &Bytes) -> Result<Self, Damage> {
        Ok((A::take(input, whole)?, B::take(input, whole)?))
    }
}

/// Others in terms of those above.
macro_rules! as_field {
    ($($name:ty as $other:ty: $into:expr, $from:expr;)*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                let into: fn(&Self) -> $other = $into;
                into(self).put(out);
            }

            fn take(input: &mut BytesIn<'_>, whole: &Bytes) -> Result<Self, Damage> {
                let damage = input.damage(stringify!($name));
                let from: fn($other) -> Option<Self> = $from;
                from(Field::take(input, whole)?).ok_or(damage)
            }
        }
    )*};
}

as_field! {
    Uuid as [u8; 16]: |id| id.into_bytes(), |bytes| Some(Self::from_bytes(bytes));
    HostId as Uuid: |host| host.0, |id| Some(Self(id));
    TableId as Uuid: |table| table.0, |id| Some(Self(id));
    Epoch as u64: |epoch| epoch.0, |number| Some(Self(number));
    NowInSeconds as u32: |now| now.0, |secs| Some(Self(secs));
    Fate as bool: |fate| *fate == Self::Applied, |is_applied| {
        Some(if is_applied { Self::Applied } else { Self::Refused })
    };
    ConsistencyLevel as u32: |level| u32::from(level.code()), |code| {
        u16::try_from(code).ok().and_then(|code| Self::from_code(code).ok())
    };
}

/// Enums as the number of their variant and what it holds.
macro_rules! variants {
    ($($name:ident { $($tag:literal $variant:ident $(($($held:ident),+))? $({$($field:ident),+})?,)* })*) => {$(
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($held),+))? $({$($field),+})? => {
                        out.push($tag);
                        $($($held.put(out);)+)?
                        $($($field.put(out);)+)?
                    })*
                }
            }

            fn take(input: &mut BytesIn<'_>, whole: &Bytes) -> Result<Self, Damage> {
                let damage = input.damage(stringify!($name));
                match input.byte(stringify!($name))? {
                    $($tag => {
                        $($(let $held = Field::take(input, whole)?;)+)?
                        $($(let $field = Field::take(input, whole)?;)+)?
                        Ok(Self::$variant $(($($held),+))? $({$($field),+})?)
                    })*
                    _ => Err(damage),
                }
            }
        }
    )*};
}

variants! {
    Message {
        1 Ask(ask),
        2 Prepare(prepare),
        3 Propose(propose),
    }
    Reply {
        1 Answer(answer),
        2 Promise(promise),
        3 Outbid(ballot),
        4 Accepted,
    }
    Wish {
        1 Read(command),
        2 Write { now, now_millis, is_batch, statements },
        3 Settle,
    }
    Given {
        0 Unset,
        1 Null,
        2 Value(value),
    }
    Answer {
        1 Applied(told),
        2 AppliedLate(told),
        3 Shown(rows, told),
        4 Nothing(told),
        5 Unknown(told),
        6 Forgotten,
        7 Anew,
        8 Elsewhere(host),
        9 Unavailable { level, required, alive },
        10 Overloaded,
        11 Invalid(message),
        12 Failed(message),
    }
}

/// The version byte of what we write.
const VERSION: u8 = 1;
/// Room for a message about one small row: growing to that from nothing takes six allocations.
const USUAL_BYTES: usize = 512;

fn encode(message: &impl Field) -> Bytes {
    let mut out = Vec::with_capacity(USUAL_BYTES);
    out.push(VERSION);
    message.put(&mut out);
    out.into()
}

fn decode<T: Field>(bytes: &Bytes) -> Result<T, CorruptMessage> {
    let mut input = BytesIn::new(bytes);
    let read = |input: &mut BytesIn<'_>| {
        if input.byte("a version")? != VERSION {
            return Err(Damage {
                offset: 0,
                what: "version 1",
            });
        }
        let message = T::take(input, bytes)?;
        input.end()?;
        Ok(message)
    };
    read(&mut input).map_err(|damage| CorruptMessage {
        offset: damage.offset,
        what: damage.what,
    })
}

impl Message {
    /// The bytes between nodes.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads [`Message::encode`]. What it holds are slices of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, CorruptMessage> {
        decode(bytes)
    }
}

impl Reply {
    /// The bytes between nodes.
    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// Reads [`Reply::encode`]. What it holds are slices of `bytes`.
    pub fn decode(bytes: &Bytes) -> Result<Self, CorruptMessage> {
        decode(bytes)
    }
}

/// What a client needs to ask what became of a request: which register, and its name. Clients pass it on as a blob.
impl Place {
    /// The ticket of a request of this register.
    pub fn ticket(&self, request: RequestId) -> Bytes {
        encode(&(self.clone(), request))
    }

    /// Reads [`Place::ticket`].
    pub fn of_ticket(ticket: &Bytes) -> Result<(Self, RequestId), CorruptMessage> {
        decode(ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn place() -> Place {
        Place {
            table: TableId(Uuid::from_u128(1)),
            key: Bytes::from_static(b"key"),
            datacenter: Some(Bytes::from_static(b"dc1")),
        }
    }

    fn id() -> RequestId {
        RequestId {
            micros: 300,
            unique: Uuid::from_u128(2),
        }
    }

    fn ballot() -> Ballot {
        Ballot {
            micros: 400,
            proposer: HostId(Uuid::from_u128(3)),
        }
    }

    fn samples() -> Vec<Message> {
        let statement = Statement {
            prepared: Some([7; 16]),
            text: "UPDATE t SET v = ? WHERE k = ? IF v = ?".to_owned(),
            keyspace: Some("ks".to_owned()),
            values: vec![
                Given::Unset,
                Given::Null,
                Given::Value(Bytes::from_static(b"v")),
            ],
        };
        let ask = |wish| {
            Message::Ask(Ask {
                place: place(),
                id: id(),
                was_sent: true,
                may_move: false,
                epoch: Epoch(9),
                level: ConsistencyLevel::Quorum,
                datacenter: Bytes::from_static(b"dc1"),
                patience: 2_000_000,
                wish,
            })
        };
        vec![
            ask(Wish::Read(Bytes::from_static(b"command"))),
            ask(Wish::Write {
                now: NowInSeconds(5),
                now_millis: -5,
                is_batch: true,
                statements: vec![statement],
            }),
            ask(Wish::Settle),
            Message::Prepare(Prepare {
                place: place(),
                epoch: Epoch(7),
                ballot: ballot(),
                knows: Ballot::NONE,
                requests: vec![id()],
                reads: vec![Bytes::new()],
            }),
            Message::Propose(Propose {
                place: place(),
                ballot: ballot(),
                mutation: Bytes::from_static(b"mutation"),
            }),
        ]
    }

    #[test]
    fn messages_survive_their_bytes_and_no_part_of_them_is_one() {
        for message in samples() {
            let bytes = message.encode();
            assert_eq!(Message::decode(&bytes), Ok(message));
            for end in 0..bytes.len() {
                assert!(Message::decode(&bytes.slice(..end)).is_err());
            }
        }
        let told = Told {
            ballot: Some(ballot()),
            round_trips: 2,
            hosts: vec![HostId(Uuid::nil())],
            ..Told::default()
        };
        let promise = Promise {
            register: None,
            last: vec![Entry {
                suffix: Bytes::from_static(&[0x50]),
                fragment: Bytes::new(),
            }],
            rows: vec![Bytes::new()],
            fates: vec![None, Some(Fate::Refused)],
            remembers_since: 8,
        };
        for reply in [
            Reply::Answer(Answer::Shown(Bytes::from_static(b"rows"), told.clone())),
            Reply::Answer(Answer::Unavailable {
                level: ConsistencyLevel::Serial,
                required: 2,
                alive: 1,
            }),
            Reply::Answer(Answer::Unknown(told)),
            Reply::Promise(promise),
            Reply::Outbid(ballot()),
            Reply::Accepted,
        ] {
            assert_eq!(Reply::decode(&reply.encode()), Ok(reply));
        }
    }

    #[test]
    fn a_ticket_names_a_register_and_a_request() {
        let ticket = place().ticket(id());
        assert_eq!(Place::of_ticket(&ticket), Ok((place(), id())));
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_message_or_an_error(bytes in prop::collection::vec(0u8..5, 0..120)) {
            let bytes = Bytes::from([vec![VERSION], bytes].concat());
            if let Ok(message) = Message::decode(&bytes) {
                // Integers have one form, so that equal messages have equal bytes.
                prop_assert_eq!(message.encode(), bytes.clone());
            }
            if let Ok(reply) = Reply::decode(&bytes) {
                prop_assert_eq!(reply.encode(), bytes);
            }
        }
    }
}
