//! Shows a parsed query, for FT.EXPLAIN and FT.PROFILE.

use super::{Bound, Circle, Clause, Form, Nearness, Probe, Query, Term, Test};
use crate::Definition;
use crate::storage::FieldMask;

/// A clause of a query, with the name of its iterator in Redis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    pub kind: &'static str,
    pub term: Option<String>,
    pub children: Vec<Outline>,
}

struct Writer<'a> {
    definition: &'a Definition,
    text: String,
}

impl Query {
    /// The reply of FT.EXPLAIN.
    pub fn explain(&self, definition: &Definition) -> String {
        let mut writer = Writer { definition, text: String::new() };
        let Some((count, probe)) = &self.nearest else {
            writer.clause(&self.root, 0);
            return writer.text;
        };
        writer.text += "VECTOR {";
        if !matches!(self.root.test, Test::Everything) {
            writer.text += "\n";
            writer.clause(&self.root, 1);
            writer.text += "} => {";
        }
        format!("{}K={count} nearest vectors to {}}}\n", writer.text, writer.probe(probe))
    }

    pub fn outline(&self) -> Outline {
        let root = outline(&self.root);
        if self.nearest.is_none() {
            return root;
        }
        Outline {
            kind: "VECTOR",
            term: None,
            children: Vec::from_iter((root.kind != "WILDCARD").then_some(root)),
        }
    }
}

fn outline(clause: &Clause) -> Outline {
    let (kind, term) = match &clause.test {
        // A word with its other forms is one term.
        Test::Any(forms) if forms.last().is_some_and(is_expansion) => return outline(&forms[0]),
        Test::Nothing => ("EMPTY", None),
        Test::Everything => ("WILDCARD", None),
        Test::All(..) => ("INTERSECT", None),
        Test::Any(_) => ("UNION", None),
        Test::Not(_) => ("NOT", None),
        Test::Optional(_) => ("OPTIONAL", None),
        Test::Text(_, Term { text, form: Form::Pattern(_) | Form::Fuzzy(_) }) => {
            ("UNION", Some(text.clone()))
        }
        Test::Text(_, term) => ("TEXT", Some(term.text.clone())),
        Test::Tags(_, tags) => {
            let tags: Vec<_> = tags.iter().map(|tag| String::from_utf8_lossy(&tag.text)).collect();
            ("TAG", Some(tags.join("|")))
        }
        Test::Numbers(_, [min, max]) => ("NUMERIC", Some(format!("{} - {}", min.value, max.value))),
        Test::Circle(..) => ("GEO", None),
        Test::Shape(..) => ("GEO-SHAPE", None),
        Test::Radius(..) => ("METRIC - VECTOR DISTANCE", None),
        Test::Missing(_) => ("MISSING", None),
        Test::Keys(_) => ("ID-LIST", None),
    };
    Outline { kind, term, children: clause.children().iter().map(outline).collect() }
}

fn is_expansion(clause: &Clause) -> bool {
    matches!(
        &clause.test,
        Test::Text(_, Term { form: Form::Stem | Form::BareStem | Form::Sound | Form::Group(_), .. })
    )
}

impl Term {
    /// The sign that distinguishes the term from a word with the same text.
    pub fn sign(&self) -> &'static str {
        match self.form {
            Form::Stem => "+",
            Form::Sound => "<",
            Form::Group(_) => "~",
            _ => "",
        }
    }
}

