//! Client settings and their defaults.

use crate::Access;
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
}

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
        }
    }
}
