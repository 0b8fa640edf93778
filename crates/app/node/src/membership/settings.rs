//! Changes live settings through the metadata log. No live setting affects this path, so every change can be undone.

use super::metadata_log::MetadataService;
use crate::World;
use quorate_cluster::{ClusterValue, Setting, Transformation};
use quorate_diagnostics::settings::SettingReport;
use quorate_types::RequestError;
use std::sync::Arc;

impl<W: World> MetadataService<W> {
    /// Sets the cluster's value of a live setting, or removes it if `value` is `None`.
    pub(crate) async fn change_setting(
        self: &Arc<Self>,
        name: &str,
        value: Option<&str>,
        author: Option<&str>,
    ) -> Result<SettingReport, RequestError> {
        let setting = Setting::named(name).ok_or_else(|| self.not_live(name))?;
        let value = value
            .map(|text| setting.parse(text))
            .transpose()
            .map_err(RequestError::Invalid)?;
        let change = Transformation::ChangeSetting {
            name: name.to_owned(),
            value: value.map(|value| ClusterValue {
                value,
                author: author.map(str::to_owned),
                changed_at_ms: self.context.clock.unix_millis(),
            }),
        };
        // Every node logs the author of the entry, even for a reset.
        let change = match author {
            Some(author) => Transformation::Authored {
                author: author.to_owned(),
                asked: Box::new(change),
            },
            None => change,
        };
        let (_, metadata) = self.commit(change).await?;
        Ok(self.context.live.setting_report(setting, &metadata))
    }

    fn not_live(&self, name: &str) -> RequestError {
        RequestError::Invalid(if name == "log_filter" {
            "log_filter is not a live setting: use `quorate admin log-level FILTER --all` to change it for a limited time".to_owned()
        } else if self.context.config.shown_defaults.contains_key(name) {
            format!(
                "{name} is not a live setting: change it in the configuration of each node and restart the node"
            )
        } else {
            let name: String = name.escape_debug().take(64).collect();
            format!(
                "unknown setting '{name}'; `quorate admin settings list --all` shows all settings"
            )
        })
    }
}
