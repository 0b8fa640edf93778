//! Shows the lag of a consumer without a name while its output is blocked.

use quorate_client::Changes;
use std::time::Duration;
use tokio::time::sleep;

/// The time after which an output counts as blocked.
const BLOCKED_AFTER: Duration = Duration::from_secs(5);

/// Waits for `output`. If that takes long, the cluster learns that the consumer is still at `cursor`.
pub(super) async fn reporting_pause<T>(
    changes: &Changes,
    cursor: &str,
    output: impl Future<Output = T>,
) -> T {
    let report = async {
        sleep(BLOCKED_AFTER).await;
        let position = changes.clone().resume(cursor.to_owned());
        Box::pin(position.report_pause()).await
    };
    tokio::select! {
        biased;
        result = output => result,
        never = report => match never {},
    }
}
