//! The reason why a replica cannot continue its stream, as the log gives it.

use crate::base::Below;
use shoal_replication::{Refusal, ReplicationId};

pub(super) fn log_refusal(below: &mut Below<'_>, refusal: Refusal, name: &str, id: &[u8], offset: i64) {
    let asked_id = String::from_utf8_lossy(id);
    let lack = format!(
        "Unable to partial resync with replica {name} for lack of backlog (Replica request was: {offset})."
    );
    let text = match refusal {
        Refusal::Wanted => format!("Full resync requested by replica {name}"),
        Refusal::OtherHistory => {
            let own = below.stream().id();
            let second = below.stream().second_id().map_or(ReplicationId::NONE, |(id, _)| id);
            format!(
                "Partial resynchronization not accepted: Replication ID mismatch (Replica asked for '{asked_id}', my \
                     replication IDs are '{own}' and '{second}')"
            )
        }
        Refusal::LeftBehind(end) => format!(
            "Partial resynchronization not accepted: Requested offset for second ID was {offset}, but I can reply \
                 up to {end}"
        ),
        Refusal::TooOld | Refusal::Ahead => lack,
    };
    below.notice(&text);
    if refusal == Refusal::Ahead {
        let text = format!(
            "Warning: replica {name} tried to PSYNC with an offset that is greater than the master replication \
                 offset."
        );
        below.warn(&text);
    }
}
