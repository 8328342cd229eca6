//! Runs a command of the manager for a person, or with `--json` for a script. `docs/manager-schema.json`
//! describes the JSON objects.

use super::commands::{self, Body};
use super::flags::CommandLine;
use crate::format::{format_reply, raw};
use crate::options::{Options, insert_standard_input};
use crate::text::lossy;
use serde_json::{Value as Json, json};
use shoal_manager::operator::{Manner, Transcript};
use shoal_manager::{Access, Context, Operator};
use shoal_protocol::value::Value;
use shoal_terminal::exit::Outcome;
use shoal_terminal::frontend;
use shoal_terminal::output::{self, out};

/// Carries out the command of the options. Returns the exit code.
pub(crate) fn run(options: &Options) -> Outcome<i32> {
    let name = options.cluster_command.clone().unwrap_or_default();
    let mut arguments = options.cluster_arguments.clone();
    insert_standard_input(&options.standard_input, &mut arguments)?;
    let body = commands::find(&name, &arguments)?;
    let mut own = Vec::new();
    let flags = &options.cluster;
    let line = CommandLine { name: &lossy(&name), arguments: &arguments, flags };
    let access = Access { limits: flags.limits, ..Access::new(options.server.login.clone()) };
    let manner = Manner {
        style: flags.style,
        is_json: options.format.is_json(),
        is_verbose: options.verbose,
        says_yes: flags.yes,
    };
    let command = |operator: &Operator| match body {
        Body::Manager(function) => function(line, &Context::new(access, operator.clone())),
        Body::Call => call(line, &Context::new(access, operator.clone()), options, &mut own),
        Body::Help => {
            own = commands::help_text(b"help", &arguments).into_bytes();
            Ok(0)
        }
    };
    let outcome = if options.format.is_json() {
        let (outcome, mut transcript) = Transcript::of(manner, |operator| {
            command(&operator).inspect_err(|error| error.report(&operator))
        });
        match serde_json::from_str(&lossy(&own)) {
            Ok(object) => transcript.answer = Some(object),
            Err(_) => transcript.text += &lossy(&own),
        }
        let code = outcome.unwrap_or(1);
        out!("{}\n", to_json(&lossy(&name), code, transcript));
        Ok(code)
    } else {
        frontend::attend(manner, command).inspect(|_| output::write_out_bytes(&own))
    };
    output::flush();
    outcome
}

/// Prints each reply at once, or collects all in one JSON `object`. With `-e`, the exit code is 1 unless all
/// chosen nodes have run the command.
fn call(
    line: CommandLine<'_>,
    context: &Context,
    options: &Options,
    object: &mut Vec<u8>,
) -> shoal_manager::Outcome<i32> {
    let mut pairs = Vec::new();
    let have_run = shoal_manager::call::run(&line.call()?, context, |address, reply| match reply {
        _ if options.format.is_json() => {
            let reply = reply.unwrap_or_else(|error| Value::Error(error.into_bytes()));
            pairs.push((Value::Bulk(address.into_bytes()), reply));
        }
        Ok(reply) => {
            let mut text = format!("{address}: ").into_bytes();
            raw::write(&reply, &options.delimiters.element, &mut text);
            text.push(b'\n');
            output::write_out_bytes(&text);
        }
        Err(_) => out!("{address}: Failed!\n"),
    })?;
    if options.format.is_json() {
        *object = format_reply(&Value::Map(pairs), options.format, &options.delimiters);
    }
    Ok(i32::from(!have_run && options.error_code))
}

/// The command's own object, or else the common one.
fn to_json(command: &str, code: i32, Transcript { text, fields, answer }: Transcript) -> Json {
    let messages: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
    answer.unwrap_or_else(|| {
        json!({"command": command, "ok": code == 0, "exit_code": code, "messages": messages, "result": fields})
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_becomes_messages() {
        let fields = [("node".to_owned(), json!("abc"))].into_iter().collect();
        let transcript = Transcript { text: ">>> one\n\n[OK] two\n".into(), fields, answer: None };
        let expected = json!({
            "command": "add-node", "ok": false, "exit_code": 1,
            "messages": [">>> one", "[OK] two"], "result": {"node": "abc"},
        });
        assert_eq!(to_json("add-node", 1, transcript), expected);
    }

    #[test]
    fn json_objects_of_commands_are_kept() {
        let transcript = Transcript { answer: Some(json!({"ok": true})), ..Transcript::default() };
        assert_eq!(to_json("check", 0, transcript), json!({"ok": true}));
    }
}
