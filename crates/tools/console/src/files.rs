//! The files of the page, which are part of the binary.

macro_rules! files {
    ($($name:literal),* $(,)?) => { &[$(($name, include_str!(concat!("../page/", $name)))),*] };
}

const FILES: &[(&str, &str)] = files![
    "index.html",
    "icon.svg",
    "style.css",
    "main.js",
    "api.js",
    "dom.js",
    "format.js",
    "parts.js",
    "database.js",
    "overview.js",
    "chart.js",
    "shards.js",
    "node.js",
    "slots.js",
    "keys.js",
    "list.js",
    "tree.js",
    "level.js",
    "rows.js",
    "memory.js",
    "value.js",
    "elements.js",
    "address.js",
    "text.js",
    "bytes.js",
    "decode.js",
    "msgpack.js",
    "transfer.js",
    "spreadsheet.js",
    "groups.js",
    "document.js",
    "series.js",
    "editor.js",
    "notation.js",
    "edits.js",
    "purge.js",
    "search.js",
    "matches.js",
    "vectors.js",
    "ticks.js",
    "pubsub.js",
    "subscriptions.js",
    "users.js",
    "settings.js",
    "slow.js",
    "hot.js",
    "large.js",
    "clients.js",
    "command.js",
    "completion.js",
    "history.js",
    "actions.js",
];

/// Returns the media type and the text of the file at the path of a request.
pub(crate) fn find(path: &str) -> Option<(&'static str, &'static str)> {
    let wanted = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    let (name, text) = FILES.iter().find(|(name, _)| *name == wanted)?;
    let media_type = match name.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Some((media_type, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_imports_are_served() {
        let imports: Vec<&str> = FILES.iter().flat_map(|(_, text)| text.split("from '.").skip(1)).collect();
        assert!(imports.len() > FILES.len());
        for path in imports.iter().filter_map(|rest| rest.split('\'').next()) {
            assert!(find(path).is_some(), "{path}");
        }
        assert_eq!(find("/../Cargo.toml"), None);
    }

    #[test]
    fn no_file_turns_text_into_markup_or_names_another_host() {
        for (name, text) in FILES {
            let text = text.replace("http://www.w3.org/2000/svg", "");
            for word in ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "://"] {
                assert!(!text.contains(word), "{name} has {word}");
            }
        }
    }
}
