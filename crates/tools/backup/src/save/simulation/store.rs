//! A store in memory, without locks and without conditional writes.

use crate::archive::{BATCHES, CATALOGS, PACKS, SNAPSHOTS};
use crate::storage::{Backend, Sink};
use shoal_source::{ErrorKind, Outcome, fail};
use shoal_state_machine::Rng;
use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::{Arc, Mutex, MutexGuard};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Health {
    #[default]
    Good,
    Down,
    /// Each write is done, but reported as failed.
    LosesReplies,
    RefusesDeletions,
}

#[derive(Clone, Default)]
pub(super) struct MemoryStore(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Vec<u8>>,
    health: Health,
    /// Each entry makes one listing of its folder lack the newest object.
    lagging: Vec<&'static str>,
}

impl MemoryStore {
    /// Returns the earlier health.
    pub fn set_health(&self, health: Health) -> Health {
        std::mem::replace(&mut self.0.lock().unwrap().health, health)
    }

    pub fn lag_listings(&self, folders: &[&'static str]) {
        self.0.lock().unwrap().lagging = folders.to_vec();
    }

    /// Deletes or damages an object. Returns the event.
    pub fn harm(&self, rng: &mut Rng) -> String {
        let folder = rng.choose(&[BATCHES, BATCHES, PACKS, SNAPSHOTS, CATALOGS]).unwrap().0;
        let objects = &mut self.0.lock().unwrap().objects;
        let names: Vec<String> = objects.keys().filter(|name| name.starts_with(folder)).cloned().collect();
        let chosen = rng.choose(&names);
        let may_harm = folder != CATALOGS.0 || names.len() > 2;
        match chosen {
            Some(name) if folder != CATALOGS.0 && rng.chance(1, 3) => {
                objects.get_mut(name).unwrap().pop();
                format!("{name} is damaged")
            }
            Some(name) if may_harm => format!("{} is deleted", objects.remove_entry(name).unwrap().0),
            _ => "nothing is deleted".to_owned(),
        }
    }

    /// Takes the objects of a folder away. The result puts them back.
    pub fn hide(&self, folder: &str) -> impl FnOnce() + use<> {
        let store = self.clone();
        let objects = &mut self.0.lock().unwrap().objects;
        let hidden: Vec<_> = objects.extract_if(.., |name, _| name.starts_with(folder)).collect();
        assert!(!hidden.is_empty(), "{folder} has no objects");
        move || store.0.lock().unwrap().objects.extend(hidden)
    }

    fn reach(&self) -> Outcome<MutexGuard<'_, State>> {
        Some(self.0.lock().unwrap())
            .filter(|state| state.health != Health::Down)
            .ok_or_else(|| ErrorKind::Storage.error("it is down"))
    }
}

impl Backend for MemoryStore {
    fn list(&self, folder: &str, after: Option<&str>) -> Outcome<Vec<String>> {
        let is_wanted = |name: &&String| name.starts_with(folder) && Some(name.as_str()) > after;
        let mut state = self.reach()?;
        let mut names: Vec<String> = state.objects.keys().filter(is_wanted).cloned().collect();
        if state.lagging.extract_if(.., |lagging| *lagging == folder).next().is_some() {
            names.pop();
        }
        Ok(names)
    }

    fn read(&self, name: &str, sink: Sink<'_>) -> Outcome {
        let Some(bytes) = self.reach()?.objects.get(name).cloned() else { fail!(Missing: "") };
        _ = bytes.chunks(1000).try_for_each(sink);
        Ok(())
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Outcome {
        // The vandal shortens a batch, which its writer may send again.
        let is_replaced = self.reach()?.objects.get(name).is_some_and(|old| !bytes.starts_with(old));
        assert!(!is_replaced, "two writers have written {name}");
        self.replace(name, bytes)
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> Outcome {
        let mut state = self.reach()?;
        state.objects.insert(name.to_owned(), bytes.to_vec());
        if state.health == Health::LosesReplies {
            fail!(Storage: "the reply is lost");
        }
        Ok(())
    }

    fn write_file(&self, name: &str, file: &File) -> Outcome {
        let mut bytes = vec![0; file.metadata().unwrap().len() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        self.replace(name, &bytes)
    }

    fn delete(&self, names: &[String]) -> Outcome {
        let mut state = self.reach()?;
        if state.health == Health::RefusesDeletions {
            fail!(Access: "it refuses");
        }
        names.iter().for_each(|name| drop(state.objects.remove(name)));
        Ok(())
    }
}
