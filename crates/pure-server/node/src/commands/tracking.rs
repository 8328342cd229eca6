//! The commands for client-side caching: CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO.

use crate::context::NodeContext;
use crate::key_observers::{Redirect, TrackingOptions};
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};

/// The reply about the redirection of a client that tracks no keys.
const NOT_TRACKING: i64 = -1;

pub(super) fn tracking(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let switch = arguments.take()?;
    let options = take_options(context, arguments)?;
    if switch.eq_ignore_ascii_case(b"on") {
        context.node.base.observers_mut().tracking.begin(context.handle, context.session, options)?;
    } else if switch.eq_ignore_ascii_case(b"off") {
        context.node.base.observers_mut().tracking.end(context.handle, context.session);
    } else {
        return Err(errors::SYNTAX);
    }
    context.reply_ok()
}

fn take_options(
    context: &mut NodeContext<'_>,
    mut arguments: Arguments<'_>,
) -> Result<TrackingOptions, ErrorReply> {
    let mut options = TrackingOptions::default();
    while let Some(option) = arguments.take_optional() {
        match option.to_ascii_lowercase().as_slice() {
            b"redirect" if !arguments.is_empty() => {
                if options.redirect.is_some() {
                    return Err(ErrorReply::new("ERR A client can only redirect to a single other client"));
                }
                options.redirect = Some(find_client(context, arguments.take_i64()?)?);
            }
            b"prefix" if !arguments.is_empty() => options.prefixes.push(arguments.take()?.to_vec()),
            b"bcast" => options.broadcast = true,
            b"optin" => options.opt_in = true,
            b"optout" => options.opt_out = true,
            b"noloop" => options.no_loop = true,
            _ => return Err(errors::SYNTAX),
        }
    }
    Ok(options)
}

/// The client of this id. It must exist now, although it may disconnect later.
fn find_client(context: &NodeContext<'_>, id: i64) -> Result<Redirect, ErrorReply> {
    let mut clients = context.node.base.core().clients.iter().chain([(context.handle, &*context.session)]);
    let found = clients.find(|(_, session)| session.id.cast_signed() == id);
    let (handle, session) =
        found.ok_or(ErrorReply::new("ERR The client ID you want redirect to does not exist"))?;
    Ok(Redirect { id: session.id, handle })
}

pub(super) fn caching(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    context.node.base.observers_mut().tracking.take_caching_word(context.handle, arguments.take()?)?;
    context.reply_ok()
}

pub(super) fn getredir(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let client = context.node.base.observers().tracking.client(context.session);
    let id = client.map_or(NOT_TRACKING, |client| client.redirect_id().cast_signed());
    context.reply().integer(id);
    Ok(())
}

pub(super) fn trackinginfo(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let NodeContext { node, session, .. } = context;
    let client = node.base.observers().tracking.client(session);
    let flags = client.map_or(vec!["off"], |client| client.flags());
    let mut reply = session.reply();
    reply.map(3);
    reply.field("flags").set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag.as_bytes()));
    reply.field("redirect").integer(client.map_or(NOT_TRACKING, |client| client.redirect_id().cast_signed()));
    reply.field("prefixes").bulks(client.map_or(Vec::new(), |client| client.prefixes().iter().collect()));
    Ok(())
}
