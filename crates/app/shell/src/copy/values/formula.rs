//! Protects text from being evaluated as a formula when a spreadsheet opens an export.
//!
//! An apostrophe is put before such text. Text that already looks escaped gets another apostrophe,
//! so that [`unescape`] restores every value.

fn is_formula(text: &str) -> bool {
    let text = text.trim_start_matches('\'');
    text.starts_with(['\t', '\r']) || text.trim_start().starts_with(['=', '+', '-', '@'])
}

pub(super) fn escape(text: String) -> String {
    if is_formula(&text) {
        format!("'{text}")
    } else {
        text
    }
}

pub(super) fn unescape(text: &str) -> &str {
    text.strip_prefix('\'')
        .filter(|rest| is_formula(rest))
        .unwrap_or(text)
}
