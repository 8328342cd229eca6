//! Reads the section `DataCenter`.

use super::lines::Entry;
use super::values;
use crate::config::{Centre, Centres, ConfigError};

const PRIORITY_MAX: u32 = 100;

/// `local` is the name of the centre in which the proxy runs.
pub fn read(section: &Entry, local: &str) -> Result<Centres, ConfigError> {
    let lines = section.lines()?;
    if let Some(line) = lines.iter().find(|line| !line.is("DC") || line.value.is_empty()) {
        return Err(line.error("is unknown. Only DC with a name can be here."));
    }
    if local.is_empty() {
        return Err(section.error("needs a line LocalDC"));
    }
    let own = lines.iter().find(|line| line.value == local);
    let own = own.ok_or_else(|| section.error(format!("has no DC '{local}', which is the LocalDC")))?;
    let mut centres: Vec<Centre> = Vec::new();
    let mut prefixes = Vec::new();
    for (index, line) in lines.iter().enumerate() {
        if centres.iter().any(|centre| centre.name == line.value) {
            return Err(line.error(format!("has the name '{}' for the second time", line.value)));
        }
        for part in line.lines()? {
            match part.key.to_ascii_lowercase().as_str() {
                "addrprefix" => {
                    for prefix in part.lines()? {
                        prefixes.push((prefix.text()?.to_owned(), index));
                    }
                }
                "readpolicy" => drop(part.lines()?),
                _ => return Err(part.error("is unknown")),
            }
        }
        centres.push(Centre { name: line.value.clone(), priority: 0, weight: 1 });
    }
    let policies = own.lines()?.iter().filter(|part| part.is("ReadPolicy"));
    for line in policies.filter_map(|policy| policy.section.as_ref()).flatten() {
        let centre = centres.iter_mut().find(|centre| centre.name == line.key);
        let centre = centre.ok_or_else(|| line.error("is not a DC of this file"))?;
        let (priority, weight) = line.text()?.split_once(char::is_whitespace).unwrap_or((&line.value, "1"));
        let number = |text: &str, least| values::plain_number(text.trim()).filter(|number| *number >= least);
        let values = number(priority, 0).filter(|&priority| priority <= PRIORITY_MAX).zip(number(weight, 1));
        (centre.priority, centre.weight) = values
            .ok_or_else(|| line.error("needs a priority from 0 to 100, and can have a weight from 1 on"))?;
    }
    Ok(Centres { prefixes, centres })
}
