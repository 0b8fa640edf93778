//! Reads a view: first its entries, then their base rows, concurrently and at the same consistency level. The result is
//! the reply that a table with these rows would give, so `SELECT` treats both alike.

use super::ViewService;
use crate::World;
use crate::coordinator::read_path::ReadRequest;
use futures_util::future::{join_all, select};
use quorate_cluster::Level;
use quorate_coordinator::{Receipt, one_partition_only};
use quorate_data::key::row_suffix;
use quorate_data::{
    DataReply, Entry, PartitionData, Position, ReadBudget, ReadCommand, ReadTarget, Slice,
};
use quorate_query::view::{RowKey, ViewEntry, ViewLookup, ViewMapping};
use quorate_request::Reservation;
use quorate_types::{ConsistencyLevel, Deadline, NowInSeconds, RequestError, Token};
use std::pin::pin;
use std::sync::Arc;

/// The number of base rows that are read concurrently.
pub(super) const ROWS_AT_ONCE: usize = 32;
/// The maximum number of entries per read. Looking up their rows takes a fraction of the time for a page.
const ENTRIES_MAX: u32 = 512;
/// The number of entries read when few rows per partition are wanted. Looking up more would be wasted.
const ENTRIES_FEW: u32 = 32;
/// The size at which a read of entries ends. It includes the tombstones of deleted entries, and so bounds their number.
const ENTRIES_BYTES_MAX: u32 = 256 << 10;
/// The size up to which a row waits for its turn in a reply.
const PREFETCHED_BYTES_MAX: usize = 512 << 10;

/// The result of a lookup, its receipt, and the memory of its row.
type HeldLookup = (ViewLookup, Option<Box<Receipt>>, Reservation);

/// Returns an empty memory reservation for the request.
type NewReservation<'a> = &'a (dyn Fn() -> Reservation + Sync);

impl<W: World> ViewService<W> {
    /// Like `Reader::read`, for a view.
    pub(crate) async fn read_view(
        self: &Arc<Self>,
        request: &ReadRequest,
        mut command: ReadCommand,
        new_reservation: NewReservation<'_>,
    ) -> Result<(DataReply, Option<Box<Receipt>>), RequestError> {
        let mut of_view = self.when_built(request).await?;
        let metadata = Arc::clone(&of_view.metadata);
        let mapping = ViewMapping::of(&metadata, request.table.id).ok_or_else(dropped)?;
        let base = metadata.table_by_id(mapping.base().id);
        let of_base = ReadRequest {
            table: Arc::clone(base.ok_or_else(dropped)?),
            ..of_view.clone()
        };
        // The entries of an LWT were on a quorum before it was decided.
        of_view.level = match (request.level, &command.target) {
            (level, ReadTarget::Range(_)) if level.is_serial() => return Err(one_partition_only()),
            (ConsistencyLevel::Serial, _) => ConsistencyLevel::Quorum,
            (ConsistencyLevel::LocalSerial, _) => ConsistencyLevel::LocalQuorum,
            (level, _) => level,
        };
        self.check_entries_cover(&metadata, mapping, of_view.level)?;
        // VN3. The entries of a row may belong anywhere in the view.
        self.reader.check_handovers(&of_base)?;
        // The view's replicas can neither filter nor count rows.
        command.choice = None;
        let limits = &mut command.limits;
        let rows_max = limits.rows_per_partition.clamp(ENTRIES_FEW, ENTRIES_MAX);
        (limits.rows, limits.rows_per_partition) = (limits.rows.clamp(1, rows_max), u32::MAX);
        // The tombstones are the server's own, so they must not fail the query.
        limits.tombstones = u32::MAX;
        // A read that ran until its deadline would lose its progress, and time out on the same entries in every retry.
        let now = self.context.now();
        let pause_at = Deadline(now.after(request.deadline.remaining(now) / 2));
        let mut receipt = None;
        loop {
            let mut of_entries = command.clone();
            of_entries.limits.reply_bytes =
                ReadBudget::new(command.limits.reply_bytes.get().min(ENTRIES_BYTES_MAX));
            let (view_entries, part) = self.reader.read(&of_view, of_entries).await?;
            let followed = self.follow_all(
                mapping,
                &of_base,
                &command,
                view_entries,
                new_reservation,
                pause_at,
            );
            let (reply, parts) = followed.await?;
            receipt = Receipt::sum(Receipt::sum(receipt, part), parts);
            // Grow the page, so that a read of one row does not step through many stale entries one by one.
            let goes_on = reply.partitions.is_empty()
                && command.limits.rows < ENTRIES_MAX
                && !pause_at.has_passed(self.context.now());
            let Some(stopped_at) = reply.stopped_at.clone().filter(|_| goes_on) else {
                return Ok((reply, receipt));
            };
            command.after = Some(stopped_at);
            command.limits.rows = (command.limits.rows * 4).min(ENTRIES_MAX);
        }
    }

