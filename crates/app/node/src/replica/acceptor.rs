//! The acceptor of conditional requests: what this replica has promised and accepted for each partition, one step at a time.
//!
//! Promises live in memory, so that a refusal or a serial read needs no disk. A small file says up to which moment there may be
//! some; whoever starts again has promised all of that. What is accepted lies in the partition itself
//! ([`quorate_data::register`]).
//!
//! # Invariants
//!
//! * **RA1** A promise leaves this node only under the ceiling that its disk knows, or from a register that has it.
//! * **RA2** The register is read before the rows: rows that come meanwhile are newer than it says, never older.
//! * **RA3** What this node accepts is durable before it says so, whoever still waits for that.

mod ceiling;
mod outcomes;

use super::LocalReplica;
use crate::World;
use crate::context::NodeContext;
use crate::context::clocks::wall_time_of;
use crate::context::detach_on_drop::DetachOnDrop;
use crate::replica::admission::Admitted;
use bytes::Bytes;
use ceiling::Ceiling;
use outcomes::OutcomeCache;
use quorate_cluster::Access;
use quorate_data::DataReply;
use quorate_data::EncodedMutation;
use quorate_data::Entry;
use quorate_data::Mutation;
use quorate_data::ReadCommand;
use quorate_data::ReadTarget;
use quorate_data::key::register_suffix;
use quorate_data::register::Fate;
use quorate_data::register::Fates;
use quorate_data::register::Place;
use quorate_data::register::Register;
use quorate_data::register::RequestId;
use quorate_data::register::write_promise;
use quorate_engine::Engine;
use quorate_engine::EngineError;
use quorate_paxos::register::Outbid;
use quorate_paxos::register::Promised;
use quorate_types::Ballot;
use quorate_types::Epoch;
use quorate_types::HostId;
use quorate_types::Monotonic;
use quorate_types::NowInSeconds;
use quorate_types::Token;
use quorate_types::TokenRange;
use quorate_types::WriteTimestamp;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;
use std::time::Duration;
use uuid::Uuid;

/// Promises that are older leave memory: nothing at or below them is promised any more.
const PROMISE_KEPT: Duration = Duration::from_secs(10);
/// Registers in memory before the first look for old promises.
const REGISTERS_MIN: usize = 1_024;
/// With more of them, younger promises leave memory too.
const REGISTERS_MAX: usize = 1 << 16;
/// How far ahead of a node's clock requests may be named, microseconds: clients may name them by clocks of their own.
pub(crate) const NAMED_AHEAD_MAX_MICROS: u64 = 11_000_000;
/// How long a node that has just started leaves prepares unanswered whose ballots it may have exceeded before.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// What this node has promised.
#[derive(Debug)]
pub(crate) struct Acceptor {
    open: Mutex<Open>,
    ceiling: Ceiling,
    fates: Mutex<OutcomeCache>,
    /// When ranges moved last, microseconds: of what was decided before, this node may never have heard.
    moved: AtomicU64,
    begun: Monotonic,
    /// Until then, ballots that may have been exceeded before the start are not refused.
    silent_until: Monotonic,
}

#[derive(Debug)]
struct Open {
    /// Each behind the lock of its turn.
    registers: HashMap<Place, Arc<tokio::sync::Mutex<Promised>>>,
    /// Nothing at or before this (microseconds) is promised.
    floor: u64,
    /// So many registers make it look for old ones.
    full_at: usize,
}

/// The largest ballot of a microsecond.
const fn last_of(micros: u64) -> Ballot {
    Ballot {
        micros,
        proposer: HostId(Uuid::max()),
    }
}

/// What a proposer asks for with a ballot.
#[derive(Debug, Clone)]
pub(crate) struct Prepare {
    pub(crate) place: Place,
    pub(crate) epoch: Epoch,
    pub(crate) ballot: Ballot,
    pub(crate) knows: Ballot,
    pub(crate) requests: Vec<RequestId>,
    pub(crate) reads: Vec<ReadCommand>,
}

/// What comes with a promise.
#[derive(Debug)]
pub(crate) struct Given {
    pub(crate) register: Option<Bytes>,
    pub(crate) last: Vec<Entry>,
    pub(crate) rows: Vec<DataReply>,
    pub(crate) fates: Vec<Option<Fate>>,
    pub(crate) remembers_since: u64,
}

