//! Moves a slot from one primary to another. The steps are to open the slot, to MIGRATE its keys and to close
//! it.

use crate::client::{CallError, Cluster, LinkedNode};
use crate::context::Context;
use crate::error::{Outcome, abort, fail};
use crate::operator::{log, out};
use crate::{databases, node_settings, saved_keys, value_types};
use shoal_planner::plans::slots::Transfer;
use shoal_protocol::ErrorCode;
use shoal_protocol::value::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

const NO_KEY_DIGEST: &[u8] = b"0000000000000000000000000000000000000000";

/// Bytes that are equal for equal values. `None` for a missing key.
type Fingerprint = Option<Vec<u8>>;

/// The choices of a command for slots that move key by key.
#[derive(Clone, Debug)]
pub struct KeyMoves {
    /// The number of keys per MIGRATE.
    pub batch_keys: i64,
    /// Whether keys of the target are replaced, also if their values differ.
    pub replaces: bool,
    /// The directory in which keys are saved before they are replaced.
    pub save_directory: PathBuf,
}

/// How a slot is moved.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MoveOptions<'a> {
    pub keys: &'a KeyMoves,
    /// Print a line per slot, with a dot for each key.
    pub verbose: bool,
    /// Moves only the keys. The slot is neither opened nor closed.
    pub cold: bool,
    /// If the source does not serve the slot, the target becomes its owner first.
    pub fix: bool,
}

/// A slot that moves between two members of the cluster, which are given by their indexes.
#[derive(Clone, Copy)]
struct SlotMove {
    slot: u16,
    source: usize,
    target: usize,
}

impl Default for KeyMoves {
    fn default() -> Self {
        Self { batch_keys: 10, replaces: false, save_directory: PathBuf::from(".") }
    }
}

impl KeyMoves {
    /// An ordinary move, which opens and closes its slot.
    pub(crate) fn plain(&self, verbose: bool) -> MoveOptions<'_> {
        MoveOptions { keys: self, verbose, cold: false, fix: false }
    }
}

impl Cluster {
    /// Sets the state of a slot at a node. `state` is `importing`, `migrating` or `node`, and `node` is the
    /// other node.
    pub(crate) fn set_slot(&mut self, at: usize, slot: u16, state: &str, node: usize) -> Outcome {
        let id = self.members[node].node.id.clone();
        self.members[at].call_or_complain(&["CLUSTER", "SETSLOT", &slot.to_string(), state, &id])?;
        Ok(())
    }

    /// Ends the migration or import of a slot at a node.
    pub(crate) fn set_stable(&mut self, at: usize, slot: u16) -> Outcome {
        self.members[at].call_or_complain(&["CLUSTER", "SETSLOT", &slot.to_string(), "STABLE"])?;
        Ok(())
    }

    /// The number of keys that a node holds of a slot.
    pub(crate) fn count_keys(&mut self, at: usize, slot: u16) -> Outcome<i64> {
        let mut count = 0;
        let used = databases::used(&mut self.members[at])?;
        databases::in_each(&mut self.members[at], &used, |member| {
            let reply = member.call_or_complain(&["CLUSTER", "COUNTKEYSINSLOT", &slot.to_string()])?;
            count += reply.as_integer().unwrap_or(0);
            Ok(())
        })?;
        Ok(count)
    }

    /// Makes sure that the targets can hold the values, and gives them the functions of their sources.
    pub(crate) fn prepare_moves(&mut self, transfers: &[Transfer]) -> Outcome {
        let mut to_shoal: BTreeMap<usize, BTreeSet<u16>> = BTreeMap::new();
        for transfer in transfers.iter().filter(|transfer| value_types::has_shoal(self, transfer.target)) {
            to_shoal.entry(transfer.source).or_default().extend(&transfer.slots);
        }
        for (source, slots) in to_shoal {
            value_types::require_held(&mut self.members[source], &slots)?;
        }
        for transfer in transfers {
            value_types::require_search(self, transfer.source, transfer.target)?;
            if let Some(text) =
                databases::find_missing(self, transfer.source, transfer.target, &transfer.slots)?
            {
                fail!("[ERR] {text} Nothing was moved.");
            }
        }
        transfers.iter().for_each(|transfer| self.copy_libraries(transfer.source, transfer.target));
        Ok(())
    }

    fn copy_libraries(&mut self, source: usize, target: usize) {
        let libraries = node_settings::libraries(&mut self.members[source]).unwrap_or_default();
        node_settings::give_libraries(&libraries, &mut self.members[target]);
    }

