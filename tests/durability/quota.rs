//! A node treats an exceeded disk quota like a full disk.

use anyhow::ensure;
use quorate_client::proto::Consistency;
use quorate_tests::{Setup, preloading_program, until, with_cluster};
use std::fs;
use std::time::Duration;

/// A preloaded library that makes writes to table files fail while the file `TRIGGER` exists.
const QUOTA: &str = r#"
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
ssize_t write(int file, const void *bytes, size_t length) {
    char link[40], path[400] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (access(TRIGGER, F_OK) == 0 && readlink(link, path, 399) > 0 && strstr(path, ".sst")) {
        errno = EDQUOT;
        return -1;
    }
    return syscall(SYS_write, file, bytes, length);
}
"#;

#[test]
#[ignore = "release tier: process"]
fn a_node_resumes_after_a_flush_exceeds_the_disk_quota() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let exceeded = directory.path().join("exceeded");
    let program = preloading_program(directory.path(), &exceeded, QUOTA)?;
    with_cluster(Setup::nodes(1).running(program), async |cluster| {
        let node = cluster.direct(1)?;
        for statement in [
            "CREATE KEYSPACE shop WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}",
            "CREATE TABLE shop.t (k int PRIMARY KEY)",
            "INSERT INTO shop.t (k) VALUES (1)",
        ] {
            node.execute(statement, Vec::new(), Consistency::One)
                .await?;
        }
        fs::write(&exceeded, "")?;
        ensure!(cluster.admin(1, &["flush"]).await.is_err());
        fs::remove_file(&exceeded)?;

        until(
            "the node writes again",
            Duration::from_mins(1),
            async || {
                let insert = "INSERT INTO shop.t (k) VALUES (2)";
                node.execute(insert, Vec::new(), Consistency::One).await?;
                cluster.admin(1, &["flush"]).await
            },
        )
        .await?;
        let select = "SELECT k FROM shop.t";
        let rows = node.read_all_pages(select, Consistency::One, 10).await?;
        ensure!(rows.len() == 2, "{rows:?}");
        Ok(())
    })
}
