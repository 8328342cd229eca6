//! JSON documents, one level at a time. The console never reads a whole document for the tree.

use super::link::{Failure, Link, Servers, Target};
use super::write::{Check, Words, Write};
use crate::refusal::Refusal;
use crate::text::{bytes_of, count, elements};
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use shoal_planner::text::is_hidden;
use shoal_protocol::value::Value;

const PAGE_NODES: usize = 100;
/// The tree has only the length of a longer string.
const STRING_BYTES_MAX: u64 = 4096;
const CHANGED: &str = "The document is not the one that the page shows. Refresh it.";

/// The way from the root to a value.
#[derive(Clone, Default, Deserialize)]
pub(super) struct Path(Vec<PathSegment>);

#[derive(Clone, Deserialize, Serialize)]
#[serde(untagged)]
pub(super) enum PathSegment {
    Index(u64),
    Name(String),
}

#[derive(Deserialize)]
pub(crate) struct Request {
    #[serde(flatten)]
    target: Target,
    #[serde(default)]
    path: Path,
    /// The position of the first child.
    #[serde(default)]
    from: u64,
}

#[derive(Serialize)]
pub(crate) struct Reply {
    node: Node,
    children: Vec<Child>,
    next: Option<u64>,
}

#[derive(Serialize)]
struct Child {
    step: PathSegment,
    /// The step for people.
    label: String,
    node: Node,
}

/// A value without its children.
#[derive(Deserialize, Serialize)]
pub(super) struct Node {
    /// The reply to JSON.TYPE.
    kind: String,
    /// The number of fields, elements or bytes.
    length: Option<u64>,
    /// The JSON text, unless the value is an object, an array or a long string.
    text: Option<String>,
}

/// A change of the value at a path.
#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub(super) enum Change {
    Replace {
        text: String,
    },
    /// Adds a field to an object, or an element without a name to the end of an array.
    Add {
        name: Option<String>,
        text: String,
    },
    Remove,
}

pub(crate) fn branch(servers: Servers<'_>, request: &Request) -> Result<Reply, Refusal> {
    let key = request.target.id.0.as_slice();
    let path = &request.path;
    servers.at_key(&request.target, |link| {
        link.kind(key)?;
        let node = describe(link, key, &[path.text()])?.pop().ok_or(CHANGED)?;
        let end = node.length.unwrap_or(0).min(request.from.saturating_add(PAGE_NODES as u64));
        let steps: Vec<PathSegment> = match node.kind.as_str() {
            "array" => (request.from..end).map(PathSegment::Index).collect(),
            "object" => names(link, key, path, request.from)?,
            _ => return Ok(Reply { node, children: Vec::new(), next: None }),
        };
        let paths: Vec<String> = steps.iter().map(|step| path.child(step.clone()).text()).collect();
        let child = |(step, node): (PathSegment, Node)| Child { label: step.label(), step, node };
        let children = steps.into_iter().zip(describe(link, key, &paths)?).map(child).collect();
        Ok(Reply { children, next: (Some(end) < node.length).then_some(end), node })
    })
}

fn names(link: &mut Link<'_>, key: &[u8], path: &Path, from: u64) -> Result<Vec<PathSegment>, Failure> {
    let reply = link.run(&[b"JSON.OBJKEYS", key, path.text().as_bytes()])?;
    let page = elements(only_match(&reply)?).iter().skip(from as usize).take(PAGE_NODES);
    Ok(page.map(|name| PathSegment::Name(String::from_utf8_lossy(bytes_of(name)).into_owned())).collect())
}

/// Reads the values at some paths, in three round trips.
fn describe(link: &mut Link<'_>, key: &[u8], paths: &[String]) -> Result<Vec<Node>, Failure> {
    let mut nodes = Vec::new();
    let requests: Vec<Words> = paths.iter().map(|path| words("JSON.TYPE", key, &[path])).collect();
    for reply in link.run_all(&requests)? {
        let kind = String::from_utf8_lossy(bytes_of(only_match(&reply)?)).into_owned();
        nodes.push(Node { kind, length: None, text: None });
    }
    for (node, reply) in ask(link, key, &mut nodes, paths, Node::length_command)? {
        node.length = Some(count(Some(only_match(&reply)?)));
    }
    for (node, reply) in ask(link, key, &mut nodes, paths, |node| node.has_text().then_some("JSON.GET"))? {
        let [text]: [&RawValue; 1] = serde_json::from_slice(bytes_of(&reply)).map_err(|_| CHANGED)?;
        node.text = Some(visible(text.get()));
    }
    Ok(nodes)
}

