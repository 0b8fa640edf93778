//! The options that statements and batches have in common.

macro_rules! option_methods {
    () => {
        /// Sets the consistency level.
        pub const fn consistency(mut self, level: $crate::ConsistencyLevel) -> Self {
            self.options.consistency = Some(level);
            self
        }

        /// Sets the consistency level of the Paxos phase of a lightweight transaction.
        pub const fn serial_consistency(mut self, level: $crate::ConsistencyLevel) -> Self {
            self.options.serial_consistency = Some(level);
            self
        }

        /// Sets the keyspace for unqualified names.
        pub fn keyspace(mut self, keyspace: impl Into<String>) -> Self {
            self.options.keyspace = Some(keyspace.into());
            self
        }

        /// Sets the write timestamp, in microseconds since 1970.
        pub const fn timestamp(mut self, micros: i64) -> Self {
            self.options.timestamp = Some(micros);
            self
        }

        /// Sets the timeout of each page, including preparation and retries.
        pub const fn timeout(mut self, timeout: std::time::Duration) -> Self {
            self.options.timeout = Some(timeout);
            self
        }

        /// Declares whether the request is safe to apply twice. By default, the server determines this.
        pub const fn idempotent(mut self, is_idempotent: bool) -> Self {
            self.options.idempotent = Some(is_idempotent);
            self
        }

        /// Attaches a key with which a lightweight transaction or a counter update is safe to retry.
        pub fn idempotency_key(mut self, key: $crate::Operation) -> Self {
            self.options.operation = Some(key);
            self
        }

        /// Sets the only node that may coordinate the request.
        pub const fn coordinator(mut self, host_id: $crate::HostId) -> Self {
            self.options.coordinator = Some(host_id);
            self
        }

        /// Requests a receipt, which is part of the [`Response`] or the [`Failure`].
        pub const fn with_receipt(mut self) -> Self {
            self.options.receipt = true;
            self
        }

        /// Links the request to a distributed trace. `header` is a W3C `traceparent` value.
        pub fn traceparent(mut self, header: &str) -> Self {
            self.overrides.traceparent = Some(header.into());
            self
        }
    };
}