/// Why nothing was promised or accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Refusal {
    Outbid(Ballot),
    /// This node knows of changes that the round's plan did not.
    Stale(HostId),
    /// Nobody knows what became of it.
    Failed(String),
}

impl From<Outbid> for Refusal {
    fn from(Outbid(ballot): Outbid) -> Self {
        Self::Outbid(ballot)
    }
}

impl Acceptor {
    /// Takes all for promised that an earlier life may have promised.
    pub(crate) fn open<W: World>(world: &W) -> Result<Self, String> {
        let ceiling = Ceiling::open(world)?;
        let floor = ceiling.known();
        let now_micros = u64::try_from(world.unix_micros()).unwrap_or(0);
        let early = Duration::from_micros(floor.saturating_sub(now_micros));
        let open = Open {
            registers: HashMap::new(),
            floor,
            full_at: REGISTERS_MIN,
        };
        Ok(Self {
            open: Mutex::new(open),
            fates: Mutex::default(),
            moved: AtomicU64::new(0),
            begun: world.monotonic(),
            silent_until: world.monotonic().after(early.min(SILENCE_MAX)),
            ceiling,
        })
    }

    /// A panic while it is locked leaves nothing half changed that matters more than going on.
    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn of(&self, place: &Place, now_micros: u64) -> Arc<tokio::sync::Mutex<Promised>> {
        let mut open = self.lock();
        if open.registers.len() >= open.full_at {
            open.forget(now_micros, self.ceiling.known());
        }
        if let Some(register) = open.registers.get(place) {
            return Arc::clone(register);
        }
        let floor = last_of(open.floor);
        let new = Arc::new(tokio::sync::Mutex::new(Promised(floor)));
        // What it came in may be long: nothing of that is kept.
        let place = Place {
            table: place.table,
            key: Bytes::copy_from_slice(&place.key),
            datacenter: place.datacenter.as_deref().map(Bytes::copy_from_slice),
        };
        open.registers.insert(place, Arc::clone(&new));
        new
    }

    /// Of requests named at or before this, microseconds, some may be forgotten. `last`: the ballot of the partition's last
    /// change; whatever was decided was named before it.
    fn remembers_since<W: World>(
        &self,
        replica: &LocalReplica<W>,
        known: &OutcomeCache,
        last: Ballot,
    ) -> u64 {
        // A clock that ran ahead once has named nothing that would still be taken. One that was behind at the start may be
        // right by now.
        let begun = u64::try_from(wall_time_of(replica.world(), self.begun)).unwrap_or(0);
        let last_name = begun.saturating_add(NAMED_AHEAD_MAX_MICROS);
        let before = self.ceiling.at_start().min(last_name);
        let moved = self.moved.load(Ordering::Acquire).min(last.micros);
        before.max(known.remembers_since()).max(moved)
    }

    /// Notes what became of requests.
    pub(crate) fn note<W: World>(&self, replica: &LocalReplica<W>, fates: Fates) {
        let mut known = self.fates.lock().unwrap_or_else(PoisonError::into_inner);
        known.note(fates, unix_micros(replica));
    }

    /// What became of requests until now may be known to others only.
    pub(crate) async fn ranges_have_moved<W: World>(
        &self,
        replica: &LocalReplica<W>,
    ) -> Result<(), String> {
        let now = unix_micros(replica);
        self.moved.store(
            now.saturating_add(NAMED_AHEAD_MAX_MICROS),
            Ordering::Release,
        );
        // Also after the next start.
        self.ceiling.cover(replica, now).await
    }

    /// Treats every ballot up to now as promised, and every outcome as possibly forgotten, after a loss of data.
    pub(crate) async fn assume_lost_promises<W: World>(
        &self,
        replica: &LocalReplica<W>,
    ) -> Result<(), String> {
        {
            let mut open = self.lock();
            open.floor = open.floor.max(unix_micros(replica));
        }
        self.ranges_have_moved(replica).await
    }

