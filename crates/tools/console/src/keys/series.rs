//! The points for the chart of a time series. The server sums up the samples, so a reply is small for any
//! series.

use super::link::{Failure, Link, Servers, Target};
use crate::refusal::Refusal;
use crate::text::{bytes_of, count, elements, shown};
use serde::{Deserialize, Serialize};
use shoal_protocol::value::Value;

const POINTS_MAX: u64 = 300;

#[derive(Deserialize)]
pub(crate) struct Request {
    #[serde(flatten)]
    target: Target,
    /// The time before the newest sample that the chart covers. Without it, the chart has all samples.
    span_ms: Option<u64>,
}

#[derive(Serialize)]
pub(crate) struct Reply {
    points: Vec<Point>,
    /// The time that each point sums up. `None` if each is one sample.
    bucket_ms: Option<u64>,
    retention_ms: u64,
    labels: Vec<String>,
    /// The series into which this one is compacted.
    destinations: Vec<String>,
    source: Option<String>,
}

#[derive(Serialize)]
struct Point {
    at_ms: u64,
    low: f64,
    mean: f64,
    high: f64,
}

pub(crate) fn series(servers: Servers<'_>, request: &Request) -> Result<Reply, Refusal> {
    let key = request.target.id.0.as_slice();
    servers.at_key(&request.target, |link| {
        let info = link.run(&[b"TS.INFO", key])?;
        let last_ms = count(info.field("lastTimestamp"));
        let oldest_ms = request.span_ms.map_or(0, |span_ms| last_ms.saturating_sub(span_ms));
        let first_ms = count(info.field("firstTimestamp")).max(oldest_ms);
        let mut range = Range { link, key, first_ms, last_ms };
        let samples = range.read(&["COUNT", &(POINTS_MAX + 1).to_string()])?;
        let is_many = samples.len() as u64 > POINTS_MAX;
        let bucket_ms = is_many.then(|| last_ms.saturating_sub(first_ms) / POINTS_MAX + 1);
        let mut points = match bucket_ms {
            Some(bucket_ms) => range.buckets(bucket_ms)?,
            None => samples
                .into_iter()
                .map(|(at_ms, mean)| Point { at_ms, low: mean, mean, high: mean })
                .collect(),
        };
        points.retain(|point| point.low.is_finite() && point.mean.is_finite() && point.high.is_finite());
        let rows = |name| info.field(name).map(elements).unwrap_or_default().iter().map(elements);
        let text = |value: &Value| shown(bytes_of(value));
        Ok(Reply {
            points,
            bucket_ms,
            retention_ms: count(info.field("retentionTime")),
            labels: rows("labels").map(|pair| pair.iter().map(text).collect::<Vec<_>>().join("=")).collect(),
            destinations: rows("rules").filter_map(<[Value]>::first).map(text).collect(),
            source: info.field("sourceKey").filter(|source| !source.is_null()).map(text),
        })
    })
}

struct Range<'a, 'b> {
    link: &'a mut Link<'b>,
    key: &'a [u8],
    first_ms: u64,
    last_ms: u64,
}

impl Range<'_, '_> {
    fn read(&mut self, options: &[&str]) -> Result<Vec<(u64, f64)>, Failure> {
        let first = self.first_ms.to_string();
        let last = self.last_ms.to_string();
        let mut request = vec![b"TS.RANGE", self.key, first.as_bytes(), last.as_bytes()];
        request.extend(options.iter().map(|word| word.as_bytes()));
        let sample = |sample: &Value| match elements(sample) {
            [time, value] => Some((count(Some(time)), value.as_text()?.parse().ok()?)),
            _ => None,
        };
        Ok(elements(&self.link.run(&request)?).iter().filter_map(sample).collect())
    }

    /// Asks for each aggregator alone, because servers before Redis 8.8 take no list of them.
    fn buckets(&mut self, bucket_ms: u64) -> Result<Vec<Point>, Failure> {
        let bucket = bucket_ms.to_string();
        let mut read = |aggregator| self.read(&["ALIGN", "start", "AGGREGATION", aggregator, &bucket]);
        let lows = read("min")?;
        let means = read("avg")?;
        let highs = read("max")?;
        let point = |((at_ms, low), ((_, mean), (_, high)))| Point { at_ms, low, mean, high };
        Ok(lows.into_iter().zip(means.into_iter().zip(highs)).map(point).collect())
    }
}