    /// Ends the command if the target cannot hold a key of an open slot.
    /// The source gets the other keys back, and keeps the slot.
    fn undo_if_unheld(&mut self, slot_move: SlotMove, moving: MoveOptions<'_>, context: &Context) -> Outcome {
        let SlotMove { slot, source, target } = slot_move;
        let mut unheld = databases::find_missing(self, source, target, &[slot])?;
        if unheld.is_none() && value_types::has_shoal(self, target) {
            self.members[source].load()?;
            unheld = value_types::find_unheld(&mut self.members[source], &[slot].into())?;
        }
        let Some(text) = unheld else { return Ok(()) };
        if moving.cold {
            fail!("[ERR] {text}");
        }
        self.set_stable(source, slot)?;
        self.migrate_keys(slot, target, source, moving.keys.plain(false), context)?;
        self.set_stable(target, slot)?;
        fail!("[ERR] {text} Slot {slot} stays at this node, and is closed.")
    }

    /// Moves a slot with its keys. Also updates the known slots of both nodes.
    pub(crate) fn move_slot(
        &mut self,
        slot: u16,
        source: usize,
        target: usize,
        moving: MoveOptions<'_>,
        context: &Context,
    ) -> Outcome {
        if moving.fix {
            self.undo_if_unheld(SlotMove { slot, source, target }, moving, context)?;
            self.copy_libraries(source, target);
        }
        if moving.verbose {
            let from = self.address(source);
            let to = self.address(target);
            out!(context.operator, "Moving slot {slot} from {from} to {to}: ");
        }
        if !moving.cold {
            self.set_slot(target, slot, "importing", source)?;
            self.set_slot(source, slot, "migrating", target)?;
        }
        let moved = self
            .migrate_keys(slot, source, target, moving, context)
            .map_err(|error| error.reported(&context.operator));
        if moving.verbose {
            out!(context.operator, "\n");
        }
        if moved.is_err() {
            // A client may have written such a key after the check.
            self.undo_if_unheld(SlotMove { slot, source, target }, moving, context)?;
        }
        moved?;
        if !moving.cold {
            self.close_slot(slot, source, target)?;
        }
        self.members[source].node.slots.retain(|other| *other != slot);
        self.members[target].add_slot(slot);
        Ok(())
    }

    /// Makes the target the owner of the slot in the view of all primaries. The target comes first.
    /// If its command failed after the others, no node would own the slot.
    fn close_slot(&mut self, slot: u16, source: usize, target: usize) -> Outcome {
        self.set_slot(target, slot, "node", target)?;
        let id = self.members[target].node.id.clone();
        let words = ["CLUSTER", "SETSLOT", &slot.to_string(), "node", &id];
        // The source may have become a replica when it lost its last slot.
        if let Err(error) = self.members[source].call(&words)
            && error.code() != Some(ErrorCode::SetSlotOnReplica)
        {
            abort!(Node: "Node {} replied with error:\n{error}", self.address(source));
        }
        for other in self.other_primaries(source).into_iter().filter(|other| *other != target) {
            self.set_slot(other, slot, "node", target)?;
        }
        Ok(())
    }

    /// Moves the keys of all databases. An open slot gets no new keys at its source, so no further database
    /// can get any.
    fn migrate_keys(
        &mut self,
        slot: u16,
        source: usize,
        target: usize,
        moving: MoveOptions<'_>,
        context: &Context,
    ) -> Outcome {
        // A node refuses to list an empty database 0 for a client that seems to forget the others.
        let outcome =
            databases::used(&mut self.members[source])?.into_iter().rev().try_for_each(|database| {
                self.members[source].select(database)?;
                self.migrate_selected(slot, source, target, moving, context)
            });
        outcome.and(self.members[source].select(0)).and(self.members[target].select(0))
    }

    fn migrate_selected(
        &mut self,
        slot: u16,
        source: usize,
        target: usize,
        moving: MoveOptions<'_>,
        context: &Context,
    ) -> Outcome {
        let number = slot.to_string();
        let count = moving.keys.batch_keys.to_string();
        loop {
            let reply =
                self.members[source].call_or_complain(&["CLUSTER", "GETKEYSINSLOT", &number, &count])?;
            let keys = reply.as_elements().unwrap_or_default().iter().filter_map(Value::as_bytes);
            let keys: Vec<Vec<u8>> = keys.map(<[u8]>::to_vec).collect();
            if keys.is_empty() {
                return Ok(());
            }
            let database = self.members[source].database();
            self.members[target].select(database)?;
            let request = migrate_request(&self.members[target], &keys, false, context);
            if let Err(error) = self.members[source].call(&request) {
                self.try_again(SlotMove { slot, source, target }, &keys, &error, moving, context)?;
            }
            if moving.verbose {
                out!(context.operator, "{}", ".".repeat(keys.len()));
            }
        }
    }

