//! Sends a request outside of a transaction to the server of its keys.

use super::pauses::{Attempt, PauseCause};
use super::routes::Route;
use super::sender::{Call, Sender};
use super::subscriptions::Subscriptions;
use super::{split, tracking, transactions};
use crate::clients::Shape;
use crate::encoded::encoded;
use crate::expected::Task;
use crate::{link_choice, replicas, tunnels};
use shoal_protocol::{CommandId, Request};

/// Finds the home of a request, and sends it there.
pub(super) fn run_by_route(
    sender: &mut Sender<'_>,
    subscriptions: &mut Subscriptions,
    call: Call<'_>,
) -> Attempt {
    let Call { client, route, request, .. } = call;
    let home = match route {
        Route::Subscription if sender.state.settings().has_views => {
            subscriptions.run(sender, call);
            return Ok(());
        }
        Route::Here | Route::Any | Route::Tunnel | Route::Tracking => Ok(None),
        Route::Key(index) => Ok(Some(sender.state.pool_mut().home_of(request.argument(index)))),
        Route::Subscription | Route::Channels => Ok(Some(sender.state.pool_mut().home_of(b""))),
        Route::Keys | Route::Waiting | Route::Own => sender.home_of_keys(call),
        Route::Split(kind) => return split::send_parts(sender, call, kind, &[]),
        Route::All(kind) => return split::send_to_all(sender, call, kind),
        Route::Scan => return split::scan(sender, call),
    };
    match home.map(|home| home.unwrap_or_else(|| sender.state.pool_mut().any_home())) {
        Ok(Some(home)) => return run_at(sender, subscriptions, call, home),
        Ok(None) => sender.reply_for_empty_pool(client),
        Err(refusal) => sender.refuse(client, &refusal),
    }
    Ok(())
}

/// Sends a request whose keys have this home.
pub(super) fn run_at(
    sender: &mut Sender<'_>,
    subscriptions: &mut Subscriptions,
    call: Call<'_>,
    home: usize,
) -> Attempt {
    let Call { now, client, route, request, .. } = call;
    if !call.restriction.is_empty() {
        transactions::send_restricted(sender, call, home);
        return Ok(());
    }
    if route == Route::Waiting {
        sender.state.client_mut(client).block(now.monotonic, call.id(), &request);
        sender.send_to_primary(&call, home, encoded(&request), Task::Waiting, 0);
        return Ok(());
    }
    let is_read = sender.suits_replica(&call);
    match (sender.state.reach(home, is_read), route) {
        (Err(error), _) => {
            let expected = sender.expect(&call, Shape::Whole);
            sender.delay(&call, expected, home, encoded(&request), &error);
        }
        (Ok(_), Route::Subscription) => subscriptions.run(sender, call),
        (Ok(server), Route::Tracking) => tracking::run(sender, call, server)?,
        (Ok(server), Route::Tunnel) => {
            let link = tunnels::open(sender.state, sender.core, now, client, server);
            pass_through_tunnel(sender, link, &request)?;
        }
        (Ok(server), _) => {
            sender.adapt_lane(&call);
            let link = link_choice::choose(sender.state, sender.core, server, client);
            if link_choice::is_full_for(sender.state, sender.core, client, link, 1) {
                return Err(PauseCause::Link(link));
            }
            sender.forward(call, link, Task::Usual);
            if call.id() == Some(CommandId::EvalRo) && sender.state.server(server).is_replica() {
                replicas::share_script(sender.state, sender.core, now, client, home, request.argument(1));
            }
        }
    }
    Ok(())
}

pub(super) fn pass_through_tunnel(sender: &mut Sender<'_>, link: usize, request: &Request<'_>) -> Attempt {
    if sender.state.link(link).is_full(sender.core, 1) {
        return Err(PauseCause::Link(link));
    }
    sender.state.send_stream(sender.core, link, |output| request.write_to(output));
    Ok(())
}
