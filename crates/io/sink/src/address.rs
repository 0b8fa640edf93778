//! Parses the address of a destination.

use reqwest::Url;
use std::str::FromStr;

/// Kafka's limit of 249, less the suffix of the cursor topic.
const TOPIC_BYTES_MAX: usize = 242;

/// The address of a destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// A Kafka topic.
    Kafka(KafkaTopic),
    /// An HTTP or HTTPS endpoint.
    Webhook(Url),
}

/// A topic in a Kafka cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KafkaTopic {
    /// The bootstrap brokers, as a comma-separated list of `HOST:PORT`.
    pub brokers: String,
    /// The name of the topic.
    pub name: String,
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if let Some(rest) = text.strip_prefix("kafka://") {
            return kafka_topic(rest).map(Self::Kafka);
        }
        match Url::parse(text) {
            Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(Self::Webhook(url)),
            _ => Err("expected kafka://HOST:PORT/TOPIC, or an http or https URL"),
        }
    }
}

fn kafka_topic(text: &str) -> Result<KafkaTopic, &'static str> {
    let (brokers, name) = text.split_once('/').unwrap_or((text, ""));
    let is_broker = |broker: &str| {
        broker.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains('@') && port.parse::<u16>().is_ok()
        })
    };
    if !brokers.split(',').all(is_broker) {
        return Err("expected each broker as HOST:PORT, such as kafka://a:9092,b:9092/orders");
    }
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    if matches!(name, "" | "." | "..")
        || name.len() > TOPIC_BYTES_MAX
        || !name.bytes().all(is_plain)
    {
        return Err(
            "expected a topic of 1 to 242 letters, digits, '_', '.' or '-' after the brokers",
        );
    }
    Ok(KafkaTopic {
        brokers: brokers.to_owned(),
        name: name.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kafka_address_has_brokers_and_a_topic() {
        let topic = KafkaTopic {
            brokers: "a:9092,[::1]:9093".to_owned(),
            name: "shop.orders".to_owned(),
        };
        let address = "kafka://a:9092,[::1]:9093/shop.orders".parse::<Address>();
        assert_eq!(address, Ok(Address::Kafka(topic)));
    }

    #[test]
    fn malformed_address_names_the_wrong_part() {
        for (text, expected) in [
            ("orders", "http or https"),
            ("file:///orders", "http or https"),
            ("kafka://a/orders", "each broker"),
            ("kafka://a:9092,/orders", "each broker"),
            ("kafka://ada:secret@a:9092/orders", "each broker"),
            ("kafka://a:9092", "a topic"),
            ("kafka://a:9092/orders?acks=1", "a topic"),
        ] {
            let error = text.parse::<Address>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
