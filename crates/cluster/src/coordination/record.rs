//! The state that a node saves: the charter of its cluster, or its pledge to a founder.

use super::charter::Charter;
use super::fields::{self, Fields};
use super::{Turn, address_of, is_founded, is_running};
use crate::digests::forked_mark;
use crate::view::IdentityFacts;
use crate::{ClusterView, LogLevel, NodeFlags, NodeId};
use shoal_state_machine::Monotonic;

/// The first line of the file, with the version of its format.
const KIND: &str = "shoal-goal 1";
const LAST_LINE: &str = "end\n";
const RETRY_MS: u64 = 5000;

#[derive(Debug, Default)]
pub(super) struct Record {
    charter: Option<Charter>,
    pledge: Option<Pledge>,
    /// The file cannot be read. It may have had a charter, so this node founds no cluster.
    is_damaged: bool,
    /// The time of the next attempt to save a charter that is only in memory.
    retry_at: Option<Monotonic>,
}

/// The promise to take part in no other founding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Pledge {
    pub attempt: u64,
    pub founder: NodeId,
    /// The members of the founder's shard.
    pub shard: Vec<NodeId>,
}

impl Record {
    pub fn parse(bytes: &[u8]) -> Self {
        let fields = Fields::parse(bytes)
            .filter(|fields| fields.kind == KIND && bytes.ends_with(LAST_LINE.as_bytes()));
        let charter = fields.as_ref().and_then(Charter::read);
        let pledge = fields.as_ref().and_then(|fields| {
            let shard = fields.nodes("shard")?;
            Some(Pledge { attempt: fields.value("attempt")?, founder: fields.node("founder")?, shard })
        });
        let is_damaged = charter.is_none() && pledge.is_none() && bytes != text(None, None).as_bytes();
        Self { charter, pledge, is_damaged, retry_at: None }
    }

    pub fn charter(&self) -> Option<&Charter> {
        self.charter.as_ref()
    }

    pub fn pledge(&self) -> Option<&Pledge> {
        self.pledge.as_ref()
    }

    /// Keeps the charter through `cluster-fork`, drops that of another cluster, and repeats a failed save.
    pub fn review(&mut self, turn: &mut Turn<'_>) {
        let IdentityFacts { mark, name, .. } = &turn.view.identity;
        if let (Some(charter), Some(mark), Some(name)) = (&mut self.charter, *mark, name)
            && charter.mark != mark
            && forked_mark(Some(charter.mark), name) == mark
        {
            charter.mark = mark;
            self.save_or_retry(turn);
        }
        self.charter.take_if(|charter| is_foreign(turn.view, charter));
        if self.retry_at.is_some_and(|at| at <= turn.now) {
            self.save_or_retry(turn);
        }
    }

    /// Takes the charter of another node if it is newer. A full disk does not keep this node on an old goal.
    pub fn learn(&mut self, turn: &mut Turn<'_>, charter: Option<&Charter>) {
        // A charter without a cluster stays on its node, so that CLUSTER RESET of that node removes it.
        let charter = charter.filter(|new| is_founded(turn.view) && !is_foreign(turn.view, new));
        if let Some(charter) = charter.filter(|new| Some(*new) > self.charter()) {
            *self = Self { charter: Some(charter.clone()), ..Self::default() };
            self.save_or_retry(turn);
        }
    }

    /// # Errors
    /// The file was not written, and nothing has changed.
    pub fn save_charter(&mut self, turn: &mut Turn<'_>, charter: Charter) -> Result<(), String> {
        (turn.disk)(&text(Some(&charter), None))?;
        self.charter = Some(charter);
        Ok(())
    }

    /// Returns false if the file was not written. Then nothing has changed.
    pub fn save_pledge(&mut self, turn: &mut Turn<'_>, pledge: Option<Pledge>) -> bool {
        if self.pledge != pledge && (turn.disk)(&text(self.charter(), pledge.as_ref())).is_err() {
            return false;
        }
        self.pledge = pledge;
        true
    }

    pub fn clear(&mut self, turn: &mut Turn<'_>) {
        *self = Self::default();
        self.save_or_retry(turn);
    }

    /// The reason why this node must not take part in a new founding.
    pub fn obstacle(&self, view: &ClusterView) -> Option<String> {
        if self.charter.is_some() || self.is_damaged || view.identity.mark.is_some() {
            let text = "was a part of a cluster, and waits for its nodes. CLUSTER RESET makes it a new node.";
            return Some(text.to_owned());
        }
        let pledge = self.pledge.as_ref().filter(|pledge| may_have_served(view, pledge))?;
        let founder = view
            .node_by_name(pledge.founder.as_bytes())
            .map_or_else(|| pledge.founder.to_string(), address_of);
        Some(format!(
            "waits for {founder}, which may have founded the cluster. If it is lost, use CLUSTER RESET."
        ))
    }

    fn save_or_retry(&mut self, turn: &mut Turn<'_>) {
        let result = (turn.disk)(&text(self.charter(), self.pledge()));
        if let Some(reason) = result.as_ref().err().filter(|_| self.retry_at.is_none()) {
            turn.log(LogLevel::Warning, format!("The goal of the cluster was not saved: {reason}"));
        }
        self.retry_at = result.is_err().then(|| turn.now.plus_ms(RETRY_MS));
    }
}

/// Whether the founder of a pledge can answer, or may confirm writes with the members of its shard.
///
/// Otherwise half of these members run or were replaced. They take part in the next founding, which they refuse if they
/// have keys or know an owner of slots. The founder returns to that cluster with an older epoch.
fn may_have_served(view: &ClusterView, pledge: &Pledge) -> bool {
    let find = |id: &NodeId| view.node_by_name(id.as_bytes());
    let is_replaced = |id: &NodeId| {
        find(id).is_none_or(|lost| {
            let has_its_name = |node: &crate::view::NodeFacts| {
                is_running(node)
                    && node.hostname.is_some()
                    && (&node.hostname, node.port) == (&lost.hostname, lost.port)
            };
            lost.flags.has(NodeFlags::NO_ADDRESS) || view.nodes.iter().any(has_its_name)
        })
    };
    let harmless =
        pledge.shard.iter().filter(|id| find(id).is_some_and(is_running) || is_replaced(id)).count();
    find(&pledge.founder).is_some_and(is_running) || 2 * harmless < pledge.shard.len()
}

fn is_foreign(view: &ClusterView, charter: &Charter) -> bool {
    view.identity.mark.is_some_and(|mark| mark != charter.mark)
}

fn text(charter: Option<&Charter>, pledge: Option<&Pledge>) -> String {
    let charter = charter.map(Charter::to_string).unwrap_or_default();
    let pledge = pledge.map(|Pledge { attempt, founder, shard }| {
        format!("attempt {attempt}\nfounder {founder}\nshard {}\n", fields::list(shard))
    });
    format!("{KIND}\n{charter}{}{LAST_LINE}", pledge.unwrap_or_default())
}
