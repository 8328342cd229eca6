//! The fuzz target for stored objects, and for the code that draws conclusions from a catalog.

use crate::catalog::{Batch, Catalog, Snapshot, Timeline};
use crate::save::retention;
use crate::{flushes, labels, object, periods};

/// Reads the bytes as an object, as its compressed part and as its head.
pub(crate) fn read_object(bytes: &[u8]) {
    let mut catalog = serde_json::from_slice(bytes).unwrap_or_else(|_| Catalog {
        timelines: [(
            0,
            Timeline {
                snapshot: Some(Snapshot { name: String::new(), bytes: 0, checksum: 0 }),
                ..Timeline::default()
            },
        )]
        .into(),
        ..Catalog::default()
    });
    let objects = [object::decode(0, bytes), object::decode(0, &object::seal(bytes))].into_iter().flatten();
    for (batch, data) in
        objects.chain(serde_json::from_slice::<Batch>(bytes).map(|batch| (batch, Vec::new())))
    {
        drop(batch.with_data(&data));
        batch.chunks.iter().for_each(|chunk| catalog.apply(0, chunk));
    }
    drop((labels::spans(&catalog, &periods::of(&catalog)), flushes::of(&catalog)));
    drop(catalog.needed_batches());
    let plan = retention::plan(&catalog, retention::Keep { time_ms: 0, states_max: 1 }, |_| false);
    catalog.set_aside = plan.set_aside;
    retention::remove(&mut catalog, plan.obsolete);
}
