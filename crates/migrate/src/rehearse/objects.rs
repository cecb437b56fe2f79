//! What the source's views, routines and tables do when a statement names them.
//!
//! Definitions are searched for words without regard to quotes and comments, because `information_schema` does not
//! preserve the escapes of their strings. Names are matched without regard to their position. Both err towards
//! skipping.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_binlog_client::internal::is_word_part;

use super::endpoint::Endpoint;
use super::options::RehearsalOptions;
use super::screen::{Skip, UNSAFE_FUNCTIONS, is_unsafe_function};
use super::shape::{CONCATENATIONS, ORDER_DEPENDENT, SYSTEM_DATABASES, VOLATILE};
use crate::error::{Result, refuse};

const NO_SUCH_TABLE: u16 = 1146;
/// What a routine can do in spite of a read-only transaction.
const UNSAFE_IN_ROUTINES: [&str; 11] = [
    "dumpfile",
    "global",
    "kill",
    "outfile",
    "persist",
    "persist_only",
    "share",
    "transaction",
    "transaction_isolation",
    "transaction_read_only",
    "tx_read_only",
];

#[derive(Default)]
pub(super) struct Objects {
    databases: Vec<String>,
    /// Functions in shared libraries, which can do anything.
    loadable: BTreeSet<String>,
    objects: Vec<Object>,
    /// Indexes into `objects`, by the name in lower case.
    by_name: BTreeMap<String, Vec<usize>>,
}

struct Object {
    database: String,
    definition: String,
    is_routine: bool,
    /// Including those of the objects that it uses.
    traits: Traits,
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Traits {
    pub hazard: Option<Skip>,
    pub has_definition: bool,
    pub calls_routine: bool,
    pub is_volatile: bool,
    pub is_order_dependent: bool,
    pub concatenates: bool,
    pub has_groups: bool,
}

impl Objects {
    pub(super) async fn read(source: &mut Endpoint, options: &RehearsalOptions) -> Result<Self> {
        let mut this = Self { loadable: loadable_functions(source).await?, ..Self::default() };
        this.databases = source.require::<1>("SHOW DATABASES").await?.into_iter().flatten().collect();
        let views = "SELECT table_schema, table_name, view_definition FROM information_schema.views";
        let routines =
            "SELECT routine_schema, routine_name, routine_definition FROM information_schema.routines";
        for (query, is_routine) in [(views, false), (routines, true)] {
            for [database, name, definition] in source.require(query).await? {
                let mut object = Object::new(&database, &definition, is_routine);
                object.traits = this.own_traits(&object, format!("{database}.{name}"));
                this.add(&name, object);
            }
        }
        if !options.allow_table_locks {
            let query = "SELECT table_schema, table_name FROM information_schema.tables \
                WHERE engine NOT IN ('InnoDB', 'RocksDB') \
                AND table_schema NOT IN ('information_schema', 'performance_schema')";
            for [database, name] in source.require(query).await? {
                let mut object = Object::new(&database, "", false);
                object.traits.hazard = Some(Skip::TableLock(format!("{database}.{name}")));
                this.add(&name, object);
            }
        }
        if !sees_everything(source).await? {
            let tables =
                source.require("SELECT table_schema, table_name FROM information_schema.tables").await?;
            this.mark_hidden_uses(
                &tables.iter().map(|names| names.clone().map(|it| it.to_lowercase())).collect(),
            );
        }
        while this.propagate() {}
        Ok(this)
    }

    pub(super) fn has_database(&self, name: &str) -> bool {
        self.databases.iter().any(|known| known.to_lowercase() == name.to_lowercase())
    }

    pub(super) fn user_databases(&self) -> Vec<String> {
        self.databases.iter().filter(|name| !SYSTEM_DATABASES.contains(&name.as_str())).cloned().collect()
    }

    pub(super) fn is_loadable(&self, name: &str) -> bool {
        self.loadable.contains(name)
    }

    /// Returns the combined traits of the objects that these names may mean in a default database.
    pub(super) fn traits(
        &self,
        names: &BTreeSet<&str>,
        calls: &BTreeSet<&str>,
        home: Option<&str>,
    ) -> Traits {
        let (home, mut traits) = (home.map(str::to_lowercase), Traits::default());
        for name in names {
            for object in
                self.by_name.get(&fold(name)).into_iter().flatten().map(|index| &self.objects[*index])
            {
                let is_visible =
                    home.as_ref() == Some(&object.database) || names.contains(object.database.as_str());
                if is_visible && (!object.is_routine || calls.contains(name)) {
                    traits.include(&object.traits);
                }
            }
        }
        traits
    }

    fn add(&mut self, name: &str, object: Object) {
        self.by_name.entry(fold(&name.to_lowercase())).or_default().push(self.objects.len());
        self.objects.push(object);
    }

