//! The search commands that read. See `docs/development/search.md`.
