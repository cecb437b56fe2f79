//! Views and stored programs. Their text is kept, except for what would mean something else here.

use tidewater_types::Charset;

use super::column::local_type;
use super::tokens::{Cursor, Kind, Token, join, render};
use super::{Result, Translator, unsupported};

const KINDS: &[&str] = &["VIEW", "PROCEDURE", "FUNCTION", "TRIGGER", "EVENT", "AGGREGATE", "PACKAGE"];
const FEATURES: [(&str, &str); 3] = [
    ("TYPE OF", "declarations with TYPE OF"),
    ("END FOR", "FOR loops"),
    ("ROWS EXAMINED", "LIMIT ROWS EXAMINED"),
];

impl Translator<'_> {
    pub(super) fn program(&mut self, statement: &[Token]) -> Result<()> {
        let mut tokens = self.rewrite(statement, Charset::Utf8mb4)?;
        let mut cursor = Cursor::new(&tokens);
        let head = cursor.until(KINDS);
        if cursor.is("AGGREGATE") {
            return unsupported("stored aggregate functions");
        } else if cursor.is("PACKAGE") {
            return unsupported("packages");
        }
        if let Some((_, feature)) = FEATURES.iter().find(|(phrase, _)| has_feature(cursor, phrase)) {
            return unsupported(feature);
        }
        if cursor.eat("VIEW IF NOT EXISTS") {
            let view = cursor.table_name(self.database)?;
            if self.catalog.table(&view.database, &view.name).is_none() {
                self.run(join(&[&render(head), "VIEW", &view.sql, &render(cursor.rest)]));
            }
            return Ok(());
        }
        let is_routine = cursor.is_any(&["PROCEDURE", "FUNCTION"]);
        if !cursor.is("VIEW") {
            let start = head.len();
            replace_types(&mut tokens[start..], is_routine);
        }
        self.run(render(&tokens));
        Ok(())
    }
}

/// `CASE ... END FOR UPDATE` is not the end of a loop.
fn has_feature(mut cursor: Cursor<'_>, phrase: &str) -> bool {
    loop {
        cursor.until(&[phrase]);
        if !cursor.eat(phrase) {
            return false;
        } else if !cursor.is("UPDATE") {
            return true;
        }
    }
}

/// Replaces the types of parameters, results and variables. A `JSON` variable here would normalize its text.
fn replace_types(tokens: &mut [Token], is_routine: bool) {
    let replace = |token: Option<&mut Token>| {
        if let Some(token) = token
            && let Some(local) = local_type(token)
        {
            token.text = local;
        }
    };
    let parameters = tokens.iter().position(|token| token.group().is_some()).filter(|_| is_routine);
    if let Some(at) = parameters {
        if let Kind::Group(list) = &mut tokens[at].kind {
            for parameter in
                list.split_mut(|token| token.is_symbol(",")).filter(|parameter| parameter.len() > 1)
            {
                replace(parameter.last_mut());
            }
        }
        if tokens.get(at + 1).is_some_and(|token| token.is("RETURNS")) {
            replace(tokens.get_mut(at + 2));
        }
    }
    for at in 0..tokens.len() {
        if tokens[at].is("DECLARE") {
            let mut after_name = at + 2;
            while tokens.get(after_name).is_some_and(|token| token.is_symbol(",")) {
                after_name += 2;
            }
            replace(tokens.get_mut(after_name));
        }
    }
}
