//! The encoding of identities, CIDR groups and the login rules of roles.

use super::tagged::{Tagged, tagged_fields};
use super::wire::{Coded, Reader, Writer, coded_enum, coded_shared};
use super::{CorruptMetadata, corrupt};
use crate::{
    Cidr, CidrGroups, Level, LoginChange, LoginDirectory, LoginRules, LoginRulesUpdate, Roles,
    Rotation,
};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

type Identities = BTreeMap<String, String>;

coded_shared!(CidrGroups, Identities);

tagged_fields!(LoginDirectory, "part of the logins" {
    1 => identities,
    2 => cidr_groups,
});

tagged_fields!(LoginRules, "login rule" {
    1 => datacenters,
    2 => cidr_groups,
    3 => old_hash,
});

tagged_fields!(LoginRulesUpdate, "change of a login rule" {
    1 => datacenters,
    2 => cidr_groups,
    3 => rotation,
});

/// Encodes a struct as its tagged list alone.
macro_rules! coded_tagged {
    ($($name:ident),*) => {$(
        impl Coded for $name {
            fn write(&self, out: &mut Writer) {
                self.write_tagged(out);
            }

            fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
                let mut value = Self::default();
                value.read_tagged(reader)?;
                Ok(value)
            }
        }
    )*};
}

coded_tagged!(LoginDirectory, LoginRules, LoginRulesUpdate);

coded_enum!(LoginChange, "login change" {
    96 => DefineRole { change, update },
    97 => AddIdentity { identity, role, if_not_exists },
    98 => DropIdentity { identity, if_exists },
    99 => CreateCidrGroup { name, ranges, if_not_exists },
    100 => AlterCidrGroup { name, ranges, if_exists },
    101 => DropCidrGroup { name, if_exists },
});

impl Coded for Rotation {
    fn write(&self, out: &mut Writer) {
        let code: u8 = match self {
            Self::Begin => 1,
            Self::End => 2,
        };
        code.write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        match u8::read(reader)? {
            1 => Ok(Self::Begin),
            2 => Ok(Self::End),
            code => corrupt(format!("unknown step of a password rotation {code}")),
        }
    }
}

impl Coded for CidrGroups {
    fn write(&self, out: &mut Writer) {
        self.by_name().write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        Coded::read(reader).map(Self::new)
    }
}

impl Coded for Cidr {
    fn write(&self, out: &mut Writer) {
        let (version, octets) = match self.address() {
            IpAddr::V4(address) => (4_u8, address.octets().to_vec()),
            IpAddr::V6(address) => (6_u8, address.octets().to_vec()),
        };
        version.write(out);
        for octet in octets {
            octet.write(out);
        }
        self.prefix().write(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CorruptMetadata> {
        let address = match u8::read(reader)? {
            4 => IpAddr::from(reader.take_array::<4>()?),
            6 => IpAddr::from(reader.take_array::<16>()?),
            version => return corrupt(format!("unknown IP version {version}")),
        };
        let prefix = u8::read(reader)?;
        match Self::new(address, prefix) {
            Some(range) if range.address() == address => Ok(range),
            _ => corrupt(format!("invalid CIDR {address}/{prefix}")),
        }
    }
}

/// Returns the size of the directory in a snapshot, which omits an empty one.
pub(super) fn encoded_len(logins: &LoginDirectory, level: Level) -> usize {
    if *logins == LoginDirectory::default() {
        return 0;
    }
    let mut out = Writer::new(level);
    logins.write(&mut out);
    out.finish().len()
}

/// Checks that each identity has a role, and that a snapshot of an earlier level has no login rules.
pub(super) fn check(
    logins: &LoginDirectory,
    roles: &Roles,
    level: Level,
) -> Result<(), CorruptMetadata> {
    if let Some(missing) = logins
        .identities
        .values()
        .find(|role| !roles.contains_key(*role))
    {
        return corrupt(format!("an identity maps to unknown role {missing}"));
    }
    if level < Level::LOGIN_RULES && logins.is_used(roles) {
        return corrupt(format!("login rules at format level {level}"));
    }
    Ok(())
}
