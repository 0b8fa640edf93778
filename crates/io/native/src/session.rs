//! Per-connection client state: STARTUP options, login and current keyspace.

use quorate_frame::Version;
use quorate_request::{ClientView, Connected, Login, RoleConnection, SslView};
use quorate_types::sync::lock;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

/// Limits on the number and length of the STARTUP options that are kept for operators to inspect.
const OPTIONS_MAX: usize = 32;
const OPTION_BYTES_MAX: usize = 256;

/// The client state of one connection.
#[derive(Debug)]
pub(crate) struct Session {
    /// The client's address.
    pub(crate) address: SocketAddr,
    /// The TLS version and cipher suite, if encrypted.
    ssl: Option<SslView>,
    /// The names in the client's verified certificate, if it presented one.
    pub(crate) certificate_names: Vec<String>,
    /// Whether the client must authenticate.
    must_log_in: bool,
    /// The protocol version and options of STARTUP.
    startup: OnceLock<(Version, BTreeMap<String, String>)>,
    /// The keyspace for unqualified names, set by USE.
    keyspace: OnceLock<Mutex<UsedKeyspace>>,
    /// The authenticated role.
    login: OnceLock<Login>,
    role_connection: OnceLock<RoleConnection>,
    requests: AtomicU64,
}

/// The effect of a USE.
#[derive(Debug, Default)]
struct UsedKeyspace {
    name: Option<Arc<str>>,
    /// The number of its request.
    request: u64,
}

impl Session {
    pub(crate) fn new(address: SocketAddr, ssl: Option<SslView>, must_log_in: bool) -> Self {
        Self {
            address,
            ssl,
            certificate_names: Vec::new(),
            must_log_in,
            startup: OnceLock::new(),
            keyspace: OnceLock::new(),
            login: OnceLock::new(),
            role_connection: OnceLock::new(),
            requests: AtomicU64::new(0),
        }
    }

    pub(crate) const fn must_log_in(&self) -> bool {
        self.must_log_in
    }

    pub(crate) fn start_up(&self, version: Version, options: &BTreeMap<String, String>) {
        // The connection's phase ensures that this is called only once.
        let kept = options.iter().filter(|(name, value)| {
            name.len() <= OPTION_BYTES_MAX && value.len() <= OPTION_BYTES_MAX
        });
        let kept = kept.take(OPTIONS_MAX);
        let kept = kept.map(|(name, value)| (name.clone(), value.clone()));
        self.startup.get_or_init(|| (version, kept.collect()));
    }

    pub(crate) fn keyspace(&self) -> Option<Arc<str>> {
        lock(self.keyspace.get()?).name.clone()
    }

    /// Returns the keyspace, unless a request that arrived after this one has set it.
    pub(crate) fn keyspace_set_before(&self, request: u64) -> Option<Arc<str>> {
        let used = lock(self.keyspace.get()?);
        if used.request < request {
            used.name.clone()
        } else {
            None
        }
    }

    pub(crate) fn use_keyspace(&self, name: &str, request: u64) {
        *lock(self.keyspace.get_or_init(Mutex::default)) = UsedKeyspace {
            name: Some(name.into()),
            request,
        };
    }

    pub(crate) fn login(&self) -> Option<Login> {
        self.login.get().cloned()
    }

    pub(crate) fn log_in(&self, login: Login) {
        // The connection's phase ensures that this is called only once.
        self.login.get_or_init(|| login);
    }

    /// Counts the connection towards its role's limit until it closes.
    pub(crate) fn count_for_role(&self, counted: RoleConnection) {
        self.role_connection.get_or_init(|| counted);
    }

    /// Counts a request, and returns its number.
    pub(crate) fn count_request(&self) -> u64 {
        // Only the connection's task writes this.
        let number = self.requests.load(Ordering::Relaxed) + 1;
        self.requests.store(number, Ordering::Relaxed);
        number
    }
}

impl Connected for Session {
    fn view(&self) -> ClientView {
        let startup = self.startup.get();
        let options = startup.map(|(_, options)| options.clone());
        let options = options.unwrap_or_default();
        let login = self.login();
        ClientView {
            address: self.address,
            hostname: None,
            stage: match startup {
                None => "ESTABLISHED",
                Some(_) if self.must_log_in && login.is_none() => "AUTHENTICATING",
                Some(_) => "READY",
            },
            driver_name: options.get("DRIVER_NAME").cloned(),
            driver_version: options.get("DRIVER_VERSION").cloned(),
            options,
            keyspace: self.keyspace().as_deref().map(str::to_owned),
            protocol_version: startup.map_or(Version::HIGHEST, |(version, _)| *version) as u8,
            request_count: self.requests.load(Ordering::Relaxed),
            ssl: self.ssl.clone(),
            username: login.map(|login| login.role.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_types::Epoch;

    #[test]
    fn client_view_reports_handshake_stage() {
        let address = SocketAddr::from(([127, 0, 0, 9], 4_711));
        let session = Session::new(address, None, true);
        assert_eq!(session.view().stage, "ESTABLISHED");
        let options = [("DRIVER_NAME", "a driver"), ("DRIVER_VERSION", "1.2")];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned()));
        session.start_up(Version::V4, &options.into());
        assert_eq!(session.view().stage, "AUTHENTICATING");
        session.log_in(Login {
            role: "ann".into(),
            created: Epoch(3),
            credential: None,
        });
        session.use_keyspace("shop", session.count_request());
        let view = session.view();
        assert_eq!((view.stage, view.protocol_version), ("READY", 4));
        assert_eq!(view.driver_name.as_deref(), Some("a driver"));
        assert_eq!(view.driver_version.as_deref(), Some("1.2"));
        assert_eq!(view.username.as_deref(), Some("ann"));
        assert_eq!(view.keyspace.as_deref(), Some("shop"));
        assert_eq!((view.request_count, view.address), (1, address));
    }

    #[test]
    fn use_that_overtakes_a_request_does_not_apply_to_it() {
        let session = Session::new(SocketAddr::from(([127, 0, 0, 9], 4_711)), None, false);
        session.use_keyspace("shop", 2);
        assert_eq!(session.keyspace_set_before(1), None);
        assert_eq!(session.keyspace_set_before(3).as_deref(), Some("shop"));
    }
}
