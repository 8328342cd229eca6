//! Samples the items of a table for eviction.
