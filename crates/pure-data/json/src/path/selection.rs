//! The argument of JSON.GET, JSON.MGET and JSON.RESP. Only these commands can compute values.

use super::syntax::Expression;
use super::values::Values;
use super::walk::Walk;
use super::{Path, parse};
use crate::limits::{Budget, Stop};
use crate::value::Node;
use shoal_protocol::ErrorReply;

pub enum Selection {
    Path(Path),
    /// An expression such as `$.a + 1`. Redis 8.10 calls it a projection.
    Projection {
        expression: Expression,
        conditions: usize,
    },
}

impl Selection {
    pub const OLD_ROOT: Self = Self::Path(Path::OLD_ROOT);

    /// # Errors
    /// The text is neither a path nor an expression, or is too long.
    pub fn parse(text: &[u8]) -> Result<Self, ErrorReply> {
        // These texts can also be paths with unusual names.
        let prefers_projection = matches!(text, [b'-' | b'+', b'$', ..] | [.., b'~']);
        let parse::Whole { expression, is_old, conditions } = parse::whole(text, prefers_projection)?;
        Ok(match expression {
            Expression::Query(query) => Self::Path(Path { steps: query.steps, is_old, conditions }),
            expression => Self::Projection { expression, conditions },
        })
    }

    pub fn is_old(&self) -> bool {
        matches!(self, Self::Path(path) if path.is_old())
    }

    /// The matches of a path, or the results of an expression. `only_first` applies to a path.
    pub fn select<'a>(
        &'a self,
        root: Node<'a>,
        budget: &mut Budget,
        only_first: bool,
    ) -> Result<Values<'a>, Stop> {
        match self {
            Self::Path(path) => path.select_some(root, budget, only_first).map(Values::Nodes),
            Self::Projection { expression, conditions } => {
                budget.add_conditions(*conditions, root.size_bytes());
                Walk::with(root, budget, |walk| walk.evaluate(expression, root))
            }
        }
    }
}
