//! The marked values with which rule 4 follows data, and the forms in which an output can contain them.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use quorate_types::{Token, murmur3_h1};

/// A value that the superuser stores, and that no action mentions. It can reach the role only from the stored data.
pub(crate) const SECRET: &str = "hushedvalue";
/// A part of the partition keys that actions mention. A reply may repeat it, but a log must not.
pub(crate) const LITERAL: &str = "spokenvalue";

/// Returns the texts that reveal a value: itself, and its bytes in hexadecimal, in a list, and in Base64.
pub(crate) fn encodings(value: &str) -> Vec<String> {
    let join = |text: fn(u8) -> String, separator: &str| {
        value.bytes().map(text).collect::<Vec<_>>().join(separator)
    };
    let mut forms = vec![
        value.to_owned(),
        join(|byte| format!("{byte:02x}"), ""),
        join(|byte| format!("{byte:02X}"), ""),
        join(|byte| byte.to_string(), ", "),
        join(|byte| byte.to_string(), ","),
    ];
    // Base64 depends on the position of the value, so each form has only whole groups of three bytes.
    for skipped in 0..3 {
        let (_, tail) = value.as_bytes().split_at(skipped);
        let (groups, _) = tail.split_at(tail.len() / 3 * 3);
        forms.push(STANDARD_NO_PAD.encode(groups));
        forms.push(URL_SAFE_NO_PAD.encode(groups));
    }
    // Each form costs a pass over every log.
    forms.dedup();
    forms
}

/// Returns the hashes with which a client could confirm a guess: the value's token as a partition key, and its number
/// as an element in the history of a receipt.
pub(crate) fn hashes(value: &str) -> [String; 2] {
    let bytes = value.as_bytes();
    [
        Token::of_key(bytes).value().to_string(),
        format!(",{},", (murmur3_h1(bytes) as u32) | 1),
    ]
}

/// Returns the surroundings of the first of `forms` that `text` contains.
pub(crate) fn find<'a>(text: &'a str, forms: &[String]) -> Option<&'a str> {
    let at = forms.iter().find_map(|form| text.find(form.as_str()))?;
    text.get(text.floor_char_boundary(at.saturating_sub(150))..text.floor_char_boundary(at + 100))
}

#[test]
fn secret_is_found_in_each_encoding_and_at_each_position() {
    let forms = encodings(SECRET);
    for prefix in ["", "a", "ab"] {
        let bytes = format!("{prefix}{SECRET}!").into_bytes();
        for text in [URL_SAFE_NO_PAD.encode(&bytes), format!("{bytes:?}")] {
            assert_eq!(find(&text, &forms), Some(text.as_str()));
        }
    }
    assert!(find("0x68757368656476616c7565", &forms).is_some());
    assert_eq!(find(LITERAL, &forms), None);
}
