//! `shoal console` and `shoal status ADDRESS`.

/// Runs functions with Shoal, Redis and Valkey as their servers.
macro_rules! for_each_server {
    ($($name:ident,)*) => {$(
        cases!($name {
            shoal($crate::support::Kind::Shoal),
            #[ignore = "needs Redis"]
            redis($crate::support::Kind::Redis),
            #[ignore = "needs Valkey"]
            valkey($crate::support::Kind::Valkey),
        });
    )*};
}

mod actions;
mod browser;
mod command;
mod crowd;
mod data;
mod edits;
mod formats;
mod forwarding;
mod goal;
mod groups;
mod inside;
mod modules;
mod names;
mod page;
mod prefixes;
mod program;
mod pubsub;
mod purge;
mod search;
mod server;
mod setup;
mod status;
mod survey;
mod values;
mod vectors;
