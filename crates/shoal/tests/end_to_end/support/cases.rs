//! Macros that make several tests of one function. The tests of a function `name` are in a module `name`.

/// Defines one test for each list of arguments.
macro_rules! cases {
    ($name:ident { $($(#[$attribute:meta])* $case:ident($($argument:expr),*),)* }) => {
        mod $name {
            #[allow(unused_imports, reason = "only some arguments use names of the module")]
            use super::*;
            $(
                #[test]
                $(#[$attribute])*
                fn $case() {
                    super::$name($($argument),*);
                }
            )*
        }
    };
}

/// Runs functions with Shoal and with Redis as their servers.
macro_rules! for_each_kind {
    ($($name:ident,)*) => {$(
        cases!($name {
            shoal($crate::support::Kind::Shoal),
            #[ignore = "needs Redis"]
            redis($crate::support::Kind::Redis),
        });
    )*};
}

/// Runs functions with two servers of Shoal, and with Redis in the place of either one.
macro_rules! for_each_pair {
    ($($name:ident,)*) => {$(
        cases!($name {
            shoal_and_shoal($crate::support::Kind::Shoal, $crate::support::Kind::Shoal),
            #[ignore = "needs Redis"]
            shoal_and_redis($crate::support::Kind::Shoal, $crate::support::Kind::Redis),
            #[ignore = "needs Redis"]
            redis_and_shoal($crate::support::Kind::Redis, $crate::support::Kind::Shoal),
        });
    )*};
}

/// Runs functions with `shoal cli` and with `redis-cli`.
macro_rules! for_each_client {
    ($($name:ident,)*) => {$(
        cases!($name {
            shoal_cli(&[$crate::support::SHOAL, "cli"]),
            #[ignore = "needs redis-cli"]
            redis_cli(&[$crate::support::outside("redis-cli")]),
        });
    )*};
}

/// Runs functions with our manager, on Shoal nodes and on Redis nodes.
macro_rules! for_each_driver {
    ($($name:ident,)*) => {$(
        cases!($name {
            our_manager_on_our_nodes(&$crate::support::driver::Driver::OURS),
            #[ignore = "needs Redis"]
            our_manager_on_real_nodes(&$crate::support::driver::Driver::OURS_ON_REDIS),
        });
    )*};
}

/// Does the same as `for_each_driver`, and also runs the functions with `redis-cli` as the manager of Shoal nodes. The
/// attributes of a name belong to the test that needs only Shoal.
macro_rules! scenarios {
    ($($(#[$attribute:meta])* $name:ident,)*) => {$(
        cases!($name {
            $(#[$attribute])*
            our_manager_on_our_nodes(&$crate::support::driver::Driver::OURS),
            #[ignore = "needs Redis"]
            our_manager_on_real_nodes(&$crate::support::driver::Driver::OURS_ON_REDIS),
            #[ignore = "needs redis-cli"]
            redis_cli_on_our_nodes(&$crate::support::driver::Driver::REDIS_CLI),
        });
    )*};
}
