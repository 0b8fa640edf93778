//! The command line options that select and adapt the imported schema.

use quorate_import_rules::schema::{Grants, Replication, RestrictedRoles, RoleOptions, Selection};
use std::collections::BTreeMap;

/// The objects to import, and their replication in the target.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct SchemaArgs {
    /// A keyspace to import. Repeatable. Names are case-sensitive and take no quotes.
    #[arg(
        long = "keyspace",
        value_name = "NAME",
        required = true,
        value_delimiter = ','
    )]
    pub(crate) keyspaces: Vec<String>,
    /// Import only this table, given as TABLE or KEYSPACE.TABLE. Repeatable.
    #[arg(long = "table", value_name = "NAME", value_delimiter = ',')]
    pub(crate) tables: Vec<String>,
    /// Leave out a table, view, index, type, function, aggregate or trigger. Repeatable.
    #[arg(long, value_name = "NAME")]
    pub(crate) exclude: Vec<String>,
    /// Also import roles, with their password hashes, memberships and permissions.
    #[arg(long)]
    pub(crate) roles: bool,
    /// The permissions of login roles if the source checks none: `full` access to the imported keyspaces, or only the
    /// grants that are `stored` in the source.
    #[arg(long, requires = "roles", value_name = "full|stored")]
    grants: Option<Grants>,
    /// Import roles without their restrictions to datacenters or CIDR groups: with `no-login`, or `unrestricted`.
    #[arg(long, requires = "roles", value_name = "no-login|unrestricted")]
    restricted_roles: Option<RestrictedRoles>,
    /// The replication of new keyspaces: a factor for every datacenter, or a CQL map. The default is the source's.
    #[arg(long, value_name = "FACTOR|MAP", value_parser = Replication::parse)]
    pub(crate) replication: Option<BTreeMap<String, String>>,
    /// Keep the source's replication, but rename a datacenter. Repeatable.
    #[arg(long, value_name = "SOURCE=TARGET", value_parser = parse_rename, conflicts_with = "replication")]
    pub(crate) rename_datacenter: Vec<(String, String)>,
    /// Skip the check of the target's disk space.
    #[arg(long)]
    pub(crate) ignore_disk_space: bool,
    /// Treat the source as if it could not return the write times of collection elements. For tests.
    #[arg(long, hide = true)]
    pub(crate) no_element_times: bool,
}

impl SchemaArgs {
    pub(crate) fn selection(&self) -> Selection<'_> {
        Selection {
            tables: &self.tables,
            excluded: &self.exclude,
        }
    }

    pub(crate) const fn role_options(&self) -> RoleOptions {
        RoleOptions {
            grants: self.grants,
            restricted: self.restricted_roles,
        }
    }

    pub(crate) fn replication(&self) -> Replication {
        Replication {
            replacement: self.replication.clone(),
            renames: self.rename_datacenter.iter().cloned().collect(),
        }
    }
}

fn parse_rename(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((source, target)) if !source.is_empty() && !target.is_empty() => {
            Ok((source.to_owned(), target.to_owned()))
        }
        _ => Err("expected two datacenter names, as in datacenter1=dc1"),
    }
}
