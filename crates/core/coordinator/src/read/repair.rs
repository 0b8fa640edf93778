//! Read repair: sends replicas the rows that they lack, and waits until enough of them hold the result (**CR4**).

use super::{Contribution, Effect, Phase, Read};
use crate::{DigestVerdict, Tally};
use quorate_data::{DataReply, Mutation};
use quorate_types::{HostId, ProtocolBug};
use std::sync::Arc;

impl Read {
    pub(super) fn repair(
        &mut self,
        hosts: &[HostId],
        merged: DataReply,
        repairs: Vec<Vec<(bytes::Bytes, Vec<quorate_data::Entry>)>>,
        effects: &mut Vec<Effect>,
    ) {
        let lacking: Vec<_> = hosts
            .iter()
            .zip(repairs)
            .filter(|(_, repair)| !repair.is_empty())
            .collect();
        if lacking.is_empty() {
            return self.finish(Ok(merged), effects);
        }
        self.verdict = DigestVerdict::Differed;
        for (host, _) in &lacking {
            if let Some(contact) = self.contact(**host) {
                contact.contribution = Contribution::Part;
                contact.repairs_pending = contact.repairs_pending.saturating_add(1);
            }
        }
        if !self.read_repair || ProtocolBug::SkipReadRepair.is_injected() {
            return self.finish(Ok(merged), effects);
        }
        let mut holders = Box::new(Tally::new(&self.block_for));
        for contact in &self.contacts {
            if contact.contribution == Contribution::Whole {
                holders.count(&contact.replica);
            }
        }
        let mut entries = 0;
        for (host, repair) in lacking {
            entries += repair
                .iter()
                .map(|(_, entries)| entries.len() as u32)
                .sum::<u32>();
            effects.push(Effect::Repair(*host, self.repair_mutations(repair)));
        }
        self.verdict = DigestVerdict::Repaired { entries };
        self.phase = Phase::Repairing { merged, holders };
        self.answer_when_held(effects);
    }

    fn repair_mutations(
        &self,
        repair: Vec<(bytes::Bytes, Vec<quorate_data::Entry>)>,
    ) -> Vec<Mutation> {
        repair
            .into_iter()
            .map(|(key, entries)| Mutation {
                table: self.command.table,
                epoch: self.command.epoch,
                key,
                entries,
            })
            .collect()
    }

    pub(super) fn repaired(&mut self, host: HostId, effects: &mut Vec<Effect>) {
        let Some(contact) = self.contact(host) else {
            return;
        };
        contact.repaired = true;
        contact.repairs_pending = contact.repairs_pending.saturating_sub(1);
        if contact.repairs_pending == 0 && contact.contribution == Contribution::Part {
            contact.contribution = Contribution::Whole;
        }
        let replica = Arc::clone(&contact.replica);
        if let Phase::Repairing { holders, .. } = &mut self.phase {
            holders.count(&replica);
            self.answer_when_held(effects);
        }
    }

    /// Answers the client once enough replicas hold the merged rows (**CR4**).
    fn answer_when_held(&mut self, effects: &mut Vec<Effect>) {
        if let Phase::Repairing { merged, holders } = &mut self.phase
            && holders.is_satisfied()
        {
            let rows = std::mem::take(merged);
            self.finish(Ok(rows), effects);
        }
    }
}
