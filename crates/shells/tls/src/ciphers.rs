//! Versions and ciphers, under the names that OpenSSL has for them.

use crate::key_wear::counted_in_blocks;
use rustls::crypto::aws_lc_rs::cipher_suite as suites;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::LazyLock;

type Cipher = (&'static str, SupportedCipherSuite);

/// The names in `tls-ciphers`, for TLS 1.2, in the order of OpenSSL.
static TLS12_CIPHERS: LazyLock<[Cipher; 6]> = LazyLock::new(|| {
    [
        ("ECDHE-ECDSA-AES256-GCM-SHA384", suites::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
        ("ECDHE-RSA-AES256-GCM-SHA384", suites::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
        ("ECDHE-ECDSA-CHACHA20-POLY1305", suites::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
        ("ECDHE-RSA-CHACHA20-POLY1305", suites::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
        ("ECDHE-ECDSA-AES128-GCM-SHA256", suites::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
        ("ECDHE-RSA-AES128-GCM-SHA256", suites::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ]
    .map(|(name, suite)| (name, counted_in_blocks(suite)))
});

/// The names in `tls-ciphersuites`, for TLS 1.3.
const TLS13_CIPHERS: [Cipher; 3] = [
    ("TLS_AES_256_GCM_SHA384", suites::TLS13_AES_256_GCM_SHA384),
    ("TLS_AES_128_GCM_SHA256", suites::TLS13_AES_128_GCM_SHA256),
    ("TLS_CHACHA20_POLY1305_SHA256", suites::TLS13_CHACHA20_POLY1305_SHA256),
];

/// The groups of openssl-ciphers(1) that have ciphers of this program, each with the text that their names
/// contain.
const GROUPS: [(&[&str], &str); 7] = [
    (
        &[
            "ALL",
            "DEFAULT",
            "PROFILE=SYSTEM",
            "HIGH",
            "TLSv1.2",
            "ECDH",
            "ECDHE",
            "EECDH",
            "kECDHE",
            "kEECDH",
        ],
        "",
    ),
    (&["AES", "AESGCM", "FIPS"], "AES"),
    (&["AES128"], "128"),
    (&["AES256"], "SHA384"),
    (&["CHACHA20"], "CHACHA20"),
    (&["aRSA"], "RSA"),
    (&["aECDSA", "ECDSA"], "ECDSA"),
];

/// The chosen ciphers, strongest first or in the order of the user.
/// Words without effect are added to `warnings`.
pub(crate) fn cipher_suites(
    ciphers: &str,
    ciphersuites: &str,
    warnings: &mut Vec<String>,
) -> Vec<SupportedCipherSuite> {
    let mut chosen = choose("tls-ciphersuites", ciphersuites, &TLS13_CIPHERS, warnings);
    chosen.extend(choose("tls-ciphers", ciphers, &*TLS12_CIPHERS, warnings));
    if let Some(level @ 3..) = security_level(ciphers) {
        warnings.push(format!("tls-ciphers: @SECLEVEL={level} has no effect on the keys of certificates"));
        chosen.retain(|cipher| level == 3 || !is_named(cipher, "AES128"));
    }
    chosen.into_iter().map(|(_, suite)| suite).collect()
}

fn security_level(list: &str) -> Option<u32> {
    list.rsplit_once("@SECLEVEL=")?.1.chars().next()?.to_digit(10)
}

/// Whether a cipher meets all conditions of a word such as `EECDH+AESGCM`.
fn is_named(cipher: &Cipher, word: &str) -> bool {
    let (name, suite) = cipher;
    word.split('+').all(|part| {
        part == *name
            || Some(part) == suite.suite().as_str()
            || GROUPS.iter().any(|(groups, text)| groups.contains(&part) && name.contains(text))
    })
}

fn choose(directive: &str, list: &str, known: &[Cipher], warnings: &mut Vec<String>) -> Vec<Cipher> {
    if list.is_empty() {
        return known.to_vec();
    }
    let mut chosen = Vec::new();
    let mut available = known.to_vec();
    let mut unknown = Vec::new();
    let list = list.replace('@', ":@").replace('!', ":!");
    for word in list.split([':', ' ', ',', ';']).filter(|word| !word.is_empty()) {
        let (operator, name) = word.split_at(usize::from(word.starts_with(['-', '!', '+', '@'])));
        let take =
            |from: &mut Vec<Cipher>| from.extract_if(.., |cipher| is_named(cipher, name)).collect::<Vec<_>>();
        match operator {
            "@" if name == "STRENGTH" => chosen.sort_by_key(|cipher| is_named(cipher, "AES128")),
            "@" if security_level(word).is_some() => {}
            _ if !known.iter().any(|cipher| is_named(cipher, name)) => {
                // Lists usually exclude weak ciphers, which do not exist here.
                let upper = name.to_uppercase();
                if matches!(operator, "" | "@") {
                    unknown.push(word);
                } else if TLS12_CIPHERS.iter().chain(&TLS13_CIPHERS).any(|cipher| is_named(cipher, &upper)) {
                    warnings.push(format!(
                        "{directive}: {word} has no effect. Check its spelling and its version of TLS"
                    ));
                }
            }
            "+" => chosen.sort_by_key(|cipher| is_named(cipher, name)),
            "-" => available = [take(&mut chosen), available].concat(),
            "!" => {
                take(&mut chosen);
                take(&mut available);
            }
            _ => chosen.extend(take(&mut available)),
        }
    }
    if !unknown.is_empty() {
        warnings.push(format!("{directive}: these ciphers do not exist here: {}", unknown.join(" ")));
    }
    if chosen.is_empty() {
        warnings.push(format!("{directive} leaves no cipher, so its version of TLS is not offered"));
    }
    chosen
}

/// The versions in `tls-protocols`. Older versions than 1.2 are unsafe and do not exist.
pub(crate) fn versions(
    list: &str,
    warnings: &mut Vec<String>,
) -> Result<Vec<&'static SupportedProtocolVersion>, String> {
    if list.trim().is_empty() {
        return Ok(vec![&TLS12, &TLS13]);
    }
    let mut versions = Vec::new();
    for word in list.split_whitespace() {
        match word.to_ascii_lowercase().as_str() {
            "tlsv1.2" => versions.push(&TLS12),
            "tlsv1.3" => versions.push(&TLS13),
            "tlsv1" | "tlsv1.1" => {
                warnings.push(format!("tls-protocols: {word} is unsafe, and is not offered"));
            }
            _ => return Err(format!("Invalid tls-protocols specified: {word}")),
        }
    }
    if versions.is_empty() {
        Err("tls-protocols names no version that is safe".to_owned())
    } else {
        Ok(versions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[ignore = "needs openssl"]
    fn lists_choose_the_same_ciphers_as_in_openssl() {
        let words = "ALL HIGH MEDIUM TLSv1.2 ECDH ECDHE EECDH kECDHE kEECDH AES AESGCM AES128 AES256 CHACHA20 aRSA RSA kRSA \
                     ECDSA aECDSA SHA256 SHA384 SHA aNULL DHE FIPS EECDH+AESGCM ECDHE+aRSA+AES256 ECDHE-RSA-AES128-GCM-SHA256";
        let words: Vec<&str> = words.split(' ').collect();
        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..150 {
            let mut list = ["DEFAULT@SECLEVEL=2", "AES128", "aRSA"][random.usize(..3)].to_owned();
            for _ in 0..random.usize(1..6) {
                list += [":", ":", " ", ":!", ":-", ",+", ":@STRENGTH:"][random.usize(..7)];
                list += words[random.usize(..words.len())];
            }
            let output = std::process::Command::new("openssl").args(["ciphers", &list]).output().unwrap();
            let output = String::from_utf8(output.stdout).unwrap();
            let exists = |name: &&str| TLS12_CIPHERS.iter().any(|(known, _)| known == name);
            let expected: Vec<&str> = output.trim().split(':').filter(exists).collect();
            let chosen = choose("", &list, &*TLS12_CIPHERS, &mut Vec::new());
            assert_eq!(chosen.iter().map(|(name, _)| *name).collect::<Vec<_>>(), expected, "{list}");
        }
    }

    #[test]
    fn an_exclusion_without_effect_is_named() {
        for list in ["HIGH:!aes128", "HIGH:!TLS_AES_128_GCM_SHA256", "HIGH@SECLEVEL=3"] {
            let mut warnings = Vec::new();
            cipher_suites(list, "", &mut warnings);
            assert!(warnings.concat().contains("has no effect"), "{list}");
        }
    }
}