    fn own_traits(&self, object: &Object, label: String) -> Traits {
        let (definition, words) = (&object.definition, object.words());
        let calls_any = |names: &[&str]| {
            names.iter().any(|name| words.contains(name) && definition.contains(&format!("{name}(")))
        };
        let has_any = |wanted: &[&str]| wanted.iter().any(|word| words.contains(word));
        let is_unsafe = has_any(&UNSAFE_FUNCTIONS)
            || words
                .iter()
                .any(|word| self.is_loadable(word) || (is_unsafe_function(word) && calls_any(&[word])))
            || (object.is_routine && has_any(&UNSAFE_IN_ROUTINES))
            || ["for share", "share mode", "for update"].iter().any(|clause| definition.contains(clause));
        Traits {
            hazard: match definition.is_empty() {
                true => Some(Skip::HiddenDefinition(label)),
                false => is_unsafe.then_some(Skip::Object(label)),
            },
            has_definition: true,
            calls_routine: object.is_routine,
            is_volatile: calls_any(&VOLATILE) || definition.contains("@@") || has_any(&SYSTEM_DATABASES),
            is_order_dependent: calls_any(&ORDER_DEPENDENT) || has_any(&["limit"]),
            concatenates: calls_any(&CONCATENATIONS),
            has_groups: has_any(&["group", "distinct", "union"]),
        }
    }

    /// A view with a definer can use views and functions that the account does not see.
    fn mark_hidden_uses(&mut self, tables: &BTreeSet<[String; 2]>) {
        for view in self.objects.iter_mut().filter(|object| !object.is_routine) {
            // The server prints the definition, with all names in backquotes.
            let parts: Vec<&str> = view.definition.split('`').collect();
            let is_table =
                |before: &str| ["from ", "join "].iter().any(|it| before.trim_end_matches('(').ends_with(it));
            let hidden = (0..parts.len()).find_map(|index| match parts[index..] {
                [before, database, ".", name, after, ..] if is_table(before) && after != "." => {
                    let is_visible =
                        after.starts_with('(') || tables.contains(&[database, name].map(str::to_owned));
                    (!is_visible).then(|| format!("{database}.{name}"))
                }
                [_, name, after, ..] if index % 2 == 0 && after.starts_with('(') => {
                    (!self.by_name.contains_key(&fold(name))).then(|| name.to_owned())
                }
                _ => None,
            });
            view.traits.hazard = view.traits.hazard.take().or(hidden.map(Skip::HiddenDefinition));
        }
    }

    /// Passes traits on by one level of use. Returns whether any has changed.
    fn propagate(&mut self) -> bool {
        let mut has_changed = false;
        for index in 0..self.objects.len() {
            let object = &self.objects[index];
            let (words, mut traits) = (object.words(), object.traits.clone());
            traits.include(&self.traits(&words, &words, Some(&object.database)));
            has_changed |= traits != object.traits;
            self.objects[index].traits = traits;
        }
        has_changed
    }
}

impl Object {
    fn new(database: &str, definition: &str, is_routine: bool) -> Self {
        let (database, definition) = (database.to_lowercase(), definition.to_lowercase());
        Self { database, definition, is_routine, traits: Traits::default() }
    }

    fn words(&self) -> BTreeSet<&str> {
        let plain =
            self.definition.split(|character: char| character.is_ascii() && !is_word_part(character as u8));
        // The version of a comment can touch the next word.
        let plain =
            plain.flat_map(|word| [word, word.trim_start_matches(|digit: char| digit.is_ascii_digit())]);
        plain.chain(self.definition.split(['`', '"'])).collect()
    }
}

impl Traits {
    fn include(&mut self, other: &Self) {
        self.hazard = self.hazard.take().or_else(|| other.hazard.clone());
        self.has_definition |= other.has_definition;
        self.calls_routine |= other.calls_routine;
        self.is_volatile |= other.is_volatile;
        self.is_order_dependent |= other.is_order_dependent;
        self.concatenates |= other.concatenates;
        self.has_groups |= other.has_groups;
    }
}

/// The names of routines are compared without regard to accents.
fn fold(name: &str) -> String {
    let weight = |character| tidewater_types::Collation::Utf8mb4GeneralCi.weight(character);
    name.chars().map(|character| char::from_u32(weight(character)).unwrap_or(character)).collect()
}

async fn sees_everything(source: &mut Endpoint) -> Result<bool> {
    let grants = source.require::<1>("SHOW GRANTS").await?;
    let has_global = |privilege: &str| {
        let mut global = grants.iter().filter_map(|[grant]| grant.split_once(" ON *.* TO "));
        global.any(|(granted, _)| granted.contains("ALL PRIVILEGES") || granted.contains(privilege))
    };
    Ok(has_global("SELECT") && has_global("EXECUTE") && !grants.iter().any(|[it]| it.starts_with("REVOKE")))
}

async fn loadable_functions(source: &mut Endpoint) -> Result<BTreeSet<String>> {
    let loaded = source.query::<1>("SELECT udf_name FROM performance_schema.user_defined_functions").await?;
    let names = match (loaded, source.query::<1>("SELECT name FROM mysql.func").await?) {
        (Ok(names), _) | (_, Ok(names)) => names,
        // Tidewater has neither table.
        (_, Err(rejection)) if rejection.code == NO_SUCH_TABLE => Vec::new(),
        (_, Err(rejection)) => {
            return refuse(format!(
                "cannot list the source's loadable functions, which must not be called: {}; \
                 grant SELECT on mysql.func to the account",
                rejection.message
            ));
        }
    };
    Ok(names.into_iter().map(|[name]| name.to_lowercase()).collect())
}
