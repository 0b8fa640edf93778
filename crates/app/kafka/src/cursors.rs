//! The place of a sender's cursor in Kafka.

use quorate_shell::KafkaOptions;
use quorate_sink::SinkError;
use std::collections::BTreeMap;

/// The key of the cursor of all streams. Other cursors have a list such as `0,1`.
const ALL_STREAMS: &str = "all";

/// The last committed cursor of each key in a cursor topic.
pub type Cursors = BTreeMap<String, String>;

/// The topic and key of a sender's cursor.
#[derive(Debug, Clone)]
pub struct CursorSlot {
    /// The cursor topic, which has one partition.
    pub topic: String,
    /// The key, which names the sender's streams.
    pub key: String,
}

impl CursorSlot {
    /// Returns the slot of the sender with these options.
    pub fn of(options: &KafkaOptions) -> Self {
        let numbers: Vec<String> = options.streams.iter().map(u32::to_string).collect();
        let key = if numbers.is_empty() {
            ALL_STREAMS.to_owned()
        } else {
            numbers.join(",")
        };
        Self {
            topic: format!("{}.cursor", options.topic.name),
            key,
        }
    }

    /// Returns this sender's cursor among those in the topic.
    pub(crate) fn choose(&self, mut cursors: Cursors) -> Result<Option<String>, SinkError> {
        let cursor = cursors.remove(&self.key);
        // Starting without the cursor of other streams would skip or repeat their changes.
        match cursors.keys().find(|key| self.overlaps(key)) {
            Some(key) => Err(SinkError::Refused(format!(
                "the Kafka topic {} has a cursor with the key '{key}', which overlaps these streams; \
                 use the same --streams as before, or another topic",
                self.topic
            ))),
            None => Ok(cursor),
        }
    }

    fn overlaps(&self, key: &str) -> bool {
        let is_list = key.split(',').all(|number| number.parse::<u32>().is_ok());
        let is_own = |number: &str| self.key.split(',').any(|own| own == number);
        !is_list || self.key == ALL_STREAMS || key.split(',').any(is_own)
    }
}
