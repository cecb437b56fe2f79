//! EXTRACTVALUE and UPDATEXML.
//!
//! As in MySQL, entities are not resolved and namespaces are part of the names.

use std::ops::Range;

use tidewater_types::{Collation, Datum, EvalType, FieldType};

use super::string::{bytes, limited};
use super::xpath::{self, Found};
use crate::error::ExprError;
use crate::registry::{CallContext, FunctionDef, Inference, Kernel};

pub(crate) const FUNCTIONS: &[FunctionDef] = &[
    // document, path
    FunctionDef::new("extractvalue", 2, 2, infer_text, Kernel::Strict(extract_value)),
    // document, path, replacement
    FunctionDef::new("updatexml", 3, 3, infer_text, Kernel::Strict(update_xml)),
];

/// What a node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Element,
    Attribute,
    Text,
}

/// A node of a document.
#[derive(Debug)]
pub(super) struct Node<'a> {
    pub(super) kind: Kind,
    /// Empty for texts.
    pub(super) name: &'a str,
    /// The value of an attribute, the characters of a text.
    pub(super) text: &'a str,
    pub(super) parent: usize,
    /// The number of the first node behind it that is not below it.
    pub(super) next: usize,
    /// Where it stands in the document.
    span: Range<usize>,
}

/// A document's nodes in their order. The first one is the document itself.
#[derive(Debug)]
pub(super) struct Document<'a>(pub(super) Vec<Node<'a>>);

impl<'a> Document<'a> {
    /// Reads a document, or tells where it is wrong and why.
    fn parse(source: &'a str) -> Result<Self, (usize, String)> {
        let mut reader = Reader { source, at: 0, nodes: Vec::new(), open: vec![0] };
        reader.push(Kind::Element, "", "", 0..source.len());
        while reader.at < source.len() {
            reader.next()?;
        }
        match reader.open.len() {
            1 => {
                reader.nodes[0].next = reader.nodes.len();
                Ok(Self(reader.nodes))
            }
            _ => {
                let name = reader.nodes[reader.open[reader.open.len() - 1]].name;
                Err((source.len(), format!("unexpected END-OF-INPUT ('</{name}>' wanted)")))
            }
        }
    }
}

struct Reader<'a> {
    source: &'a str,
    at: usize,
    nodes: Vec<Node<'a>>,
    /// Elements that wait for their end.
    open: Vec<usize>,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.source[self.at..]
    }

    fn push(&mut self, kind: Kind, name: &'a str, text: &'a str, span: Range<usize>) -> usize {
        let parent = self.open[self.open.len() - 1];
        let number = self.nodes.len();
        self.nodes.push(Node { kind, name, text, parent, next: number + 1, span });
        number
    }

    /// A text, a tag, or what is skipped: comments, processing instructions, declarations.
    fn next(&mut self) -> Result<(), (usize, String)> {
        let start = self.at;
        let rest = self.rest();
        if !rest.starts_with('<') {
            let len = rest.find('<').unwrap_or(rest.len());
            self.at += len;
            self.push(Kind::Text, "", &rest[..len], start..self.at);
            return Ok(());
        }
        for (begin, end) in [("<!--", "-->"), ("<![CDATA[", "]]>"), ("<?", "?>"), ("<!", ">")] {
            let Some(inner) = rest.strip_prefix(begin) else { continue };
            let Some(len) = inner.find(end) else {
                return Err((self.source.len(), format!("unexpected END-OF-INPUT ('{end}' wanted)")));
            };
            self.at += begin.len() + len + end.len();
            if begin == "<![CDATA[" {
                self.push(Kind::Text, "", &inner[..len], start..self.at);
            }
            return Ok(());
        }
        if rest.starts_with("</") { self.end_tag() } else { self.start_tag(start) }
    }

    fn end_tag(&mut self) -> Result<(), (usize, String)> {
        self.at += 2;
        let name = self.name()?;
        let element = match self.open[..] {
            [_, .., element] if self.nodes[element].name == name => element,
            [_, .., element] => {
                let wanted = self.nodes[element].name;
                return Err((self.at, format!("'</{name}>' unexpected ('</{wanted}>' wanted)")));
            }
            _ => return Err((self.at, format!("'</{name}>' unexpected (END-OF-INPUT wanted)"))),
        };
        self.skip_space();
        self.expect(">")?;
        self.close(element);
        Ok(())
    }

    fn close(&mut self, element: usize) {
        self.open.pop();
        self.nodes[element].next = self.nodes.len();
        self.nodes[element].span.end = self.at;
    }

    fn start_tag(&mut self, start: usize) -> Result<(), (usize, String)> {
        self.at += 1;
        let name = self.name()?;
        let element = self.push(Kind::Element, name, "", start..start);
        self.open.push(element);
        loop {
            self.skip_space();
            if self.rest().starts_with("/>") {
                self.at += 2;
                self.close(element);
                return Ok(());
            }
            if self.rest().starts_with('>') {
                self.at += 1;
                return Ok(());
            }
            self.attribute()?;
        }
    }

    fn attribute(&mut self) -> Result<(), (usize, String)> {
        let start = self.at;
        let name = self.name()?;
        self.skip_space();
        let mut value = "";
        if self.rest().starts_with('=') {
            self.at += 1;
            self.skip_space();
            let rest = self.rest();
            let quote = rest.chars().next().filter(|c| matches!(c, '"' | '\''));
            value = match quote {
                Some(quote) => {
                    let Some(len) = rest[1..].find(quote) else {
                        return Err((self.source.len(), "unexpected END-OF-INPUT".to_owned()));
                    };
                    self.at += len + 2;
                    &rest[1..=len]
                }
                None => self.name()?,
            };
        }
        self.push(Kind::Attribute, name, value, start..self.at);
        Ok(())
    }

    fn skip_space(&mut self) {
        self.at += self.rest().len() - self.rest().trim_start().len();
    }

    fn name(&mut self) -> Result<&'a str, (usize, String)> {
        let rest = self.rest();
        let is_part = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | ':');
        let len = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
        if len == 0 {
            let found = rest.chars().next().map_or("END-OF-INPUT".to_owned(), |c| format!("'{c}'"));
            return Err((self.at, format!("{found} unexpected (ident wanted)")));
        }
        self.at += len;
        Ok(&rest[..len])
    }

    fn expect(&mut self, wanted: &str) -> Result<(), (usize, String)> {
        if !self.rest().starts_with(wanted) {
            let found = self.rest().chars().next().map_or("END-OF-INPUT".to_owned(), |c| format!("'{c}'"));
            return Err((self.at, format!("{found} unexpected ('{wanted}' wanted)")));
        }
        self.at += wanted.len();
        Ok(())
    }
}

