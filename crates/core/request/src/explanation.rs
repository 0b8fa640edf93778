//! The details of an error that `RequestError` has no place for.

use quorate_types::FailureCause;

/// Further facts about an error whose own message and fields are fixed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Explanation {
    /// The sentences that follow the error's message.
    pub text: String,
    /// The address and the cause of each failed replica whose reason is `FailureReason::Unknown`.
    pub causes: Vec<(String, FailureCause)>,
    /// Whether `text` may quote a key or a value, so that only the request's client may see it.
    pub is_private: bool,
}

impl Explanation {
    /// Explains that a request was applied, but that building its result has failed with `error`.
    pub fn of_lost_result(error: &impl std::fmt::Display) -> Self {
        Self {
            text: format!("The result could not be built: {error}"),
            causes: Vec::new(),
            is_private: true,
        }
    }

    /// Returns the text, if operators may see it.
    pub fn public_text(&self) -> Option<&str> {
        (!self.is_private).then_some(self.text.as_str())
    }

    /// Returns the cause of a replica's failure, if it is listed.
    pub fn cause_of(&self, address: &str) -> Option<FailureCause> {
        let (_, cause) = self.causes.iter().find(|(other, _)| other == address)?;
        Some(*cause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_error_is_only_for_the_client() {
        let explanation = Explanation::of_lost_result(&"4711 is too large");
        assert!(explanation.text.contains("4711"));
        assert_eq!(explanation.public_text(), None);
    }
}
