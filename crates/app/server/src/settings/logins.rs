//! The settings for logins with certificates and tokens.

use super::Settings;
use crate::token_keys::TokenKeys;
use anyhow::ensure;
use quorate_jwt::Policy;

/// The part of the settings that concerns logins without a password.
#[derive(Clone, Copy)]
pub(crate) struct LoginSettings<'a>(pub(crate) &'a Settings);

impl LoginSettings<'_> {
    /// Refuses settings that would have no effect, or would admit more clients than the operator expects.
    pub(super) fn check(self) -> anyhow::Result<()> {
        let settings = self.0;
        let has_keys = !settings.jwt_keys.as_os_str().is_empty();
        for (name, is_set) in [
            ("certificate_logins", settings.certificate_logins),
            ("jwt_keys", has_keys),
        ] {
            ensure!(
                settings.authentication || !is_set,
                "{name} requires authentication = true"
            );
        }
        ensure!(
            !settings.certificate_logins || !settings.client_tls_authority.as_os_str().is_empty(),
            "certificate_logins requires client_tls_authority, the CA that signs the certificates of clients"
        );
        ensure!(
            settings.certificate_logins || settings.client_certificate_required,
            "client_certificate_required = false requires certificate_logins = true"
        );
        // Without these, a token that the provider has issued for any other service would be valid here.
        for (name, value) in [
            ("jwt_issuer", &settings.jwt_issuer),
            ("jwt_audience", &settings.jwt_audience),
        ] {
            ensure!(
                has_keys != value.is_empty(),
                "jwt_keys and {name} must be set together"
            );
        }
        ensure!(
            !settings.jwt_claim.is_empty(),
            "jwt_claim is empty, expected the name of a claim"
        );
        Ok(())
    }

    /// Reads the keys for tokens, if clients may send any.
    pub(crate) fn token_keys(self) -> anyhow::Result<Option<TokenKeys>> {
        let settings = self.0;
        if settings.jwt_keys.as_os_str().is_empty() {
            return Ok(None);
        }
        let policy = Policy {
            issuer: settings.jwt_issuer.clone(),
            audience: settings.jwt_audience.clone(),
            claim: settings.jwt_claim.clone(),
        };
        TokenKeys::load(&settings.jwt_keys, policy).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn incomplete_login_settings_are_refused_by_name() {
        let load = |flags: &str| {
            let flags: Vec<String> = flags.split(' ').map(str::to_owned).collect();
            Settings::load(None, std::iter::empty(), &flags)
        };
        for (flags, expected) in [
            ("certificate_logins=true", "requires client_tls_authority"),
            (
                "client_certificate_required=false",
                "requires certificate_logins",
            ),
            ("jwt_keys=k jwt_issuer=i", "jwt_keys and jwt_audience"),
            ("jwt_issuer=i", "jwt_keys and jwt_issuer"),
            ("jwt_keys=k authentication=false", "requires authentication"),
        ] {
            let error = format!("{:#}", load(flags).unwrap_err());
            assert!(error.contains(expected), "{flags}: {error}");
        }
        let settings = load("jwt_keys=/absent/keys.json jwt_issuer=i jwt_audience=a").unwrap();
        let error = LoginSettings(&settings).token_keys().err().unwrap();
        assert_eq!(error.to_string(), "cannot read jwt_keys /absent/keys.json");
    }
}
