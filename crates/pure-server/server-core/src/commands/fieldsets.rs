//! The subcommands of HIMPORT that concern only the connection.

use crate::context::ConnectionContext;
use shoal_protocol::{Arguments, Outcome};

pub(super) fn prepare(context: &mut ConnectionContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let name = arguments.take()?;
    context.session.fieldsets.prepare(name, arguments.rest())?;
    context.reply().ok();
    Ok(())
}

pub(super) fn discard(context: &mut ConnectionContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let has_existed = context.session.fieldsets.discard(arguments.take()?);
    context.reply().integer(i64::from(has_existed));
    Ok(())
}

pub(super) fn discard_all(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    let count = context.session.fieldsets.discard_all();
    context.reply().integer(count as i64);
    Ok(())
}

pub(super) fn help(context: &mut ConnectionContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "PREPARE <fieldset> <field> [<field> ...]",
        "    Give a list of fields a name, for this connection.",
        "SET <key> <fieldset> <value> [<value> ...]",
        "    Create or replace a hash, with one value for each field.",
        "DISCARD <fieldset>",
        "    Delete a fieldset. Its hashes stay.",
        "DISCARDALL",
        "    Delete all fieldsets of this connection.",
    ]);
    Ok(())
}
