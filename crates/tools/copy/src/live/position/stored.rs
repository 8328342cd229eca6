//! The JSON fields of the types of a position that have another shape in memory. Other releases read them.

use super::{Defect, Defects, Progress, SourceData, StreamPosition};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredProgress {
    streams: Vec<StreamPosition>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    points: Vec<StreamPosition>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct StoredDefects {
    fault: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_bucket: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_time: Option<String>,
}

impl From<StoredProgress> for Progress {
    fn from(StoredProgress { streams, points }: StoredProgress) -> Self {
        if streams.is_empty() { Self::Points(points) } else { Self::Streams(streams) }
    }
}

impl From<Progress> for StoredProgress {
    fn from(progress: Progress) -> Self {
        match progress {
            Progress::Streams(streams) => Self { streams, points: Vec::new() },
            Progress::Points(points) => Self { streams: Vec::new(), points },
        }
    }
}

impl From<Option<String>> for SourceData {
    fn from(loss: Option<String>) -> Self {
        loss.map_or(Self::Trusted, |description| Self::Lost { description })
    }
}

impl From<SourceData> for Option<String> {
    fn from(data: SourceData) -> Self {
        match data {
            SourceData::Trusted => None,
            SourceData::Lost { description } => Some(description),
        }
    }
}

impl From<StoredDefects> for Defects {
    fn from(stored: StoredDefects) -> Self {
        let fields = [
            (Defect::FailedChange, stored.fault),
            (Defect::LostBucket, stored.lost_bucket),
            (Defect::LostTime, stored.lost_time),
        ];
        Self(fields.into_iter().filter_map(|(defect, text)| Some((defect, text?))).collect())
    }
}

impl From<Defects> for StoredDefects {
    fn from(Defects(mut defects): Defects) -> Self {
        Self {
            fault: defects.remove(&Defect::FailedChange),
            lost_bucket: defects.remove(&Defect::LostBucket),
            lost_time: defects.remove(&Defect::LostTime),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Position;
    use super::*;

    const HEAD: &str =
        r#"{"source":[],"addresses":[],"generation":1,"placement":0,"choice":{"patterns":[],"databases":[]}"#;
    const STREAM: &str = concat!(
        r#"{"part":0,"replication_id":"a","is_of_cluster":true,"offset":7,"database":0,"changed":7,"#,
        r#""changed_earlier":0,"process":{"run":18446744073709551615,"address":2},"#,
        r#""counted":{"marked":null,"imported":""},"held":"0-9","arriving":"","open":[[1,2]],"early":[]}"#
    );
    const MIDDLE: &str =
        r#""is_reversed":false,"source_min_replicas":{},"own_min_replicas":{},"own_libraries":[]"#;

    fn read_and_write(text: &str) -> Position {
        let position: Position = serde_json::from_str(text).unwrap();
        assert_eq!(position.text(), text);
        position
    }

    #[test]
    fn a_position_in_the_streams_keeps_its_bytes() {
        let position = read_and_write(&format!(
            r#"{HEAD},"streams":[{STREAM}],"sizes":[],"loss":null,"is_switching":true,{MIDDLE},"fault":null}}"#
        ));
        assert!(matches!(position.progress, Progress::Streams(_)) && position.has_cutover_intent);
        assert_eq!((position.source_data, position.defects), (SourceData::Trusted, Defects::default()));
    }

    #[test]
    fn a_position_of_a_scan_with_all_defects_keeps_its_bytes() {
        let progress = format!(r#""streams":[],"points":[{STREAM}]"#);
        let defects = r#""fault":"f","lost_bucket":"b","lost_time":"t""#;
        let position = read_and_write(&format!(
            r#"{HEAD},{progress},"sizes":[],"loss":"l","is_switching":false,{MIDDLE},{defects}}}"#
        ));
        assert!(matches!(position.progress, Progress::Points(_)));
        assert_eq!(position.source_data, SourceData::Lost { description: "l".to_owned() });
        let defects = [Defect::FailedChange, Defect::LostBucket, Defect::LostTime];
        assert_eq!(defects.map(|defect| position.defects.description(defect)), ["f", "b", "t"].map(Some));
    }

    #[test]
    fn each_field_can_be_missing() {
        assert_eq!(serde_json::from_str::<Position>("{}").unwrap(), Position::default());
    }
}
