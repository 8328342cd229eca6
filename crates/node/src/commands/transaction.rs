//! MULTI, EXEC, DISCARD, WATCH, UNWATCH, RESTRICT.

use super::running::run_transaction;
use crate::context::NodeContext;
use crate::scripts::Rest;
use shoal_acl::User;
use shoal_protocol::command::Properties;
use shoal_protocol::{Arguments, ErrorReply, Outcome, errors};
use shoal_server_core::{Close, Restriction, Transaction};
use std::sync::Arc;

pub(super) fn multi(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    if context.session.transaction.is_some() {
        return Err(ErrorReply::new("ERR MULTI calls can not be nested"));
    }
    context.session.transaction = Some(Transaction::default());
    context.reply_ok()
}

/// A node sends RESTRICT before a forwarded script. After an error, the commands behind it must not run with more rights.
pub(super) fn restrict(context: &mut NodeContext<'_>, mut arguments: Arguments<'_>) -> Outcome {
    let Some(transaction) = &mut context.session.transaction else {
        context.session.close = Close::AfterReply;
        return Err(ErrorReply::new("ERR RESTRICT without MULTI"));
    };
    let (name, mut user) = (arguments.take()?.to_vec(), User::new(false));
    let applied = arguments.rest().try_for_each(|rule| user.apply(rule, false));
    if applied.is_err() || transaction.restriction.is_some() {
        transaction.is_spoilt = true;
        return Err(ErrorReply::new("ERR RESTRICT needs valid ACL rules, once in a transaction"));
    }
    transaction.restriction = Some(Arc::new(Restriction { name, user }));
    context.reply_ok()
}

pub(super) fn discard(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    if context.session.transaction.take().is_none() {
        return Err(ErrorReply::new("ERR DISCARD without MULTI"));
    }
    context.node.base.observers_mut().watchers.forget(context.handle, context.session);
    context.reply_ok()
}

pub(super) fn exec(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    let is_broken = context.session.watches.is_broken || has_expired_watch(context);
    let Some(transaction) = context.session.transaction.take() else {
        return Err(ErrorReply::new("ERR EXEC without MULTI"));
    };
    context.node.base.observers_mut().watchers.forget(context.handle, context.session);
    if transaction.is_spoilt {
        return Err(errors::EXEC_ABORT);
    }
    if is_broken {
        context.reply().null_array();
        return Ok(());
    }
    let has_script = || transaction.queue.iter().any(|(command, _)| command.has(Properties::SCRIPT));
    if context.session.takes_trials() && has_script() {
        context.node.base.begin_trial(true);
    }
    let mark = context.session.output.mark();
    context.reply().array(transaction.queue.len());
    let rest = Rest {
        queue: transaction.queue.into_iter(),
        now: context.now,
        replies: Vec::new(),
        command: context.command,
        restriction: transaction.restriction,
        closes_transaction: context.node.base.changes_mut().open_transaction(),
    };
    run_transaction(context, rest, mark);
    Ok(())
}

/// Whether a watched key has expired. Keys that had already expired before WATCH do not count.
pub(super) fn has_expired_watch(context: &NodeContext<'_>) -> bool {
    let now_ms = context.now.unix_ms();
    context.session.watches.keys.iter().any(|(database, key)| {
        let expiry_ms = context.node.base.dataset().expiry_ms(*database, key);
        expiry_ms.is_some_and(|at| at <= now_ms) && !context.session.watches.expired.contains(key)
    })
}

pub(super) fn watch(context: &mut NodeContext<'_>, arguments: Arguments<'_>) -> Outcome {
    if context.session.transaction.is_some() {
        return Err(ErrorReply::new("ERR WATCH inside MULTI is not allowed"));
    }
    // The transaction will fail anyway, so it needs no further watches.
    if !context.session.watches.is_broken {
        for key in arguments.rest() {
            let expiry_ms = context.node.base.dataset().expiry_ms(context.session.database, key);
            let is_expired = expiry_ms.is_some_and(|at| at <= context.now.unix_ms());
            context.node.base.observers_mut().watchers.add(context.handle, context.session, key, is_expired);
        }
    }
    context.reply_ok()
}

pub(super) fn unwatch(context: &mut NodeContext<'_>, _: Arguments<'_>) -> Outcome {
    context.node.base.observers_mut().watchers.forget(context.handle, context.session);
    context.reply_ok()
}