    /// Handles a failed MIGRATE. Finds the reason and retries if that is safe.
    fn try_again(
        &mut self,
        slot_move: SlotMove,
        keys: &[Vec<u8>],
        error: &CallError,
        moving: MoveOptions<'_>,
        context: &Context,
    ) -> Outcome {
        let SlotMove { slot, source, target } = slot_move;
        let exists = error.inner_code() == Some(ErrorCode::BusyKey);
        let is_served = exists || self.members[source].knows_owner_of(slot)?;
        if !exists && is_served {
            return Err(self.members[source].complain(error));
        }
        if !is_served && moving.fix {
            let address = self.address(target);
            log!(context.operator, Warning, "*** Slot was not served, setting owner to node {address}.\n");
            self.set_slot(source, slot, "node", target)?;
        }
        if exists {
            log!(context.operator, Warning, "\n*** Target key exists\n");
            if !moving.keys.replaces {
                self.require_equal_values(source, target, keys)?;
            }
            saved_keys::save(self, target, slot, keys, &moving.keys.save_directory)?;
            log!(context.operator, Warning, "*** Replacing target keys...\n");
        }
        let request = migrate_request(&self.members[target], keys, exists, context);
        self.members[source].call(&request).map(drop).map_err(|error| {
            out!(context.operator, "\n");
            self.members[source].complain(&error)
        })
    }

    /// Checks that keys on both nodes have equal values. Only then may they be replaced.
    fn require_equal_values(&mut self, source: usize, target: usize, keys: &[Vec<u8>]) -> Outcome {
        log!(self.operator, Warning, "*** Checking key values on both nodes...\n");
        let digests = [source, target].map(|at| self.members[at].digests(keys));
        let [at_source, at_target] = match digests {
            [Ok(at_source), Ok(at_target)] => [at_source, at_target],
            // Most servers refuse DEBUG.
            _ => [self.members[source].dumps(keys)?, self.members[target].dumps(keys)?],
        };
        let is_different = |(_, pair): &(_, (&Fingerprint, &Fingerprint))| match pair {
            (Some(first), Some(second)) => first != second,
            _ => false,
        };
        let different: Vec<_> =
            keys.iter().zip(at_source.iter().zip(&at_target)).filter(is_different).collect();
        if different.is_empty() {
            return Ok(());
        }
        let from = self.address(source);
        let to = self.address(target);
        let mut text = format!(
            "*** Found {} key(s) in both source node and target node having different values.\n    Source node: {from}\n    \
             Target node: {to}\n    Keys(s):\n",
            different.len()
        );
        for (key, _) in different {
            text += &format!("    - {}\n", String::from_utf8_lossy(key));
        }
        text += "Please fix the above key(s) manually and try again or relaunch the command \nwith --cluster-replace \
                 option to force key overriding.";
        abort!("{text}");
    }
}

impl LinkedNode {
    fn digests(&mut self, keys: &[Vec<u8>]) -> Result<Vec<Fingerprint>, CallError> {
        let mut words: Vec<&[u8]> = vec![b"DEBUG", b"DIGEST-VALUE"];
        words.extend(keys.iter().map(Vec::as_slice));
        let reply = self.call(&words)?;
        let digests = reply.as_elements().unwrap_or_default().iter().filter_map(Value::as_bytes);
        let digests: Vec<_> =
            digests.map(|digest| (digest != NO_KEY_DIGEST).then(|| digest.to_vec())).collect();
        let is_complete = digests.len() == keys.len();
        is_complete.then_some(digests).ok_or_else(|| CallError::Refused("wrong number of digests".to_owned()))
    }

    /// The fingerprints of values from DUMP.
    fn dumps(&mut self, keys: &[Vec<u8>]) -> Outcome<Vec<Fingerprint>> {
        let dump = |key: &Vec<u8>| {
            let reply = self.read_held(b"DUMP", key).inspect_err(|error| error.report(&self.operator));
            let Ok(reply) = reply else { abort!(Node: "*** Value check failed!") };
            Ok(reply.as_bytes().map(crate::fingerprint::of_payload))
        };
        keys.iter().map(dump).collect()
    }
}

/// The request that moves keys into the selected database of the target.
fn migrate_request(target: &LinkedNode, keys: &[Vec<u8>], replace: bool, context: &Context) -> Vec<Vec<u8>> {
    let node = &target.node;
    let database = target.database().to_string();
    let port = node.port.to_string();
    let timeout = context.access.limits.migrate_ms.to_string();
    let mut words: Vec<&[u8]> =
        vec![b"MIGRATE", node.host.as_bytes(), port.as_bytes(), b"", database.as_bytes(), timeout.as_bytes()];
    if replace {
        words.push(b"REPLACE");
    }
    words.extend(context.access.login.for_migrate());
    words.push(b"KEYS");
    words.extend(keys.iter().map(Vec::as_slice));
    words.into_iter().map(<[u8]>::to_vec).collect()
}
