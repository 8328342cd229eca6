//! The figures of a measurement, as a table and as JSON.

use super::median;
use serde_json::{Value, json};

/// The unit of throughput.
pub const RATE: &str = "requests/s";
/// The unit of the capacity of a cache.
pub const KEYS_HELD: &str = "keys held";
/// The unit of a row that sums up comparisons with the peers.
pub const OF_BEST_PEER: &str = "× the best peer";
pub const MIB: f64 = (1 << 20) as f64;
/// The text for a server that refuses a setting or lacks a command.
const NOT_SUPPORTED: &str = "not supported";

/// A figure of Shoal and of its peers. It is `None` for a server that does not support the case.
pub struct Row {
    pub name: String,
    pub unit: &'static str,
    ours: Option<f64>,
    pub theirs: Theirs,
    /// The median of the ratios of single rounds. It replaces the ratio of the medians.
    paired_ratio: Option<f64>,
    limit: Limit,
    /// The reason why the measurement is invalid.
    failure: Option<String>,
}

/// The figures of the peers, in the order in which the part lists its peers.
pub struct Theirs(pub Vec<Option<f64>>);

/// The promised limit of a figure.
enum Limit {
    /// At most this multiple of the best peer's figure.
    Ratio(f64),
    Value(f64),
    /// At most this value, and at most the best peer's figure.
    Both(f64),
    /// At most this multiple of the best peer's figure, or at most this value.
    Either(f64, f64),
    /// Better than the best peer's figure.
    Ahead,
    /// At least this multiple of the best peer's figure.
    LeastRatio(f64),
    LeastValue(f64),
    None,
}

impl From<f64> for Theirs {
    fn from(figure: f64) -> Self {
        Self(vec![Some(figure)])
    }
}

impl<const N: usize> From<[f64; N]> for Theirs {
    fn from(figures: [f64; N]) -> Self {
        figures.map(Some).into()
    }
}

impl<const N: usize> From<[Option<f64>; N]> for Theirs {
    fn from(figures: [Option<f64>; N]) -> Self {
        Self(figures.to_vec())
    }
}

impl Row {
    /// Figures without a limit.
    pub fn shown(
        name: String,
        unit: &'static str,
        ours: impl Into<Option<f64>>,
        theirs: impl Into<Theirs>,
    ) -> Self {
        let (ours, theirs) = (ours.into(), theirs.into());
        Self { name, unit, ours, theirs, paired_ratio: None, limit: Limit::None, failure: None }
    }

    /// A row without figures, which fails the run.
    pub fn failed(name: String, reason: String) -> Self {
        Self { failure: Some(reason), ..Self::shown(name, "", None, Theirs(Vec::new())) }
    }

    /// The medians of the rounds of Shoal and two peers, with a limit for the median of the rounds' ratios. A server that
    /// does not support the case has no rounds.
    pub fn of_rounds(name: String, unit: &'static str, samples: [Vec<f64>; 3], ratio: f64) -> Self {
        let [our_rounds, their_rounds @ ..] = &samples;
        let best =
            |round| their_rounds.iter().filter_map(|rounds| rounds.get(round).copied()).reduce(f64::min);
        let ratios = our_rounds.iter().enumerate().filter_map(|(round, ours)| Some(ours / best(round)?));
        let paired = median(ratios.collect());
        let [ours, theirs @ ..] = samples.map(|rounds| (!rounds.is_empty()).then(|| median(rounds)));
        Self::shown(name, unit, ours, theirs).at_most_times(ratio).paired(paired)
    }

    /// The medians of the rounds of the measured program, and of the baseline if there is one.
    pub fn of_programs(
        name: String,
        unit: &'static str,
        samples: impl IntoIterator<Item = Vec<f64>>,
    ) -> Self {
        let mut medians = samples.into_iter().map(median);
        Self::shown(name, unit, medians.next(), Theirs(medians.map(Some).collect()))
    }

    /// A copy that has only Shoal's figure.
    pub fn without_baseline(&self) -> Self {
        Self::shown(self.name.clone(), self.unit, self.ours, Theirs(Vec::new()))
    }

    /// A figure that must be better than that of the best peer.
    pub fn ahead(name: String, unit: &'static str, ours: Option<f64>, theirs: impl Into<Theirs>) -> Self {
        Self { limit: Limit::Ahead, ..Self::shown(name, unit, ours, theirs) }
    }

    /// A figure of at most `ratio` times that of the best peer.
    pub fn against(
        name: String,
        unit: &'static str,
        ours: f64,
        theirs: impl Into<Theirs>,
        ratio: f64,
    ) -> Self {
        Self::shown(name, unit, ours, theirs).at_most_times(ratio)
    }

