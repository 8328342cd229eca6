//! GEOSEARCH, GEOSEARCHSTORE, and the GEORADIUS commands that they replace.

use super::matches::{self, AreaMatch, NEAREST_MAX, OverBudget};
use super::{take_point, take_unit, write_distance, write_point};
use crate::commands::{reply_with_element, sorted_set};
use crate::context::{Change, EventClass, KeyContext};
use crate::database::Found;
use crate::geohash::{Area, Point, Shape};
use crate::long_read::{many_elements, sets_aside};
use crate::types::SortedSet;
use crate::types::draft::Draft;
use shoal_protocol::{Arguments, ErrorReply, Outcome, Reply, errors, number};

const UNKNOWN_MEMBER: ErrorReply = ErrorReply::new("ERR could not decode requested zset member");
const RADIUS_NOT_A_NUMBER: ErrorReply = ErrorReply::new("ERR need numeric radius");
const RADIUS_NEGATIVE: ErrorReply = ErrorReply::new("ERR radius cannot be negative");
const WIDTH_NOT_A_NUMBER: ErrorReply = ErrorReply::new("ERR need numeric width");
const HEIGHT_NOT_A_NUMBER: ErrorReply = ErrorReply::new("ERR need numeric height");
const BOX_NEGATIVE: ErrorReply = ErrorReply::new("ERR height or width cannot be negative");
const VERTICES_NOT_A_NUMBER: ErrorReply = ErrorReply::new("ERR invalid number of vertices");
const TOO_FEW_VERTICES: ErrorReply = ErrorReply::new("ERR GEOSEARCH BYPOLYGON must have at least 3 vertices");
const COUNT_NOT_POSITIVE: ErrorReply = ErrorReply::new("ERR COUNT must be > 0");
const ANY_WITHOUT_COUNT: ErrorReply = ErrorReply::new("ERR the ANY argument requires COUNT argument");

#[derive(Clone, Copy, PartialEq)]
enum Form {
    /// GEORADIUS, the center as coordinates.
    Radius {
        stores: bool,
    },
    RadiusByMember {
        stores: bool,
    },
    Search,
    SearchStore,
}

impl Form {
    fn is_search(self) -> bool {
        matches!(self, Self::Search | Self::SearchStore)
    }

    fn may_name_store(self) -> bool {
        matches!(self, Self::Radius { stores: true } | Self::RadiusByMember { stores: true })
    }
}

#[derive(Clone, Copy, PartialEq)]
enum DistanceOrder {
    Nearest,
    Farthest,
}

#[derive(Default)]
struct Query<'q> {
    /// The center. `Some(None)` means a member of a missing key.
    center: Option<Option<Point>>,
    /// The shape of the area. Its size may be unknown if the key is missing.
    shape: Option<Shape>,
    /// The unit of distances, in meters.
    unit_m: f64,
    with_distance: bool,
    with_hash: bool,
    with_point: bool,
    order: Option<DistanceOrder>,
    count: Option<usize>,
    any: bool,
    store: Option<&'q [u8]>,
    store_distance: bool,
}

pub(crate) fn georadius(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    run(context, arguments, Form::Radius { stores: true })
}

pub(crate) fn georadius_ro(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    run(context, arguments, Form::Radius { stores: false })
}

pub(crate) fn georadiusbymember(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    run(context, arguments, Form::RadiusByMember { stores: true })
}

pub(crate) fn georadiusbymember_ro(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    run(context, arguments, Form::RadiusByMember { stores: false })
}

pub(crate) fn geosearch(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    run(context, arguments, Form::Search)
}

pub(crate) fn geosearchstore(context: &mut KeyContext<'_, '_>, arguments: Arguments<'_>) -> Outcome {
    run(context, arguments, Form::SearchStore)
}

fn run(context: &mut KeyContext<'_, '_>, mut arguments: Arguments<'_>, form: Form) -> Outcome {
    let destination = if form == Form::SearchStore { Some(arguments.take()?) } else { None };
    let source = arguments.take()?;
    let found = context.find_collection::<SortedSet>(source)?;
    let mut query = Query { store: destination, unit_m: 1.0, ..Query::default() };
    query.take_start(context, &mut arguments, form, found)?;
    query.take_options(context, &mut arguments, form, found)?;
    query.check(form, arguments.request().argument(0))?;
    match query.store {
        Some(destination) => {
            let set = found.map(|found| collect(context, found, &query)).unwrap_or_default();
            let added = crate::types::Collection::len(&set);
            let event = if form.is_search() { "geosearchstore" } else { "georadiusstore" };
            let change = Change::new(EventClass::SortedSet, event).times(added);
            sorted_set::store(context, destination, set, change);
        }
        None => match found {
            Some(found) => {
                let budget = many_elements(context);
                if reply_with_places(context, found, &query, budget) == Err(OverBudget) {
                    sets_aside(context, budget, [source]);
                }
            }
            None => context.reply.array(0),
        },
    }
    Ok(())
}

