//! Assembles a nested value from the levels of its leaves, as JSON (Melnik et al., Dremel, section 4).

use super::leaf::Leaf;
use super::schema::{Levels, Node, Shape};
use super::values::{Printer, write_string};

/// Its methods return `None` if the levels of the leaves contradict each other.
pub(super) struct Assembler<'a> {
    pub(super) leaves: &'a mut [Leaf],
    pub(super) printer: &'a mut Printer,
    pub(super) out: &'a mut Vec<u8>,
    /// Why the value cannot be kept. It is still read to its end, so that the next one can be.
    pub(super) problem: Option<String>,
}

impl Assembler<'_> {
    /// Passes the node if it is NULL or empty, which its first leaf shows.
    pub(super) fn skips(&mut self, node: &Node, definition: i16) -> Option<bool> {
        if self.leaves[node.leaves.start].definition()? >= definition {
            return Some(false);
        }
        self.leaves[node.leaves.clone()].iter_mut().try_for_each(Leaf::skip).map(|()| true)
    }

    pub(super) fn write(&mut self, node: &Node) -> Option<()> {
        match &node.shape {
            Shape::Leaf => {
                let leaf = &mut self.leaves[node.leaves.start];
                if let Err(problem) =
                    self.printer.json((leaf.meaning, leaf.precision), leaf.take()?, self.out)
                {
                    self.problem.get_or_insert(problem);
                }
            }
            Shape::Optional { definition, value } => match self.skips(node, *definition)? {
                true => self.out.extend_from_slice(b"null"),
                false => self.write(value)?,
            },
            Shape::List { levels, element } => {
                self.out.push(b'[');
                self.repeat(node, *levels, &mut |this| this.write(element))?;
                self.out.push(b']');
            }
            Shape::Map { levels, key, value } => self.map(node, *levels, key, value)?,
            Shape::Struct(members) => {
                for (index, (name, member)) in members.iter().enumerate() {
                    self.out.push(if index == 0 { b'{' } else { b',' });
                    write_string(name, self.out);
                    self.out.push(b':');
                    self.write(member)?;
                }
                self.out.push(b'}');
            }
        }
        Some(())
    }

    fn repeat(
        &mut self,
        node: &Node,
        levels: Levels,
        element: &mut dyn FnMut(&mut Self) -> Option<()>,
    ) -> Option<()> {
        if self.skips(node, levels.definition)? {
            return Some(());
        }
        element(self)?;
        while self.leaves[node.leaves.start].repetition() == levels.repetition {
            self.out.push(b',');
            element(self)?;
        }
        Some(())
    }

    fn map(&mut self, node: &Node, levels: Levels, key: &Node, value: &Node) -> Option<()> {
        let mut keys = Vec::new();
        self.out.push(b'{');
        self.repeat(node, levels, &mut |this| {
            let start = this.out.len();
            this.write(key)?;
            if this.out[start..] == *b"null" {
                this.problem.get_or_insert_with(|| "a map has a NULL key, which JSON cannot hold".to_owned());
            } else if this.out.get(start) != Some(&b'"') {
                let text = this.out.split_off(start);
                write_string(&String::from_utf8_lossy(&text), this.out);
            }
            keys.push(start..this.out.len());
            this.out.push(b':');
            this.write(value)
        })?;
        self.out.push(b'}');
        let mut keys: Vec<&[u8]> = keys.into_iter().map(|key| &self.out[key]).collect();
        keys.sort_unstable();
        if let Some(pair) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
            let key = String::from_utf8_lossy(pair[0]);
            self.problem.get_or_insert(format!("a map has the key {key:.64} twice, which JSON cannot hold"));
        }
        Some(())
    }
}
