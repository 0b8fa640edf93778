//! Runs the product's history checker (`admin verify --receipts`) on the receipts of a run.

use super::ReceiptChecker;
use quorate_verify::{Checker, Report, SessionOrder};

impl ReceiptChecker {
    /// Returns the product's report on the receipts whose indexes `is_kept` selects.
    pub(crate) fn offline_report(&self, is_kept: impl Fn(u64) -> bool) -> Report {
        let mut checker = Checker::default();
        for (id, record) in (0_u64..).zip(&self.records) {
            if let Some(receipt) = record.receipt.as_ref().filter(|_| is_kept(id)) {
                let mut operation = receipt.operation();
                operation.session = record.request.session.map(|session| SessionOrder {
                    id: session.to_string(),
                    sent: 2 * id as i64,
                    received: Some(2 * id as i64 + 1),
                });
                checker.add(id, &operation);
            }
        }
        checker.finish()
    }

    /// Checks that the product reports no violation in a history that has none, even if receipts are missing.
    pub(super) fn compare_with_offline_checker(&mut self) {
        let (whole, part) = (
            self.offline_report(|_| true),
            self.offline_report(|id| !id.is_multiple_of(3)),
        );
        self.coverage.add("offline verdict ok", whole.ok);
        self.coverage.add("offline verdict stale", whole.stale);
        for example in whole.examples.iter().chain(&part.examples) {
            let record = |id: u64| self.records.get(id as usize);
            // The product cannot know of a lost disk, and is right to report its consequences.
            if let (Some(earlier), Some(read)) = (record(example.earlier), record(example.read))
                && self.losses.values().all(|last| *last < earlier.invoked)
            {
                let rows =
                    [earlier, read].map(|one| one.receipt.as_ref().map(|receipt| &receipt.record));
                let what = format!(
                    "{example:?}\n    earlier: {earlier}\n    read: {read}\n    records: {rows:?}"
                );
                self.report("no false violation", what);
            }
        }
    }
}