impl<'q> Query<'q> {
    /// Reads the arguments before the options of the GEORADIUS commands.
    fn take_start(
        &mut self,
        context: &KeyContext<'_, '_>,
        arguments: &mut Arguments<'q>,
        form: Form,
        found: Option<Found>,
    ) -> Outcome {
        match form {
            Form::Radius { .. } => {
                self.center = Some(Some(take_point(arguments)?));
                self.take_radius(arguments)
            }
            Form::RadiusByMember { .. } => {
                self.take_member(context, arguments, found)?;
                if found.is_some() {
                    return self.take_radius(arguments);
                }
                // If the key does not exist, radius and unit are skipped without a check.
                arguments.take_many(2).map(drop)
            }
            Form::Search | Form::SearchStore => Ok(()),
        }
    }

    fn take_member(
        &mut self,
        context: &KeyContext<'_, '_>,
        arguments: &mut Arguments<'q>,
        found: Option<Found>,
    ) -> Outcome {
        let member = arguments.take()?;
        let Some(found) = found else {
            self.center = Some(None);
            return Ok(());
        };
        let set = context.keyspace.collection::<SortedSet>(context.database_index, found);
        let score = set.score(member).ok_or(UNKNOWN_MEMBER)?;
        self.center = Some(Some(Point::from_score(score)));
        Ok(())
    }

    fn take_radius(&mut self, arguments: &mut Arguments<'q>) -> Outcome {
        let radius = number::parse_f64(arguments.take()?).ok_or(RADIUS_NOT_A_NUMBER)?;
        if radius < 0.0 {
            return Err(RADIUS_NEGATIVE);
        }
        self.unit_m = take_unit(arguments)?;
        self.shape = Some(Shape::Circle { radius_m: radius * self.unit_m });
        Ok(())
    }

    fn take_box(&mut self, arguments: &mut Arguments<'q>) -> Outcome {
        let width = number::parse_f64(arguments.take()?).ok_or(WIDTH_NOT_A_NUMBER)?;
        let height = number::parse_f64(arguments.take()?).ok_or(HEIGHT_NOT_A_NUMBER)?;
        if width < 0.0 || height < 0.0 {
            return Err(BOX_NEGATIVE);
        }
        self.unit_m = take_unit(arguments)?;
        self.shape = Some(Shape::Box { width_m: width * self.unit_m, height_m: height * self.unit_m });
        Ok(())
    }

    /// Reads `number longitude latitude …` of BYPOLYGON, which is an option of Valkey 9.
    fn take_polygon(&mut self, arguments: &mut Arguments<'q>) -> Outcome {
        let count = number::parse_i64(arguments.take()?).ok_or(VERTICES_NOT_A_NUMBER)?;
        let count = usize::try_from(count).ok().filter(|count| *count >= 3);
        let count = count.filter(|count| *count <= arguments.remaining() / 2).ok_or(TOO_FEW_VERTICES)?;
        let vertices = (0..count).map(|_| take_point(arguments)).collect::<Result<Vec<_>, _>>()?;
        self.center = Some(Some(Point::mean(&vertices)));
        self.shape = Some(Shape::Polygon(vertices));
        Ok(())
    }

    fn take_options(
        &mut self,
        context: &KeyContext<'_, '_>,
        arguments: &mut Arguments<'q>,
        form: Form,
        found: Option<Found>,
    ) -> Outcome {
        let mut from_member = false;
        let mut from_point = false;
        let mut by_radius = false;
        let mut by_box = false;
        while !arguments.is_empty() {
            let following = arguments.remaining() - 1;
            let has_area = from_member || from_point || by_radius || by_box;
            if self.take_flag(arguments) {
                continue;
            }
            if following > 0 && arguments.take_keyword("COUNT") {
                let count = usize::try_from(arguments.take_i64()?).ok();
                self.count = Some(count.filter(|count| *count > 0).ok_or(COUNT_NOT_POSITIVE)?);
            } else if following > 0 && form.may_name_store() && arguments.take_keyword("STORE") {
                self.store = Some(arguments.take()?);
                self.store_distance = false;
            } else if following > 0 && form.may_name_store() && arguments.take_keyword("STOREDIST") {
                self.store = Some(arguments.take()?);
                self.store_distance = true;
            } else if form == Form::SearchStore && arguments.take_keyword("STOREDIST") {
                self.store_distance = true;
            } else if !form.is_search() {
                return Err(errors::SYNTAX);
            } else if following > 0 && !has_area && arguments.take_keyword("BYPOLYGON") {
                self.take_polygon(arguments)?;
            } else if matches!(self.shape, Some(Shape::Polygon(_))) {
                // A polygon has its own center.
                return Err(errors::SYNTAX);
            } else if following > 0 && !from_point && arguments.take_keyword("FROMMEMBER") {
                self.take_member(context, arguments, found)?;
                from_member = true;
            } else if following > 1 && !from_member && arguments.take_keyword("FROMLONLAT") {
                self.center = Some(Some(take_point(arguments)?));
                from_point = true;
            } else if following > 1 && !by_box && arguments.take_keyword("BYRADIUS") {
                self.take_radius(arguments)?;
                by_radius = true;
            } else if following > 2 && !by_radius && arguments.take_keyword("BYBOX") {
                self.take_box(arguments)?;
                by_box = true;
            } else {
                return Err(errors::SYNTAX);
            }
        }
        Ok(())
    }