    /// A figure with a fixed limit. The figures of the peers are only shown.
    pub fn below(
        name: String,
        unit: &'static str,
        ours: impl Into<Option<f64>>,
        theirs: impl Into<Theirs>,
        limit: f64,
    ) -> Self {
        Self::shown(name, unit, ours, theirs).at_most(limit)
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
        Self::below(name, unit, ours, Theirs(Vec::new()), limit)
    }

    /// Sets a fixed limit.
    pub fn at_most(self, limit: f64) -> Self {
        Self { limit: Limit::Value(limit), ..self }
    }

    /// Sets the limit to a multiple of the best peer's figure.
    pub fn at_most_times(self, ratio: f64) -> Self {
        Self { limit: Limit::Ratio(ratio), ..self }
    }

    /// Like [`Self::at_most_times`], but a figure of at most `value` always keeps the limit.
    pub fn at_most_times_or(self, ratio: f64, value: f64) -> Self {
        Self { limit: Limit::Either(ratio, value), ..self }
    }

    /// Sets a fixed lower limit.
    pub fn at_least(self, limit: f64) -> Self {
        Self { limit: Limit::LeastValue(limit), ..self }
    }

    /// Sets a lower limit that is a multiple of the best peer's figure.
    pub fn at_least_times(self, ratio: f64) -> Self {
        Self { limit: Limit::LeastRatio(ratio), ..self }
    }

    /// Sets the ratio to the median of the ratios of single rounds.
    pub fn paired(self, ratio: f64) -> Self {
        Self { paired_ratio: Some(ratio), ..self }
    }

    /// Whether the figure is within its limit. A missing figure is not.
    pub fn is_met(&self) -> bool {
        let is_within = |limit| self.ratio().is_some_and(|ratio| ratio <= limit);
        let is_below = |limit| self.ours.is_some_and(|ours| ours <= limit);
        let is_ahead = |ratio| if is_higher_better(self.unit) { ratio > 1.0 } else { ratio < 1.0 };
        match self.limit {
            Limit::Ratio(ratio) => is_within(ratio),
            Limit::Value(value) => is_below(value),
            Limit::Both(value) => is_below(value) && is_within(1.0),
            Limit::Either(ratio, value) => is_within(ratio) || is_below(value),
            Limit::Ahead => self.ratio().is_some_and(is_ahead),
            Limit::LeastRatio(limit) => self.ratio().is_some_and(|ratio| ratio >= limit),
            Limit::LeastValue(limit) => self.ours.is_some_and(|ours| ours >= limit),
            Limit::None => self.failure.is_none(),
        }
    }

    /// Shoal's figure divided by that of the best peer.
    pub fn ratio(&self) -> Option<f64> {
        self.paired_ratio.or_else(|| Some(self.ours? / self.best()?)).filter(|ratio| !ratio.is_nan())
    }

    /// The text for Shoal's figure.
    pub fn our_text(&self) -> String {
        if self.failure.is_some() { String::new() } else { figure_text(self.ours) }
    }

    /// The texts for the ratio, the limit and the verdict. They are empty if the row has none.
    pub fn judgement(&self) -> [String; 3] {
        if let Some(reason) = &self.failure {
            // The reason becomes one cell of a table.
            return [
                String::new(),
                String::new(),
                format!("failed: {}", reason.replace(['\t', '\n', '\r', '|'], " ")),
            ];
        }
        let ratio = self.ratio().map(|ratio| format!("{ratio:.2}")).unwrap_or_default();
        let limit = match self.limit {
            Limit::Ratio(ratio) => format!("{ratio} ×"),
            Limit::Value(value) => number(value),
            Limit::Both(value) => format!("{}, 1 ×", number(value)),
            Limit::Either(ratio, value) => format!("{ratio} × or {}", number(value)),
            Limit::Ahead => "better than 1 ×".to_owned(),
            Limit::LeastRatio(ratio) => format!("at least {ratio} ×"),
            Limit::LeastValue(value) => format!("at least {}", number(value)),
            Limit::None => return [ratio, String::new(), String::new()],
        };
        [ratio, limit, if self.is_met() { "kept" } else { "missed" }.to_owned()]
    }

    /// The row in the output of `--json`. The field `redis` has the figure of the best peer.
    pub fn json(&self, part: &str) -> Value {
        json!({"part": part, "figure": self.name, "unit": self.unit, "shoal": self.ours, "redis": self.best(),
               "ratio": self.ratio(), "kept": self.is_met(), "failure": self.failure})
    }

    fn best(&self) -> Option<f64> {
        let better = if is_higher_better(self.unit) { f64::max } else { f64::min };
        self.theirs.0.iter().copied().flatten().reduce(better)
    }
}

pub fn is_higher_better(unit: &str) -> bool {
    [RATE, KEYS_HELD].contains(&unit)
}

