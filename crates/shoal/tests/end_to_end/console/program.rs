//! A running console, and a client for HTTP.

use crate::support::{LATER, SHOAL, field, wait_for};
use serde_json::{Value as Json, json};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

/// Dropping the value ends the process.
pub struct Console {
    pub process: Child,
    pub url: String,
    pub port: u16,
    pub token: String,
}

pub struct Response {
    pub status: u16,
    /// The headers, in lower case.
    pub head: String,
    pub body: String,
}

impl Console {
    pub fn start(address: &str, options: &[&str]) -> Self {
        let mut command = Command::new(SHOAL);
        command.args(["console", address, "--port", "0", "--no-auth-warning"]).args(options);
        let process = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut console = Self { process, url: String::new(), port: 0, token: String::new() };
        let mut line = String::new();
        BufReader::new(console.process.stdout.take().unwrap()).read_line(&mut line).unwrap();
        console.url = line.strip_prefix("Console: ").unwrap().trim_end().to_owned();
        let (port, token) =
            console.url.strip_prefix("http://127.0.0.1:").unwrap().split_once("/#token=").unwrap();
        (console.port, console.token) = (port.parse().unwrap(), token.to_owned());
        console
    }

    /// Starts a console, and waits until it shows this number of running nodes.
    pub fn ready(address: &str, options: &[&str], nodes: usize) -> Self {
        let console = Self::start(address, options);
        console.wait_until("all nodes are up", |overview| {
            column(&overview["nodes"], "state") == vec!["up"; nodes]
        });
        console
    }

    /// Returns the status and the result of a request with the token.
    pub fn try_call(&self, name: &str, parameters: &Json) -> (u16, Json) {
        let headers = format!("Host: 127.0.0.1:{}\r\nAuthorization: Bearer {}\r\n", self.port, self.token);
        let response = request(self.port, &format!("POST /api/{name}"), &headers, &parameters.to_string());
        (response.status, serde_json::from_str(&response.body).unwrap())
    }

    #[track_caller]
    pub fn call(&self, name: &str, parameters: &Json) -> Json {
        let (status, result) = self.try_call(name, parameters);
        assert_eq!(status, 200, "{name} {parameters}: {result}");
        result
    }

    /// Asserts that a request is refused with this status, and with an error that contains this text.
    #[track_caller]
    pub fn assert_refuses(&self, name: &str, parameters: &Json, status: u16, text: &str) {
        let (found, result) = self.try_call(name, parameters);
        assert!(found == status && contains(&result["error"], text), "{parameters}: {found} {result}");
    }

    /// Returns the first overview that meets a condition.
    #[track_caller]
    pub fn wait_until(&self, what: &str, is_met: impl Fn(&Json) -> bool) -> Json {
        wait_for(what, LATER, || Some(self.call("overview", &json!({}))).filter(&is_met))
    }

    /// Waits for an event whose text and cause contain these parts.
    #[track_caller]
    pub fn wait_for_event(&self, text: &str, cause: &str) -> Json {
        let is_it = |event: &&Json| contains(&event["text"], text) && contains(&event["cause"], cause);
        let find = |overview: &Json| overview["events"].as_array().unwrap().iter().find(is_it).cloned();
        find(&self.wait_until(text, |overview| find(overview).is_some())).unwrap()
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Sends one request to a port of this machine. `line` has the method and the path.
pub fn request(port: u16, line: &str, headers: &str, body: &str) -> Response {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(LATER * 2)).unwrap();
    let text = format!("{line} HTTP/1.1\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(text.as_bytes()).unwrap();
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head).unwrap() > "\r\n".len() {}
    let head = head.to_lowercase();
    let mut body = vec![0; field(&head, "content-length").unwrap().parse().unwrap()];
    reader.read_exact(&mut body).unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    Response { status, head, body: String::from_utf8(body).unwrap() }
}

/// One field of each object of a list, as text.
pub fn column(list: &Json, name: &str) -> Vec<String> {
    let text = |entry: &Json| entry[name].as_str().map_or_else(|| entry[name].to_string(), str::to_owned);
    list.as_array().unwrap().iter().map(text).collect()
}

/// The id of a key or another name.
pub fn id(name: impl AsRef<[u8]>) -> String {
    name.as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

pub fn contains(text: &Json, part: &str) -> bool {
    text.as_str().is_some_and(|text| text.contains(part))
}

/// The node with this address in an overview. Null if there is none.
pub fn node(overview: &Json, address: &str) -> Json {
    overview["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .find(|node| node["address"] == address)
        .cloned()
        .unwrap_or_default()
}
