//! The grammar, by recursive descent.
mod operands;
mod refusals;

use super::ast::{Entry, Expr, Item, Kind, Literal, Member, operators};
use super::lexer::{Token, Word, visible, words};
use super::macros;
use super::unescape::unescape;
use super::{DEPTH_MAX, NODES_MAX, TEXT_CHARS_MAX};
use crate::issue::{Issue, Issues};
use crate::stack::level;

/// Words that are no names, though they may name fields.
const RESERVED: [&str; 17] = [
    "as",
    "break",
    "const",
    "continue",
    "else",
    "for",
    "function",
    "if",
    "import",
    "let",
    "loop",
    "package",
    "namespace",
    "return",
    "var",
    "void",
    "while",
];
const RELATIONS: [(&str, &str); 7] = [
    ("<", "_<_"),
    ("<=", "_<=_"),
    (">=", "_>=_"),
    (">", "_>_"),
    ("==", "_==_"),
    ("!=", "_!=_"),
    ("in", operators::IN),
];
const SUMS: [(&str, &str); 2] = [("+", operators::ADD), ("-", "_-_")];
const PRODUCTS: [(&str, &str); 3] = [("*", "_*_"), ("/", "_/_"), ("%", "_%_")];

/// An expression that was read, and how deep it nests.
type Read = Result<(Expr, usize), Stop>;

/// The text cannot be read on; the reason is among the issues.
pub struct Stop;

/// Reads an expression. The second value is larger than every id in it.
pub fn parse(text: &str, has_bind: bool) -> Result<(Expr, usize), Issues> {
    let size = text.chars().count();
    if size > TEXT_CHARS_MAX {
        let message = format!("expression code point size exceeds limit: size: {size}, limit {TEXT_CHARS_MAX}");
        return Err(Issues::new(text, vec![Issue { at: None, message }]));
    }
    let (words, issues) = words(text);
    let mut parser = Parser {
        words,
        next: 0,
        nodes: 0,
        nested: 0,
        has_bind,
        issues,
    };
    let read = parser.whole();
    match read {
        Ok((expr, _)) if parser.issues.is_empty() => Ok((expr, parser.nodes)),
        _ => Err(Issues::new(text, parser.issues)),
    }
}

pub struct Parser<'a> {
    words: Vec<Word<'a>>,
    next: usize,
    /// So many ids were given.
    nodes: usize,
    /// Brackets and the like that are open.
    nested: usize,
    has_bind: bool,
    issues: Vec<Issue>,
}

impl<'a> Parser<'a> {
    fn whole(&mut self) -> Read {
        let read = self.expr()?;
        if self.peek().token != Token::End {
            return Err(self.unexpected("<EOF>", &[Token::End]));
        }
        Ok(read)
    }

