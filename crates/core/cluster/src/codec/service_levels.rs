//! The encoding of service levels.

use super::wire::{Coded, Reader, Writer, coded_enum, coded_struct, read_keyed, write_all};
use super::{CorruptMetadata, corrupt};
use crate::{
    SERVICE_LEVELS_MAX, ServiceLevel, ServiceLevelChange, ServiceLevelId, ServiceLevelOption,
    ServiceLevels,
};
use std::collections::BTreeSet;

coded_enum!(ServiceLevelChange, "service level change" {
    116 => Create { name, options, if_not_exists },
    117 => Alter { name, options },
    118 => Drop { name, if_exists },
    119 => Attach { name, role },
    120 => Detach { role },
});

coded_struct!(ServiceLevel { name, id, options });

impl Coded for ServiceLevels {
    fn write(&self, out: &mut Writer) {
        write_all(self.levels.values(), out);
        self.attached.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let all = Self {
            levels: read_keyed(reader, |level: &ServiceLevel| level.name.clone())?,
            attached: Coded::read(reader)?,
        };
        let mut ids = BTreeSet::new();
        for level in all.levels.values() {
            let mut options = level.options.iter();
            if !ids.insert(level.id)
                || options.any(|(option, value)| !option.range().contains(value))
            {
                return corrupt(format!("service level {} is invalid", level.name));
            }
        }
        let mut attached = all.attached.values();
        if attached.any(|name| !all.levels.contains_key(name)) {
            return corrupt("a role has an unknown service level");
        }
        Ok(all)
    }
}

impl Coded for ServiceLevelId {
    fn write(&self, out: &mut Writer) {
        self.0.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            id @ 1..=SERVICE_LEVELS_MAX => Ok(Self(id)),
            id => corrupt(format!("invalid service level number {id}")),
        }
    }
}

impl Coded for ServiceLevelOption {
    fn write(&self, out: &mut Writer) {
        let code: u8 = match self {
            Self::WorkloadType => 1,
            Self::Timeout => 2,
            Self::Shares => 3,
            Self::MaxConnections => 4,
            Self::MaxRequestsPerSecond => 5,
        };
        code.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Ok(match u8::read(reader)? {
            1 => Self::WorkloadType,
            2 => Self::Timeout,
            3 => Self::Shares,
            4 => Self::MaxConnections,
            5 => Self::MaxRequestsPerSecond,
            code => return corrupt(format!("unknown service level option {code}")),
        })
    }
}
