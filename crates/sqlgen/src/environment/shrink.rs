//! Reduces a script to what its last step needs in order to fail.
//!
//! Steps are removed by delta debugging (Zeller and Hildebrandt, 2002), and simplified at the groups of
//! their templates.

use std::collections::HashSet;

use super::script::{CACHE_EAGERLY, Kind, SESSIONS, Step};
use super::template::Group;

/// `fails` runs a candidate. The last step is never removed.
pub(super) async fn shrink<E>(
    steps: Vec<Step>,
    fails: impl AsyncFnMut(&[Step]) -> Result<bool, E>,
) -> Result<Vec<Step>, E> {
    let mut shrinker = Shrinker { prefix: Vec::new(), steps, fails };
    shrinker.cache_eagerly().await?;
    shrinker.remove_kinds().await?;
    shrinker.remove_steps().await?;
    shrinker.simplify_templates().await?;
    shrinker.remove_steps().await?;
    shrinker.remove_named_groups().await?;
    let Shrinker { prefix, steps, mut fails } = shrinker;
    let last = &steps[steps.len() - 1].template;
    let is_repeated = steps.iter().filter(|step| step.template == *last).count() > 1;
    Ok(if !is_repeated && fails(&steps).await? { steps } else { [prefix, steps].concat() })
}

struct Shrinker<F> {
    /// Runs before the steps, and is not shrunk.
    prefix: Vec<Step>,
    steps: Vec<Step>,
    fails: F,
}

impl<E, F: AsyncFnMut(&[Step]) -> Result<bool, E>> Shrinker<F> {
    /// A server counts the executions of a text across databases. By default, whether an attempt uses a cached plan
    /// would therefore depend on earlier attempts.
    async fn cache_eagerly(&mut self) -> Result<(), E> {
        let eager = |session| Step::new(Kind::Subject, session, CACHE_EAGERLY.to_owned());
        let (prefix, mut steps) = (Vec::from_iter((0..SESSIONS).map(eager)), self.steps.clone());
        let last = steps.pop();
        steps.retain(|step| !step.template.contains("non_prepared_plan_cache"));
        steps.extend(last);
        if (self.fails)(&[&prefix[..], &steps].concat()).await? {
            (self.prefix, self.steps) = (prefix, steps);
        }
        Ok(())
    }

    /// Most differences need only a few kinds of steps, and each attempt here can remove many.
    async fn remove_kinds(&mut self) -> Result<(), E> {
        let last = self.steps[self.steps.len() - 1].template.clone();
        let kinds: [&dyn Fn(&Step) -> bool; 7] = [
            &|step| step.kind != Kind::Change && step.template.starts_with("SELECT") && step.template != last,
            &|step| step.template.starts_with("ADMIN"),
            &|step| step.template == last,
            &|step| ["UPDATE", "DELETE", "REPLACE"].iter().any(|verb| step.template.starts_with(verb)),
            &|step| step.kind == Kind::Subject,
            &|step| step.kind == Kind::Baseline,
            &|step| {
                step.kind == Kind::Change
                    && step.template.starts_with("SET")
                    && !step.template.contains("time_zone")
            },
        ];
        for is_removed in kinds {
            let mut candidate = self.steps.clone();
            let last = candidate.pop();
            candidate.retain(|step| !is_removed(step));
            candidate.extend(last);
            self.attempt(candidate).await?;
        }
        self.attempt_on_each(|step| step.undone_write = None).await?;
        self.attempt_on_each(|step| step.is_prepared = false).await?;
        self.attempt_on_each(|step| step.session = 0).await?;
        Ok(())
    }

    async fn remove_steps(&mut self) -> Result<(), E> {
        let mut length = self.steps.len() / 2;
        while length > 0 {
            let mut end = self.steps.len() - 1;
            while end > 0 {
                let (start, mut candidate) = (end.saturating_sub(length), self.steps.clone());
                candidate.drain(start..end);
                self.attempt(candidate).await?;
                end = start;
            }
            length /= 2;
        }
        Ok(())
    }

