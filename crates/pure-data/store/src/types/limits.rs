//! The limits of the compact encodings.

use super::stream::Window;

/// The limits at which collections change their encoding. The directives have the same names.
#[derive(Clone, Copy, Debug)]
pub struct EncodingLimits {
    /// `list-max-listpack-size`: the maximum number of elements in a node of a list.
    /// Values from -1 to -5 limit the bytes to 4 to 64 KiB instead.
    pub list_max_listpack_size: i32,
    /// `list-compress-depth`: the number of uncompressed nodes at each end of a list. 0 disables compression.
    pub list_compress_depth: u32,
    pub set_max_intset_entries: usize,
    pub set_max_listpack_entries: usize,
    pub set_max_listpack_value_bytes: usize,
    /// `hash-max-listpack-entries`: the number of fields.
    pub hash_max_listpack_entries: usize,
    pub hash_max_listpack_value_bytes: usize,
    /// `zset-max-listpack-entries`: the number of members.
    pub zset_max_listpack_entries: usize,
    pub zset_max_listpack_value_bytes: usize,
    pub stream_node_max_bytes: usize,
    pub stream_node_max_entries: usize,
    /// `stream-idmp-duration` and `stream-idmp-maxsize`.
    pub stream_idmp: Window,
    pub hll_sparse_max_bytes: usize,
    /// List elements above this size have their own node. 0 uses the size limit of nodes.
    /// This is for debugging.
    pub quicklist_packed_threshold_bytes: usize,
}

impl Default for EncodingLimits {
    fn default() -> Self {
        Self {
            list_max_listpack_size: -2,
            list_compress_depth: 0,
            set_max_intset_entries: 512,
            set_max_listpack_entries: 128,
            set_max_listpack_value_bytes: 64,
            hash_max_listpack_entries: 512,
            hash_max_listpack_value_bytes: 64,
            zset_max_listpack_entries: 128,
            zset_max_listpack_value_bytes: 64,
            stream_node_max_bytes: 4096,
            stream_node_max_entries: 100,
            stream_idmp: Window::DEFAULT,
            hll_sparse_max_bytes: 3000,
            quicklist_packed_threshold_bytes: 0,
        }
    }
}
