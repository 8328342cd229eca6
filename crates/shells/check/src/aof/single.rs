//! The check of a single append-only file, which may begin with a snapshot.

use super::{Aborted, Finding, Repair, Report};
use crate::rdb;
use serde_json::json;
use shoal_event_loop::error_text;
use shoal_formats::aof::BlockHead;
use shoal_protocol::number::leading_integer;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

/// The size of the read buffer.
const READ_BYTES: usize = 256 * 1024;
/// The maximum length of a line with a number, including the line end.
const NUMBER_LINE_MAX_BYTES: u64 = 127;
/// The maximum length of a comment line, including the line end.
const REMARK_MAX_BYTES: u64 = 1023;
/// The number of bytes kept of each argument. The check needs only the names MULTI and EXEC.
const WORD_KEPT_BYTES: usize = 8;

/// A file to check.
pub(super) struct Target<'a> {
    pub name: &'a str,
    pub path: &'a Path,
    /// The file is the last one in the loading order. Only its end may be cut off.
    pub is_last: bool,
    /// The file begins with a snapshot.
    pub has_preamble: bool,
}

/// Checks the files of a list one after another.
pub(super) struct Checker {
    pub repair: Repair,
    /// The current line number, counted over all files.
    line: u64,
    /// The offset at which the last read element begins.
    began: u64,
    error: Option<String>,
}

/// The reason why the check stops reading commands.
enum Stop {
    End,
    /// Invalid data. [`Checker::error`] contains the reason.
    Damaged,
    /// The offset of the first data after the requested time. The file is cut off here.
    TooYoung(u64),
    Unreadable,
}

impl From<io::Error> for Stop {
    fn from(_: io::Error) -> Self {
        Self::Unreadable
    }
}

impl Checker {
    pub(super) fn new(repair: Repair) -> Self {
        Self { repair, line: 1, began: 0, error: None }
    }

    /// Checks a file, and repairs it if this is requested and possible.
    pub(super) fn check(&mut self, report: &mut Report, target: &Target<'_>) -> Result<Finding, Aborted> {
        let path = target.path.display();
        let opened = OpenOptions::new().read(true).write(true).open(target.path);
        let opened = opened.and_then(|file| Ok((file.metadata()?.len(), file)));
        let (size, file) = opened.map_err(|error| {
            report.abort(&format!("Cannot open file {path}: {}, aborting...", error_text(&error)))
        })?;
        if size == 0 {
            return Ok(Finding::Empty);
        }
        let start = if target.has_preamble { check_preamble(report, target, &file)? } else { 0 };
        let failed = |report: &mut Report| {
            report.abort(&format!("Failed to read from AOF {}, aborting...", target.name))
        };
        let mut source = Source::new(&file, start).map_err(|_| failed(report))?;
        let mut is_in_transaction = 0_i64;
        let mut sound_bytes = start;
        let stop = loop {
            if is_in_transaction == 0 {
                sound_bytes = source.position;
            }
            let next = match source.peek().map_err(|_| failed(report))? {
                None => Some(Stop::End),
                Some(b'#') => self.remark(report, target, &mut source)?,
                Some(b'*') => self.command(target, &mut source, &mut is_in_transaction).err(),
                Some(_) => {
                    report.say(&format!("AOF {} format error", target.name));
                    Some(Stop::Damaged)
                }
            };
            if let Some(stop) = next {
                break stop;
            }
        };
        match stop {
            Stop::TooYoung(offset) => return self.cut_at_timestamp(report, target, &file, offset, size),
            Stop::End if is_in_transaction != 0 && self.error.is_none() => {
                self.complain("Reached EOF before reading EXEC for MULTI");
            }
            Stop::Unreadable => return Err(failed(report)),
            Stop::End | Stop::Damaged => {}
        }
        if let Some(error) = &self.error {
            report.say(error);
        }
        self.conclude(report, target, &file, size, sound_bytes)
    }

    /// Records an error for the last read element.
    fn complain(&mut self, problem: &str) -> Stop {
        self.error = Some(format!("0x{:16x}: {problem}", self.began));
        Stop::Damaged
    }

    /// Reads a comment line, which begins with `#`.
    fn remark(
        &mut self,
        report: &mut Report,
        target: &Target<'_>,
        source: &mut Source<'_>,
    ) -> Result<Option<Stop>, Aborted> {
        self.began = source.position;
        let Ok(line) = source.line(REMARK_MAX_BYTES) else {
            let path = target.path.display();
            return Err(report.abort(&format!("Failed to read annotations from AOF {path}, aborting...")));
        };
        if BlockHead::is_stated_in(&line) {
            return Ok(self.block(&line, source).err());
        }
        let Some((wanted, text)) = self.repair.to_timestamp.zip(line.strip_prefix(b"#TS:")) else {
            return Ok(None);
        };
        let written = text.strip_suffix(b"\r\n").and_then(|text| std::str::from_utf8(text).ok());
        let Some(written) = written.and_then(|text| text.parse::<i64>().ok()) else {
            return Err(report.abort("Invalid timestamp annotation"));
        };
        if written <= wanted {
            return Ok(None);
        }
        let path = target.path.display();
        if self.began == 0 {
            let text = format!("AOF {path} has nothing before timestamp {wanted}, aborting...");
            return Err(report.abort(&text));
        }
        if !target.is_last {
            report.say(&format!(
                "Failed to truncate AOF {path} to timestamp {wanted} to offset {} because it is not the last file.",
                self.began
            ));
            return Err(report.abort(
                "If you insist, please delete all files after this file according to the manifest file and delete the \
                 corresponding records in manifest file manually. Then re-run redis-check-aof.",
            ));
        }
        Ok(Some(Stop::TooYoung(self.began)))
    }

