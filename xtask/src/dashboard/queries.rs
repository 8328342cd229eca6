//! Reads the queries of the dashboard, and fills in their variables as Grafana does.

use regex::Regex;
use serde_json::Value;
use shoal_harness::Outcome;

/// Grafana resolves this variable also in a provisioned file, unlike the inputs of an exported dashboard.
const DATA_SOURCE: &str = "${datasource}";
/// The name of a metric, and the selector of the cluster behind it.
const METRIC: &str = r#"\b(up|redis_\w+|shoal_\w+)\b(\{job="\$job")?"#;

pub struct Dashboard {
    pub queries: Vec<Query>,
    variables: Vec<Value>,
}

pub struct Query {
    /// The title of its panel.
    pub panel: String,
    pub text: String,
    /// The names of the metrics in the text.
    pub metrics: Vec<String>,
}

impl Dashboard {
    /// # Errors
    /// A panel lacks a part, or a query would mix several clusters.
    pub fn parse(text: &str) -> Outcome<Self> {
        let json: Value = serde_json::from_str(text).map_err(|error| format!("{}: {error}", super::PATH))?;
        let metric = Regex::new(METRIC).map_err(|error| error.to_string())?;
        let mut queries = Vec::new();
        for panel in list(&json["panels"]) {
            let title = required(panel, "/title")?;
            if panel["type"] == "row" && list(&panel["panels"]).is_empty() {
                continue;
            }
            for part in ["/description", "/fieldConfig/defaults/unit", "/targets/0/expr"] {
                required(panel, part)?;
            }
            check_data_source(panel)?;
            for target in list(&panel["targets"]) {
                let text = required(target, "/expr")?;
                let name = |found: regex::Captures| match found.get(2) {
                    Some(_) => Ok(found[1].to_owned()),
                    None => Err(format!("{title}: {} must begin its selector with job=\"$job\"", &found[1])),
                };
                let metrics = metric.captures_iter(text).map(name).collect::<Outcome<_>>()?;
                queries.push(Query { panel: title.to_owned(), text: text.to_owned(), metrics });
            }
        }
        Ok(Self { queries, variables: list(&json["templating"]["list"]).to_vec() })
    }

    /// Returns the first query of the panel with this title.
    pub fn query(&self, panel: &str) -> Outcome<&str> {
        let query = self.queries.iter().find(|query| query.panel == panel);
        Ok(&query.ok_or_else(|| format!("the dashboard lacks the panel {panel}"))?.text)
    }

    /// Returns the selector and the label that give a variable its values.
    pub fn variable(&self, name: &str) -> Outcome<(&str, &str)> {
        let variable = self.variables.iter().find(|variable| variable["name"] == name);
        let variable = variable.ok_or_else(|| format!("the dashboard lacks the variable {name}"))?;
        check_data_source(variable)?;
        let arguments = required(variable, "/query")?.strip_prefix("label_values(");
        arguments
            .and_then(|arguments| arguments.strip_suffix(')')?.rsplit_once(", "))
            .ok_or_else(|| format!("the query of {name} must be label_values(SELECTOR, LABEL)"))
    }
}

/// Replaces the variables in a query. `instance` is a regular expression.
pub fn expand(query: &str, job: &str, instance: &str) -> String {
    let values = [("$job", job), ("$instance", instance), ("$__rate_interval", "1m"), ("$__range", "1h")];
    values.iter().fold(query.to_owned(), |query, (name, value)| query.replace(name, value))
}

fn check_data_source(object: &Value) -> Outcome<()> {
    match required(object, "/datasource/uid")? {
        DATA_SOURCE => Ok(()),
        other => Err(format!("the data source must be {DATA_SOURCE}, not {other}")),
    }
}

fn required<'a>(object: &'a Value, pointer: &str) -> Outcome<&'a str> {
    object.pointer(pointer).and_then(Value::as_str).ok_or_else(|| format!("{pointer} is missing in {object}"))
}

fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