    /// Returns the request with metadata in which its view is built. Waits for up to half of the remaining
    /// time, because a small view is built quickly.
    async fn when_built(&self, request: &ReadRequest) -> Result<ReadRequest, RequestError> {
        let timeout = request.deadline.remaining(self.context.now()) / 2;
        let until = self.context.now().after(timeout);
        loop {
            let seen = self.context.changes.last();
            let metadata = self.context.current_metadata();
            let mapping = ViewMapping::of(&metadata, request.table.id).ok_or_else(dropped)?;
            let Some(left) = mapping.view().unbuilt() else {
                return Ok(ReadRequest {
                    metadata,
                    ..request.clone()
                });
            };
            if self.context.now() >= until {
                let left_out = self.left_out(&metadata, request.table.id, mapping.base());
                let obstacle = left_out.err().map(|why| format!("; {why}"));
                return Err(RequestError::Invalid(format!(
                    "Materialized view {} is still being built ({:.0} % done). It can be read \
                     once it is listed in system.built_views{}",
                    request.table.full_name(),
                    (100.0 * (1.0 - left.fraction())).max(0.0),
                    obstacle.unwrap_or_default()
                )));
            }
            let late = pin!(self.context.world.sleep(until.since(self.context.now())));
            select(pin!(self.context.changes.after(seen)), late).await;
        }
    }

    /// Looks up the base rows of a reply's entries, up to the size limit of a reply or until `pause_at`.
    async fn follow_all(
        self: &Arc<Self>,
        mapping: ViewMapping<'_>,
        of_base: &ReadRequest,
        command: &ReadCommand,
        view_entries: DataReply,
        new_reservation: NewReservation<'_>,
        pause_at: Deadline,
    ) -> Result<(DataReply, Option<Box<Receipt>>), RequestError> {
        let found = mapping.found(&view_entries, command.now)?;
        let mut reply = DataReply {
            stopped_at: view_entries.stopped_at,
            ..DataReply::default()
        };
        let (mut receipt, mut bytes, mut stale) = (None, 0, Vec::new());
        let bytes_max = command.limits.reply_bytes.bytes();
        let mut last_place: Option<&RowKey> = None;
        let mut prefetched = Vec::new().into_iter();
        for (index, view_entry) in found.iter().enumerate() {
            // The next read begins after a place, so it would skip the remaining entries of that place.
            if let Some(place) = last_place.replace(&view_entry.place)
                && *place != view_entry.place
                && index >= ROWS_AT_ONCE
                && pause_at.has_passed(self.context.now())
            {
                reply.stopped_at = Some(after(place.clone()));
                break;
            }
            // A large row may have ended the previous reply. If the next is as large, it fills this reply alone.
            let is_alone = index == 0 && command.after.is_some();
            if !is_alone && prefetched.as_slice().is_empty() {
                let mut lookups = Vec::new();
                for next in found.iter().skip(index).take(ROWS_AT_ONCE) {
                    lookups.push(self.prefetch(mapping, of_base, next, command, new_reservation));
                }
                prefetched = join_all(lookups).await.into_iter();
            }
            let (followed, part, _held) = if let Some(result) = prefetched.next().flatten() {
                result?
            } else {
                let lookup = self.look_up_base_row(mapping, of_base, view_entry, command.now);
                reserve(lookup.await?, new_reservation)?
            };
            receipt = Receipt::sum(receipt, part);
            match followed {
                ViewLookup::Stale(closed) => {
                    let deleted = self.deleted(mapping, view_entry, closed);
                    stale.extend(deleted.map(|_| view_entry.clone()));
                }
                ViewLookup::Row(entry) => {
                    bytes += entry.fragment.len();
                    add_row(&mut reply, &view_entry.place, entry);
                    if bytes >= bytes_max {
                        reply.stopped_at = Some(after(view_entry.place.clone()));
                        break;
                    }
                }
            }
        }
        self.clean_later(&of_base.metadata, stale);
        Ok((reply, receipt))
    }

