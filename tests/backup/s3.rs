//! A backup to an S3 server, and a restore from it.

#[path = "../../crates/io/backup-stores/src/tests/server.rs"]
mod server;

use crate::repository::TestRepository;
use crate::shop::{self, admin, admin_fails, contents};
use anyhow::ensure;
use quorate_client::proto::Consistency::One;
use quorate_tests::with_cluster;
use server::{BUCKET, KEY_ID, SECRET, Server, WRONG_SECRET};

#[test]
#[ignore = "release tier: s3"]
fn a_backup_to_s3_restores_and_logs_no_secret() -> anyhow::Result<()> {
    let (server, files) = (Server::s3()?, TestRepository::new()?);
    let set_secret = |secret: &str| {
        let text = format!("aws_access_key_id = {KEY_ID}\naws_secret_access_key = {secret}\n");
        std::fs::write(files.path("credentials"), text)
    };
    set_secret(SECRET)?;
    let setting = format!(
        "repositories={{ main = {{ url = 's3://{BUCKET}/quorate', endpoint = '{}', credentials = 'file', \
         credentials_file = '{}', key_files = ['{}'] }} }}",
        server.endpoint(),
        files.path("credentials").display(),
        files.path("key").display(),
    );
    with_cluster(shop::setup(1).set(&setting), async |cluster| {
        shop::create(cluster, 1).await?;
        shop::fill(cluster).await?;
        admin(cluster, "backup init main").await?;
        admin(cluster, "backup run main").await?;
        admin(cluster, "backup verify main --deep").await?;
        admin(cluster, "restore main shop --as copy").await?;
        ensure!(contents(cluster, "copy", One).await? == contents(cluster, "shop", One).await?);

        set_secret(WRONG_SECRET)?;
        admin_fails(cluster, "backup run main", "check the credentials").await?;
        let log = cluster.log(1)?;
        for secret in [KEY_ID, SECRET, WRONG_SECRET] {
            ensure!(!log.contains(secret), "the log contains {secret}");
        }
        Ok(())
    })
}
