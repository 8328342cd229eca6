//! Samples the keys of a database for eviction.
