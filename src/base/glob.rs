//! The patterns of `PUBSUB CHANNELS`: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a byte that means
//! itself.

/// Whether the whole text fits the pattern.
pub(crate) fn matches(mut pattern: &[u8], mut text: &[u8]) -> bool {
    // The pattern after the latest star, and the text that the star has not taken. After a mismatch
    // the star takes one more byte, and the match goes on from there.
    let mut star = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            pattern = rest;
            star = Some((rest, text));
        } else if let Some(rest) = text.first().and_then(|byte| take(pattern, *byte)) {
            pattern = rest;
            text = &text[1..];
        } else if pattern.is_empty() && text.is_empty() {
            return true;
        } else if let Some((rest, [_, behind @ ..])) = star {
            pattern = rest;
            text = behind;
            star = Some((rest, behind));
        } else {
            return false;
        }
    }
}

/// The one text that fits a pattern without wildcards. `None` if the pattern has wildcards.
pub(crate) fn only_match(pattern: &str) -> Option<String> {
    let (mut text, mut rest) = (String::new(), pattern.chars());
    while let Some(next) = rest.next() {
        text.push(match next {
            '*' | '?' | '[' => return None,
            '\\' => rest.next().unwrap_or(next),
            _ => next,
        });
    }
    Some(text)
}

/// Matches the first element of the pattern against one byte. Returns the rest of the pattern if
/// they match.
fn take(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    match pattern {
        [b'?', rest @ ..] => Some(rest),
        [b'[', b'^', class @ ..] => take_class(class, byte, false),
        [b'[', class @ ..] => take_class(class, byte, true),
        [b'\\', own, rest @ ..] | [own, rest @ ..] => (*own == byte).then_some(rest),
        [] => None,
    }
}

fn take_class(mut class: &[u8], byte: u8, wanted: bool) -> Option<&[u8]> {
    let mut is_in = false;
    loop {
        let (low, high, rest) = match class {
            [b'\\', own, rest @ ..] => (own, own, rest),
            [b']', rest @ ..] | rest @ [] => return (is_in == wanted).then_some(rest),
            [one, b'-', other, rest @ ..] => (one.min(other), one.max(other), rest),
            [own, rest @ ..] => (own, own, rest),
        };
        is_in |= (*low..=*high).contains(&byte);
        class = rest;
    }
}

#[test]
fn patterns_mean_what_they_mean_to_redis() {
    let fits = |pattern: &str, text: &str| matches(pattern.as_bytes(), text.as_bytes());
    for (pattern, yes, no) in [
        ("h?llo", "hallo", "hllo"),
        ("h*l*o", "heelxlo", "hellox"),
        ("h[ae]llo", "hello", "hillo"),
        ("h[^e]llo", "hallo", "hello"),
        ("h[a-c]", "hb", "hd"),
        (r"a\*", "a*", "ab"),
    ] {
        assert!(fits(pattern, yes) && !fits(pattern, no), "{pattern}");
        assert_eq!(only_match(pattern).as_deref(), pattern.contains('\\').then_some(yes));
    }
}
