//! Statements on materialized views.

use tidewater_types::internal::EVALUATION_SETTINGS;

use crate::ast::{
    CreateMaterializedView, Ident, IndexDef, IndexKind, MaterializedViewAction as Action,
    MaterializedViewCommand, MaterializedViewOptions, RefreshTiming, TableConstraint,
};
use crate::cursor::{Cursor, Result};
use crate::lexer::Kind;

const OBJECT: &[&str] = &["MATERIALIZED", "VIEW"];

impl Cursor<'_> {
    pub fn materialized_view(&mut self) -> Result<Option<MaterializedViewCommand>> {
        let verb = match self.eat_one_of(&["CREATE", "ALTER", "DROP", "REFRESH", "SHOW", "ADMIN"]) {
            Some("SHOW") if !self.eat_word("CREATE") => return Ok(None),
            Some("ADMIN") if !self.eat_word("CHECK") => return Ok(None),
            Some(verb) => verb,
            None => return Ok(None),
        };
        // The grammar of the other objects reports a malformed definer.
        let Ok(definer) = (if verb == "CREATE" { self.definer() } else { Ok(None) }) else { return Ok(None) };
        if !self.eat_words(OBJECT) {
            return Ok(None);
        }
        self.check_definer(definer.as_ref())?;
        let if_not_exists = verb == "CREATE" && self.eat_words(&["IF", "NOT", "EXISTS"]);
        let if_exists = verb == "DROP" && self.eat_words(&["IF", "EXISTS"]);
        let name = self.object_name()?;
        let action = match verb {
            "CREATE" => {
                let (columns, indexes) = self.materialized_view_elements()?;
                let options = self.materialized_view_options()?;
                let settings = match self.eat_word("SETTINGS") {
                    true => self.parenthesised(Self::materialized_view_setting)?,
                    false => Vec::new(),
                };
                self.expect_word("AS")?;
                let query = self.query()?;
                Action::Create(Box::new(CreateMaterializedView {
                    if_not_exists,
                    definer,
                    columns,
                    indexes,
                    options,
                    settings,
                    query,
                }))
            }
            "ALTER" => {
                let options = self.materialized_view_options()?;
                self.require(options != MaterializedViewOptions::default())?;
                Action::Alter(options)
            }
            "DROP" => Action::Drop { if_exists },
            "REFRESH" => Action::Refresh { is_complete: self.eat_word("COMPLETE") },
            "SHOW" => Action::ShowCreate,
            _ => Action::Check,
        };
        Ok(Some(MaterializedViewCommand { name, action }))
    }

    fn materialized_view_elements(&mut self) -> Result<(Vec<Ident>, Vec<IndexDef>)> {
        let (mut columns, mut indexes) = (Vec::new(), Vec::new());
        if self.is(Kind::LeftParen) {
            self.parenthesised(|cursor| {
                match cursor.optional_constraint()? {
                    None => columns.push(cursor.ident()?),
                    Some(TableConstraint::Index(index))
                        if !matches!(index.kind, IndexKind::Primary | IndexKind::Unique) =>
                    {
                        indexes.push(index)
                    }
                    Some(_) => return cursor.unsupported("constraints of a materialized view"),
                }
                Ok(())
            })?;
        }
        Ok((columns, indexes))
    }

    fn materialized_view_setting(&mut self) -> Result<(&'static str, String)> {
        let given = self.ident()?;
        let Some(name) = EVALUATION_SETTINGS.into_iter().find(|name| given.eq_ignore_case(name)) else {
            return self.unsupported(format!("{given} as a setting of a materialized view"));
        };
        self.expect(Kind::Eq)?;
        Ok((name, self.string()?))
    }

    fn materialized_view_options(&mut self) -> Result<MaterializedViewOptions> {
        let mut options = MaterializedViewOptions::default();
        if self.eat_word("REFRESH") {
            options.is_fast = self.eat_one_of(&["FAST", "COMPLETE"]).map(|method| method == "FAST");
            options.timing = self.refresh_timing()?;
            self.require(options.is_fast.is_some() || options.timing.is_some())?;
        }
        if let Some(switch) = self.eat_one_of(&["ENABLE", "DISABLE"]) {
            self.expect_words(&["QUERY", "REWRITE"])?;
            options.allows_rewrite = Some(switch == "ENABLE");
        }
        Ok(options)
    }

    fn refresh_timing(&mut self) -> Result<Option<RefreshTiming>> {
        Ok(Some(match self.eat_one_of(&["CONTINUOUS", "ON", "EVERY"]) {
            None => return Ok(None),
            Some("CONTINUOUS") => RefreshTiming::Continuous,
            Some("ON") => self.expect_word("DEMAND").map(|()| RefreshTiming::OnDemand)?,
            Some(_) => {
                let count = u64::from(self.unsigned32()?);
                self.require(count > 0)?;
                let unit_secs = match self.expect_one_of(&["SECOND", "MINUTE", "HOUR", "DAY"])? {
                    "SECOND" => 1,
                    "MINUTE" => 60,
                    "HOUR" => 3600,
                    _ => 86_400,
                };
                RefreshTiming::Every(count * unit_secs)
            }
        }))
    }
}
