//! The error responses of the API.

use crate::json_page;
use quorate_diagnostics::QueryError;
use quorate_http::{HttpRequest, Method, Page, StatusCode, header};
use quorate_management::AdminError;
use quorate_types::RequestError;
use serde_json::json;

/// A status code and a message for the user.
#[derive(Debug)]
pub(crate) struct ApiError {
    status: StatusCode,
    pub(crate) message: String,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, message: impl Into<String>) -> Self {
        Self {
            status,
            message: message.into(),
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, message)
    }

    pub(crate) fn forbidden(message: impl Into<String>) -> Self {
        Self::new(StatusCode::FORBIDDEN, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, message)
    }

    /// Returns the response to `request`.
    pub(crate) fn into_page(self, request: &HttpRequest) -> Page {
        let page = json_page(self.status, json!({ "error": self.message }).to_string());
        if self.status != StatusCode::UNAUTHORIZED {
            return page;
        }
        // On the console's own page, a Basic challenge would open the browser's login dialog.
        let challenge =
            if request.method == Method::POST || request.headers.contains_key("x-requested-with") {
                "Cookie realm=\"quorate\""
            } else {
                "Basic realm=\"quorate\""
            };
        page.with_header(header::WWW_AUTHENTICATE, challenge)
    }
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        let status = match error {
            RequestError::Invalid(_) => StatusCode::BAD_REQUEST,
            RequestError::Authentication(_) => StatusCode::UNAUTHORIZED,
            RequestError::Unauthorized(_) => StatusCode::FORBIDDEN,
            RequestError::Overloaded(_) => StatusCode::TOO_MANY_REQUESTS,
            RequestError::Server(_) => StatusCode::INTERNAL_SERVER_ERROR,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}

impl From<QueryError> for ApiError {
    fn from(error: QueryError) -> Self {
        match error {
            QueryError::UnknownReport(_) => Self::new(StatusCode::NOT_FOUND, error.to_string()),
            _ => Self::invalid(error.to_string()),
        }
    }
}

impl From<AdminError> for ApiError {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Rejected(error) => error.into(),
            // The other errors of the read-only commands concern their arguments.
            other => Self::invalid(other.to_string()),
        }
    }
}
