//! Notices that a storage location has got the history of another writer.
//! No lock prevents that: a volume can be mounted over the directory.

use crate::Storage;
use crate::archive::{self, CATALOGS};
use shoal_source::Outcome;

/// All catalogs from `first_catalog` on must be those of `writer`.
#[derive(Clone, Copy)]
pub(super) struct History {
    pub writer: u64,
    pub first_catalog: u64,
}

impl History {
    /// Reads the oldest and the newest of these catalogs.
    ///
    /// # Errors
    /// One has another writer, or the storage does not answer.
    pub fn check(self, storage: &Storage) -> Outcome {
        let mut catalogs = CATALOGS.list(storage, self.first_catalog)?.into_iter();
        self.check_first_readable(storage, &mut catalogs)?;
        self.check_first_readable(storage, catalogs.rev())
    }

    fn check_first_readable(
        self,
        storage: &Storage,
        catalogs: impl Iterator<Item = (u64, String)>,
    ) -> Outcome {
        for (number, name) in catalogs {
            match archive::read_catalog(storage, number, &name) {
                Ok(catalog) if catalog.writer == self.writer => break,
                Ok(_) => {
                    return Err(storage.taken().reworded(|text| format!("{text} It has written {name}.")));
                }
                Err(fault) if fault.is_loss() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;
    use crate::object;
    use shoal_source::ErrorKind;

    #[test]
    fn only_the_catalogs_before_the_start_can_have_other_writers() {
        let check = |writers: &[u64]| {
            let directory = tempfile::tempdir().unwrap();
            let storage = Storage::at(directory.path());
            for (number, &writer) in (0..).zip(writers) {
                let bytes = object::encode(number, &Catalog { writer, ..Catalog::default() }, &[]).unwrap();
                storage.write(&CATALOGS.name(number), &bytes).unwrap();
            }
            History { writer: 7, first_catalog: 1 }.check(&storage).err().map(|error| error.kind)
        };
        assert_eq!([check(&[]), check(&[1]), check(&[1, 7, 7])], [None; 3]);
        assert_eq!([check(&[1, 7, 2]), check(&[1, 2, 7])], [Some(ErrorKind::Taken); 2]);
    }
}
