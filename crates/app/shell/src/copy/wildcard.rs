//! Matches a file name with a pattern of `*`, `?`, `[a-c]` and `[!a-c]`, as cqlsh does.

pub(super) const WILDCARDS: [char; 3] = ['*', '?', '['];

pub(super) fn matches(pattern: &str, name: &str) -> bool {
    let pattern: Vec<char> = pattern.chars().collect();
    let mut pattern = pattern.as_slice();
    // The ends of the name that can remain after the pattern so far, longest first.
    let mut ends = vec![name];
    while let (Some((first, rest)), Some(&longest)) = (pattern.split_first(), ends.first()) {
        pattern = rest;
        if *first == '*' {
            ends = (0..=longest.len())
                .filter_map(|start| longest.get(start..))
                .collect();
            continue;
        }
        let set = if *first == '[' {
            take_set(&mut pattern)
        } else {
            None
        };
        let accepts = |character| match set {
            Some(['!', members @ ..]) => !contains(members, character),
            Some(members) => contains(members, character),
            None => *first == '?' || *first == character,
        };
        ends = ends
            .into_iter()
            .filter_map(|end| end.strip_prefix(accepts))
            .collect();
    }
    ends.contains(&"")
}

/// Takes the characters up to the closing bracket, if there is one.
fn take_set<'p>(pattern: &mut &'p [char]) -> Option<&'p [char]> {
    let length = 1 + pattern
        .iter()
        .skip(1)
        .position(|character| *character == ']')?;
    pattern.split_off(..=length)?.get(..length)
}

fn contains(mut members: &[char], character: char) -> bool {
    while let [low, '-', high, rest @ ..] | [low @ high, rest @ ..] = members {
        if (*low..=*high).contains(&character) {
            return true;
        }
        members = rest;
    }
    false
}

#[cfg(test)]
mod tests {
    #[test]
    fn patterns_match_whole_names() {
        for (pattern, accepted, rejected) in [
            ("*.csv", "a.csv.csv", "a.csv.gz"),
            ("a*b*", "ab", "ba"),
            ("?", "é", "ab"),
            ("[x0-2]", "1", "-"),
            ("[!0-2]", "3", "2"),
            ("a[", "a[", "a"),
        ] {
            assert!(super::matches(pattern, accepted), "{pattern}");
            assert!(!super::matches(pattern, rejected), "{pattern}");
        }
    }
}
