//! Time zone names in timestamp literals. The IANA database is compiled in, so the result does not depend on the host.

use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

/// Returns the UTC offset of a zone at a local time, which is given in seconds since 1970.
///
/// As in Cassandra, a time that occurs twice is the earlier one, and a time that is skipped is moved forward.
pub(super) fn seconds_east(name: &str, local_seconds: i64) -> Option<i64> {
    let region = region(name);
    if region == "UTC" {
        return Some(0);
    }
    if !region.starts_with(|first: char| first.is_ascii_uppercase()) || region.contains(['+', ':'])
    {
        return None;
    }
    let zone = TimeZone::get(region).ok()?;
    // The lookup ignores case, so require an exact match: `est` would find another zone than `EST`
    // means here.
    if zone.iana_name() != Some(region) {
        return None;
    }
    let local = Offset::UTC.to_datetime(Timestamp::from_second(local_seconds).ok()?);
    Some(local_seconds - zone.to_timestamp(local).ok()?.as_second())
}

/// Returns the region for an abbreviation. As in Cassandra, the region's rules decide whether daylight saving time
/// applies, whatever the abbreviation says. Abbreviations that Cassandra resolves to an unexpected country, such as
/// `BST` and `IST`, are left out, so that they are rejected.
fn region(name: &str) -> &str {
    match name {
        "Z" | "UT" | "UTC" | "GMT" => "UTC",
        "WET" | "WEST" => "Atlantic/Canary",
        "CET" | "CEST" | "MET" | "MEST" => "Europe/Paris",
        "EET" | "EEST" => "Europe/Bucharest",
        "MSK" | "MSD" => "Europe/Moscow",
        "TRT" => "Europe/Istanbul",
        "NST" | "NDT" => "America/St_Johns",
        "AST" | "ADT" => "America/Halifax",
        "EST" | "EDT" => "America/New_York",
        "CST" | "CDT" => "America/Chicago",
        "MST" | "MDT" => "America/Denver",
        "PST" | "PDT" => "America/Los_Angeles",
        "AKST" | "AKDT" => "America/Juneau",
        "HST" => "Pacific/Honolulu",
        "BRT" | "BRST" => "America/Sao_Paulo",
        "ART" => "America/Argentina/Buenos_Aires",
        "COT" => "America/Bogota",
        "PET" => "America/Lima",
        "VET" => "America/Caracas",
        "WAT" => "Africa/Lagos",
        "CAT" => "Africa/Maputo",
        "EAT" => "Africa/Nairobi",
        "SAST" => "Africa/Johannesburg",
        "IRST" => "Asia/Tehran",
        "PKT" => "Asia/Karachi",
        "NPT" => "Asia/Kathmandu",
        "ICT" => "Asia/Bangkok",
        "WIB" => "Asia/Jakarta",
        "WITA" => "Asia/Makassar",
        "WIT" => "Asia/Jayapura",
        "MYT" => "Asia/Kuching",
        "SGT" => "Asia/Singapore",
        "HKT" => "Asia/Hong_Kong",
        "JST" => "Asia/Tokyo",
        "KST" => "Asia/Seoul",
        "AWST" => "Australia/Perth",
        "ACDT" => "Australia/Adelaide",
        "AEST" | "AEDT" => "Australia/Sydney",
        "NZST" | "NZDT" => "Pacific/Auckland",
        region => region,
    }
}
