//! Tests of the kinds of errors.

use super::*;
use crate::errors;

#[test]
fn the_errors_of_shoal_have_their_kinds() {
    for (error, code) in [
        (errors::LOADING, ErrorCode::Loading),
        (errors::TRY_AGAIN, ErrorCode::TryAgain),
        (errors::BUSY_KEY, ErrorCode::BusyKey),
        (errors::OUT_OF_MEMORY, ErrorCode::OutOfMemory),
        (errors::NO_SUCH_KEY, ErrorCode::NoSuchKey),
        (errors::SYNTAX, ErrorCode::Syntax),
        ("ERR syntax error, LIMIT needs BYSCORE".into(), ErrorCode::General),
        (errors::DB_OUT_OF_RANGE, ErrorCode::NoSuchDatabase),
        (errors::LONG_REPLY, ErrorCode::LongReply),
        (errors::LONG_REPLY_OF_WRITE, ErrorCode::LongReply),
        (errors::CROSS_SLOT, ErrorCode::CrossSlot),
        (crate::partners::NEEDS_PARTNERS, ErrorCode::NeedsPartners),
        (errors::unknown_command(b"x", &[b"payload"]), ErrorCode::UnknownCommand),
        (errors::unknown_subcommand("cluster", b"x"), ErrorCode::UnknownArgument),
    ] {
        assert_eq!(ErrorCode::of(error.as_bytes()), code, "{error}");
    }
}

#[test]
fn only_the_whole_first_word_is_the_code() {
    assert_eq!(ErrorCode::of_reply(b"-BUSY\r\n"), Some(ErrorCode::Busy));
    assert_eq!(ErrorCode::of_reply(b"-BUSYGROUP exists\r\n"), Some(ErrorCode::Other));
    assert_eq!(ErrorCode::of_reply(b"-ERR LOADING\r\n"), Some(ErrorCode::General));
    assert_eq!(ErrorCode::of_reply(b"-ERR syntax error\r\n"), Some(ErrorCode::Syntax));
    assert_eq!(ErrorCode::of_reply(b"+LOADING\r\n"), None);
    assert_eq!(ErrorCode::of(""), ErrorCode::Other);
    assert!(ErrorCode::of("ERR").is_general() && ErrorCode::of("ERR no such key").is_general());
    assert!(!ErrorCode::of("ERROR").is_general());
}

#[test]
fn temporary_errors_prove_that_the_request_has_not_run() {
    for text in ["TRYAGAIN", "CLUSTERDOWN", "LOADING", "BUSY", "READONLY", "UNBLOCKED force unblock from"] {
        let code = ErrorCode::of(text);
        assert!(code.is_temporary() && code.has_not_run(), "{text}");
    }
    for text in ["UNBLOCKED client unblocked via CLIENT UNBLOCK", "ERR timeout", "IOERR", "BUSYKEY"] {
        let code = ErrorCode::of(text);
        assert!(!code.is_temporary() && !code.has_not_run(), "{text}");
    }
}

#[test]
fn an_inner_error_counts_only_on_request() {
    let migrated = "ERR Target instance replied with error: LOADING Redis is loading";
    assert_eq!(ErrorCode::of(migrated), ErrorCode::General);
    assert_eq!(ErrorCode::of_cause(migrated), ErrorCode::Loading);
    let aborted = "EXECABORT Transaction discarded because of: OOM full";
    assert_eq!(ErrorCode::of(aborted), ErrorCode::ExecAbort);
    assert_eq!(ErrorCode::of_cause(aborted), ErrorCode::OutOfMemory);
}

#[test]
fn an_unknown_command_is_found_with_both_quotes() {
    assert!(is_unknown_command(b"ERR unknown command 'RESTRICT', with args", "RESTRICT"));
    assert!(is_unknown_command(b"ERR unknown command `RESTRICT`, with args", "RESTRICT"));
    assert!(!is_unknown_command(b"ERR unknown command 'X', with args 'RESTRICT'", "RESTRICT"));
}

#[test]
fn outages_are_the_errors_that_no_single_server_sends() {
    for (text, expected) in [
        ("CLUSTERDOWN The cluster is down", true),
        ("TRYAGAIN A slot of the transaction is moving", true),
        ("ERR The outcome is unknown, because a node failed during the commit", true),
        ("ERR The transaction was applied, but a node failed before it sent its replies", true),
        ("EXECABORT Transaction discarded because of: NOREPLICAS No majority of the shard's members", true),
        ("NOREPLICAS Not enough good replicas to write.", false),
        ("TRYAGAIN The index is still being built", false),
        ("UNBLOCKED the stream key no longer exists", false),
        ("BUSY Redis is busy running a script.", false),
        ("OOM command not allowed when used memory > 'maxmemory'.", false),
        ("EXECABORT Transaction discarded because of previous errors.", false),
    ] {
        assert_eq!(super::is_outage(text.as_bytes()), expected, "{text}");
    }
}

#[test]
fn each_outage_that_keeps_a_script_from_starting_is_a_refusal() {
    for (reply, expected) in [
        ("-CLUSTERDOWN This node lacks the shared settings. It must reach most primaries", true),
        ("-MASTERDOWN This former primary has not caught up with the new one.", true),
        ("-MASTERDOWN This member has damaged files, and has not caught up yet.", true),
        ("-MASTERDOWN No majority has confirmed the last writes of this replica.", true),
        ("-LOADING The server is a replica that has no data of its primary yet", true),
        ("-CLUSTERDOWN says the script", false),
    ] {
        assert_eq!(super::is_script_refusal(reply.as_bytes()), expected, "{reply}");
    }
}
