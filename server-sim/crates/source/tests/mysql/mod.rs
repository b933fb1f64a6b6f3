//! Change capture from real MySQL and MariaDB servers.

/// Declares a test for each of the flavours. The function of that name gets the flavour.
macro_rules! test_on {
    ($name:ident: $($flavour:ident),+) => {
        mod $name {
            $(
                #[test]
                #[allow(non_snake_case)]
                #[ignore = "needs MySQL and MariaDB; run by make test-all"]
                fn $flavour() {
                    super::$name(crate::mysql::server::Flavour::$flavour);
                }
            )+
        }
    };
}

mod access;
mod blocking;
mod charsets;
mod conditions;
mod definitions;
mod in_place;
mod migrations;
mod positions;
mod server;
mod transactions;
mod values;
