//! The check of an address, for directives that are one address and for those that contain addresses.

/// An address or a host name. It must not contain the separators of `redis.conf` and `nodes.conf`.
pub(crate) fn check_address(text: &[u8]) -> Result<(), &'static str> {
    let is_fine = |byte: &u8| byte.is_ascii_alphanumeric() || b"-._:%*[]".contains(byte) || !byte.is_ascii();
    text.iter().all(is_fine).then_some(()).ok_or("argument must be an address or a host name")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn separators_are_refused() {
        for valid in ["", "10.0.0.1", "::1", "-::*", "fe80::1%eth0", "my_host-1.example"] {
            assert!(check_address(valid.as_bytes()).is_ok(), "{valid}");
        }
        for bad in ["a b", "a\n", "a,b", "a@1", "\"a\"", "a\0"] {
            assert!(check_address(bad.as_bytes()).is_err(), "{bad:?}");
        }
    }
}