fn infer_text(i: &mut Inference<'_>) -> Result<FieldType, ExprError> {
    i.cast_all(EvalType::String);
    if i.collation == Collation::Binary {
        i.collation = i.ctx.collation();
    }
    Ok(i.text(-1))
}

/// The document, or a warning that it is none.
fn parse<'a>(call: &CallContext<'_>, source: &'a str) -> Option<Document<'a>> {
    match Document::parse(source) {
        Ok(document) => Some(document),
        Err((at, reason)) => {
            let before = &source[..at.min(source.len())];
            let line = before.matches('\n').count() + 1;
            let column = before.rsplit('\n').next().map_or(0, |line| line.chars().count());
            let reason = format!("parse error at line {line} pos {column}: {reason}");
            call.eval.warn(1525, format!("Incorrect XML value: '{reason}'"));
            None
        }
    }
}

/// The texts that stand directly in the elements found, with blanks between them.
fn extract_value(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let path = String::from_utf8_lossy(bytes(&args[1]));
    let path = xpath::parse(&path)?;
    let source = String::from_utf8_lossy(bytes(&args[0]));
    let Some(document) = parse(call, &source) else { return Ok(Datum::Null) };
    let text = match path.evaluate(&document) {
        Found::Nodes(nodes) => {
            let mut texts = Vec::new();
            for node in nodes {
                match document.0[node].kind {
                    Kind::Element => texts.extend(document.text_nodes(node)),
                    Kind::Attribute | Kind::Text => texts.push(node),
                }
            }
            // The texts of nested elements interleave.
            texts.sort_unstable();
            texts.iter().map(|node| document.0[*node].text).collect::<Vec<_>>().join(" ")
        }
        value => value.into_text(&document),
    };
    Ok(Datum::Bytes(text.into_bytes()))
}

/// The document with the one place found replaced; as it is where there is none, or more than one.
fn update_xml(call: &CallContext<'_>, args: &[Datum]) -> Result<Datum, ExprError> {
    let path = String::from_utf8_lossy(bytes(&args[1]));
    let path = xpath::parse(&path)?;
    let source = String::from_utf8_lossy(bytes(&args[0]));
    let Some(document) = parse(call, &source) else { return Ok(Datum::Null) };
    let Found::Nodes(nodes) = path.evaluate(&document) else {
        return Ok(Datum::Bytes(source.into_owned().into_bytes()));
    };
    let [node] = nodes[..] else { return Ok(Datum::Bytes(source.into_owned().into_bytes())) };
    let span = &document.0[node].span;
    let replacement = bytes(&args[2]);
    let (before, after) = (&source.as_bytes()[..span.start], &source.as_bytes()[span.end..]);
    let len = before.len() + replacement.len() + after.len();
    limited(call, len, || [before, replacement, after].concat())
}

impl<'a> Document<'a> {
    /// The nodes directly below an element, its attributes among them.
    pub(super) fn children(&self, element: usize) -> impl Iterator<Item = usize> {
        let end = self.0[element].next;
        let inside = move |node: &usize| *node < end;
        std::iter::successors(Some(element + 1).filter(inside), move |node| {
            Some(self.0[*node].next).filter(inside)
        })
    }

    /// The texts directly below an element.
    pub(super) fn texts(&self, element: usize) -> impl Iterator<Item = &'a str> {
        self.text_nodes(element).map(|node| self.0[node].text)
    }

    fn text_nodes(&self, element: usize) -> impl Iterator<Item = usize> {
        self.children(element).filter(|node| self.0[*node].kind == Kind::Text)
    }
}