    /// Promises a ballot, and reads what its proposer asks for.
    pub(crate) async fn prepare<W: World>(
        &self,
        replica: &LocalReplica<W>,
        prepare: Prepare,
    ) -> Result<Given, Refusal> {
        let Prepare {
            place,
            epoch,
            ballot,
            knows,
            requests,
            reads,
        } = prepare;
        if ballot.micros <= self.ceiling.at_start() {
            // Others go on without it. Whoever it refused at once would have to take a ballot of the future.
            let silence = self.silent_until.since(replica.now());
            replica.world().sleep(silence).await;
        }
        let turn = self.of(&place, unix_micros(replica));
        let mut promised = turn.lock().await;
        let admitted = admit(replica, &place, epoch)?;
        let (fragment, register) = stored(replica, &place).await?;
        promised.0 = promised.0.max(register.promised);
        promised.prepare(register.accepted_ballot(), ballot)?;
        let named = requests.iter().map(|id| id.micros).max().unwrap_or(0);
        self.cover(replica, &place, epoch, ballot, named).await?; // RA1
        let mut rows = Vec::with_capacity(reads.len());
        for command in reads {
            // RA2
            rows.push(
                replica
                    .engine()
                    .read(replica.limit_purge_cutoff(command))
                    .await
                    .map_err(failed)?,
            );
        }
        let last = match &register.accepted {
            Some(last) if last.is_decided && last.ballot > knows => {
                let suffixes = last.entries.iter().map(|entry| entry.suffix.clone());
                entries(replica, &place, suffixes.collect()).await?
            }
            _ => Vec::new(),
        };
        if !replica.is_still_valid(admitted) {
            return Err(Refusal::Stale(replica.me()));
        }
        drop(promised);
        let known = self.fates.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(Given {
            register: fragment,
            last,
            rows,
            fates: requests.iter().map(|id| known.of(*id)).collect(),
            remembers_since: self.remembers_since(replica, &known, register.accepted_ballot()),
        })
    }

    /// Sees to it that a promise outlives this node's memory; `named`: when the last of its requests was.
    async fn cover<W: World>(
        &self,
        replica: &LocalReplica<W>,
        place: &Place,
        epoch: Epoch,
        ballot: Ballot,
        named: u64,
    ) -> Result<(), Refusal> {
        if self.ceiling.can_cover(replica, ballot.micros) {
            let covered = self.ceiling.cover(replica, ballot.micros).await;
            return covered.map_err(Refusal::Failed);
        }
        // Its timestamps are of the future: no other partition shall suffer from that. The names of its requests are not, and
        // whoever starts again must know that it may have forgotten them.
        let now = unix_micros(replica);
        let named = named.clamp(now, now.saturating_add(NAMED_AHEAD_MAX_MICROS));
        let covered = self.ceiling.cover(replica, named).await;
        covered.map_err(Refusal::Failed)?;
        let mut mutation = Mutation::new(place.table, epoch, place.key.clone());
        write_promise(&mut mutation, place.datacenter.as_ref(), ballot);
        apply(replica, mutation.into()).await
    }

    /// Accepts a change: applies the mutation, unless something larger was promised.
    pub(crate) async fn propose<W: World>(
        &self,
        replica: &LocalReplica<W>,
        place: Place,
        ballot: Ballot,
        mutation: EncodedMutation,
    ) -> Result<(), Refusal> {
        let turn = self.of(&place, unix_micros(replica));
        let accept = {
            let replica = replica.clone();
            async move {
                let mut promised = turn.lock().await;
                let admitted = admit(&replica, &place, mutation.epoch)?;
                let accepted = if promised.is_of(ballot) {
                    Ballot::NONE
                } else {
                    let (_, register) = stored(&replica, &place).await?;
                    // Nothing is waited for between admitting and applying: the build of a view relies on it.
                    admit(&replica, &place, mutation.epoch)?;
                    promised.0 = promised.0.max(register.promised);
                    register.accepted_ballot()
                };
                promised.propose(accepted, ballot)?;
                apply(&replica, mutation).await?;
                if replica.is_still_valid(admitted) {
                    Ok(())
                } else {
                    Err(Refusal::Stale(replica.me()))
                }
            }
        };
        // RA3. The next step must find what this one has begun to write.
        let accepted = DetachOnDrop::new(replica.world().clone(), accept).await;
        accepted.unwrap_or_else(|| Err(Refusal::Failed("the node is stopping".to_owned())))?;
        // What is written here later shall win.
        let micros = i64::try_from(ballot.micros).unwrap_or(i64::MAX);
        replica.observe_timestamp(WriteTimestamp::saturating(micros));
        Ok(())
    }
}

