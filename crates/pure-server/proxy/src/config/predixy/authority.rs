//! Reads the section `Authority`.

use super::lines::Entry;
use crate::config::ConfigError;
use crate::config::authority::{self, Access, Authority};

pub fn read(section: &Entry) -> Result<Authority, ConfigError> {
    let mut entries: Vec<authority::Entry> = Vec::new();
    for line in section.lines()? {
        if !line.is("Auth") {
            return Err(line.error("is unknown. Only Auth can be here."));
        }
        let entry = read_entry(line)?;
        if entries.iter().any(|other| other.password == entry.password) {
            return Err(line.error("has the same password as an earlier one"));
        }
        entries.push(entry);
    }
    Ok(Authority(entries))
}

fn read_entry(line: &Entry) -> Result<authority::Entry, ConfigError> {
    let mut entry = authority::Entry { password: line.value.clone(), ..authority::Entry::default() };
    let mut common = Vec::new();
    let mut read = None;
    let mut write = None;
    for right in line.lines()? {
        let words = || right.text().map(|text| text.split_whitespace().map(str::to_owned).collect());
        match right.key.to_ascii_lowercase().as_str() {
            "mode" => {
                let mode = Access::from_name(right.text()?);
                entry.mode = Some(mode.ok_or_else(|| right.error("must be read, write or admin"))?);
            }
            "keyprefix" => common = words()?,
            "readkeyprefix" => read = Some(words()?),
            "writekeyprefix" => write = Some(words()?),
            _ => return Err(right.error("is unknown")),
        }
    }
    entry.read_prefixes = read.unwrap_or_else(|| common.clone());
    entry.write_prefixes = write.unwrap_or(common);
    Ok(entry)
}
