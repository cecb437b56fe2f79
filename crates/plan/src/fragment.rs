//! Cuts an MPP plan at its exchanges into fragments, each of which runs as one task per store.

use tidewater_types::deeper;

use crate::{ExchangeType, PhysicalPlan, StoreExchange};

/// A tree of operators below an exchange sender. Its leaves are table readers and exchange receivers.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlanFragment<'p> {
    /// The exchange that sends its rows.
    pub sender: StoreExchange<'p>,
    /// The nodes in post-order. An exchange among them is a receiver.
    pub nodes: Vec<&'p PhysicalPlan>,
    /// The position of the fragment that receives its rows, or `None` for the SQL node.
    pub parent: Option<usize>,
}

impl<'p> PlanFragment<'p> {
    /// Returns the fragments below an exchange. Each precedes those that it receives from.
    pub fn cut(root: StoreExchange<'p>) -> Vec<Self> {
        let (mut fragments, mut pending) = (Vec::new(), vec![(root, None)]);
        while let Some((sender, parent)) = pending.pop() {
            let mut nodes = Vec::new();
            collect_nodes(sender.child, &mut nodes);
            pending
                .extend(nodes.iter().filter_map(|node| Some((node.as_exchange()?, Some(fragments.len())))));
            fragments.push(Self { sender, nodes, parent });
        }
        fragments
    }

    /// Whether it gathers all rows of another fragment, and so runs on one store only.
    pub fn is_single(&self) -> bool {
        self.nodes
            .iter()
            .filter_map(|node| node.as_exchange())
            .any(|input| input.kind == ExchangeType::PassThrough)
    }
}

fn collect_nodes<'p>(node: &'p PhysicalPlan, nodes: &mut Vec<&'p PhysicalPlan>) {
    if node.as_exchange().is_none() {
        deeper(|| node.children().into_iter().for_each(|child| collect_nodes(child, nodes)));
    }
    nodes.push(node);
}
