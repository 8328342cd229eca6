//! VSIM.

use super::{
    EF_RANGE, NOT_FINITE, project, read_set, score, take_in, take_numbers, write_attributes, wrong_dimension,
};
use crate::filter::Filter;
use crate::search::{Budget, Query};
use crate::set::{Normalised, VectorSet};
use shoal_hnsw::{Interrupted, Vector};
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply};
use shoal_store::KeyContext;
use shoal_store::long_read::{many_elements, sets_aside};

const DEFAULT_COUNT: usize = 10;
/// The work that counts as one element of a long read.
const ELEMENT_NS: usize = 200;

pub(crate) fn similar(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>) -> Outcome {
    let key = arguments.take()?;
    let budget = Budget::new(many_elements(context).saturating_mul(ELEMENT_NS));
    let answered = read_set(context, key, |set, reply| {
        let Some(vector) = take_query(set, &mut arguments, &budget)? else { return Ok(Err(Interrupted)) };
        Request::parse(vector, arguments).map(|request| request.answer(set, &budget, reply))
    })?;
    match answered.transpose()? {
        None => context.reply.array(0),
        Some(Err(Interrupted)) if !sets_aside(context, usize::MAX, [key]) => {
            return Err("ERR the search would take too long".into());
        }
        Some(_) => {}
    }
    Ok(())
}

/// Returns `None` if the budget is too small for the projection.
fn take_query(
    set: &VectorSet,
    arguments: &mut Arguments<'_>,
    budget: &Budget,
) -> Result<Option<Vector>, ErrorReply> {
    let numbers = if arguments.take_keyword("ELE") {
        set.numbers(set.find(arguments.take()?).ok_or("ERR element not found in set")?)
    } else {
        let numbers = take_numbers(arguments)?;
        let fits = numbers.len() == set.space().dimension();
        match set.projection() {
            Some(projection) if !fits || numbers.len() == projection.inputs() => {
                if !budget.spend(projection.apply_ns()) {
                    return Ok(None);
                }
                project(projection, &numbers)?
            }
            _ if fits => numbers,
            _ => return Err(wrong_dimension(set, numbers.len())),
        }
    };
    Ok(Some(Normalised::new(set.space(), &numbers).ok_or(NOT_FINITE)?.vector))
}

struct Request<'a> {
    query: Query<'a>,
    /// The largest difference between a score and 1.
    epsilon: f64,
    with_scores: bool,
    with_attributes: bool,
}

impl<'a> Request<'a> {
    fn parse(vector: Vector, mut arguments: Arguments<'a>) -> Result<Self, ErrorReply> {
        let mut query = Query {
            vector,
            count: DEFAULT_COUNT,
            ef: None,
            filter: None,
            filter_ef: usize::MAX,
            is_exact: false,
        };
        let mut epsilon = 1.0;
        let mut with_scores = false;
        let mut with_attributes = false;
        while !arguments.is_empty() {
            if arguments.take_option("COUNT") {
                query.count = take_in(&mut arguments, 1..=usize::MAX).ok_or("ERR invalid COUNT")?;
            } else if arguments.take_option("EF") {
                query.ef = Some(take_in(&mut arguments, EF_RANGE).ok_or("ERR invalid EF")?);
            } else if arguments.take_option("EPSILON") {
                epsilon = arguments
                    .take_f64()
                    .ok()
                    .filter(|epsilon| *epsilon > 0.0)
                    .ok_or("ERR invalid EPSILON")?;
            } else if arguments.take_option("FILTER") {
                query.filter = Some(Filter::parse(arguments.take()?)?);
            } else if arguments.take_option("FILTER-EF") {
                query.filter_ef = take_in(&mut arguments, 1..=usize::MAX).ok_or("ERR invalid FILTER-EF")?;
            } else if !arguments.take_flag([
                ("WITHSCORES", &mut with_scores),
                ("WITHATTRIBS", &mut with_attributes),
                ("TRUTH", &mut query.is_exact),
                ("NOTHREAD", &mut false),
            ]) {
                return Err("ERR syntax error in VSIM command".into());
            }
        }
        Ok(Self { query, epsilon, with_scores, with_attributes })
    }

    /// Writes nothing if it fails.
    fn answer(&self, set: &VectorSet, budget: &Budget, reply: &mut Reply<'_>) -> Result<(), Interrupted> {
        budget.spend(self.query.count.min(set.len()) * ELEMENT_NS);
        let mut found = self.query.run(set, budget)?;
        found.retain(|near| 1.0 - score(near.distance) <= self.epsilon);
        let extras = usize::from(self.with_scores) + usize::from(self.with_attributes);
        if extras > 0 && reply.is_resp3() {
            reply.map(found.len());
        } else {
            reply.array(found.len() * (1 + extras));
        }
        for near in found {
            let record = set.record(near.node);
            reply.bulk(record.name());
            if extras == 2 && reply.is_resp3() {
                reply.array(2);
            }
            if self.with_scores {
                reply.double(score(near.distance));
            }
            if self.with_attributes {
                write_attributes(reply, record.attributes());
            }
        }
        Ok(())
    }
}
