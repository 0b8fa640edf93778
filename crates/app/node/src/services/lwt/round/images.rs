//! Gives the changes of a round their images (decision 115).
//!
//! The written rows are known only after the evaluation, so they are read then, from the replicas that have promised.
//! These refuse once they have promised a higher ballot, so the rows are those that the prepare phase would have read.

use super::{RoundContext, Rounds};
use crate::World;
use futures_util::future::try_join_all;
use quorate_data::DataReply;
use quorate_data::read::merge_replies;
use quorate_lwt::evaluate::Change;
use quorate_lwt::{LOW_MEMORY, Promises, ReplicaPromise, RoundError};
use quorate_query::changes::{ImageRead, RoundImages, add_round_images};
use quorate_types::{Ballot, Deadline, RequestError};

impl<W: World> Rounds<W> {
    /// Adds the images to the changes in `change`.
    pub(super) async fn add_images(
        &self,
        round_context: &RoundContext,
        ballot: Ballot,
        promises: &[ReplicaPromise],
        change: &mut Change,
    ) -> Result<(), RoundError> {
        let context = &self.lwt.context;
        let until = Deadline(context.now().after(context.live.longer_write_timeout()));
        let failed = |error: RequestError| RoundError::Failed(error.to_string());
        let mut read = ImageRead::new(&change.rows, context.clock.now_in_seconds());
        while let Some(mut command) = read.next_command() {
            command.epoch = round_context.metadata.epoch;
            let mut calls = Vec::with_capacity(promises.len());
            for promise in promises {
                calls.push(self.read_page(promise.host, ballot, &command, until));
            }
            let pages = try_join_all(calls).await?;
            // The first page is the leader's, which its engine has charged.
            let received = pages.iter().skip(1).map(DataReply::memory_bytes).sum();
            let _charge = self
                .lwt
                .row_memory
                .charge(received)
                .ok_or_else(|| RoundError::Unreadable(LOW_MEMORY.to_owned()))?;
            let mut merged = merge_replies(&command, &pages)?.reply;
            merged.is_partial = pages.iter().any(|page| page.is_partial);
            read.add(merged).map_err(failed)?;
        }
        let stored = read.finish();
        let (undecided, _) = Promises(promises).open_changes();
        let undecided = undecided.map(|accepted| accepted.entries.as_slice());
        let room = change.room_for_images(context.config.mutation_bytes_max);
        let added = add_round_images(
            &mut change.rows,
            stored,
            undecided.unwrap_or_default(),
            room,
        );
        match added.map_err(failed)? {
            RoundImages::Added => Ok(()),
            // This halves the batch. The images of a single request are never too large, so no client gets the text.
            RoundImages::TooLarge => Err(RoundError::OverLimit(
                "the images of the round are too large".to_owned(),
            )),
        }
    }
}
