//! The syntax of paths.
use super::{Filter, Slice, Step};
use serde_json::Value;

/// How deep filters and unions may nest.
const DEPTH_MAX: usize = 16;

struct Parser<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    steps: Vec<Step>,
}

/// Everything up to the end, or to a closing brace: upstream's paths stand in braces.
pub(super) fn action(text: &str, depth: usize) -> Result<Vec<Step>, String> {
    if depth > DEPTH_MAX {
        return Err(format!("path nests deeper than {DEPTH_MAX}"));
    }
    let mut p = Parser {
        text,
        at: 0,
        depth,
        steps: Vec::new(),
    };
    while !p.rest().is_empty() && !p.rest().starts_with('}') {
        p.step()?;
    }
    Ok(p.steps)
}

fn is_terminator(c: char) -> bool {
    matches!(
        c,
        ' ' | '\t' | '\r' | '\n' | '.' | ',' | '[' | ']' | '$' | '@' | '{' | '}'
    )
}

impl<'a> Parser<'a> {
    fn rest(&self) -> &'a str {
        self.text.get(self.at..).unwrap_or_default()
    }
    fn next(&mut self) -> Option<char> {
        let c = self.rest().chars().next()?;
        self.at += c.len_utf8();
        Some(c)
    }
    fn since(&self, start: usize) -> &'a str {
        self.text.get(start..self.at).unwrap_or_default()
    }

    fn step(&mut self) -> Result<(), String> {
        if self.rest().starts_with("[?(") {
            return self.filter();
        }
        if self.rest().starts_with("..") {
            if self.steps.last() == Some(&Step::Below) {
                return Err("invalid multiple recursive descent".into());
            }
            self.at += 2;
            self.steps.push(Step::Below);
            if self.rest().starts_with(|c: char| c == '_' || c.is_alphanumeric()) {
                self.field();
            }
            return Ok(());
        }
        let start = self.at;
        match self.next() {
            None | Some('\n' | '\r') => return Err("unclosed action".into()),
            Some(' ' | '@' | '$') => {}
            Some('[') => self.brackets()?,
            Some(quote @ ('"' | '\'')) => self.quoted(start, quote)?,
            Some('.') => self.field(),
            Some(c) if c == '+' || c == '-' || c.is_ascii_digit() => self.number(start)?,
            Some(c) if c == '_' || c.is_alphanumeric() => {
                let end = self.rest().find(is_terminator).unwrap_or(self.rest().len());
                self.at += end;
                self.steps.push(match self.since(start) {
                    "true" => Step::Literal(true.into()),
                    "false" => Step::Literal(false.into()),
                    word => Step::Word(word.to_owned()),
                });
            }
            Some(c) => {
                return Err(format!(
                    "unrecognized character in action: U+{:04X} '{c}'",
                    u32::from(c)
                ));
            }
        }
        Ok(())
    }

    /// Up to the next mark; a backslash takes what a mark means from it.
    fn field(&mut self) {
        let start = self.at;
        while let Some(c) = self.rest().chars().next().filter(|c| !is_terminator(*c)) {
            self.at += c.len_utf8();
            if c == '\\' {
                self.next();
            }
        }
        self.steps.push(match self.since(start) {
            "*" => Step::Every,
            name => Step::Field(name.replace('\\', "")),
        });
    }

    fn number(&mut self, start: usize) -> Result<(), String> {
        let digits = |c: char| !(c == '.' || c.is_ascii_digit());
        self.at += self.rest().find(digits).unwrap_or(self.rest().len());
        let text = self.since(start);
        let whole = text.parse::<i64>().map(Value::from);
        let number = whole.or_else(|_| text.parse::<f64>().map(Value::from));
        self.steps.push(Step::Literal(
            number.map_err(|_| format!("cannot parse number {text}"))?,
        ));
        Ok(())
    }

    fn quoted(&mut self, start: usize, quote: char) -> Result<(), String> {
        let mut before = quote;
        loop {
            match self.next() {
                None | Some('\n') => return Err("unterminated quoted string".into()),
                Some(c) if c == quote && before != '\\' => break,
                Some(c) => before = c,
            }
        }
        let whole = self.since(start);
        let inner = whole.get(1..whole.len() - 1).unwrap_or_default();
        let text = unquoted(inner, quote).ok_or_else(|| format!("unquote string {whole} error invalid syntax"))?;
        self.steps.push(Step::Literal(text.into()));
        Ok(())
    }

    /// `[*]`, `[0]`, `[1:3]`, `['name']`, or several of these.
    fn brackets(&mut self) -> Result<(), String> {
        let rest = self.rest();
        let end = rest
            .find([']', '\n'])
            .filter(|end| rest.as_bytes().get(*end) == Some(&b']'));
        let Some(end) = end else {
            return Err("unterminated array".into());
        };
        self.at += end + 1;
        let inner = match rest.get(..end).unwrap_or_default() {
            "*" => ":",
            inner => inner,
        };
        if inner.contains(',') {
            let one = |part: &str| action(&format!("[{}]", part.trim_matches(' ')), self.depth + 1);
            let all = inner.split(',').map(one).collect::<Result<_, _>>()?;
            self.steps.push(Step::Union(all));
            return Ok(());
        }
        let name = inner.strip_prefix('\'').and_then(|s| s.strip_suffix('\''));
        if let Some(name) = name.filter(|name| !name.contains('\'')) {
            // A dot in the name separates here too.
            self.steps.extend(action(&format!(".{name}"), self.depth + 1)?);
            return Ok(());
        }
        self.steps.push(Step::Slice(
            slice(inner).ok_or_else(|| format!("invalid array index {inner}"))?,
        ));
        Ok(())
    }

    /// `[?(@.a=="b")]`
    fn filter(&mut self) -> Result<(), String> {
        self.at += 3;
        let start = self.at;
        let (mut quote, mut is_closed, mut before) = (None, false, ' ');
        loop {
            match self.next() {
                None | Some('\n') => return Err("unterminated filter".into()),
                Some(c @ ('"' | '\'')) if quote.is_none() => quote = Some(c),
                Some(c) if Some(c) == quote && before != '\\' => is_closed = true,
                Some(')') if quote.is_some() == is_closed => break,
                Some(c) => {
                    before = c;
                    continue;
                }
            }
            before = ' ';
        }
        let inner = self.text.get(start..self.at - 1).unwrap_or_default();
        if self.next() != Some(']') {
            return Err("unclosed array expect ]".into());
        }
        let is_operator = |c: char| matches!(c, '!' | '<' | '>' | '=');
        let (left, rest) = inner.split_at(inner.find(is_operator).unwrap_or(inner.len()));
        let (operator, right) = rest.split_at(rest.find(|c| !is_operator(c)).unwrap_or(rest.len()));
        let parse = |text: &str| action(text, self.depth + 1);
        self.steps.push(Step::Filter(if left.is_empty() || right.is_empty() {
            Filter {
                left: parse(inner)?,
                compared: None,
            }
        } else {
            Filter {
                left: parse(left)?,
                compared: Some((operator.to_owned(), parse(right)?)),
            }
        }));
        Ok(())
    }
}

