//! Ctrl-C handling. It normally abandons the running command at once. A command that has work to save or to report
//! can defer the first Ctrl-C and stop by itself; a second one still abandons it.

use std::sync::{Arc, Once};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// The exit code that system shells report for a process that SIGINT has ended.
pub(crate) const EXIT_INTERRUPTED: u8 = 130;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Ctrl-C abandons the command.
    Immediate,
    /// Ctrl-C asks the command to stop.
    Deferred,
    /// The command has been asked to stop.
    Requested,
}

/// The effect of Ctrl-C on the running command. Clones share their state.
#[derive(Debug, Clone)]
pub(crate) struct Interrupts(Arc<watch::Sender<State>>);

impl Default for Interrupts {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(State::Immediate)))
    }
}

impl Interrupts {
    /// Defers the next Ctrl-C for as long as the returned value exists.
    pub(crate) fn defer(&self) -> Deferral {
        self.0.send_replace(State::Deferred);
        Deferral(self.clone())
    }

    /// Asks the running command to stop. Returns false if it must be abandoned instead.
    pub(crate) fn request_stop(&self) -> bool {
        self.0.send_if_modified(|state| {
            let is_deferred = *state == State::Deferred;
            if is_deferred {
                *state = State::Requested;
            }
            is_deferred
        })
    }

    /// Listens for Ctrl-C, and returns when the running command must be abandoned.
    pub(crate) async fn abandoned(&self) {
        let Ok(mut signals) = signal(SignalKind::interrupt()) else {
            // Without a handler, the signal keeps its default effect.
            return std::future::pending().await;
        };
        while signals.recv().await.is_some() && self.request_stop() {}
    }

    /// Lets the commands of a script defer Ctrl-C. A signal handler cannot be removed again, so from now on a Ctrl-C
    /// that is not deferred ends the process from here.
    pub(crate) fn listen_in_script(&self) {
        static LISTENER: Once = Once::new();
        LISTENER.call_once(|| {
            let interrupts = self.clone();
            tokio::spawn(async move {
                interrupts.abandoned().await;
                std::process::exit(EXIT_INTERRUPTED.into());
            });
        });
    }
}

/// A command's promise to stop by itself at Ctrl-C.
#[derive(Debug)]
pub(crate) struct Deferral(Interrupts);

impl Deferral {
    /// Returns whether the command has been asked to stop.
    pub(crate) fn is_requested(&self) -> bool {
        *self.0.0.borrow() == State::Requested
    }

    /// Waits until the command is asked to stop.
    pub(crate) async fn requested(&self) {
        let mut states = self.0.0.subscribe();
        // This cannot fail, because `self` holds the sender.
        let _ = states.wait_for(|state| *state == State::Requested).await;
    }
}

impl Drop for Deferral {
    fn drop(&mut self) {
        self.0.0.send_replace(State::Immediate);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_first_interrupt_of_a_deferring_command_is_deferred() {
        let interrupts = Interrupts::default();
        assert!(!interrupts.request_stop());
        let deferral = interrupts.defer();
        assert!(!deferral.is_requested());
        assert!(interrupts.request_stop());
        deferral.requested().await;
        assert!(!interrupts.request_stop());
        drop(deferral);
        assert!(!interrupts.request_stop());
        assert!(!interrupts.defer().is_requested());
    }
}
