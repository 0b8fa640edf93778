//! Converts a receipt to the input of the history checker.

use crate::{Receipt, Scope};
use quorate_verify::{Claim, Operation};

impl Receipt {
    /// Returns the operation that the checker would parse from this receipt's JSON form.
    pub fn operation(&self) -> Operation {
        let claims = self.guarantees.iter().map(|guarantee| Claim {
            name: guarantee.name().to_owned(),
            datacenter: guarantee
                .scope()
                .and_then(Scope::datacenter)
                .map(str::to_owned),
            staleness_micros: guarantee
                .max_staleness()
                .and_then(|bound| u64::try_from(bound.as_micros()).ok()),
        });
        Operation {
            outcome: self.outcome.name().to_owned(),
            guarantees: claims.collect(),
            flags: self.flags.names().into_iter().map(str::to_owned).collect(),
            history: self.record.clone(),
            session: None,
        }
    }
}
