//! Lists of indexes of an indexed Job: `1,3-5,7`.

/// The intervals, in order and below `completions`.
pub fn parse(text: &str, completions: i64) -> Result<Vec<(i64, i64)>, String> {
    let mut intervals: Vec<(i64, i64)> = Vec::new();
    if text.is_empty() {
        return Ok(intervals);
    }
    for part in text.split(',') {
        let interval = interval(part, completions)?;
        if let Some((_, last)) = intervals.last()
            && *last >= interval.0
        {
            let now = interval.0;
            return Err(format!("non-increasing order, previous: {last}, current: {now}"));
        }
        intervals.push(interval);
    }
    Ok(intervals)
}

pub fn count(intervals: &[(i64, i64)]) -> i64 {
    intervals.iter().map(|(first, last)| last - first + 1).sum()
}

/// The first index that is in both lists, which are in increasing order.
pub fn overlap(a: &[(i64, i64)], b: &[(i64, i64)]) -> Option<i64> {
    let (mut a, mut b) = (a, b);
    while let ([x, rest_of_a @ ..], [y, rest_of_b @ ..]) = (a, b) {
        if x.1 < y.0 {
            a = rest_of_a;
        } else if y.1 < x.0 {
            b = rest_of_b;
        } else {
            return Some(x.0.max(y.0));
        }
    }
    None
}

fn interval(text: &str, completions: i64) -> Result<(i64, i64), String> {
    let parts: Vec<&str> = text.split('-').collect();
    if parts.len() > 2 {
        return Err(format!(
            "the fragment {text:?} violates the requirement that an index interval can have at most two parts separated by '-'"
        ));
    }
    let mut ends = Vec::with_capacity(2);
    for part in &parts {
        let end: i64 = part
            .parse()
            .map_err(|_| format!("cannot convert string to integer for index: {part:?}"))?;
        if end >= completions {
            return Err(format!("too large index: {part:?}"));
        }
        ends.push(end);
    }
    match ends.as_slice() {
        [first, last] if first >= last => Err(format!("non-increasing order, previous: {first}, current: {last}")),
        [first, .., last] => Ok((*first, *last)),
        [one] => Ok((*one, *one)),
        [] => Err(format!("cannot convert string to integer for index: {text:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn intervals() {
        assert_eq!(parse("1,3-5,7", 8), Ok(vec![(1, 1), (3, 5), (7, 7)]));
        assert_eq!(parse("", 8).map(|i| count(&i)), Ok(0));
        assert_eq!(parse("1,3-5", 8).map(|i| count(&i)), Ok(4));
        assert_eq!(parse("8", 8), Err("too large index: \"8\"".into()));
        assert_eq!(
            parse("3,2", 8),
            Err("non-increasing order, previous: 3, current: 2".into())
        );
        assert_eq!(overlap(&[(1, 3), (6, 7)], &[(4, 6)]), Some(6));
        assert_eq!(overlap(&[(1, 3)], &[(4, 6)]), None);
    }
}
