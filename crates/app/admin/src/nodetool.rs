//! Answers each nodetool command that `quorate admin` lacks with its equivalent in Quorate.
//!
//! These commands are unknown to the argument parser, so that it never suggests one of them.

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Pairs of space-separated nodetool command names and the advice to print for them.
const EQUIVALENTS: &[(&str, &str)] = &[
    (
        "assassinate",
        "to remove a dead node, run `quorate admin remove HOST_ID`",
    ),
    (
        "bootstrap join",
        "a new node bootstraps automatically when it starts; `quorate admin movement` shows the progress",
    ),
    (
        "cleanup",
        "cleanup is automatic: a node drops the ranges that it no longer owns, and compaction frees the space",
    ),
    (
        "move",
        "tokens are assigned automatically; to even out ownership, run `quorate admin apply rebalance`",
    ),
    (
        "rebuild",
        "ALTER KEYSPACE streams the data to the new replicas automatically; `quorate admin movement` shows the progress",
    ),
    (
        "clearsnapshot listsnapshots",
        "run `quorate admin snapshot list` or `quorate admin snapshot drop NAME`; both cover all nodes",
    ),
    (
        "getsnapshotthrottle setsnapshotthrottle",
        "snapshots are not throttled",
    ),
    (
        "enablebackup disablebackup statusbackup",
        "every backup after the first is incremental; see `quorate admin backup schedule --help`",
    ),
    (
        "import refresh",
        "SSTables cannot be loaded; restore a backup with `quorate admin restore`, or import CSV files with the shell's COPY FROM",
    ),
    (
        "garbagecollect",
        "to purge tombstones and expired cells now, run `quorate admin compact`",
    ),
    (
        "scrub",
        "a node that finds a corrupt file rebuilds the table from other replicas; `quorate admin status` lists affected nodes",
    ),
    (
        "upgradesstables",
        "upgrades do not rewrite data files; complete an upgrade with `quorate admin finalize`",
    ),
    (
        "compactionhistory",
        "finished compactions are not recorded; `quorate admin tasks` shows the pending ones",
    ),
    (
        "enableautocompaction disableautocompaction statusautocompaction getcompactionthroughput \
         setcompactionthroughput getcompactionthreshold setcompactionthreshold \
         getconcurrentcompactors setconcurrentcompactors",
        "compaction is automatic; the background_threads setting limits its threads",
    ),
    (
        "stop",
        "automatic compactions cannot be stopped; `quorate admin tasks cancel ID` stops work that an operator started",
    ),
    (
        "stopdaemon",
        "to stop the node, send it SIGTERM, for example with `systemctl stop quorate`",
    ),
    (
        "version",
        "run `quorate --version`; a running node reports its version at /version on the HTTP port",
    ),
    (
        "proxyhistograms",
        "run `quorate admin top nodes`, or see quorate_request_duration_seconds at /metrics on the HTTP port",
    ),
    ("cfhistograms", "run `quorate admin tablehistograms`"),
    ("cfstats", "run `quorate admin tablestats`"),
    ("describering", "run `quorate admin ring`"),
    ("failuredetector", "run `quorate admin gossipinfo`"),
    (
        "repair_admin",
        "run `quorate admin repair --why` to see the repair status of each table",
    ),
    (
        "rebuild_index",
        "drop the index and create it again; `quorate admin tablestats` shows the progress of the build",
    ),
    (
        "clientstats",
        "run `quorate admin top clients`, or SELECT * FROM system_views.clients in the shell",
    ),
    (
        "viewbuildstatus",
        "run SELECT * FROM system.view_builds_in_progress in the shell",
    ),
    (
        "gcstats",
        "Quorate has no JVM; see quorate_memory_bytes at /metrics on the HTTP port",
    ),
    (
        "enablehandoff disablehandoff pausehandoff resumehandoff statushandoff",
        "change the hinted_handoff setting and restart the node; `quorate admin listpendinghints` shows stored hints",
    ),
    (
        "truncatehints",
        "hints cannot be deleted by hand; `quorate admin listpendinghints` shows stored hints",
    ),
    (
        "enablebinary disablebinary enablegossip disablegossip",
        "to take the node out of service, run `quorate admin drain`; restart it to bring it back",
    ),
    (
        "statusbinary statusgossip",
        "run `quorate admin status`, or request /ready on the HTTP port",
    ),
    (
        "getstreamthroughput setstreamthroughput getinterdcstreamthroughput setinterdcstreamthroughput",
        "streaming throttles itself; to suspend it, run `quorate admin movement pause`",
    ),
    (
        "getlogginglevels setlogginglevel",
        "run `quorate admin log-level [FILTER]`",
    ),
    (
        "gettimeout settimeout",
        "run `quorate admin settings`, or `quorate admin settings set NAME VALUE`",
    ),
    (
        "getmaxhintwindow setmaxhintwindow getseeds reloadseeds setcachecapacity",
        "`quorate admin settings list --all` shows the settings; to change this one, edit the configuration and restart the node",
    ),
    (
        "reloadssl",
        "changed certificates are reloaded automatically; to reload them now, send the node SIGHUP",
    ),
    (
        "resetlocalschema reloadlocalschema",
        "nodes catch up with the schema automatically; `quorate admin describecluster` shows the epoch of each node",
    ),
    (
        "forcecompact",
        "single partitions cannot be compacted; run `quorate admin compact KEYSPACE.TABLE`",
    ),
    (
        "profileload rangekeysample",
        "requests are sampled continuously; run `quorate admin top`",
    ),
    (
        "autorepairstatus",
        "run `quorate admin repair --why` to see the repair status of each table",
    ),
    (
        "getautorepairconfig setautorepairconfig",
        "the repair_interval_ms setting controls automatic repair; see `quorate admin settings`",
    ),
    (
        "sstablerepairedset",
        "files are not marked as repaired; `quorate admin repair --why` shows the repair status of each table",
    ),
    (
        "checktokenmetadata",
        "all nodes get their tokens from one metadata log; `quorate admin describecluster` shows the epoch of each node",
    ),
    (
        "datapaths getsstables relocatesstables recompress_sstables",
        "RocksDB manages the files under data_directory; `quorate admin tablestats` shows the size of each table",
    ),
    (
        "refreshsizeestimates",
        "system.size_estimates is computed for each query and needs no refresh",
    ),
    (
        "replaybatchlog getbatchlogreplaythrottle setbatchlogreplaythrottle",
        "the batch log is replayed automatically and has no settings",
    ),
    (
        "sethintedhandoffthrottlekb",
        "run `quorate admin settings set hint_bytes_per_second VALUE`",
    ),
    (
        "enablehintsfordc disablehintsfordc",
        "the hinted_handoff setting applies to all datacenters; restart the node to change it",
    ),
    (
        "gettraceprobability settraceprobability",
        "requests are traced only on demand: use TRACING ON in the shell, or enable tracing in the driver",
    ),
    (
        "enableauditlog disableauditlog getauditlog",
        "change the audit_log setting and restart the node",
    ),
    (
        "enablefullquerylog disablefullquerylog getfullquerylog resetfullquerylog",
        "there is no full query log; see `quorate admin top statements`, `quorate admin top slow` and the audit_tables setting",
    ),
    (
        "getguardrailsconfig setguardrailsconfig",
        "guardrails are live settings; run `quorate admin settings`, or `quorate admin settings set NAME VALUE`",
    ),
    (
        "getdefaultrf setdefaultrf",
        "give the replication factor in CREATE KEYSPACE",
    ),
    (
        "getconcurrency setconcurrency getconcurrentviewbuilders setconcurrentviewbuilders",
        "change the worker_threads or read_threads setting and restart the node",
    ),
    (
        "getcolumnindexsize setcolumnindexsize setcachekeystosave invalidatekeycache invalidaterowcache invalidatecountercache",
        "Quorate has no key, row or counter cache and no column index; the block_cache_bytes setting sizes its cache",
    ),
    (
        "getauthcacheconfig setauthcacheconfig invalidatecredentialscache invalidatepermissionscache invalidaterolescache",
        "changes to roles and permissions take effect without invalidating a cache",
    ),
    (
        "dropcidrgroup getcidrgroupsofip listcidrgroups updatecidrgroup",
        "use CREATE, ALTER and DROP CIDR GROUP; system_auth.cidr_groups lists the groups",
    ),
    (
        "reloadcidrgroupscache invalidatecidrpermissionscache invalidatenetworkpermissionscache",
        "changes to CIDR groups and restrictions take effect without invalidating a cache",
    ),
    (
        "cidrfilteringstats",
        "refused logins are in the node's log and in the audit log",
    ),
    (
        "enableoldprotocolversions disableoldprotocolversions",
        "the supported protocol versions are fixed; system_views.clients shows the version of each client",
    ),
    ("reloadtriggers", "triggers are not implemented"),
    (
        "sjk invalidatejmxpermissionscache",
        "Quorate has no JVM or JMX; see /metrics on the HTTP port",
    ),
];