impl Writer<'_> {
    fn clause(&mut self, clause: &Clause, depth: usize) {
        let indent = "  ".repeat(depth);
        self.text += &format!("{indent}{}{}", self.fields(clause), self.head(clause));
        if let Test::Tags(_, tags) = &clause.test {
            self.text
                .extend(tags.iter().map(|tag| format!("\n{indent}  {}", String::from_utf8_lossy(&tag.text))));
            self.text += &format!("\n{indent}}}");
        } else if !clause.children().is_empty() {
            self.text += "\n";
            clause.children().iter().for_each(|child| self.clause(child, depth + 1));
            self.text += &format!("{indent}}}");
        }
        let mut attributes =
            String::from_iter((clause.weight != 1.0).then(|| format!(" $weight: {};", clause.weight)));
        if let Test::All(_, nearness) = clause.test
            && ![Nearness::EXACT, Nearness::default()].contains(&nearness)
        {
            attributes.extend(nearness.slop.map(|slop| format!(" $slop: {slop};")));
            attributes += &format!(" $inorder: {};", nearness.is_in_order);
        }
        self.text +=
            &if attributes.is_empty() { "\n".to_owned() } else { format!(" => {{{attributes} }}\n") };
    }

    fn head(&self, clause: &Clause) -> String {
        let name = |field: &usize| &self.definition.fields[*field].name;
        let operator = |bound: &Bound| if bound.is_open { "<" } else { "<=" };
        match &clause.test {
            Test::Nothing => "<empty>".into(),
            Test::Everything => "<WILDCARD>".into(),
            Test::All(_, Nearness::EXACT) => "EXACT {".into(),
            Test::All(..) => "INTERSECT {".into(),
            Test::Any(_) => "UNION {".into(),
            Test::Not(_) => "NOT{".into(),
            Test::Optional(_) => "OPTIONAL{".into(),
            Test::Text(_, term) if is_expansion(clause) => format!("{}{}(expanded)", term.sign(), term.text),
            Test::Text(_, Term { text, form: Form::Fuzzy(_) }) => format!("FUZZY{{{text}}}"),
            Test::Text(_, term) if term.text.is_empty() => "\"\"".into(),
            Test::Text(_, term) => term.text.clone(),
            Test::Tags(field, _) => format!("TAG:@{} {{", name(field)),
            Test::Numbers(field, [min, max]) => {
                format!(
                    "NUMERIC {{{:.6} {} @{} {} {:.6}}}",
                    min.value,
                    operator(min),
                    name(field),
                    operator(max),
                    max.value
                )
            }
            Test::Circle(field, Circle { center, radius, unit }) => {
                format!(
                    "GEO {}:{{{:.6},{:.6} --> {radius:.6} {}}}",
                    name(field),
                    center.longitude,
                    center.latitude,
                    unit.0
                )
            }
            Test::Shape(field, relation, _) => format!("GEOSHAPE{{@{} {relation:?}}}", name(field)),
            Test::Radius(radius, probe) => {
                format!(
                    "VECTOR {{Vectors that are within {radius} distance radius from {}}}",
                    self.probe(probe)
                )
            }
            Test::Missing(field) => format!("ISMISSING{{{}}}", name(field)),
            Test::Keys(keys) => format!("IDS {{{} keys}}", keys.len()),
        }
    }

    /// The fields of a clause, unless it searches all of them.
    fn fields(&self, clause: &Clause) -> String {
        let mask = match (&clause.test, common_fields(clause)) {
            (Test::Not(_) | Test::Optional(_), _) | (_, FieldMask::MAX) => return String::new(),
            (_, mask) => mask,
        };
        let fields = self.definition.text_fields().enumerate().filter(|(bit, _)| mask >> bit & 1 == 1);
        format!("@{}:", fields.map(|(_, (_, field))| &field.name[..]).collect::<Vec<_>>().join("|"))
    }

    fn probe(&self, probe: &Probe) -> String {
        let field = &self.definition.fields[probe.field].name;
        let yielded = probe.distance_name.as_ref().map(|name| format!(", yields distance as `{name}`"));
        format!(
            "`{}` in vector index associated with field @{field}{}",
            probe.parameter,
            yielded.unwrap_or_default()
        )
    }
}

fn common_fields(clause: &Clause) -> FieldMask {
    if let Test::Text(fields, _) = clause.test {
        return fields;
    }
    let masks = clause.children().iter().filter(|child| !is_expansion(child)).map(common_fields);
    masks.reduce(|first, next| if first == next { first } else { FieldMask::MAX }).unwrap_or(FieldMask::MAX)
}
