//! `shoal console` and `shoal status ADDRESS`.

mod actions;
mod browser;
mod command;
mod crowd;
mod data;
mod edits;
mod goal;
mod groups;
mod modules;
mod page;
mod prefixes;
mod program;
mod purge;
mod search;
mod server;
mod status;
mod survey;
mod values;
