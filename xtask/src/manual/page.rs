//! Turns the code blocks of a Markdown page into steps.
//!
//! | block | meaning |
//! |---|---|
//! | `sh` | Each command must succeed, and print no error reply. Lines behind `\`, indented lines and `done` continue a command. |
//! | `python` | The program must succeed. |
//! | `text` | The command before the block must print these lines. `…` means any text. |
//! | `conf`, `toml` | The block is saved as a file. Its first line has the name, as in `# proxy.toml`. |
//! | any block below `<!-- not run: REASON -->` | The block is only counted. |
//!
//! Other blocks are errors. These comments behind a command have a meaning:
//!
//! | comment | meaning |
//! |---|---|
//! | `# prints LINE` | The command must print this line. |
//! | `# wait for TEXT` | The command is repeated until it prints this text. |
//! | `# wait for success` | The command is repeated until it succeeds. |

use crate::documents::script::{Part, Step};
use shoal_harness::Outcome;

const FENCE: &str = "```";
/// The client exits with 0 after these errors.
const ERRORS: [&str; 3] = ["(error)", "AUTH failed", "[ERR]"];

pub enum Item {
    /// A line outside the blocks.
    Text(String),
    Part(Part),
}

/// A line of a block without the indentation of the block, and its file and line number.
struct Line<'a> {
    place: String,
    text: &'a str,
}

/// # Errors
/// The place of a block that cannot be run and has no mark.
pub fn read(path: &str, text: &str) -> Outcome<Vec<Item>> {
    let mut items = Vec::new();
    let mut lines = text.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        let Some((indentation, language)) =
            line.split_once(FENCE).filter(|(start, _)| start.trim().is_empty())
        else {
            items.push(Item::Text(line.to_owned()));
            continue;
        };
        let block: Vec<Line<'_>> = lines
            .by_ref()
            .take_while(|(line, _)| line.trim() != FENCE)
            .map(|(line, number)| Line {
                place: format!("{path}:{number}"),
                text: line.strip_prefix(indentation).unwrap_or(line),
            })
            .collect();
        let place = format!("{path}:{number}");
        add_block(&mut items, &place, language, &block).map_err(|error| format!("{place}: {error}"))?;
    }
    Ok(items)
}

fn add_block(items: &mut Vec<Item>, place: &str, language: &str, block: &[Line<'_>]) -> Outcome<()> {
    if let Some(reason) = items.last().and_then(reason_not_to_run) {
        items.push(Item::Part(Part::LeftOut(format!("{place} ({reason})"))));
        return Ok(());
    }
    let texts = || block.iter().map(|line| line.text);
    let with_input = |command: &str| {
        let input = texts().collect::<Vec<_>>().join("\n");
        vec![Step::new(place.to_owned(), &format!("{command} <<'END_OF_BLOCK'\n{input}\nEND_OF_BLOCK"))]
    };
    let steps = match language {
        "sh" => commands(block),
        "python" => with_input("python3 -"),
        "conf" | "toml" => {
            let name = texts().next().and_then(|line| line.strip_prefix("# "));
            let name = name.filter(|name| !name.contains(' ')).ok_or("begin the block with `# FILE`")?;
            with_input(&format!("cat > {name}"))
        }
        "text" => {
            let Some(Item::Part(Part::Step(step))) =
                items.iter_mut().rfind(|item| matches!(item, Item::Part(_)))
            else {
                return Err("this output follows no command".to_owned());
            };
            step.expected.extend(texts().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned));
            return Ok(());
        }
        _ => {
            return Err(
                "use sh, python, text, conf or toml, or write `<!-- not run: REASON -->` above".into()
            );
        }
    };
    items.extend(steps.into_iter().map(|step| Item::Part(Part::Step(with_promises(step)))));
    Ok(())
}

fn reason_not_to_run(item: &Item) -> Option<String> {
    let Item::Text(line) = item else { return None };
    let reason = line.trim().strip_prefix("<!-- not run:")?.strip_suffix("-->")?.trim();
    (!reason.is_empty()).then(|| reason.to_owned())
}

fn commands(block: &[Line<'_>]) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for line in block.iter().filter(|line| !line.text.trim().is_empty()) {
        match steps.last_mut() {
            Some(last) if last.typed.ends_with('\\') || line.text.starts_with(' ') || line.text == "done" => {
                last.typed.push('\n');
                last.typed.push_str(line.text);
            }
            _ => steps.push(Step::new(line.place.clone(), line.text)),
        }
    }
    steps
}

/// Adds the promises of the comments to a step.
fn with_promises(mut step: Step) -> Step {
    // A loop of the page sees errors until its condition holds.
    if !step.typed.starts_with("until ") {
        step.forbidden.extend(ERRORS.map(str::to_owned));
    }
    for line in step.typed.lines() {
        if let Some((_, printed)) = line.split_once(" # prints ") {
            step.expected.push(printed.to_owned());
        } else if let Some((_, awaited)) = line.split_once(" # wait for ") {
            step.repeats = true;
            step.awaited = (awaited != "success").then(|| awaited.to_owned());
        }
    }
    step
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts(text: &str) -> Vec<Part> {
        let part = |item| if let Item::Part(part) = item { Some(part) } else { None };
        read("a.md", text).unwrap().into_iter().filter_map(part).collect()
    }

    #[test]
    fn blocks_become_commands_and_files() {
        let parts = parts(
            "1. Item\n   ```sh\n   a \\\n   b\n   until c; do\n     d\n   done\n   ```\n\
             ```toml\n# a.toml\nx = 1\n```\n<!-- not run: build -->\n```sh\ncargo build\n```\n",
        );
        let typed: Vec<&str> = parts.iter().filter_map(Part::step).map(|step| step.typed.as_str()).collect();
        let file = "cat > a.toml <<'END_OF_BLOCK'\n# a.toml\nx = 1\nEND_OF_BLOCK";
        assert_eq!(typed, ["a \\\nb", "until c; do\n  d\ndone", file]);
        assert!(matches!(parts.last(), Some(Part::LeftOut(what)) if what == "a.md:14 (build)"));
    }

    #[test]
    fn output_must_be_as_shown() {
        let parts = parts("```sh\na  # prints OK\nb  # wait for up\nc\n```\nIt prints:\n```text\n1 …\n```\n");
        let steps: Vec<&Step> = parts.iter().filter_map(Part::step).collect();
        assert_eq!(steps.iter().map(|step| step.repeats).collect::<Vec<_>>(), [false, true, false]);
        let outputs = [("OK", "NOT OK"), ("link:up", "link:down"), ("1 key", "1 key\n(error) NOAUTH")];
        for (step, (right, wrong)) in steps.iter().zip(outputs) {
            step.check(right, 0, &Vec::new()).unwrap();
            step.check(wrong, 0, &Vec::new()).unwrap_err();
            step.check("", 0, &Vec::new()).unwrap_err();
        }
    }

    #[test]
    fn no_block_is_skipped_silently() {
        for text in
            ["```\na\n```", "```conf\nport 1\n```", "```text\na\n```", "<!-- not run: -->\n```c\na\n```"]
        {
            assert!(read("a.md", text).is_err(), "{text}");
        }
    }
}
