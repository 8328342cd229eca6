//! MODULE: this server has no modules and cannot load any.

use crate::context::NodeContext;
use shoal_protocol::{Arguments, ErrorReply, Outcome};

pub(super) fn list(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply().array(0);
    Ok(())
}

pub(super) fn load(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let path = String::from_utf8_lossy(arguments.take()?).into_owned();
    context.warn(&format!("Module {path} failed to load: this server takes no modules"));
    Err(ErrorReply::new("ERR Error loading the extension. Please check the server logs."))
}

pub(super) fn unload(_: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    Err(ErrorReply::new("ERR Error unloading module: no such module with that name"))
}

pub(super) fn help(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.reply_help(&[
        "LIST",
        "    The modules: none.",
        "LOAD <path> [<arg> ...]",
        "    Not possible with this server.",
        "LOADEX <path> [[CONFIG NAME VALUE]...] [ARGS ...]",
        "    Not possible with this server.",
        "UNLOAD <name>",
        "    Not possible with this server.",
    ]);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::testing::Fixture;

    #[test]
    fn there_are_none() {
        let mut fixture = Fixture::with_configuration(&[("enable-module-command", "no")]);
        fixture.check("MODULE LIST", "[]");
        fixture.check_start("MODULE LOAD x", "-ERR MODULE command not allowed.");
        fixture.check_start("MODULE UNLOAD x", "-ERR MODULE command not allowed.");
        fixture.check("MODULE", "-ERR wrong number of arguments for 'module' command");
        let mut fixture = Fixture::with_configuration(&[("enable-module-command", "yes")]);
        fixture.check_all(&[
            ("MODULE LOAD x", "-ERR Error loading the extension. Please check the server logs."),
            ("MODULE UNLOAD x", "-ERR Error unloading module: no such module with that name"),
        ]);
    }
}
