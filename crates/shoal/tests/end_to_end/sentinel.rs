//! Sentinel: the scenarios of the documents, groups with Redis's Sentinel, and the program itself.

mod clients;
mod mixed;
mod program;
mod scenarios;
mod users;