    /// Compares the bytes behind this line with its checksum. A block without its end is checked as commands.
    fn block(&mut self, line: &[u8], source: &mut Source<'_>) -> Result<(), Stop> {
        let Some(head) = line.strip_suffix(b"\r\n").and_then(BlockHead::parse) else {
            return Err(self.complain("Damaged checksum"));
        };
        let block = source.look_ahead(head.length_bytes)?;
        if block.len() as u64 == head.length_bytes && head.check(&block, source.position).is_err() {
            return Err(self.complain(&format!("Wrong checksum of the next {} bytes", head.length_bytes)));
        }
        Ok(())
    }

    fn command(
        &mut self,
        target: &Target<'_>,
        source: &mut Source<'_>,
        is_in_transaction: &mut i64,
    ) -> Result<(), Stop> {
        for index in 0..self.number(source, b'*')? {
            let word = self.word(source)?;
            let (name, change, expected) = match word.to_ascii_uppercase().as_slice() {
                b"MULTI" if index == 0 => ("MULTI", 1, 1),
                b"EXEC" if index == 0 => ("EXEC", -1, 0),
                _ => continue,
            };
            *is_in_transaction += change;
            if *is_in_transaction != expected {
                return Err(self.complain(&format!("Unexpected {name} in AOF {}", target.path.display())));
            }
        }
        Ok(())
    }

    /// Reads a line that contains a prefix character and a number.
    fn number(&mut self, source: &mut Source<'_>, prefix: u8) -> Result<i64, Stop> {
        self.began = source.position;
        let line = source.line(NUMBER_LINE_MAX_BYTES)?;
        let first = *line.first().ok_or(Stop::End)?;
        if first != prefix {
            let wanted = char::from(prefix);
            let found = char::from(first);
            return Err(self.complain(&format!("Expected prefix '{wanted}', got: '{found}'")));
        }
        let (number, rest) = leading_number(&line[1..]);
        self.expect_line_end(rest).map(|()| number)
    }

    fn expect_line_end(&mut self, text: &[u8]) -> Result<(), Stop> {
        if text.starts_with(b"\r\n") {
            self.line += 1;
            return Ok(());
        }
        // The message is the one of Redis, where characters are signed.
        let byte = |index: usize| i32::from(text.get(index).copied().unwrap_or(0).cast_signed());
        Err(self.complain(&format!("Expected \\r\\n, got: {:02x}{:02x}", byte(0), byte(1))))
    }

    /// Reads an argument and returns its first bytes.
    fn word(&mut self, source: &mut Source<'_>) -> Result<Vec<u8>, Stop> {
        const END_BYTES: u64 = 2;
        let length = self.number(source, b'$')?;
        let Some(length) = u64::try_from(length).ok().filter(|length| *length <= i64::MAX as u64 - END_BYTES)
        else {
            let text =
                format!("Expected to read string of {length} bytes, which is not in the suitable range");
            return Err(self.complain(&text));
        };
        self.began = source.position;
        let expected = length + END_BYTES;
        let (word, end, count) = source.word(length)?;
        if count != expected {
            return Err(self.complain(&format!("Expected to read {expected} bytes, got {count} bytes")));
        }
        self.expect_line_end(&end).map(|()| word)
    }