impl Open {
    /// Lets go of promises that are old, and of those that stand in their registers. With very many, even young ones are old.
    fn forget(&mut self, now_micros: u64, covered: u64) {
        let mut kept = u64::try_from(PROMISE_KEPT.as_micros()).unwrap_or(u64::MAX);
        self.forget_before(now_micros.saturating_sub(kept), covered);
        while self.registers.len() > REGISTERS_MAX && kept > 1 {
            kept /= 2;
            self.forget_before(now_micros.saturating_sub(kept), covered);
        }
        self.full_at = REGISTERS_MIN.max(2 * self.registers.len());
    }

    fn forget_before(&mut self, oldest: u64, covered: u64) {
        let mut floor = self.floor;
        self.registers.retain(|_, register| {
            // Nobody else can get hold of it meanwhile.
            if Arc::strong_count(register) > 1 {
                return true;
            }
            let Ok(promised) = register.try_lock() else {
                return true;
            };
            let micros = promised.0.micros;
            if micros <= oldest {
                floor = floor.max(micros);
                return false;
            }
            micros <= covered
        });
        self.floor = floor;
    }
}

/// The wall clock, microseconds since 1970.
pub(crate) fn unix_micros<W: World>(replica: &NodeContext<W>) -> u64 {
    u64::try_from(replica.world().unix_micros()).unwrap_or(0)
}

/// Whoever promises or accepts must be asked for that by the layout that is in effect.
fn admit<W: World>(
    replica: &LocalReplica<W>,
    place: &Place,
    epoch: Epoch,
) -> Result<Admitted, Refusal> {
    if replica.fence().is_raised() {
        return Err(Refusal::Failed("this replica is fenced".to_owned())); // FN1
    }
    let range = || TokenRange::only(Token::of_key(&place.key));
    let admitted = replica.admit_planned(Access::Write, (place.table, epoch), range);
    admitted.ok_or(Refusal::Stale(replica.me()))
}

async fn apply<W: World>(
    replica: &LocalReplica<W>,
    mutation: EncodedMutation,
) -> Result<(), Refusal> {
    match replica.apply_here(mutation).await {
        Err(EngineError::Stale(_)) => Err(Refusal::Stale(replica.me())),
        applied => applied.map_err(failed),
    }
}

fn failed(error: impl std::error::Error) -> Refusal {
    Refusal::Failed(error.to_string())
}

/// Entries of a partition as they are stored here.
pub(crate) async fn entries<W: World>(
    replica: &LocalReplica<W>,
    place: &Place,
    suffixes: Vec<Bytes>,
) -> Result<Vec<Entry>, Refusal> {
    let command = ReadCommand {
        choice: None,
        table: place.table,
        epoch: Epoch::NONE,
        now: NowInSeconds(0),
        purge_before_secs: 0,
        target: ReadTarget::Entries(place.key.clone(), suffixes),
        slices: Vec::new(),
        reversed: false,
        limits: quorate_data::Limits {
            rows: 0,
            rows_per_partition: 0,
            reply_bytes: 0,
            tombstones: 0,
        },
        after: None,
    };
    let reply = replica.engine().read(command).await.map_err(failed)?;
    let partitions = reply.partitions.into_iter();
    Ok(partitions.flat_map(|partition| partition.entries).collect())
}

/// The register of a partition as it is stored here.
async fn stored<W: World>(
    replica: &LocalReplica<W>,
    place: &Place,
) -> Result<(Option<Bytes>, Register), Refusal> {
    let entries = entries(replica, place, vec![register_suffix()]).await?;
    let Some(entry) = entries.into_iter().next() else {
        return Ok((None, Register::NEW));
    };
    let register = Register::read(&entry.fragment, place.datacenter.as_ref()).map_err(failed)?;
    Ok((Some(entry.fragment), register))
}

#[cfg(test)]
mod tests;