    /// Changes all executions of a statement together, and equal groups within it, such as a key and its select item.
    async fn simplify_templates(&mut self) -> Result<(), E> {
        for at in (0..self.steps.len()).rev() {
            if self.steps[at + 1..].iter().any(|later| later.template == self.steps[at].template) {
                continue;
            }
            for index in 0..templates(&self.steps[at]).count() {
                let mut tried = HashSet::new();
                loop {
                    let old = templates(&self.steps[at]).nth(index).cloned().unwrap_or_default();
                    let Some(new) = next_simplification(&old, &mut tried) else { break };
                    let replace = |step: &mut Step| {
                        templates_mut(step).filter(|own| **own == old).for_each(|own| own.clone_from(&new));
                    };
                    self.attempt_on_each(replace).await?;
                }
            }
        }
        Ok(())
    }

    async fn remove_named_groups(&mut self) -> Result<(), E> {
        let groups = self.steps.iter().flat_map(templates).flat_map(|template| Group::all(template));
        let mut names: Vec<String> = groups.filter_map(|group| group.name.map(str::to_owned)).collect();
        names.sort();
        names.dedup();
        for name in names {
            let remove = |step: &mut Step| {
                for template in templates_mut(step) {
                    let old = template.clone();
                    for group in Group::all(&old).iter().filter(|group| group.name == Some(&name)) {
                        *template = template.replace(group.text, "");
                    }
                }
            };
            self.attempt_on_each(remove).await?;
        }
        Ok(())
    }

    async fn attempt_on_each(&mut self, change: impl FnMut(&mut Step)) -> Result<(), E> {
        let mut candidate = self.steps.clone();
        candidate.iter_mut().for_each(change);
        self.attempt(candidate).await
    }

    async fn attempt(&mut self, candidate: Vec<Step>) -> Result<(), E> {
        if candidate != self.steps && (self.fails)(&[&self.prefix[..], &candidate].concat()).await? {
            self.steps = candidate;
        }
        Ok(())
    }
}

fn next_simplification(template: &str, tried: &mut HashSet<(String, String)>) -> Option<String> {
    Group::all(template).iter().filter(|group| group.name.is_none()).find_map(|group| {
        let new = group
            .replacements()
            .iter()
            .find(|new| tried.insert((group.text.to_owned(), (**new).to_owned())))?;
        Some(template.replace(group.text, new))
    })
}

fn templates(step: &Step) -> impl Iterator<Item = &String> {
    std::iter::once(&step.template).chain(&step.undone_write)
}

fn templates_mut(step: &mut Step) -> impl Iterator<Item = &mut String> {
    std::iter::once(&mut step.template).chain(&mut step.undone_write)
}

#[cfg(test)]
mod tests {
    use super::super::template::Statement;
    use super::*;

    #[tokio::test]
    async fn only_what_the_failure_needs_remains() {
        let texts = |steps: &[Step]| -> Vec<String> {
            steps.iter().map(|step| Statement::new(&step.template).with_literals(&[])).collect()
        };
        let steps = [
            "CREATE TABLE t (id[#a , a][#b , b])",
            "SET x = 1",
            "INSERT [(1[#a , 2]), (3[#a , 4])|(1[#a , 2])|(3[#a , 4])]",
            "SET y = 1",
            "SELECT id[, [f(b)|b]][ WHERE c]",
        ];
        let fails = async |steps: &[Step]| {
            let script = texts(steps).join("; ");
            Ok::<_, ()>([", b)", "(3", "y = 1", "f(b)"].iter().all(|needed| script.contains(needed)))
        };
        let steps = steps.map(|template| Step::new(Kind::Change, 1, template.to_owned())).to_vec();
        let shrunk = shrink(steps, fails).await.unwrap();
        assert_eq!(texts(&shrunk), ["CREATE TABLE t (id, b)", "INSERT (3)", "SET y = 1", "SELECT id, f(b)"]);
    }
}
