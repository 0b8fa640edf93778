//! The encoding of the records of replicas that are behind.

use super::wire::{Coded, Reader, Writer, coded_struct};
use super::{CorruptMetadata, corrupt};
use crate::{Behind, BehindReason, CatchUp, LatePart};

coded_struct!(CatchUp {
    tables,
    left_out,
    late_parts
});

coded_struct!(LatePart {
    snapshot,
    source,
    copy,
    published
});

coded_struct!(Behind { epoch, reasons });

impl Coded for BehindReason {
    fn write(&self, out: &mut Writer) {
        let code: u8 = match self {
            Self::Restore => 1,
            Self::ViewBuild => 2,
            Self::ModeChange => 3,
            Self::RangeMovement => 4,
            Self::PolicyChange => 5,
            Self::LatePart => 6,
        };
        code.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::Restore),
            2 => Ok(Self::ViewBuild),
            3 => Ok(Self::ModeChange),
            4 => Ok(Self::RangeMovement),
            5 => Ok(Self::PolicyChange),
            6 => Ok(Self::LatePart),
            code => corrupt(format!("unknown reason {code} for being behind")),
        }
    }
}
