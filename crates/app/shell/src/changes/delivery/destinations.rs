//! Creates the destination of `--to`, or hands the command over to the program that has a Kafka client.

use crate::changes::args::ChangesArgs;
use anyhow::{Context, anyhow, ensure};
use quorate_sink::{Address, Destination, KafkaTopic, Webhook, WebhookOptions};
use std::collections::BTreeSet;
use std::env;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

const KAFKA_PROGRAM: &str = "quorate-kafka";

/// The parts of the command line that a Kafka destination needs.
#[derive(Debug, Clone)]
pub struct KafkaOptions {
    /// The topic.
    pub topic: KafkaTopic,
    /// The streams that are delivered, or none for all.
    pub streams: BTreeSet<u32>,
    /// The size limit of a record's key and value together.
    pub record_bytes_max: usize,
}

/// Creates a Kafka destination, without connecting.
pub type KafkaConnector = fn(KafkaOptions) -> Box<dyn Destination>;

/// Returns `None` for a Kafka topic if this program has no connector.
pub(in crate::changes) fn destination_of(
    args: &ChangesArgs,
    address: &Address,
    kafka: Option<KafkaConnector>,
) -> anyhow::Result<Option<Box<dyn Destination>>> {
    let record_bytes_max = args.sink.max_record_bytes as usize;
    match address {
        Address::Kafka(topic) => {
            ensure!(
                args.cursor_file.is_none(),
                "Kafka stores the cursor with the records; remove --cursor-file"
            );
            let options = KafkaOptions {
                topic: topic.clone(),
                streams: args.streams.iter().cloned().flatten().collect(),
                record_bytes_max,
            };
            Ok(kafka.map(|connect| connect(options)))
        }
        Address::Webhook(url) => {
            ensure!(
                args.consumer.is_some() || args.cursor_file.is_some() || args.stop_at_end,
                "a webhook needs --consumer or --cursor-file, or a restart would skip changes"
            );
            let options = WebhookOptions {
                authorization: env::var("QUORATE_WEBHOOK_AUTHORIZATION").ok(),
                authority: env::var_os("QUORATE_WEBHOOK_CA").map(PathBuf::from),
                timeout: args.request_timeout,
                body_bytes_max: record_bytes_max,
            };
            Ok(Some(Box::new(Webhook::new(url.clone(), &options)?)))
        }
    }
}

/// Replaces this process with the Kafka program beside it, which gets the arguments after `changes`.
pub(in crate::changes) fn run_kafka_program() -> anyhow::Error {
    let path = match env::current_exe().context("cannot find the path of this program") {
        Ok(path) => path.with_file_name(KAFKA_PROGRAM),
        Err(error) => return error,
    };
    let error = Command::new(&path).args(env::args_os().skip(2)).exec();
    anyhow!(
        "cannot run {}, which delivers to Kafka: {error}; it is in the packages, and `make kafka` builds it",
        path.display()
    )
}