    fn conclude(
        &self,
        report: &mut Report,
        target: &Target<'_>,
        file: &File,
        size: u64,
        sound_bytes: u64,
    ) -> Result<Finding, Aborted> {
        let name = target.name;
        let bad_bytes = size.saturating_sub(sound_bytes);
        let note = |report: &mut Report, status: &str| {
            report.files.push(self.to_json(name, size, sound_bytes, status));
        };
        if let Some(timestamp) = self.repair.to_timestamp
            && bad_bytes == 0
        {
            report.say(&format!("Truncate nothing in AOF {name} to timestamp {timestamp}"));
            note(report, "valid");
            return Ok(Finding::Valid);
        }
        report.say(&format!(
            "AOF analyzed: filename={name}, size={size}, ok_up_to={sound_bytes}, ok_up_to_line={}, diff={bad_bytes}",
            self.line
        ));
        if bad_bytes == 0 {
            note(report, "valid");
            return Ok(Finding::Valid);
        }
        note(report, if self.repair.fix { "damaged, to be cut off" } else { "damaged" });
        if !self.repair.fix {
            let text = format!("AOF {name} is not valid. Use the --fix option to try fixing it.");
            return Err(report.abort(&text));
        }
        if !target.is_last {
            let text = format!("Failed to truncate AOF {name} because it is not the last file");
            return Err(report.abort(&text));
        }
        report.say(&format!(
            "This will shrink the AOF {name} from {size} bytes, with {bad_bytes} bytes, to {sound_bytes} bytes"
        ));
        if !report.ask("Continue? [y/N]: ") {
            return Err(report.abort("Aborting..."));
        }
        cut(file, sound_bytes).map_err(|_| report.abort(&format!("Failed to truncate AOF {name}")))?;
        Ok(Finding::Cut)
    }

    fn cut_at_timestamp(
        &self,
        report: &mut Report,
        target: &Target<'_>,
        file: &File,
        offset: u64,
        size: u64,
    ) -> Result<Finding, Aborted> {
        let wanted = self.repair.to_timestamp.unwrap_or_default();
        let path = target.path.display();
        cut(file, offset)
            .map_err(|_| report.abort(&format!("Failed to truncate AOF {path} to timestamp {wanted}")))?;
        report.files.push(self.to_json(target.name, size, offset, "cut off at the timestamp"));
        Ok(Finding::CutAtTimestamp)
    }

    fn to_json(&self, name: &str, size: u64, sound_bytes: u64, status: &str) -> serde_json::Value {
        json!({
            "name": name, "size": size, "ok_up_to": sound_bytes, "ok_up_to_line": self.line, "status": status,
            "error": self.error,
        })
    }
}

fn cut(file: &File, size: u64) -> io::Result<()> {
    file.set_len(size)?;
    file.sync_all()
}

/// Checks the snapshot before the commands. Returns the offset of the first command.
fn check_preamble(report: &mut Report, target: &Target<'_>, file: &File) -> Result<u64, Aborted> {
    let checked = rdb::check(file).map_err(|error| {
        let path = target.path.display();
        report.abort(&format!("Cannot open file {path}: {}, aborting...", error_text(&error)))
    })?;
    report.say(rdb::to_text(&checked, target.name).trim_end_matches('\n'));
    if checked.damage.is_some() {
        return Err(report.abort("RDB preamble of AOF file is not sane, aborting."));
    }
    report.say("RDB preamble is OK, proceeding with AOF tail...");
    Ok(checked.bytes)
}

/// Parses the number at the beginning of the text, as `strtol` of C does.
/// Returns the number and the rest of the text.
fn leading_number(text: &[u8]) -> (i64, &[u8]) {
    let trimmed = text.trim_ascii_start();
    let unsigned = trimmed.strip_prefix(b"-").or(trimmed.strip_prefix(b"+")).unwrap_or(trimmed);
    match unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count() {
        0 => (0, text),
        digits => (leading_integer(text), &unsigned[digits..]),
    }
}

/// The file with the current read position.
struct Source<'a> {
    reader: BufReader<&'a File>,
    position: u64,
}

impl<'a> Source<'a> {
    fn new(mut file: &'a File, position: u64) -> io::Result<Self> {
        file.seek(SeekFrom::Start(position))?;
        Ok(Self { reader: BufReader::with_capacity(READ_BYTES, file), position })
    }

    fn peek(&mut self) -> io::Result<Option<u8>> {
        Ok(self.reader.fill_buf()?.first().copied())
    }

    /// Returns at most `max_bytes`, and stays at the position.
    fn look_ahead(&mut self, max_bytes: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let count = self.reader.by_ref().take(max_bytes).read_to_end(&mut bytes)?;
        self.reader.seek_relative(-(count as i64))?;
        Ok(bytes)
    }

    /// Reads up to the end of the line, but at most `max_bytes`.
    fn line(&mut self, max_bytes: u64) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        let count = self.reader.by_ref().take(max_bytes).read_until(b'\n', &mut line)?;
        self.position += count as u64;
        Ok(line)
    }

    /// Reads an argument of this length and the two bytes after it.
    /// Returns the beginning of the argument, the two bytes, and the number of bytes read.
    fn word(&mut self, length: u64) -> io::Result<(Vec<u8>, Vec<u8>, u64)> {
        let mut word = Vec::new();
        let kept =
            self.reader.by_ref().take(length.min(WORD_KEPT_BYTES as u64)).read_to_end(&mut word)? as u64;
        let skipped = io::copy(&mut self.reader.by_ref().take(length - kept), &mut io::sink())?;
        let mut end = Vec::new();
        let ended = self.reader.by_ref().take(2).read_to_end(&mut end)? as u64;
        let count = kept + skipped + ended;
        self.position += count;
        Ok((word, end, count))
    }
}
