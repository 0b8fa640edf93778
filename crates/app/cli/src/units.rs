//! Formats byte sizes, percentages and ages with their units.

use std::fmt;

/// Bytes in binary units, as `104.3 KiB`.
pub struct Size(pub u64);

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut amount = self.0 as f64;
        let mut units = ["KiB", "MiB", "GiB", "TiB", "PiB"].into_iter();
        let mut unit = "bytes";
        // A value that would round to 1024.0 is shown as 1.0 of the next unit.
        while amount >= 1023.95
            && let Some(next) = units.next()
        {
            amount /= 1024.0;
            unit = next;
        }
        if unit == "bytes" {
            write!(f, "{} bytes", self.0)
        } else {
            write!(f, "{amount:.1} {unit}")
        }
    }
}

/// Displays a fraction as a percentage, such as `33.3%`.
pub struct Percent(pub f64);

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1}%", self.0 * 100.0)
    }
}

/// Displays an age in its largest unit, such as `2 h ago`.
pub struct Age {
    /// The age in seconds.
    pub secs: u64,
}

impl fmt::Display for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.secs {
            secs @ ..60 => write!(f, "{secs} s ago"),
            secs @ ..3_600 => write!(f, "{} min ago", secs / 60),
            secs @ ..86_400 => write!(f, "{} h ago", secs / 3_600),
            secs => write!(f, "{} d ago", secs / 86_400),
        }
    }
}

/// Displays a duration in at most two adjacent units, such as `1 h 30 min`.
pub struct Seconds(pub u64);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, unit, rest, rest_unit) = match self.0 {
            secs @ ..60 => return write!(f, "{secs} s"),
            secs @ ..3_600 => (secs / 60, "min", secs % 60, "s"),
            secs @ ..86_400 => (secs / 3_600, "h", secs / 60 % 60, "min"),
            secs => (secs / 86_400, "d", secs / 3_600 % 24, "h"),
        };
        write!(f, "{count} {unit}")?;
        if rest > 0 {
            write!(f, " {rest} {rest_unit}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_and_ages_use_largest_unit() {
        for (bytes, expected) in [
            (0, "0 bytes"),
            (1_023, "1023 bytes"),
            (1_024, "1.0 KiB"),
            (106_803, "104.3 KiB"),
            (1_048_575, "1.0 MiB"),
            (u64::MAX, "16384.0 PiB"),
        ] {
            assert_eq!(Size(bytes).to_string(), expected);
        }
        assert_eq!(Percent(1.0 / 3.0).to_string(), "33.3%");
        for (secs, expected) in [
            (59, "59 s ago"),
            (60, "1 min ago"),
            (7_200, "2 h ago"),
            (200_000, "2 d ago"),
        ] {
            assert_eq!(Age { secs }.to_string(), expected);
        }
    }
}
