//! The type of a scalar without quotes.

use serde_json::Value;

/// The booleans of YAML 1.1.
pub fn boolean(text: &str) -> Option<bool> {
    match text {
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => Some(true),
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => Some(false),
        _ => None,
    }
}

pub(crate) fn is_null(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

/// Fails for the numbers that JSON lacks.
pub(crate) fn resolve(text: &str) -> Result<Value, &'static str> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    if matches!(unsigned, ".inf" | ".Inf" | ".INF") || matches!(text, ".nan" | ".NaN" | ".NAN") {
        return Err("JSON has no infinity and no NaN: put the value in quotes");
    }
    let typed = is_null(text)
        .then_some(Value::Null)
        .or_else(|| boolean(text).map(Value::Bool));
    Ok(typed.or_else(|| number(text)).unwrap_or_else(|| text.into()))
}

fn number(text: &str) -> Option<Value> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) {
        return None;
    }
    let text = if text.starts_with('.') {
        text.to_owned()
    } else {
        text.replace('_', "")
    };
    integer(&text).or_else(|| {
        // Rust also reads `inf` and `nan`, which are not finite.
        let float = text.parse::<f64>().ok().filter(|float| float.is_finite())?;
        // Go writes 3.0 as 3, so it fills a field of integers.
        let is_whole = float.fract() == 0.0 && float.abs() < 2f64.powi(63);
        Some(if is_whole {
            Value::from(float as i64)
        } else {
            Value::from(float)
        })
    })
}

/// With Go's prefixes, of which a lone zero is octal.
fn integer(text: &str) -> Option<Value> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match unsigned.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => (16, digits),
        Some(("0b" | "0B", digits)) => (2, digits),
        Some(("0o" | "0O", digits)) => (8, digits),
        _ if unsigned.starts_with('0') => (8, unsigned),
        _ => (10, unsigned),
    };
    let magnitude = u64::from_str_radix(digits, radix)
        .ok()
        .filter(|_| !digits.starts_with('+'))?;
    match text.starts_with('-') {
        true => 0i64.checked_sub_unsigned(magnitude).map(Value::from),
        false => Some(magnitude.into()),
    }
}