    fn take_flag(&mut self, arguments: &mut Arguments<'q>) -> bool {
        let order =
            arguments.take_choice([("ASC", DistanceOrder::Nearest), ("DESC", DistanceOrder::Farthest)]);
        self.order = order.or(self.order);
        order.is_some()
            || arguments.take_flag([
                ("WITHDIST", &mut self.with_distance),
                ("WITHHASH", &mut self.with_hash),
                ("WITHCOORD", &mut self.with_point),
                ("ANY", &mut self.any),
            ])
    }

    /// Checks that the options can be combined.
    fn check(&self, form: Form, name: &[u8]) -> Outcome {
        if self.store.is_some() && (self.with_distance || self.with_hash || self.with_point) {
            let what = if form == Form::SearchStore { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            return Err(format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )
            .into());
        }
        let name = String::from_utf8_lossy(name);
        if form.is_search() && self.center.is_none() {
            return Err(
                format!("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}").into()
            );
        }
        if form.is_search() && self.shape.is_none() {
            return Err(format!("ERR exactly one of BYRADIUS and BYBOX can be specified for {name}").into());
        }
        if self.any && self.count.is_none() { Err(ANY_WITHOUT_COUNT) } else { Ok(()) }
    }

    /// The places in the area, in the requested number and order.
    /// Fails if the search would read `budget` members.
    fn places<'a>(&self, set: &'a SortedSet, budget: usize) -> Result<Vec<AreaMatch<'a>>, OverBudget> {
        let Some(area) = self.area() else { return Ok(Vec::new()) };
        let count = self.count.unwrap_or(usize::MAX);
        // With COUNT but without ANY, the nearest places come first by default.
        let is_limited = self.count.is_some() && !self.any;
        let order = self.order.or(is_limited.then_some(DistanceOrder::Nearest));
        let wants_few_nearest = is_limited && order == Some(DistanceOrder::Nearest) && count <= NEAREST_MAX;
        // A listpack would be read from its start for each cell.
        if wants_few_nearest && set.as_listpack().is_none() {
            return matches::nearest(set, &area, count, budget);
        }
        let mut places = matches::first(set, &area, if self.any { count } else { usize::MAX }, budget)?;
        match order {
            Some(DistanceOrder::Nearest) => places.sort_by(|a, b| a.distance_m.total_cmp(&b.distance_m)),
            Some(DistanceOrder::Farthest) => places.sort_by(|a, b| b.distance_m.total_cmp(&a.distance_m)),
            None => {}
        }
        places.truncate(count);
        Ok(places)
    }

    /// The area to search, if its center and its shape are known.
    fn area(&self) -> Option<Area> {
        Some(Area { center: self.center.flatten()?, shape: self.shape.clone()? })
    }
}

/// Writes no reply if it fails.
fn reply_with_places(
    context: &mut KeyContext<'_, '_>,
    found: Found,
    query: &Query<'_>,
    budget: usize,
) -> Result<(), OverBudget> {
    let set = context.keyspace.collection::<SortedSet>(context.database_index, found);
    // A small set is never worth another thread.
    let is_large = crate::types::Collection::len(&*set) >= budget;
    let places = query.places(&set, if is_large { budget } else { usize::MAX })?;
    context.reply.array(places.len());
    for place in &places {
        write_place(context.reply, place, query);
    }
    Ok(())
}

fn write_place(reply: &mut Reply<'_>, place: &AreaMatch<'_>, query: &Query<'_>) {
    let extras = [query.with_distance, query.with_hash, query.with_point];
    let extra_count = extras.into_iter().filter(|wanted| *wanted).count();
    if extra_count > 0 {
        reply.array(extra_count + 1);
    }
    reply_with_element(reply, place.member);
    if query.with_distance {
        write_distance(reply, place.distance_m / query.unit_m);
    }
    if query.with_hash {
        reply.integer(place.score as i64);
    }
    if query.with_point {
        write_point(reply, place.point);
    }
}

/// Returns the places as a sorted set, with geohashes or distances as scores.
fn collect(context: &KeyContext<'_, '_>, found: Found, query: &Query<'_>) -> SortedSet {
    let settings = context.settings();
    let set = context.keyspace.collection::<SortedSet>(context.database_index, found);
    let mut draft = Draft::with_capacity(0, settings.hasher);
    // A large area can have a cell twice, and with it its places.
    for place in query.places(&set, usize::MAX).expect("no set is that large") {
        let score = if query.store_distance { place.distance_m / query.unit_m } else { place.score };
        draft.insert(place.member, score, |_, score| score);
    }
    SortedSet::from_distinct(draft.into_members(), settings)
}
