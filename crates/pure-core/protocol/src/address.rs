//! Splits addresses of the form `host:port`.

/// Returns the host, without brackets, and the text of the port. The host may contain colons.
pub fn split_address(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host), port))
}

/// Returns the host and the port. `None` if the port is missing or out of range.
pub fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = split_address(address)?;
    Some((host, port.parse().ok()?))
}

/// Returns the host, without brackets. A text without a port is returned unchanged.
pub fn host_of(address: &str) -> &str {
    split_address(address).map_or(address, |(host, _)| host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_colon_ends_the_host() {
        for address in ["::1:7000", "[::1]:7000"] {
            assert_eq!(host_and_port(address), Some(("::1", 7000)), "{address}");
        }
        assert_eq!(host_and_port("h:65536"), None);
        assert_eq!(split_address(":0"), Some(("", "0")));
        assert_eq!(host_of("h"), "h");
    }
}