fn slice(text: &str) -> Option<Slice> {
    let mut parts = text.split(':');
    let number = |part: Option<&str>| match part {
        None | Some("") => Some(None),
        Some(part) => part.parse::<i64>().ok().map(Some),
    };
    let is_plain = text.bytes().all(|b| b.is_ascii_digit() || matches!(b, b'-' | b':'));
    let (from, to, step) = (number(parts.next())?, parts.next(), number(parts.next())?);
    if !is_plain || parts.next().is_some() {
        return None;
    }
    Some(Slice {
        from,
        to: match to {
            None => Some(from.unwrap_or(0).saturating_add(1)),
            to => number(to)?,
        },
        is_one: to.is_none(),
        step,
    })
}

/// Go's escapes.
fn unquoted(text: &str, quote: char) -> Option<String> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text.chars();
    while let Some(c) = rest.next() {
        if c != '\\' {
            out.push(c);
            continue;
        }
        let digits = match rest.next()? {
            'a' => Err('\u{7}'),
            'b' => Err('\u{8}'),
            'f' => Err('\u{c}'),
            'n' => Err('\n'),
            'r' => Err('\r'),
            't' => Err('\t'),
            'v' => Err('\u{b}'),
            '\\' => Err('\\'),
            'x' => Ok(2),
            'u' => Ok(4),
            'U' => Ok(8),
            c if c == quote => Err(c),
            _ => return None,
        };
        out.push(match digits {
            Err(c) => c,
            Ok(digits) => {
                let (code, after) = rest.as_str().split_at_checked(digits)?;
                rest = after.chars();
                char::from_u32(u32::from_str_radix(code, 16).ok()?)?
            }
        });
    }
    Some(out)
}
