//! The figures of a measurement, as a table and as JSON.

use serde_json::{Value, json};

/// The unit of throughput. In all other units, the lower figure is the better one.
pub const RATE: &str = "requests/s";
/// The unit of a row that sums up comparisons with the peers.
pub const OF_BEST_PEER: &str = "× the best peer";

/// A figure of Shoal and of its peers.
pub struct Row {
    pub name: String,
    pub unit: &'static str,
    pub ours: f64,
    pub theirs: Theirs,
    /// The median of the ratios of single rounds. It replaces the ratio of the medians.
    paired_ratio: Option<f64>,
    limit: Limit,
}

/// The figures of the peers, in the order in which the part lists its peers.
pub struct Theirs(pub Vec<f64>);

/// The promised limit of a figure.
enum Limit {
    /// At most this multiple of the best peer's figure.
    Ratio(f64),
    Value(f64),
    /// At most this value, and at most the best peer's figure.
    Both(f64),
    None,
}

impl From<f64> for Theirs {
    fn from(figure: f64) -> Self {
        Self(vec![figure])
    }
}

impl<const N: usize> From<[f64; N]> for Theirs {
    fn from(figures: [f64; N]) -> Self {
        Self(figures.to_vec())
    }
}

impl Row {
    /// Figures without a limit.
    pub fn shown(name: String, unit: &'static str, ours: f64, theirs: impl Into<Theirs>) -> Self {
        Self { name, unit, ours, theirs: theirs.into(), paired_ratio: None, limit: Limit::None }
    }

    /// A figure of at most `ratio` times that of the best peer.
    pub fn against(
        name: String,
        unit: &'static str,
        ours: f64,
        theirs: impl Into<Theirs>,
        ratio: f64,
    ) -> Self {
        Self { limit: Limit::Ratio(ratio), ..Self::shown(name, unit, ours, theirs) }
    }

    /// A figure with a fixed limit. The figures of the peers are only shown.
    pub fn below(name: String, unit: &'static str, ours: f64, theirs: impl Into<Theirs>, limit: f64) -> Self {
        Self { limit: Limit::Value(limit), ..Self::shown(name, unit, ours, theirs) }
    }

    /// A figure that must not exceed that of the best peer, nor `limit` if there is one.
    pub fn below_both(
        name: String,
        unit: &'static str,
        ours: f64,
        theirs: impl Into<Theirs>,
        limit: Option<f64>,
    ) -> Self {
        Self { limit: limit.map_or(Limit::Ratio(1.0), Limit::Both), ..Self::shown(name, unit, ours, theirs) }
    }

    /// A figure that exists only for Shoal.
    pub fn alone(name: String, unit: &'static str, ours: f64, limit: f64) -> Self {
        Self::below(name, unit, ours, [], limit)
    }

    /// Sets the ratio to the median of the ratios of single rounds.
    pub fn paired(self, ratio: f64) -> Self {
        Self { paired_ratio: Some(ratio), ..self }
    }

    /// Whether the figure is within its limit.
    pub fn is_met(&self) -> bool {
        let is_within = |limit| self.ratio().is_some_and(|ratio| ratio <= limit);
        match self.limit {
            Limit::Ratio(ratio) => is_within(ratio),
            Limit::Value(value) => self.ours <= value,
            Limit::Both(value) => self.ours <= value && is_within(1.0),
            Limit::None => true,
        }
    }

    /// Shoal's figure divided by that of the best peer.
    pub fn ratio(&self) -> Option<f64> {
        self.paired_ratio.or_else(|| Some(self.ours / self.best()?)).filter(|ratio| !ratio.is_nan())
    }

    /// The texts for the ratio, the limit and the verdict. They are empty if the row has none.
    pub fn judgement(&self) -> [String; 3] {
        let ratio = self.ratio().map(|ratio| format!("{ratio:.2}")).unwrap_or_default();
        let limit = match self.limit {
            Limit::Ratio(ratio) => format!("{ratio} ×"),
            Limit::Value(value) => number(value),
            Limit::Both(value) => format!("{}, 1 ×", number(value)),
            Limit::None => return [ratio, String::new(), String::new()],
        };
        [ratio, limit, if self.is_met() { "kept" } else { "missed" }.to_owned()]
    }

    /// The row in the output of `--json`. The field `redis` has the figure of the best peer.
    pub fn json(&self, part: &str) -> Value {
        json!({"part": part, "figure": self.name, "unit": self.unit, "shoal": self.ours, "redis": self.best(),
               "ratio": self.ratio(), "kept": self.is_met()})
    }

    fn best(&self) -> Option<f64> {
        self.theirs.0.iter().copied().reduce(if self.unit == RATE { f64::max } else { f64::min })
    }
}

pub fn table<'a>(rows: impl IntoIterator<Item = &'a Row>) -> String {
    let mut text =
        "| figure | unit | Shoal | best peer | ratio | at most | |\n|---|---|---:|---:|---:|---:|---|\n"
            .to_owned();
    for row @ Row { name, unit, .. } in rows {
        let (ours, best) = (number(row.ours), row.best().map(number).unwrap_or_default());
        text.push_str(&format!("| {name} | {unit} | {ours} | {best} | {} |\n", row.judgement().join(" | ")));
    }
    text
}

pub fn number(value: f64) -> String {
    if value.abs() >= 1000.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

#[cfg(test)]
mod tests {
    use super::{RATE, Row, table};

    #[test]
    fn promises_are_judged() {
        let rows = [
            Row::against("a".to_owned(), "µs", 9.0, 10.0, 0.95),
            Row::against("b".to_owned(), "µs", 9.6, 10.0, 0.95),
            Row::below("c".to_owned(), "bytes", 115.0, 150.0, 115.0),
            Row::alone("d".to_owned(), "%", 2.1, 2.0),
            Row::shown("e".to_owned(), "1/s", 1.0, 2.0),
            Row::below_both("f".to_owned(), "bytes", 30.0, 40.0, Some(36.0)),
            Row::below_both("g".to_owned(), "bytes", 35.0, [40.0, 34.0], Some(36.0)),
            Row::below_both("h".to_owned(), "bytes", 37.0, 50.0, Some(36.0)),
            Row::below_both("i".to_owned(), "bytes", 37.0, 36.0, None),
            Row::against("j".to_owned(), "µs", 1.0, 1.0, 1.05).paired(1.06),
        ];
        let met: Vec<bool> = rows.iter().map(Row::is_met).collect();
        assert_eq!(met, [true, false, true, false, true, true, false, false, false, false]);
        assert!(table(&rows).contains("| a | µs | 9.00 | 10.00 | 0.90 | 0.95 × | kept |"));
    }

    #[test]
    fn json_has_the_best_peer() {
        let row = |unit| Row::shown("a".to_owned(), unit, 8.0, [2.0, 4.0]).json("speed");
        let expected = serde_json::json!({"part": "speed", "figure": "a", "unit": "ms", "shoal": 8.0,
                                          "redis": 2.0, "ratio": 4.0, "kept": true});
        assert_eq!(row("ms"), expected);
        assert_eq!(row(RATE)["redis"], 4.0);
    }
}
