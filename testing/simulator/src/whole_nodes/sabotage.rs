//! Deliberate bugs in the wiring of a node. Tests show that the checks find them.

use shoal_cluster::{MachineMessage, ViewAction};
use shoal_node::NodeLink;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(test), allow(dead_code, reason = "only tests choose a bug"))]
pub(super) enum Sabotage {
    None,
    /// The disk confirms each sync of `appendfsync always`, but syncs only once per second.
    LyingDisk,
    /// The executor confirms the pause of a coordinated failover, but continues to write.
    PauseEndsAtOnce,
    /// The source of a migration does not send the appends that follow its snapshot.
    LostChanges,
    /// The executor does not receive the order to delete the keys of slots that have moved away.
    KeptKeys,
    /// A replica pushes to the wrong end of lists.
    ChangedStream,
}

impl Sabotage {
    /// Changes a message from the machine to the executor.
    pub fn change(self, mut message: MachineMessage) -> MachineMessage {
        match (self, &mut message) {
            (Self::PauseEndsAtOnce, MachineMessage::PauseWrites { for_ms, .. }) => *for_ms = 0,
            (Self::KeptKeys, MachineMessage::View { view_actions, .. }) => {
                view_actions.retain(|order| !matches!(order, ViewAction::DropSlots { .. }));
            }
            _ => {}
        }
        message
    }

    /// Changes the bytes that a node sends.
    pub fn change_output(self, link: Option<NodeLink>, bytes: &mut Vec<u8>) {
        const APPEND: &[u8] = b"*3\r\n$6\r\nAPPEND\r\n";
        const LINES: usize = 7;
        while let (Self::LostChanges, Some(NodeLink::Target(_))) = (self, link)
            && let Some(start) = find(bytes, APPEND)
        {
            let lines = bytes[start..].split_inclusive(|&byte| byte == b'\n');
            let length: usize = lines.take(LINES).map(<[u8]>::len).sum();
            bytes.drain(start..start + length);
        }
    }

    /// Changes the bytes that a node receives from another one.
    pub fn change_input(self, link: Option<NodeLink>, bytes: &mut [u8]) {
        if let (Self::ChangedStream, Some(NodeLink::Primary(_))) = (self, link)
            && let Some(start) = find(bytes, b"\r\nRPUSH\r\n")
        {
            bytes[start + 2] = b'L';
        }
    }
}

fn find(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|window| window == part)
}
