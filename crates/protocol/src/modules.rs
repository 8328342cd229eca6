//! The modules of Redis 8 and Valkey, which Shoal lacks. Errors name the feature that a command or a value needs.

/// The word before the dot in the names of commands, and the feature.
const PREFIXES: [(&str, &str); 11] = [
    ("_ft", "search"),
    ("bf", "Bloom filters"),
    ("cf", "cuckoo filters"),
    ("cms", "count-min sketches"),
    ("ft", "search"),
    ("json", "JSON"),
    ("search", "search"),
    ("tdigest", "t-digests"),
    ("timeseries", "time series"),
    ("topk", "top-k sketches"),
    ("ts", "time series"),
];
const VECTOR_SET_COMMANDS: &str =
    "vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim";
/// No command of a module has a longer name.
const NAME_MAX_BYTES: usize = 64;

/// The feature of a module's command. Case does not matter.
pub fn feature_of_command(name: &[u8]) -> Option<&'static str> {
    let name =
        std::str::from_utf8(name).ok().filter(|name| name.len() <= NAME_MAX_BYTES)?.to_ascii_lowercase();
    let Some((prefix, own)) = name.split_once('.') else {
        return VECTOR_SET_COMMANDS.split(' ').any(|known| known == name).then_some("vector sets");
    };
    let is_name = own.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_|".contains(&byte));
    PREFIXES.iter().find(|(known, _)| is_name && *known == prefix).map(|(_, feature)| *feature)
}

/// The feature of a module's type, by the name that snapshots and TYPE have for it.
pub fn feature_of_type(name: &str) -> Option<&'static str> {
    Some(match name {
        "ReJSON-RL" => "JSON",
        "vectorset" => "vector sets",
        "MBbloom--" | "bloomfltr" => "Bloom filters",
        "MBbloomCF" => "cuckoo filters",
        "CMSk-TYPE" => "count-min sketches",
        "TopK-TYPE" => "top-k sketches",
        "TDIS-TYPE" => "t-digests",
        "TSDB-TYPE" => "time series",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use crate::errors::unknown_command;

    #[test]
    fn errors_name_the_missing_feature() {
        let text = |name: &str| unknown_command(name.as_bytes(), &[b"k"]).to_string();
        let start = "ERR unknown command 'JSON.get', with args beginning with: 'k' ";
        assert_eq!(text("JSON.get"), format!("{start}(Shoal has no module for JSON)"));
        assert!(text("VADD").ends_with("(Shoal has no module for vector sets)"));
        assert!(text("config.set").ends_with("'k' "));
    }
}