    /// Looks up a row concurrently with others. Returns `None` if it must be looked up alone, because it is too large to
    /// wait for its turn, or has found no memory.
    async fn prefetch(
        &self,
        mapping: ViewMapping<'_>,
        of_base: &ReadRequest,
        view_entry: &ViewEntry,
        command: &ReadCommand,
        new_reservation: NewReservation<'_>,
    ) -> Option<Result<HeldLookup, RequestError>> {
        let lookup = self
            .look_up_base_row(mapping, of_base, view_entry, command.now)
            .await;
        if matches!(&lookup, Ok((ViewLookup::Row(entry), _)) if entry.fragment.len() > PREFETCHED_BYTES_MAX)
        {
            return None;
        }
        match lookup {
            Ok(lookup) => reserve(lookup, new_reservation).ok().map(Ok),
            Err(RequestError::Overloaded(_)) => None,
            Err(error) => Some(Err(error)),
        }
    }

    /// Reads the base row of an entry.
    pub(super) async fn look_up_base_row(
        &self,
        mapping: ViewMapping<'_>,
        of_base: &ReadRequest,
        view_entry: &ViewEntry,
        now: NowInSeconds,
    ) -> Result<(ViewLookup, Option<Box<Receipt>>), RequestError> {
        let (base, RowKey { key, clustering }) = (mapping.base(), &view_entry.target);
        let target = ReadTarget::Partition(key.clone());
        let mut command = ReadCommand {
            slices: vec![Slice::point(clustering)],
            ..ReadCommand::all_of((base.id, base.epoch), target, now, ReadBudget::MAX.get())
        };
        if of_base.metadata.level >= Level::VIEW_LOOKUPS_FOR_CLIENTS {
            // A replica whose table was emptied for a rebuild would make the entry look stale.
            command = command.for_client(u32::MAX);
        }
        let (reply, receipt) = self.reader.read(of_base, command).await?;
        Ok((mapping.follow(view_entry, &reply, now)?, receipt))
    }
}

fn reserve(
    (lookup, receipt): (ViewLookup, Option<Box<Receipt>>),
    new_reservation: NewReservation<'_>,
) -> Result<HeldLookup, RequestError> {
    let mut held = new_reservation();
    if let ViewLookup::Row(entry) = &lookup {
        held.resize(entry.fragment.len())?;
    }
    Ok((lookup, receipt, held))
}

/// Adds a row to a reply. Keys that differ only in their encoding (1.0 and 1.00) may have the same view key,
/// and the first row wins.
fn add_row(reply: &mut DataReply, place: &RowKey, entry: Entry) {
    match reply.partitions.last_mut() {
        Some(last) if last.key == place.key => {
            if last.entries.last().map(|one| &one.suffix) != Some(&entry.suffix) {
                last.entries.push(entry);
            }
        }
        _ => reply.partitions.push(PartitionData {
            key: place.key.clone(),
            entries: vec![entry],
        }),
    }
}

fn after(row: RowKey) -> Position {
    Position {
        token: Token::of_key(&row.key),
        suffix: row_suffix(&row.clustering),
        key: row.key,
        rows_seen: 0,
    }
}

pub(super) fn dropped() -> RequestError {
    RequestError::Invalid("the materialized view has been dropped".to_owned())
}
