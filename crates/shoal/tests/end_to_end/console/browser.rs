//! Headless Chromium, driven through WebDriver (<https://www.w3.org/TR/webdriver2/>).

use super::program::request;
use crate::support::{LATER, Port, directory, outside, process, wait_for};
use serde_json::{Value as Json, json};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;

/// With these options, Chromium contacts no other host.
const OPTIONS: &str = "--headless --disable-gpu --disable-quic --no-first-run --disable-background-networking \
                       --disable-component-update --disable-sync --window-size=1280,900";
/// The code of the Enter key in WebDriver.
pub const ENTER: &str = "\u{e007}";

/// Dropping the value ends the driver and the browser.
pub struct Browser {
    driver: Child,
    port: Port,
    /// The path of the session.
    session: String,
    profile: TempDir,
}

impl Browser {
    pub fn start() -> Self {
        let (mut port, profile) = (Port::take(), directory().unwrap());
        port.open_to_exclusive_use();
        let mut command = Command::new(outside("chromedriver"));
        command.arg(format!("--port={}", port.number())).env("TMPDIR", profile.path());
        let driver = command.stdout(Stdio::null()).process_group(0).spawn().unwrap();
        let mut browser = Self { driver, port, session: "/session".to_owned(), profile };
        wait_for("the driver listens", LATER, || {
            TcpStream::connect(("127.0.0.1", browser.port.number())).is_ok()
        });
        let profile = format!("--user-data-dir={}", browser.profile.path().join("profile").display());
        // Chromium does not start as root with its sandbox.
        let options: Vec<&str> = OPTIONS
            .split(' ')
            .chain([profile.as_str()])
            .chain(process::is_root().then_some("--no-sandbox"))
            .collect();
        let settings = json!({"download.default_directory": browser.profile.path()});
        let wanted = json!({"goog:chromeOptions": {"args": options, "prefs": settings}, "goog:loggingPrefs": {"browser": "SEVERE"}});
        let session = browser.post("", &json!({"capabilities": {"alwaysMatch": wanted}})).unwrap();
        browser.session = format!("/session/{}", session["sessionId"].as_str().unwrap());
        browser
    }

    pub fn open(&self, url: &str) {
        self.post("/url", &json!({"url": url})).unwrap();
    }

    /// `step` is `back`, `forward` or `refresh`.
    pub fn navigate(&self, step: &str) {
        self.post(&format!("/{step}"), &json!({})).unwrap();
    }

    /// Runs the body of a function in the page.
    pub fn run(&self, script: &str) -> Json {
        self.post("/execute/sync", &json!({"script": script, "args": []})).unwrap()
    }

    pub fn downloaded(&self, name: &str) -> Option<Vec<u8>> {
        std::fs::read(self.profile.path().join(name)).ok()
    }

    /// Returns the text of each element that matches a CSS selector.
    pub fn texts(&self, selector: &str) -> Vec<String> {
        let script =
            "return [...document.querySelectorAll(arguments[0])].map((element) => element.textContent)";
        serde_json::from_value(
            self.post("/execute/sync", &json!({"script": script, "args": [selector]})).unwrap(),
        )
        .unwrap()
    }

    /// Waits until one element that matches a CSS selector contains all these parts.
    #[track_caller]
    pub fn wait_for(&self, selector: &str, parts: &[&str]) {
        let has_parts = |text: &String| parts.iter().all(|part| text.contains(part));
        wait_for(&format!("{selector} shows {parts:?}"), LATER, || {
            self.texts(selector).iter().any(has_parts)
        });
    }

    /// Waits for the first link or button with this text, which must have no apostrophe. Then presses Enter on it.
    #[track_caller]
    pub fn press(&self, text: &str) {
        self.type_into(&format!("//*[self::a or self::button][.='{text}' and not(@disabled)]"), ENTER);
    }

    /// Waits for the element at an XPath, and sends it keys.
    #[track_caller]
    pub fn type_into(&self, path: &str, keys: &str) {
        wait_for(path, LATER, || {
            let found = self.post("/element", &json!({"using": "xpath", "value": path})).ok()?;
            let element = found.as_object()?.values().next()?.as_str()?;
            self.post(&format!("/element/{element}/value"), &json!({"text": keys})).ok()
        });
    }

    /// The errors of scripts, requests and the security policy since the last call.
    pub fn errors(&self) -> Json {
        self.post("/se/log", &json!({"type": "browser"})).unwrap()
    }

    fn post(&self, path: &str, parameters: &Json) -> Result<Json, String> {
        let port = self.port.number();
        let line = format!("POST {}{path}", self.session);
        let response = request(port, &line, &format!("Host: 127.0.0.1:{port}\r\n"), &parameters.to_string());
        let mut result: Json = serde_json::from_str(&response.body).unwrap();
        if response.status == 200 { Ok(result["value"].take()) } else { Err(response.body) }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        process::kill_group(self.driver.id());
        let _ = self.driver.wait();
    }
}