    fn peek(&self) -> Word<'a> {
        let last = self.words.len() - 1;
        self.words[self.next.min(last)]
    }
    fn take(&mut self) -> Word<'a> {
        let word = self.peek();
        self.next += 1;
        word
    }
    fn is(&self, mark: &str) -> bool {
        matches!(self.peek().token, Token::Mark(m) if m == mark)
    }
    fn accept(&mut self, mark: &str) -> Option<Word<'a>> {
        self.is(mark).then(|| self.take())
    }
    pub fn node(&mut self, at: usize, kind: Kind) -> Expr {
        let id = self.nodes;
        self.nodes += 1;
        Expr { id, at, kind }
    }
    /// A node above others that nest `depth` deep.
    fn above(&mut self, at: usize, kind: Kind, depth: usize) -> Read {
        if depth >= DEPTH_MAX || self.nodes > NODES_MAX {
            return Err(self.too_deep());
        }
        Ok((self.node(at, kind), depth + 1))
    }
    fn call(&mut self, at: usize, function: &str, args: Vec<Expr>, depth: usize) -> Read {
        let function = function.to_owned();
        let target = None;
        self.above(at, Kind::Call { function, target, args }, depth)
    }

    /// Also the count of what is open, which keeps this program's own stack small.
    fn expr(&mut self) -> Read {
        self.nested += 1;
        if self.nested > DEPTH_MAX {
            return Err(self.too_deep());
        }
        let read = level(|| self.conditional());
        self.nested -= 1;
        read
    }

    fn conditional(&mut self) -> Read {
        let (condition, a) = self.or()?;
        let Some(mark) = self.accept("?") else {
            return Ok((condition, a));
        };
        let (yes, b) = self.or()?;
        self.expect(":")?;
        let (no, c) = self.expr()?;
        let args = vec![condition, yes, no];
        self.call(mark.at, operators::CONDITIONAL, args, a.max(b).max(c))
    }

    fn or(&mut self) -> Read {
        self.chain("||", operators::OR, Self::and)
    }
    fn and(&mut self) -> Read {
        self.chain("&&", operators::AND, Self::relation)
    }
    /// A chain becomes a balanced tree: the order of its members does not matter.
    fn chain(&mut self, mark: &str, function: &str, member: fn(&mut Self) -> Read) -> Read {
        let mut terms = vec![Some(member(self)?)];
        let mut marks = Vec::new();
        while let Some(word) = self.accept(mark) {
            marks.push(word.at);
            terms.push(Some(member(self)?));
        }
        self.balanced(function, &marks, &mut terms)
    }
    /// `terms` has one more than `marks`.
    fn balanced(&mut self, function: &str, marks: &[usize], terms: &mut [Option<(Expr, usize)>]) -> Read {
        if marks.is_empty() {
            return terms.first_mut().and_then(Option::take).ok_or(Stop);
        }
        let middle = marks.len() / 2;
        let (left, right) = terms.split_at_mut(middle + 1);
        let (left, a) = self.balanced(function, &marks[..middle], left)?;
        let (right, b) = self.balanced(function, &marks[middle + 1..], right)?;
        self.call(marks[middle], function, vec![left, right], a.max(b))
    }

    fn relation(&mut self) -> Read {
        self.binary(&RELATIONS, Self::sum)
    }
    fn sum(&mut self) -> Read {
        self.binary(&SUMS, Self::product)
    }
    fn product(&mut self) -> Read {
        self.binary(&PRODUCTS, Self::unary)
    }
    fn binary(&mut self, marks: &[(&str, &str)], operand: fn(&mut Self) -> Read) -> Read {
        let (mut left, mut a) = operand(self)?;
        while let Some((_, function)) = marks.iter().find(|(mark, _)| self.is(mark)) {
            let at = self.take().at;
            let (right, b) = operand(self)?;
            (left, a) = self.call(at, function, vec![left, right], a.max(b))?;
        }
        Ok((left, a))
    }

    /// An even number of signs is none.
    fn unary(&mut self) -> Read {
        let (mark, function) = match self.peek().token {
            Token::Mark("!") => ("!", operators::NOT),
            Token::Mark("-") => ("-", operators::NEGATE),
            _ => return self.member(),
        };
        let first = self.peek().at;
        let mut count = 0;
        while self.is(mark) {
            let number = self.words.get(self.next + 1).map(|w| w.token);
            if mark == "-" && count == 0 && matches!(number, Some(Token::Int | Token::Double)) {
                break;
            }
            self.next += 1;
            count += 1;
        }
        let (operand, depth) = self.member()?;
        if count % 2 == 0 {
            return Ok((operand, depth));
        }
        self.call(first, function, vec![operand], depth)
    }

    fn member(&mut self) -> Read {
        let (mut expr, mut depth) = self.primary()?;
        loop {
            if let Some(dot) = self.accept(".") {
                (expr, depth) = self.field(dot.at, expr, depth)?;
            } else if let Some(bracket) = self.accept("[") {
                let function = match self.accept("?") {
                    Some(_) => operators::OPTIONAL_INDEX,
                    None => operators::INDEX,
                };
                let (index, b) = self.expr()?;
                self.expect("]")?;
                (expr, depth) = self.call(bracket.at, function, vec![expr, index], depth.max(b))?;
            } else {
                return Ok((expr, depth));
            }
        }
    }

    /// What follows a dot: a field, or a call.
    fn field(&mut self, dot: usize, operand: Expr, depth: usize) -> Read {
        let is_optional = self.accept("?").is_some();
        let name = self.field_name(is_optional)?;
        if is_optional {
            let field = self.node(name.at, Kind::Literal(Literal::String(name.text.into())));
            return self.call(dot, operators::OPTIONAL_SELECT, vec![operand, field], depth);
        }
        if let Some(open) = self.accept("(") {
            let (args, b) = self.arguments()?;
            return self.call_or_macro(open.at, name.text, Some(operand), args, depth.max(b));
        }
        let kind = Kind::Select {
            operand: Box::new(operand),
            field: name.text.to_owned(),
            test: false,
        };
        self.above(dot, kind, depth)
    }
    fn field_name(&mut self, is_optional: bool) -> Result<Word<'a>, Stop> {
        let word = self.peek();
        match word.token {
            Token::Ident => Ok(self.take()),
            Token::EscapedIdent => {
                self.issue(word.at, "unsupported syntax: '`'");
                Ok(self.take())
            }
            Token::Mark("true" | "false" | "null" | "in") if !is_optional => {
                self.issue(
                    word.at,
                    format!("Syntax error: mismatched input '{}' expecting IDENTIFIER", word.text),
                );
                Err(Stop)
            }
            _ => Err(self.no_alternative(if is_optional { ".?" } else { "." }, word)),
        }
    }

    fn call_or_macro(&mut self, at: usize, name: &str, target: Option<Expr>, args: Vec<Expr>, depth: usize) -> Read {
        let known = macros::find(name, target.is_some(), args.len())
            .or_else(|| macros::find_bind(name, target.as_ref()?, args.len()).filter(|_| self.has_bind));
        let Some(expand) = known else {
            let kind = Kind::Call {
                function: name.to_owned(),
                target: target.map(Box::new),
                args,
            };
            return self.above(at, kind, depth);
        };
        if depth >= DEPTH_MAX || self.nodes > NODES_MAX {
            return Err(self.too_deep());
        }
        let expr = expand(&mut macros::Maker { parser: self, at }, target, args);
        Ok((expr, depth + 1))
    }
}
