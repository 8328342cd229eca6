//! Checks the tag of a release, and the workflow that builds a release.

use crate::kubernetes::chart;
use shoal_harness::{Outcome, conda, process, workspace};
use std::process::Command;
use std::time::Duration;

pub const ACTIONLINT: conda::Package = conda::Package { name: "actionlint", version: "1.7.12" };
const LIMIT: Duration = Duration::from_secs(120);

/// Checks that the tag, the chart and the changelog have the version of the workspace.
pub(super) fn check_tag(tag: &str) -> Outcome<()> {
    let read = |path: &str| Ok::<_, String>(workspace::text(path)?.unwrap_or_default());
    let chart = read(&format!("{}/Chart.yaml", chart::PATH))?;
    compare(env!("CARGO_PKG_VERSION"), tag, &chart, &read("CHANGELOG.md")?)
}

/// Checks the files in `.github/workflows`.
pub fn check_workflows() -> Outcome<String> {
    let finished =
        process::caught(Command::new(ACTIONLINT.program()?).current_dir(workspace::root()), LIMIT)?;
    if finished.success { Ok(String::new()) } else { Err(finished.output) }
}

fn compare(version: &str, tag: &str, chart: &str, changelog: &str) -> Outcome<()> {
    if tag != format!("v{version}") {
        return Err(format!(
            "the tag is {tag}, but Cargo.toml has the version {version}. Its tag is v{version}."
        ));
    }
    for wanted in [format!("version: {version}"), format!("appVersion: \"{version}\"")] {
        if !chart.lines().any(|line| line == wanted) {
            return Err(format!("{}/Chart.yaml needs the line `{wanted}`.", chart::PATH));
        }
    }
    if changelog.lines().find_map(|line| line.strip_prefix("## ")) != Some(version) {
        return Err(format!("the first section of CHANGELOG.md must be `## {version}`."));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::compare;

    const CHART: &str = "version: 1.2.3\nappVersion: \"1.2.3\"\n";
    const CHANGELOG: &str = "# Changelog\n## 1.2.3\n### Server\n## 1.2.2\n";

    #[test]
    fn all_places_need_the_same_version() {
        assert_eq!(compare("1.2.3", "v1.2.3", CHART, CHANGELOG), Ok(()));
        for (tag, chart, changelog, expected) in [
            ("v1.2.4", CHART, CHANGELOG, "Its tag is v1.2.3."),
            ("1.2.3", CHART, CHANGELOG, "Its tag is v1.2.3."),
            ("v1.2.3", "version: 1.2.30\nappVersion: \"1.2.3\"", CHANGELOG, "`version: 1.2.3`"),
            ("v1.2.3", "version: 1.2.3\nappVersion: \"1.2.2\"", CHANGELOG, "appVersion"),
            ("v1.2.3", CHART, "## Unreleased\n## 1.2.3\n", "CHANGELOG.md"),
        ] {
            let error = compare("1.2.3", tag, chart, changelog).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
