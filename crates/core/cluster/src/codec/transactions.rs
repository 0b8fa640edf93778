//! The encoding of the transactional mode and of drains.

use super::wire::{Coded, Reader, Writer, coded_enum, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{Drain, DrainChange, DrainStep, Period, TransactionMetadata, TransactionalMode};

coded_struct!(TransactionMetadata {
    is_used,
    periods,
    fences,
    drains,
    enabling
});

coded_struct!(Period { from, until });

coded_struct!(Drain {
    tables,
    owner,
    step
});

coded_enum!(DrainStep, "drain step" {
    1 => Resolving {},
    2 => Frozen {},
    3 => Confirmed {},
});

coded_enum!(TransactionalMode, "transactional mode" {
    0 => Off {},
    1 => MixedReads {},
    2 => Full {},
});

coded_enum!(DrainChange, "drain change" {
    70 => Start { tables, owner },
    71 => Advance { drain, step },
    72 => Cancel { drain },
});
