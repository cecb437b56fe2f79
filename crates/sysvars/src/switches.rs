//! `optimizer_switch`, a list of flags. An assignment changes only the flags that it names.

use crate::Definition;

const NAME: &str = "optimizer_switch";
/// The only flag with an effect.
const INVISIBLE_INDEXES: &str = "use_invisible_indexes";

/// The value that a variable has after a checked value is assigned to it.
pub fn after_assignment(definition: &Definition, current: &str, assigned: String) -> String {
    if !is_list_of_flags(definition, &assigned) {
        return assigned;
    }
    let assigned = assigned.to_ascii_lowercase();
    let resets = assigned.split(',').any(|item| item.trim() == "default");
    let kept = if resets { "" } else { current };
    let mut all: Vec<(&str, &str)> = flags(definition.default).collect();
    for (name, state) in flags(kept).chain(flags(&assigned)) {
        let state = match state {
            "default" => flags(definition.default).find(|own| own.0 == name).map(|own| own.1),
            state => Some(state),
        };
        match (all.iter().position(|own| own.0 == name), state) {
            (Some(at), Some(state)) => all[at].1 = state,
            (Some(at), None) => _ = all.remove(at),
            (None, Some(state)) => all.push((name, state)),
            (None, None) => {}
        }
    }
    all.iter().map(|(name, state)| format!("{name}={state}")).collect::<Vec<_>>().join(",")
}

/// Whether this is a value of `optimizer_switch` in which all flags without an effect have their defaults.
pub fn is_followed(definition: &Definition, value: &str) -> bool {
    let is_default = |flag: (&str, &str)| flags(definition.default).any(|own| own == flag);
    is_list_of_flags(definition, value)
        && flags(value).all(|flag| flag.0 == INVISIBLE_INDEXES || is_default(flag))
}

/// Any other value is stored as it is, and causes a warning.
fn is_list_of_flags(definition: &Definition, value: &str) -> bool {
    let is_one_of =
        |word: &str, known: &[&str]| known.iter().any(|own| own.eq_ignore_ascii_case(word.trim()));
    let is_valid = |item: &str| match item.split_once('=') {
        Some((_, state)) => is_one_of(state, &["on", "off", "default"]),
        None => is_one_of(item, &["default", ""]),
    };
    definition.name == NAME && value.split(',').all(is_valid)
}

fn flags(list: &str) -> impl Iterator<Item = (&str, &str)> {
    list.split(',').filter_map(|item| item.split_once('=')).map(|(name, state)| (name.trim(), state.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_well_formed_values_are_merged_and_followed() {
        let definition = crate::find(NAME).unwrap().definition();
        let assign = |value: &str| after_assignment(definition, definition.default, value.to_owned());
        for (value, expected) in [("use_invisible_indexes=ON", true), ("", true), ("mrr=off", false)] {
            assert_eq!(is_followed(definition, &assign(value)), expected, "{value}");
        }
        for value in ["1", "use_invisible_indexes=yes"] {
            assert_eq!((assign(value).as_str(), is_followed(definition, value)), (value, false));
        }
    }
}