/// Runs a command for each node that has one.
fn ask<'a>(
    link: &mut Link<'_>,
    key: &[u8],
    nodes: &'a mut [Node],
    paths: &[String],
    command_of: fn(&Node) -> Option<&'static str>,
) -> Result<Vec<(&'a mut Node, Value)>, Failure> {
    let request =
        |(node, path): (&'a mut Node, &String)| Some((words(command_of(node)?, key, &[path]), node));
    let (requests, nodes): (Vec<Words>, Vec<_>) = nodes.iter_mut().zip(paths).filter_map(request).unzip();
    Ok(nodes.into_iter().zip(link.run_all(&requests)?).collect())
}

fn only_match(reply: &Value) -> Result<&Value, Failure> {
    match elements(reply) {
        [found] if !found.is_null() => Ok(found),
        _ => Err(CHANGED.into()),
    }
}

fn words(command: &str, key: &[u8], rest: &[&str]) -> Words {
    let rest = rest.iter().map(|word| word.as_bytes());
    [command.as_bytes(), key].into_iter().chain(rest).map(<[u8]>::to_vec).collect()
}

/// Writes the invisible characters of a JSON text as escapes, which keeps its meaning.
fn visible(text: &str) -> String {
    let shown = |character: char| match is_hidden(character) {
        true => character.encode_utf16(&mut [0; 2]).iter().map(|unit| format!("\\u{unit:04x}")).collect(),
        false => character.to_string(),
    };
    text.chars().map(shown).collect()
}

impl Path {
    fn child(&self, step: PathSegment) -> Self {
        Self(self.0.iter().cloned().chain([step]).collect())
    }

    fn brackets(&self) -> String {
        self.0.iter().map(|step| format!("[{}]", json!(step))).collect()
    }

    fn text(&self) -> String {
        format!("${}", self.brackets())
    }

    /// The path without `$`, for which JSON.GET gives the value without an array around it.
    pub fn old_text(&self) -> String {
        if self.0.is_empty() { ".".to_owned() } else { self.brackets() }
    }
}

impl PathSegment {
    fn label(&self) -> String {
        match self {
            Self::Index(index) => index.to_string(),
            Self::Name(name) if name.is_empty() => "\"\"".to_owned(),
            Self::Name(name) => visible(name),
        }
    }
}

impl Node {
    fn length_command(&self) -> Option<&'static str> {
        match self.kind.as_str() {
            "object" => Some("JSON.OBJLEN"),
            "array" => Some("JSON.ARRLEN"),
            "string" => Some("JSON.STRLEN"),
            _ => None,
        }
    }

    fn has_text(&self) -> bool {
        self.length.is_none_or(|length| self.kind == "string" && length <= STRING_BYTES_MAX)
    }

    /// The checks that the server still has what the page shows.
    /// The length comes first, so that no large value is read.
    fn checks(&self, key: &[u8], path: &str) -> Vec<Check> {
        let mut checks = vec![Check::new(words("JSON.TYPE", key, &[path]), &self.kind, CHANGED)];
        if let (Some(command), Some(length)) = (self.length_command(), self.length) {
            checks.push(Check::new(words(command, key, &[path]), length.to_string(), CHANGED));
        }
        if let Some(text) = &self.text {
            let check = Check::new(words("JSON.GET", key, &[path]), format!("[{text}]"), CHANGED);
            checks.push(check.compared_as(visible));
        }
        checks
    }
}

impl Change {
    pub fn write(&self, key: &[u8], path: &Path, shown: &Node) -> Write {
        let path_text = path.text();
        let mut checks = shown.checks(key, &path_text);
        let command = match self {
            Self::Replace { text } => words("JSON.SET", key, &[&path_text, text]),
            Self::Remove => words("JSON.DEL", key, &[&path_text]),
            Self::Add { name: None, text } => words("JSON.ARRAPPEND", key, &[&path_text, text]),
            Self::Add { name: Some(name), text } => {
                let field = path.child(PathSegment::Name(name.clone())).text();
                checks.push(Check::null(words("JSON.TYPE", key, &[&field]), "This field exists."));
                words("JSON.SET", key, &[&field, text])
            }
        };
        Write::checked(checks, vec![command])
    }
}