/// Returns the message to print instead of a parser error, if the unknown subcommand is nodetool's.
pub fn nodetool_equivalent(error: &clap::Error) -> Option<String> {
    if error.kind() != ErrorKind::InvalidSubcommand {
        return None;
    }
    let Some(ContextValue::String(given)) = error.get(ContextKind::InvalidSubcommand) else {
        return None;
    };
    let (_, equivalent) = EQUIVALENTS
        .iter()
        .find(|(names, _)| names.split(' ').any(|name| name == given.as_str()))?;
    Some(format!("there is no `{given}` command: {equivalent}"))
}

/// Returns the message to print instead of a parser error or the help, if the arguments have nodetool's syntax.
pub fn nodetool_syntax(error: &clap::Error, words: &[String]) -> Option<String> {
    words
        .windows(3)
        .find_map(|window| match (error.kind(), window) {
            (ErrorKind::DisplayHelp, [_, flag, host]) if flag == "-h" && !host.starts_with('-') => {
                Some(format!(
                    "-h prints the help; to choose a node, write --host {host}"
                ))
            }
            (ErrorKind::UnknownArgument, [command, keyspace, table])
                if [
                    "compact",
                    "flush",
                    "repair",
                    "tablehistograms",
                    "tablestats",
                    "toppartitions",
                ]
                .contains(&command.as_str())
                    && !keyspace.starts_with('-')
                    && !table.starts_with('-')
                    && !keyspace.contains('.') =>
            {
                Some(format!(
                    "join the keyspace and the table with a dot: {command} {keyspace}.{table}"
                ))
            }
            (ErrorKind::InvalidSubcommand, [_, command, action])
                if command == "settings" && action == "get" =>
            {
                Some("to show settings, run `quorate admin settings list --all`".to_owned())
            }
            _ => None,
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parse;

    #[test]
    fn each_missing_command_gets_its_own_equivalent() {
        for (names, equivalent) in EQUIVALENTS {
            for name in names.split(' ') {
                let error = parse(&format!("--host 127.0.0.1 {name} -j 2 shop")).unwrap_err();
                let expected = format!("there is no `{name}` command: {equivalent}");
                assert_eq!(nodetool_equivalent(&error), Some(expected));
            }
        }
    }

    #[test]
    fn nodetools_syntax_is_explained() {
        for (line, expected) in [
            ("-h 10.0.0.2 status", Some("--host 10.0.0.2")),
            ("flush shop carts", Some("flush shop.carts")),
            ("settings get page_size", Some("list --all`")),
            ("status -h", None),
        ] {
            let words: Vec<String> = format!("admin {line}")
                .split(' ')
                .map(str::to_owned)
                .collect();
            let advice = nodetool_syntax(&parse(line).unwrap_err(), &words);
            assert_eq!(advice.is_some(), expected.is_some(), "{line}");
            assert!(
                advice
                    .unwrap_or_default()
                    .ends_with(expected.unwrap_or_default())
            );
        }
    }

    #[test]
    fn other_mistakes_keep_the_parsers_message() {
        for line in ["stats", "flush a.b.c", "status --snapshot"] {
            let error = parse(line).unwrap_err();
            assert_eq!(nodetool_equivalent(&error), None, "{line}");
        }
    }
}
