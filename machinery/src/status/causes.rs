//! The causes of one error, within bounds: an object can be wrong in more places than anybody wants to read.
use super::FieldError;
use crate::limits::{CAUSES_BYTES_MAX, CAUSES_MAX, MESSAGE_BYTES_MAX, PATH_BYTES_MAX};
use std::borrow::Cow;
use std::ops::{Deref, DerefMut};

/// A list of errors that stops growing at [`CAUSES_MAX`] or [`CAUSES_BYTES_MAX`], and then ends with one that says so.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FieldErrors {
    list: Vec<FieldError>,
    bytes: usize,
    dropped: usize,
}

impl FieldErrors {
    /// No errors.
    pub fn new() -> Self {
        FieldErrors::default()
    }

    /// How many were added, dropped ones included. It shows whether a check added any.
    pub fn len(&self) -> usize {
        self.list.len() + self.dropped
    }

    /// Whether none were added.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Whether further errors are dropped.
    pub fn is_full(&self) -> bool {
        self.dropped > 0
    }

    /// Whether `others` has each of these errors.
    pub fn is_subset(&self, others: &FieldErrors) -> bool {
        self.dropped <= others.dropped && self.list.iter().all(|error| others.list.contains(error))
    }

    /// Adds an error that is cheap to write.
    pub fn push(&mut self, error: FieldError) {
        self.push_with(|| error);
    }

    /// Adds an error, and writes it only if it is kept. Use it where the message shows a list or a map.
    pub fn push_with(&mut self, write: impl FnOnce() -> FieldError) {
        if self.list.len() >= CAUSES_MAX || self.bytes >= CAUSES_BYTES_MAX {
            if self.dropped == 0 {
                self.list.push(FieldError {
                    field: "<nil>".into(),
                    reason: "FieldValueTooMany",
                    message: "Too many errors: further ones are not shown; correct these first".into(),
                });
            }
            self.dropped += 1;
            return;
        }
        let mut error = write();
        for (text, bytes_max) in [
            (&mut error.field, PATH_BYTES_MAX),
            (&mut error.message, MESSAGE_BYTES_MAX),
        ] {
            if text.len() > bytes_max {
                *text = shorten(text, bytes_max).into_owned();
            }
            self.bytes += text.len();
        }
        self.list.push(error);
    }
}

/// A text of at most `bytes_max` bytes. It loses its middle, since messages end with the reason.
pub fn shorten(text: &str, bytes_max: usize) -> Cow<'_, str> {
    const GAP: &str = "...";
    if text.len() <= bytes_max {
        return Cow::Borrowed(text);
    }
    let half = bytes_max.saturating_sub(GAP.len()) / 2;
    let head = &text[..text.floor_char_boundary(half)];
    let tail = &text[text.ceil_char_boundary(text.len() - half)..];
    Cow::Owned([head, GAP, tail].concat())
}

impl Deref for FieldErrors {
    type Target = [FieldError];
    fn deref(&self) -> &[FieldError] {
        &self.list
    }
}

impl DerefMut for FieldErrors {
    fn deref_mut(&mut self) -> &mut [FieldError] {
        &mut self.list
    }
}

impl Extend<FieldError> for FieldErrors {
    fn extend<I: IntoIterator<Item = FieldError>>(&mut self, errors: I) {
        errors.into_iter().for_each(|error| self.push(error));
    }
}

impl FromIterator<FieldError> for FieldErrors {
    fn from_iter<I: IntoIterator<Item = FieldError>>(errors: I) -> Self {
        let mut all = FieldErrors::new();
        all.extend(errors);
        all
    }
}

impl From<Vec<FieldError>> for FieldErrors {
    fn from(errors: Vec<FieldError>) -> Self {
        errors.into_iter().collect()
    }
}

impl IntoIterator for FieldErrors {
    type Item = FieldError;
    type IntoIter = std::vec::IntoIter<FieldError>;
    fn into_iter(self) -> Self::IntoIter {
        self.list.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_list_counts_and_writes_nothing() {
        let (mut errors, mut written) = (FieldErrors::new(), 0);
        for _ in 0..3 * CAUSES_MAX {
            errors.push_with(|| {
                written += 1;
                FieldError::required("a", "")
            });
        }
        assert_eq!((written, errors.list.len()), (CAUSES_MAX, CAUSES_MAX + 1));
        assert!(errors.len() >= 3 * CAUSES_MAX);
    }

    #[test]
    fn a_long_text_keeps_both_ends() {
        assert_eq!(shorten("aäääääääz", 8), "a...z");
        assert_eq!(shorten("short", 5), "short");
    }
}
