//! Functions whose arguments are no plain list, as in `CAST(x AS type)` and `TRIM(LEADING x FROM y)`.

use sqlparser::ast::{Expr, Value};
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use super::{Result, TidewaterDialect, binding, expected, internal, is_text, value};

/// Reads a call with a grammar of its own, from behind its parenthesis to its end.
type SpecialFunction = fn(&TidewaterDialect, &mut Parser) -> Result<Expr>;

impl TidewaterDialect {
    /// The functions with a grammar of their own; they start behind their parenthesis.
    pub(super) fn special_function(name: &str) -> Option<SpecialFunction> {
        const FUNCTIONS: &[(&str, SpecialFunction)] = &[
            ("CAST", TidewaterDialect::cast),
            ("CONVERT", TidewaterDialect::convert),
            ("CHAR", TidewaterDialect::char),
            ("EXTRACT", TidewaterDialect::extract),
            ("TRIM", TidewaterDialect::trim),
            ("SUBSTRING", TidewaterDialect::substring),
            ("SUBSTR", TidewaterDialect::substring),
            ("MID", TidewaterDialect::substring),
            ("POSITION", TidewaterDialect::position),
            ("TIMESTAMPADD", TidewaterDialect::timestampadd),
            ("TIMESTAMPDIFF", TidewaterDialect::timestampdiff),
            ("GET_FORMAT", TidewaterDialect::get_format),
            ("WEIGHT_STRING", TidewaterDialect::weight_string),
            ("JSON_VALUE", TidewaterDialect::json_value),
            ("JSON_SUM_CRC32", TidewaterDialect::json_sum_crc32),
        ];
        FUNCTIONS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, parse)| *parse)
    }

    /// A reference to the type that starts here, skipping it up to the parenthesis that closes the call.
    fn type_reference(&self, parser: &mut Parser) -> Result<Expr> {
        let span = parser.peek_token_ref().span;
        let mut depth = 0usize;
        loop {
            match &parser.peek_token_ref().token {
                Token::LParen => depth += 1,
                Token::RParen if depth == 0 => break,
                Token::RParen => depth -= 1,
                Token::EOF => return expected(parser),
                _ => {}
            }
            parser.advance_token();
        }
        parser.advance_token();
        Ok(value(Value::Placeholder(format!("t{}", span.start.column.saturating_sub(1))), span))
    }

    fn cast(&self, parser: &mut Parser) -> Result<Expr> {
        let expr = parser.parse_expr()?;
        if is_text(&parser.peek_token_ref().token, "at") {
            return Ok(internal("cast at", vec![expr, self.type_reference(parser)?]));
        }
        if !parser.parse_keyword(Keyword::AS) {
            return expected(parser);
        }
        Ok(internal("cast", vec![expr, self.type_reference(parser)?]))
    }

    fn convert(&self, parser: &mut Parser) -> Result<Expr> {
        let expr = parser.parse_expr()?;
        if parser.parse_keyword(Keyword::USING) {
            let charset = Expr::Identifier(parser.parse_identifier()?);
            self.expect(parser, Token::RParen)?;
            return Ok(internal("using", vec![expr, charset]));
        }
        self.expect(parser, Token::Comma)?;
        Ok(internal("cast", vec![expr, self.type_reference(parser)?]))
    }

    fn arguments(&self, parser: &mut Parser) -> Result<Vec<Expr>> {
        let mut args = vec![parser.parse_expr()?];
        while parser.consume_token(&Token::Comma) {
            args.push(parser.parse_expr()?);
        }
        Ok(args)
    }

    fn char(&self, parser: &mut Parser) -> Result<Expr> {
        let expr = internal("char", self.arguments(parser)?);
        if parser.parse_keyword(Keyword::USING) {
            let charset = Expr::Identifier(parser.parse_identifier()?);
            self.expect(parser, Token::RParen)?;
            return Ok(internal("using", vec![expr, charset]));
        }
        self.expect(parser, Token::RParen)?;
        Ok(expr)
    }

    fn extract(&self, parser: &mut Parser) -> Result<Expr> {
        let unit = self.unit(parser)?;
        if !parser.parse_keyword(Keyword::FROM) {
            return expected(parser);
        }
        let expr = parser.parse_expr()?;
        self.expect(parser, Token::RParen)?;
        Ok(internal("extract", vec![unit, expr]))
    }

    /// `TRIM([[BOTH | LEADING | TRAILING] [remove] FROM] string)`.
    fn trim(&self, parser: &mut Parser) -> Result<Expr> {
        let sides = ["both", "leading", "trailing"];
        let side = sides.into_iter().find(|side| is_text(&parser.peek_token_ref().token, side));
        if side.is_some() {
            parser.advance_token();
        }
        let mut remove = None;
        let mut string = None;
        if side.is_none() || !parser.parse_keyword(Keyword::FROM) {
            let expr = parser.parse_expr()?;
            if parser.parse_keyword(Keyword::FROM) {
                remove = Some(expr);
            } else if side.is_some() {
                return expected(parser);
            } else {
                string = Some(expr);
            }
        }
        let string = match string {
            Some(string) => string,
            None => parser.parse_expr()?,
        };
        self.expect(parser, Token::RParen)?;
        let name = match (side, &remove) {
            (None, None) => "trim",
            (None, Some(_)) => "trim both",
            (Some("leading"), _) => "trim leading",
            (Some("trailing"), _) => "trim trailing",
            (Some(_), _) => "trim both",
        };
        Ok(internal(name, [Some(string), remove].into_iter().flatten().collect()))
    }

    fn substring(&self, parser: &mut Parser) -> Result<Expr> {
        let mut args = vec![parser.parse_expr()?];
        if parser.parse_keyword(Keyword::FROM) {
            args.push(parser.parse_expr()?);
            if parser.parse_keyword(Keyword::FOR) {
                args.push(parser.parse_expr()?);
            }
        } else {
            while parser.consume_token(&Token::Comma) {
                args.push(parser.parse_expr()?);
            }
        }
        self.expect(parser, Token::RParen)?;
        Ok(internal("substring", args))
    }

    /// Behind MATCH.
    pub(super) fn match_against(&self, parser: &mut Parser) -> Result<Expr> {
        let has_parentheses = parser.consume_token(&Token::LParen);
        let columns = parser.parse_comma_separated(|parser| {
            let parts = parser.parse_object_name(false)?.0;
            Ok(Expr::CompoundIdentifier(parts.iter().filter_map(|part| part.as_ident().cloned()).collect()))
        })?;
        if has_parentheses {
            self.expect(parser, Token::RParen)?;
        }
        parser.expect_keyword_is(Keyword::AGAINST)?;
        self.expect(parser, Token::LParen)?;
        let against = parser.parse_subexpr(binding::PREDICATE)?;
        let is_natural =
            parser.parse_keywords(&[Keyword::IN, Keyword::NATURAL, Keyword::LANGUAGE, Keyword::MODE]);
        let name =
            match (is_natural, parser.parse_keywords(&[Keyword::WITH, Keyword::QUERY, Keyword::EXPANSION])) {
                (true, true) => "match natural expansion",
                (false, true) => "match expansion",
                (false, false) if parser.parse_keywords(&[Keyword::IN, Keyword::BOOLEAN, Keyword::MODE]) => {
                    "match boolean"
                }
                (_, false) => "match natural",
            };
        self.expect(parser, Token::RParen)?;
        Ok(internal(name, vec![Expr::Tuple(columns), against]))
    }

    fn position(&self, parser: &mut Parser) -> Result<Expr> {
        // Above IN, so that this IN is left for us.
        let needle = parser.parse_subexpr(binding::PREDICATE)?;
        if !parser.parse_keyword(Keyword::IN) {
            return expected(parser);
        }
        let haystack = parser.parse_expr()?;
        self.expect(parser, Token::RParen)?;
        Ok(internal("locate", vec![needle, haystack]))
    }

    fn timestampadd(&self, parser: &mut Parser) -> Result<Expr> {
        self.unit_function(parser, "timestampadd")
    }

    fn timestampdiff(&self, parser: &mut Parser) -> Result<Expr> {
        self.unit_function(parser, "timestampdiff")
    }

    fn unit_function(&self, parser: &mut Parser, name: &str) -> Result<Expr> {
        // SQL_TSI_DAY and its brothers are the same units.
        let mut args = vec![self.unit(parser)?];
        self.expect(parser, Token::Comma)?;
        args.extend(self.arguments(parser)?);
        self.expect(parser, Token::RParen)?;
        Ok(internal(name, args))
    }

    fn get_format(&self, parser: &mut Parser) -> Result<Expr> {
        let kinds = ["date", "time", "datetime", "timestamp"];
        let Some(kind) = kinds.into_iter().find(|kind| is_text(&parser.peek_token_ref().token, kind)) else {
            return expected(parser);
        };
        parser.advance_token();
        self.expect(parser, Token::Comma)?;
        let format = parser.parse_expr()?;
        self.expect(parser, Token::RParen)?;
        let name = match kind {
            "date" => "get_format date",
            "time" => "get_format time",
            // TIMESTAMP says the same as DATETIME.
            _ => "get_format datetime",
        };
        Ok(internal(name, vec![format]))
    }

    /// `WEIGHT_STRING(string [AS CHAR(n) | AS BINARY(n)])`.
    fn weight_string(&self, parser: &mut Parser) -> Result<Expr> {
        let expr = parser.parse_expr()?;
        let expr = if parser.parse_keyword(Keyword::AS) {
            internal("cast", vec![expr, self.type_reference(parser)?])
        } else {
            self.expect(parser, Token::RParen)?;
            expr
        };
        Ok(internal("weight_string", vec![expr]))
    }

    /// `JSON_VALUE(document, path [RETURNING type] [response ON EMPTY] [response ON ERROR])`, or its plain form with
    /// all of this as arguments. The clauses that are there stand in the name of the call.
    fn json_value(&self, parser: &mut Parser) -> Result<Expr> {
        let mut args = vec![parser.parse_expr()?];
        self.expect(parser, Token::Comma)?;
        args.push(parser.parse_expr()?);
        if parser.consume_token(&Token::Comma) {
            args.extend(self.arguments(parser)?);
            self.expect(parser, Token::RParen)?;
            return Ok(internal("json_value", args));
        }
        let mut clauses = String::from("json_value");
        if is_text(&parser.peek_token_ref().token, "returning") {
            parser.advance_token();
            args.push(Self::returning_type(parser)?);
            clauses.push_str(" returning");
        }
        while parser.peek_token_ref().token != Token::RParen {
            let response = ["null", "error", "default"];
            let response = response.into_iter().find(|word| is_text(&parser.peek_token_ref().token, word));
            let Some(response) = response else { return expected(parser) };
            parser.advance_token();
            if response == "default" {
                args.push(parser.parse_expr()?);
            }
            if !parser.parse_keyword(Keyword::ON) {
                return expected(parser);
            }
            let event =
                ["empty", "error"].into_iter().find(|word| is_text(&parser.peek_token_ref().token, word));
            let Some(event) = event else { return expected(parser) };
            parser.advance_token();
            clauses.push_str(&format!(" {response}-{event}"));
        }
        self.expect(parser, Token::RParen)?;
        Ok(internal(&clauses, args))
    }

    /// `JSON_SUM_CRC32(array AS type ARRAY)`, or its plain form.
    fn json_sum_crc32(&self, parser: &mut Parser) -> Result<Expr> {
        let array = parser.parse_expr()?;
        if parser.parse_keyword(Keyword::AS) {
            return Ok(internal("json_sum_crc32 as", vec![array, self.type_reference(parser)?]));
        }
        self.expect(parser, Token::Comma)?;
        let of_type = parser.parse_expr()?;
        self.expect(parser, Token::RParen)?;
        Ok(internal("json_sum_crc32", vec![array, of_type]))
    }

    /// A reference to the type that starts here, skipping it up to the clause behind it or the end of the call.
    fn returning_type(parser: &mut Parser) -> Result<Expr> {
        let span = parser.peek_token_ref().span;
        let mut depth = 0usize;
        loop {
            let token = &parser.peek_token_ref().token;
            match token {
                Token::LParen => depth += 1,
                Token::RParen if depth == 0 => break,
                Token::RParen => depth -= 1,
                Token::EOF => return expected(parser),
                _ if depth == 0 && ["null", "error", "default"].iter().any(|word| is_text(token, word)) => {
                    break;
                }
                _ => {}
            }
            parser.advance_token();
        }
        Ok(value(Value::Placeholder(format!("t{}", span.start.column.saturating_sub(1))), span))
    }
}
