//! The text of the process title, for example `redis-server 127.0.0.1:7000 [cluster]`.

use shoal_config::{Config, Mode};

pub use shoal_system::title::{prepare, set};

/// Returns the title for `proc-title-template`. `program` is the name with which the program was called.
pub fn expand(config: &Config, mode: Mode, program: &str) -> String {
    let mut title = String::new();
    let mut rest = config.proc_title_template.as_str();
    while let Some((before, after)) = rest.split_once('{') {
        title.push_str(before);
        if let Some(tail) = after.strip_prefix('{') {
            title.push('{');
            rest = tail;
            continue;
        }
        // The template was checked when it was set, so every brace is closed.
        let (variable, tail) = after.split_once('}').unwrap_or((after, ""));
        title.push_str(&value_of(variable, config, mode, program));
        rest = tail;
    }
    title.push_str(rest);
    title.trim_matches(' ').to_string()
}

fn value_of(variable: &str, config: &Config, mode: Mode, program: &str) -> String {
    let port = config.shown_port();
    match variable {
        "title" => program.into(),
        "listen-addr" if port == 0 => format!("unixsocket:{}", config.unixsocket),
        "listen-addr" => {
            let address = config.bind.0.first().map_or("*", String::as_str);
            format!("{address}:{port}")
        }
        "server-mode" if config.cluster_enabled => "[cluster]".into(),
        "server-mode" if mode == Mode::Sentinel => "[sentinel]".into(),
        "config-file" => config.file.path.clone().unwrap_or_else(|| "-".into()),
        "port" => config.port.to_string(),
        "tls-port" => config.tls_port.to_string(),
        "unixsocket" => config.unixsocket.clone(),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn templates_are_expanded() {
        let mut config = Config::default();
        let cases: &[(&str, &str, &str)] = &[
            ("{title} {listen-addr} {server-mode}", "", "redis-server *:6379"),
            (
                "{title} {listen-addr} {server-mode}",
                "bind 10.0.0.1\nport 7000\ncluster-enabled yes",
                "redis-server 10.0.0.1:7000 [cluster]",
            ),
            ("{listen-addr}", "port 0\nunixsocket /run/x", "unixsocket:/run/x"),
            ("{{{title}", "", "{redis-server"),
            ("{config-file} {port} {tls-port}", "", "- 6379 0"),
        ];
        struct Nowhere;
        impl shoal_config::FileAccess for Nowhere {
            fn include(&mut self, _: &str) -> Result<Vec<(String, Vec<u8>)>, String> {
                Err(String::new())
            }
            fn enter_directory(&mut self, _: &str) -> Result<String, String> {
                Err(String::new())
            }
        }
        for (template, text, expected) in cases {
            config.load(text.as_bytes(), Mode::Server, &mut Nowhere).unwrap();
            config.proc_title_template = (*template).into();
            assert_eq!(expand(&config, Mode::Server, "redis-server"), *expected);
            config = Config::default();
        }
    }
}
