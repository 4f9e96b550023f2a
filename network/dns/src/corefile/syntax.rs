//! The syntax of a Corefile: lines of words, each with an optional block of further lines.

use std::fmt::Display;
use std::iter::Peekable;
use std::str::{Chars, FromStr};
use std::sync::Arc;

const NESTING_MAX: usize = 8;

/// Why a configuration cannot be used, where, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file}:{line}: {message}")]
pub struct Problem {
    pub file: Arc<str>,
    pub line: usize,
    pub message: String,
}

/// One line and the block that it opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directive {
    pub file: Arc<str>,
    pub line: usize,
    pub words: Vec<String>,
    pub block: Option<Vec<Directive>>,
}

impl Directive {
    /// The words, for matching against slice patterns.
    pub fn words(&self) -> Vec<&str> {
        self.words.iter().map(String::as_str).collect()
    }

    /// The first word.
    pub fn name(&self) -> &str {
        self.words.first().map_or("", String::as_str)
    }

    /// The words after the first.
    pub fn args(&self) -> Vec<&str> {
        self.words.iter().skip(1).map(String::as_str).collect()
    }

    /// The lines of the block.
    pub fn children(&self) -> &[Directive] {
        self.block.as_deref().unwrap_or_default()
    }

    /// A problem at this line.
    pub fn problem(&self, message: impl Display) -> Problem {
        Problem {
            file: self.file.clone(),
            line: self.line,
            message: message.to_string(),
        }
    }

    /// This line is none of the `supported` forms.
    pub fn unsupported(&self, supported: &str) -> Problem {
        let line = self.words.join(" ");
        self.problem(format!(
            "\"{line:.100}\" is not supported; remove it or write: {supported}"
        ))
    }

    /// Parses a word of this line, which should be `what`.
    pub fn parse<T: FromStr>(&self, word: &str, what: &str) -> Result<T, Problem> {
        word.parse()
            .map_err(|_| self.problem(format!("replace \"{word:.100}\" with {what}")))
    }
}

enum Token {
    Word(String),
    Open,
    Close,
    Newline,
    End,
}

struct Parser<'a> {
    file: Arc<str>,
    line: usize,
    chars: Peekable<Chars<'a>>,
}

/// Parses the text of `file`.
pub fn parse(file: &str, text: &str) -> Result<Vec<Directive>, Problem> {
    let chars = text.trim_start_matches('\u{feff}').chars().peekable();
    Parser {
        file: file.into(),
        line: 1,
        chars,
    }
    .block(0)
}

impl Parser<'_> {
    fn problem(&self, line: usize, message: &str) -> Problem {
        Problem {
            file: self.file.clone(),
            line,
            message: message.to_owned(),
        }
    }

    fn token(&mut self) -> Result<Token, Problem> {
        while let Some(first) = self.chars.next() {
            match first {
                '\n' => {
                    self.line += 1;
                    return Ok(Token::Newline);
                }
                '#' => while self.chars.next_if(|c| *c != '\n').is_some() {},
                '"' => return self.quoted(),
                _ if first.is_whitespace() => {}
                _ => {
                    let mut word = String::from(first);
                    word.extend(std::iter::from_fn(|| {
                        self.chars.next_if(|c| !c.is_whitespace() && *c != '#')
                    }));
                    return Ok(match word.as_str() {
                        "{" => Token::Open,
                        "}" => Token::Close,
                        _ => Token::Word(word),
                    });
                }
            }
        }
        Ok(Token::End)
    }

    fn quoted(&mut self) -> Result<Token, Problem> {
        let mut word = String::new();
        loop {
            match self.chars.next() {
                Some('"') => return Ok(Token::Word(word)),
                // Other backslashes stay: regular expressions need them.
                Some('\\') => word.push(self.chars.next_if_eq(&'"').unwrap_or('\\')),
                None | Some('\n') => return Err(self.problem(self.line, "a quotation is not closed; add a \"")),
                Some(c) => word.push(c),
            }
        }
    }

    fn block(&mut self, depth: usize) -> Result<Vec<Directive>, Problem> {
        let opened = self.line;
        if depth > NESTING_MAX {
            return Err(self.problem(opened, "blocks are nested too deeply; add the missing }"));
        }
        let mut lines: Vec<Directive> = Vec::new();
        let mut continues = false;
        loop {
            match (self.token()?, lines.last_mut().filter(|last| last.block.is_none())) {
                (Token::Word(word), Some(last)) if continues => last.words.push(word),
                (Token::Word(word), _) => {
                    continues = true;
                    lines.push(Directive {
                        file: self.file.clone(),
                        line: self.line,
                        words: vec![word],
                        block: None,
                    });
                }
                // A list of zones goes on after a comma.
                (Token::Newline, last) => {
                    continues = depth == 0 && last.and_then(|l| l.words.last()).is_some_and(|w| w.ends_with(','));
                }
                (Token::Open, Some(last)) => last.block = Some(self.block(depth + 1)?),
                (Token::Open, None) => {
                    return Err(self.problem(self.line, "a block has no name; write a zone or a plugin before the {"));
                }
                (Token::Close, _) if depth == 0 => {
                    return Err(self.problem(
                        self.line,
                        "this } closes no block; remove it, or put a space before the { above",
                    ));
                }
                (Token::End, _) if depth > 0 => return Err(self.problem(opened, "this block is not closed; add a }")),
                (Token::Close | Token::End, _) => return Ok(lines),
            }
        }
    }
}
