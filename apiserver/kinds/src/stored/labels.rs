//! The labels of a cached object, in two allocations.

/// Keys and values.
#[derive(Clone, Debug)]
pub struct Labels {
    text: Box<str>,
    /// Where each key and its value end in the text.
    ends: Box<[[u32; 2]]>,
}

impl Labels {
    pub(super) fn new(pairs: &[(String, String)]) -> Labels {
        let mut text = String::with_capacity(pairs.iter().map(|(key, value)| key.len() + value.len()).sum());
        let mut append = |part: &String| {
            text += part;
            text.len() as u32
        };
        let ends = pairs.iter().map(|(key, value)| [key, value].map(&mut append)).collect();
        Labels {
            text: text.into(),
            ends,
        }
    }

    /// Each key with its value.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.ends.iter().scan(0, |start, ends| {
            let [key, value] = ends.map(|end| self.text.get(std::mem::replace(start, end as usize)..end as usize));
            key.zip(value)
        })
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.text.len() + size_of_val(&*self.ends)
    }
}
