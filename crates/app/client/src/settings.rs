//! Client settings and their defaults.

use crate::callback::Callback;
use crate::{Access, RetryPolicy, Speculation};
use quorate_types::ConsistencyLevel;
use std::time::Duration;

/// The settings collected by `ClientBuilder`.
#[derive(Debug, Clone)]
pub(crate) struct Settings {
    pub(crate) contact_points: Vec<String>,
    pub(crate) access: Access,
    pub(crate) consistency: Option<ConsistencyLevel>,
    pub(crate) serial_consistency: Option<ConsistencyLevel>,
    pub(crate) page_size: Option<u32>,
    pub(crate) keyspace: Option<String>,
    pub(crate) datacenter: Option<String>,
    pub(crate) request_timeout: Duration,
    pub(crate) connect_timeout: Duration,
    pub(crate) in_flight_max: usize,
    pub(crate) client_timestamps: bool,
    pub(crate) rack: Option<String>,
    pub(crate) speculation: Speculation,
    pub(crate) retry_policy: Option<Callback<dyn RetryPolicy>>,
    pub(crate) translator: Option<Callback<Translator>>,
    pub(crate) contact_points_only: bool,
    pub(crate) connections_per_node: usize,
    pub(crate) compression: bool,
    pub(crate) keep_alive: Duration,
    pub(crate) cached_statements_max: usize,
}

type Translator = dyn Fn(&str) -> Option<String> + Send + Sync;

impl Default for Settings {
    fn default() -> Self {
        Self {
            contact_points: Vec::new(),
            access: Access::default(),
            consistency: None,
            serial_consistency: None,
            page_size: None,
            keyspace: None,
            datacenter: None,
            request_timeout: Duration::from_secs(12),
            connect_timeout: Duration::from_secs(2),
            in_flight_max: 1_024,
            client_timestamps: true,
            rack: None,
            speculation: Speculation::default(),
            retry_policy: None,
            translator: None,
            contact_points_only: false,
            connections_per_node: 1,
            compression: false,
            keep_alive: Duration::from_secs(5),
            cached_statements_max: 4_096,
        }
    }
}
