//! The client against a server on the loopback interface that fails as real ones do.

use super::*;
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpListener;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};

/// The heads of all requests so far, in lower case.
type Heads = Arc<Mutex<Vec<String>>>;

/// `answer` gets these heads, and returns the bytes of the reply to the last one.
fn serve(answer: impl Fn(&[String]) -> String + Send + 'static) -> (Bucket, Heads) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let heads = Heads::default();
    let builder = AmazonS3Builder::new()
        .with_endpoint(format!("http://{}", listener.local_addr().unwrap()))
        .with_access_key_id("test")
        .with_secret_access_key("test");
    let seen = Arc::clone(&heads);
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            let mut reader = BufReader::new(socket.unwrap());
            let mut head = String::new();
            while reader.read_line(&mut head).unwrap() > 2 {}
            head.make_ascii_lowercase();
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            std::io::copy(&mut reader.by_ref().take(length.unwrap_or(0)), &mut std::io::sink()).unwrap();
            let mut seen = seen.lock().unwrap();
            seen.push(head);
            _ = reader.get_mut().write_all(answer(&seen).as_bytes());
        }
    });
    (Bucket::with(builder, "bucket/prefix").unwrap(), heads)
}

fn reply(status: u16, headers: &str, body: &str) -> String {
    format!(
        "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: \"e\"\r\n{headers}Content-Length: {}\r\n\r\n{body}",
        body.len()
    )
}

fn refusal(status: u16, code: &str, message: &str) -> String {
    reply(status, "", &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

fn count(heads: &[String], text: &str) -> usize {
    heads.iter().filter(|head| head.contains(text)).count()
}

#[test]
fn the_needs_of_a_server_are_learned_once() {
    let (bucket, heads) = serve(|heads| match &heads[heads.len() - 1] {
        head if head.contains("if-none-match:") => refusal(501, "NotImplemented", ""),
        head if !head.contains("x-amz-checksum-sha256:") => {
            refusal(400, "InvalidRequest", "Content-MD5 is required")
        }
        _ => reply(200, "", ""),
    });
    ["a/1", "a/2", "a/3"].into_iter().for_each(|name| bucket.write(name, b"x").unwrap());
    assert_eq!(heads.lock().unwrap().len(), 5);
}

#[test]
fn only_the_failed_part_is_sent_again() {
    let (bucket, heads) = serve(|heads| match &heads[heads.len() - 1] {
        head if head.contains("?uploads") => reply(200, "", "<R><UploadId>1</UploadId></R>"),
        head if head.starts_with("post") => reply(200, "", "<R><ETag>e</ETag></R>"),
        head if head.contains("partnumber=2") && count(heads, "partnumber=2") == 1 => {
            refusal(500, "InternalError", "")
        }
        head if head.contains("partnumber=2") && count(heads, "partnumber=2") == 2 => {
            refusal(400, "RequestTimeout", "")
        }
        _ => reply(200, "", ""),
    });
    let file = tempfile::tempfile().unwrap();
    file.set_len(PART_BYTES + 1).unwrap();
    bucket.write_file("a/1", &file).unwrap();
    let heads = heads.lock().unwrap();
    assert_eq!(["?uploads", "partnumber=1", "partnumber=2"].map(|text| count(&heads, text)), [1, 1, 3]);
}

#[test]
fn a_broken_download_continues_at_its_byte() {
    let (bucket, _) = serve(|heads| {
        let range = heads[heads.len() - 1]
            .lines()
            .find_map(|line| line.strip_prefix("range: bytes=")?.strip_suffix('-'));
        match range.map(|start| start.parse::<usize>().unwrap()) {
            None => reply(200, "", "abcdef").replace("cdef", ""),
            Some(_) if heads.len() == 2 => refusal(503, "SlowDown", ""),
            Some(start) => reply(206, &format!("Content-Range: bytes {start}-5/6\r\n"), &"abcdef"[start..]),
        }
    });
    let mut bytes = Vec::new();
    let read = bucket.read("a/1", &mut |piece| {
        bytes.extend_from_slice(piece);
        ControlFlow::Continue(())
    });
    assert_eq!((read, bytes), (Ok(()), b"abcdef".to_vec()));
}

#[test]
fn a_first_request_outlasts_a_throttled_bucket() {
    let until = Instant::now() + WRITE_RETRY_TIME + Duration::from_millis(PAUSES.longest_ms());
    let (bucket, _) = serve(move |_| match Instant::now() < until {
        true => refusal(503, "SlowDown", ""),
        false => refusal(404, "NoSuchKey", ""),
    });
    let read = bucket.read("a", &mut |_| std::ops::ControlFlow::Continue(()));
    assert_eq!(read.unwrap_err().kind, ErrorKind::Missing);
}

#[test]
fn refusals_have_kinds() {
    for (status, code, kind) in [
        (400, "ExpiredToken", ErrorKind::Access),
        (403, "RequestTimeTooSkewed", ErrorKind::Storage),
        (404, "NoSuchBucket", ErrorKind::Storage),
        (404, "NoSuchKey", ErrorKind::Missing),
    ] {
        let (bucket, heads) = serve(move |_| refusal(status, code, ""));
        assert_eq!(bucket.read("a/1", &mut |_| ControlFlow::Continue(())).unwrap_err().kind, kind);
        assert_eq!(heads.lock().unwrap().len(), 1);
    }
}

#[test]
fn a_server_without_bulk_deletion_gets_single_ones() {
    let (bucket, heads) = serve(|heads| match &heads[heads.len() - 1] {
        head if head.starts_with("post") => refusal(400, "NotImplemented", ""),
        head if head.contains("a/1") => refusal(404, "NoSuchKey", ""),
        _ => reply(204, "", ""),
    });
    for names in [["a/1", "a/2"], ["a/3", "a/4"]] {
        bucket.delete(&names.map(String::from)).unwrap();
    }
    assert_eq!(["post /", "delete /"].map(|text| count(&heads.lock().unwrap(), text)), [1, 4]);
}