/// Two rows without limits, for the median and the highest ratio of these rows.
pub fn summary(title: &str, rows: &[Row]) -> [Row; 2] {
    let ratios: Vec<(f64, &str)> =
        rows.iter().filter_map(|row| Some((row.ratio()?, row.name.as_str()))).collect();
    let worst = ratios.iter().copied().max_by(|one, other| one.0.total_cmp(&other.0));
    let (highest, name) = worst.unwrap_or((f64::NAN, "none"));
    let middle = median(ratios.iter().map(|(ratio, _)| *ratio).collect());
    [(format!("median of {} ratios", ratios.len()), middle), (format!("highest ratio ({name})"), highest)]
        .map(|(name, ratio)| Row::shown(format!("{title}: {name}"), OF_BEST_PEER, ratio, Theirs(Vec::new())))
}

pub fn table<'a>(rows: impl IntoIterator<Item = &'a Row>) -> String {
    let mut text =
        "| figure | unit | Shoal | best peer | ratio | limit | |\n|---|---|---:|---:|---:|---:|---|\n"
            .to_owned();
    for row @ Row { name, unit, .. } in rows {
        let (ours, best) = (row.our_text(), row.best().map(number).unwrap_or_default());
        text.push_str(&format!("| {name} | {unit} | {ours} | {best} | {} |\n", row.judgement().join(" | ")));
    }
    text
}

pub fn figure_text(figure: Option<f64>) -> String {
    figure.map_or(NOT_SUPPORTED.to_owned(), number)
}

fn number(value: f64) -> String {
    if value.abs() >= 1000.0 { format!("{value:.0}") } else { format!("{value:.2}") }
}

#[cfg(test)]
mod tests {
    use super::{KEYS_HELD, RATE, Row, summary, table};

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
    fn a_missing_figure_is_not_a_number_and_keeps_no_limit() {
        let rows = [
            Row::of_rounds("a".to_owned(), "µs", [vec![], vec![2.0], vec![4.0]], 1.0),
            Row::of_rounds("b".to_owned(), "µs", [vec![1.0], vec![], vec![4.0]], 1.0),
            Row::of_rounds(
                "c".to_owned(),
                "µs",
                [vec![3.0, 8.0, 3.0], vec![4.0, 9.0, 1.0], vec![9.0, 4.0, 9.0]],
                1.0,
            ),
            Row::failed("d".to_owned(), "ERR\tno".to_owned()),
            Row::below("e".to_owned(), "MiB", None, 2.0, 5.0),
        ];
        let expected = [
            "| a | µs | not supported | 2.00 |  | 1 × | missed |",
            "| b | µs | 1.00 | 4.00 | 0.25 | 1 × | kept |",
            "| c | µs | 3.00 | 4.00 | 2.00 | 1 × | missed |",
            "| d |  |  |  |  |  | failed: ERR no |",
            "| e | MiB | not supported | 2.00 |  | 5.00 | missed |",
        ];
        assert_eq!(table(&rows).lines().skip(2).collect::<Vec<_>>(), expected);
        assert!(!rows[3].is_met());
        let [_, worst] = summary("all", &rows);
        assert_eq!((worst.name.as_str(), worst.ours), ("all: highest ratio (c)", Some(2.0)));
    }

    #[test]
    fn ahead_means_strictly_better() {
        let is_met = |unit, ours| Row::ahead("a".to_owned(), unit, Some(ours), [2.0, 4.0]).is_met();
        assert_eq!([1.0, 2.0].map(|ours| is_met("%", ours)), [true, false]);
        assert_eq!([4.0, 5.0].map(|ours| is_met(KEYS_HELD, ours)), [false, true]);
    }

    #[test]
    fn a_short_wait_keeps_its_limit_at_any_ratio() {
        let is_met = |(ours, theirs)| {
            Row::shown("a".to_owned(), "ms", ours, theirs).at_most_times_or(0.1, 5.0).is_met()
        };
        assert_eq!([(4.0, 1.0), (6.0, 50.0), (6.0, 70.0)].map(is_met), [true, false, true]);
    }

    #[test]
    fn lower_limits_include_their_value() {
        let row = |ours| Row::shown("a".to_owned(), RATE, ours, 2.0);
        assert_eq!([3.9, 4.0].map(|ours| row(ours).at_least_times(2.0).is_met()), [false, true]);
        assert_eq!([0.6, 0.7].map(|ours| row(ours).at_least(0.7).is_met()), [false, true]);
    }

    #[test]
    fn json_has_the_best_peer() {
        let row = |unit| Row::shown("a".to_owned(), unit, 8.0, [2.0, 4.0]).json("speed");
        let expected = serde_json::json!({"part": "speed", "figure": "a", "unit": "ms", "shoal": 8.0,
                                          "redis": 2.0, "ratio": 4.0, "kept": true, "failure": null});
        assert_eq!(row("ms"), expected);
        assert_eq!(row(RATE)["redis"], 4.0);
    }
}
