//! The subcommands of ACL that use files or random numbers: GENPASS, LOAD and SAVE.

use crate::context::ConnectionContext;
use crate::host::{AclHost, LogLevel};
use shoal_protocol::{Arguments, CommandId, ErrorReply, Outcome, errors};

const DEFAULT_BITS: i64 = 256;
const BITS_MAX: i64 = 4096;

const NO_FILE: ErrorReply = ErrorReply::new(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER \
     command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users \
     in the Redis configuration.",
);

/// Runs ACL GENPASS, LOAD or SAVE.
///
/// # Errors
/// The error for the client.
pub fn acl_with_host<H: AclHost + ?Sized>(
    context: &mut ConnectionContext<'_>,
    host: &mut H,
    arguments: Arguments<'_>,
) -> Outcome {
    match context.command.id {
        CommandId::AclGenpass => genpass(context, host, arguments),
        CommandId::AclLoad => load(context, host),
        CommandId::AclSave => save(context, host),
        _ => Err(errors::unknown_command(context.command.name.as_bytes(), &[])),
    }
}

fn genpass<H: AclHost + ?Sized>(
    context: &mut ConnectionContext<'_>,
    host: &mut H,
    mut arguments: Arguments<'_>,
) -> Outcome {
    let bits = if arguments.is_empty() { DEFAULT_BITS } else { arguments.take_i64()? };
    if !(1..=BITS_MAX).contains(&bits) {
        return Err(ErrorReply::from(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to \
             {BITS_MAX}"
        )));
    }
    let digits = (bits as usize).div_ceil(4);
    let mut bytes = vec![0; digits.div_ceil(2)];
    host.fill_random(&mut bytes).map_err(|error| ErrorReply::from(format!("ERR {error}")))?;
    let mut text: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    text.truncate(digits);
    context.reply().bulk(text.as_bytes());
    Ok(())
}

fn load<H: AclHost + ?Sized>(context: &mut ConnectionContext<'_>, host: &mut H) -> Outcome {
    let path = file_path(context)?;
    let content =
        host.read_file(&path).and_then(|content| content.ok_or("No such file or directory".to_owned()));
    let content = content.map_err(|error| {
        ErrorReply::from(format!("ERR Error loading ACLs, opening file '{path}': {error}"))
    })?;
    let core = &mut *context.core;
    let removed =
        core.users.load(&path, &content).map_err(|errors| ErrorReply::with_words("ERR {}", &[&errors]))?;
    for warning in core.users.warnings() {
        host.log(LogLevel::Warning, &warning);
    }
    core.enforce_users(context.handle, context.session, &removed, |_| true);
    context.reply().ok();
    Ok(())
}

fn save<H: AclHost + ?Sized>(context: &mut ConnectionContext<'_>, host: &mut H) -> Outcome {
    let path = file_path(context)?;
    let text: Vec<u8> = context.core.users.lines().flat_map(|line| line.into_iter().chain(*b"\n")).collect();
    if let Err(error) = host.replace_file(&path, &text) {
        host.log(LogLevel::Warning, &format!("The ACL file was not saved: {error}"));
        return Err(ErrorReply::new(
            "ERR There was an error trying to save the ACLs. Please check the server logs for more information",
        ));
    }
    context.reply().ok();
    Ok(())
}

fn file_path(context: &ConnectionContext<'_>) -> Result<String, ErrorReply> {
    let path = &context.core.config.aclfile;
    if path.is_empty() { Err(NO_FILE) } else { Ok(path.clone()) }
}
