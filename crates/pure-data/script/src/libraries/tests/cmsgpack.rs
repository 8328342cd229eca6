//! `cmsgpack`

use super::check;

const TABLES_BECOME_MESSAGE_PACK: &[(&str, &str)] = &[
    (
        "return cmsgpack.pack(0, 127, 128, 255, 256, 65535, 65536, 2^32 - 1, 2^32, 2^53, 2^63)",
        r#""\x00\x7f\xcc\x80\xcc\xff\xcd\x01\x00\xcd\xff\xff\xce\x00\x01\x00\x00\xce\xff\xff\xff\xff\xcf\x00\x00\x00\x01\x00\x00\x00\x00\xcf\x00 \x00\x00\x00\x00\x00\x00\xca_\x00\x00\x00""#,
    ),
    (
        "return cmsgpack.pack(-1, -32, -33, -128, -129, -32768, -32769, -2^31, -2^31 - 1, -2^63, -2^64)",
        r#""\xff\xe0\xd0\xdf\xd0\x80\xd1\xff\x7f\xd1\x80\x00\xd2\xff\xff\x7f\xff\xd2\x80\x00\x00\x00\xd3\xff\xff\xff\xff\x7f\xff\xff\xff\xd3\x80\x00\x00\x00\x00\x00\x00\x00\xca\xdf\x80\x00\x00""#,
    ),
    (
        "return cmsgpack.pack(0.5, 0.1, 1/0, -1/0, -0.0, 1e300, 16777217.5)",
        r#""\xca?\x00\x00\x00\xcb?\xb9\x99\x99\x99\x99\x99\x9a\xca\x7f\x80\x00\x00\xca\xff\x80\x00\x00\x00\xcb~7\xe4<\x88\x00u\x9c\xcbAp\x00\x00\x18\x00\x00\x00""#,
    ),
    ("return cmsgpack.pack(nil, true, false, cjson.null, redis.call)", r#""\xc0\xc3\xc2\xc0\xc0""#),
    (
        "return cmsgpack.pack('', 'a', ('x'):rep(31), ('y'):rep(32))",
        r#""\xa0\xa1a\xbfxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\xd9 yyyyyyyyyyyyyyyyyyyyyyyyyyyyyyyy""#,
    ),
    ("return cmsgpack.pack(('x'):rep(255)):sub(1, 4)", r#""\xd9\xffxx""#),
    ("return cmsgpack.pack(('x'):rep(256)):sub(1, 4)", r#""\xda\x01\x00x""#),
    ("return cmsgpack.pack(('x'):rep(65536)):sub(1, 6)", r#""\xdb\x00\x01\x00\x00x""#),
    ("return cmsgpack.pack({})", r#""\x90""#),
    ("return cmsgpack.pack({1, 2, 3})", r#""\x93\x01\x02\x03""#),
    ("return cmsgpack.pack({a=1})", r#""\x81\xa1a\x01""#),
    ("return cmsgpack.pack({1, nil, 3})", r#""\x82\x01\x01\x03\x03""#),
    ("return cmsgpack.pack({[0]=1})", r#""\x81\x00\x01""#),
    ("return cmsgpack.pack({[1.5]=1})", r#""\x81\xca?\xc0\x00\x00\x01""#),
    ("return cmsgpack.pack({[2^31]=1})", r#""\x81\xce\x80\x00\x00\x00\x01""#),
    ("return cmsgpack.pack({[2]=1})", r#""\x81\x02\x01""#),
    ("return cmsgpack.pack({[true]={}})", r#""\x81\xc3\x90""#),
    (
        "local t = {} for i = 1, 15 do t[i] = i end return cmsgpack.pack(t)",
        r#""\x9f\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f""#,
    ),
    (
        "local t = {} for i = 1, 16 do t[i] = i end return cmsgpack.pack(t)",
        r#""\xdc\x00\x10\x01\x02\x03\x04\x05\x06\x07\x08\x09\x0a\x0b\x0c\x0d\x0e\x0f\x10""#,
    ),
    (
        "local t = {} for i = 1, 65536 do t[i] = i end return cmsgpack.pack(t):sub(1, 6)",
        r#""\xdd\x00\x01\x00\x00\x01""#,
    ),
    (
        "local t = {} for i = 1, 16 do t['k' .. i] = i end return cmsgpack.pack(t):sub(1, 3)",
        r#""\xde\x00\x10""#,
    ),
    (
        "local t = {} for i = 1, 65536 do t[-i] = i end return cmsgpack.pack(t):sub(1, 5)",
        r#""\xdf\x00\x01\x00\x00""#,
    ),
    (
        "local t = {} t[1] = t return cmsgpack.pack(t)",
        r#""\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\x91\xc0""#,
    ),
    (
        "local t = {} t.a = t return cmsgpack.pack(t)",
        r#""\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\x81\xa1a\xc0""#,
    ),
    (
        "return cmsgpack.pack()",
        "ERR user_script:1: bad argument #0 to 'pack' (MessagePack pack needs input.)",
    ),
    ("return {pcall(cmsgpack.pack)}", r#"[nil, "bad argument #0 to '?' (MessagePack pack needs input.)"]"#),
    ("return #cmsgpack.pack(unpack({}, 1, 3900))", "3900"),
];

#[test]
fn tables_become_message_pack() {
    check(TABLES_BECOME_MESSAGE_PACK);
}

const MESSAGE_PACK_BECOMES_TABLES: &[(&str, &str)] = &[
    ("return {cmsgpack.unpack(cmsgpack.pack(1, 'two', {3, {4}}, nil, 5))}", r#"[1, "two", [3, [4]]]"#),
    ("return {cmsgpack.unpack('')}", "[]"),
    ("return select('#', cmsgpack.unpack(''))", "0"),
    (
        r"return {cmsgpack.unpack('\204\255\205\255\255\206\255\255\255\255\208\255\209\255\254\210\255\255\255\253\224')}",
        "[255, 65535, 4294967295, -1, -2, -3, -32]",
    ),
    (
        r"return {tostring(cmsgpack.unpack('\207\255\255\255\255\255\255\255\255')), tostring(cmsgpack.unpack('\211\128\0\0\0\0\0\0\0'))}",
        r#"["-1", "-9.2233720368548e+18"]"#,
    ),
    (
        r"return {tostring(cmsgpack.unpack('\202\63\0\0\0')), tostring(cmsgpack.unpack('\203\63\185\153\153\153\153\153\154'))}",
        r#"["0.5", "0.1"]"#,
    ),
    (r"return {cmsgpack.unpack('\217\1a\218\0\1b\219\0\0\0\1c\161d')}", r#"["a", "b", "c", "d"]"#),
    (r"return {cmsgpack.unpack('\220\0\1\7'), cmsgpack.unpack('\221\0\0\0\1\8')}", "[[7], [8]]"),
    (
        r"return {cmsgpack.unpack('\222\0\1\161a\7').a, cmsgpack.unpack('\223\0\0\0\1\161b\8').b, cmsgpack.unpack('\129\161c\9').c}",
        "[7, 8, 9]",
    ),
    (r"return cmsgpack.unpack('\129\192\1')", "ERR table index is nil"),
    (r"return {pcall(cmsgpack.unpack, '\129\192\1')}", r#"[nil, "table index is nil"]"#),
    (r"return cmsgpack.unpack('\129\203\127\248\0\0\0\0\0\0\1')", "ERR table index is NaN"),
    (r"return cmsgpack.unpack('\193')", "ERR user_script:1: Bad data format in input."),
    (r"return cmsgpack.unpack('\196\1a')", "ERR user_script:1: Bad data format in input."),
    (r"return cmsgpack.unpack('\212\1a')", "ERR user_script:1: Bad data format in input."),
    (r"return cmsgpack.unpack('\204')", "ERR user_script:1: Missing bytes in input."),
    (r"return cmsgpack.unpack('\205\1')", "ERR user_script:1: Missing bytes in input."),
    (r"return cmsgpack.unpack('\162a')", "ERR user_script:1: Missing bytes in input."),
    (r"return cmsgpack.unpack('\219\255\255\255\255')", "ERR user_script:1: Missing bytes in input."),
    (r"return cmsgpack.unpack('\221\255\255\255\255')", "ERR user_script:1: Missing bytes in input."),
    (r"return cmsgpack.unpack('\223\255\255\255\255\1\1')", "ERR user_script:1: Missing bytes in input."),
    (r"return cmsgpack.unpack('\145')", "ERR user_script:1: Missing bytes in input."),
    (
        "return cmsgpack.unpack({})",
        "ERR user_script:1: bad argument #1 to 'unpack' (string expected, got table)",
    ),
    (
        "return cmsgpack.unpack()",
        "ERR user_script:1: bad argument #1 to 'unpack' (string expected, got no value)",
    ),
    ("return cmsgpack.unpack(12)", "49"),
];

#[test]
fn message_pack_becomes_tables() {
    check(MESSAGE_PACK_BECOMES_TABLES);
}

const STREAMS_OF_VALUES: &[(&str, &str)] = &[
    (r"return {cmsgpack.unpack_one('\1\2\3')}", "[1, 1]"),
    (r"return {cmsgpack.unpack_one('\1\2\3', 2)}", "[-1, 3]"),
    (r"return {cmsgpack.unpack_one('\1\2\3', 3)}", "[-1]"),
    (
        r"return {cmsgpack.unpack_one('\1\2\3', 4)}",
        "ERR user_script:1: Start offset 4 greater than input length 3.",
    ),
    (
        r"return {cmsgpack.unpack_one('\1\2\3', -1)}",
        "ERR user_script:1: Invalid request to unpack with offset of -1 and limit of 3.",
    ),
    (
        r"return {cmsgpack.unpack_one('\1\2\3', 'x')}",
        "ERR user_script:1: bad argument #2 to 'unpack_one' (number expected, got string)",
    ),
    (r"return {cmsgpack.unpack_one('\1\2\3', nil)}", "[1, 1]"),
    (
        "return {cmsgpack.unpack_one()}",
        "ERR user_script:1: bad argument #1 to 'unpack_one' (string expected, got no value)",
    ),
    (r"return {cmsgpack.unpack_limit('\1\2\3', 2)}", "[2, 1, 2]"),
    (r"return {cmsgpack.unpack_limit('\1\2\3', 2, 1)}", "[-1, 2, 3]"),
    (r"return {cmsgpack.unpack_limit('\1\2\3', 5, 1)}", "[-1, 2, 3]"),
    (r"return {cmsgpack.unpack_limit('\1\2\3', 0)}", "[1, 2, 3]"),
    (r"return {cmsgpack.unpack_limit('\1\2\3', 0, 1)}", "[1]"),
    (
        r"return {cmsgpack.unpack_limit('\1\2\3', -1)}",
        "ERR user_script:1: Invalid request to unpack with offset of 0 and limit of 3.",
    ),
    (
        r"return {cmsgpack.unpack_limit('\1\2\3')}",
        "ERR user_script:1: bad argument #2 to 'unpack_limit' (number expected, got no value)",
    ),
    (r"return #{cmsgpack.unpack(('\1'):rep(7900))}", "7900"),
    (
        r"return #{cmsgpack.unpack(('\1'):rep(8000))}",
        "ERR user_script:1: stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
    ),
    (r"return #cmsgpack.unpack(('\145'):rep(3000) .. '\1')", "1"),
    (
        r"return #cmsgpack.unpack(('\145'):rep(5000) .. '\1')",
        "ERR user_script:1: stack overflow (in function mp_decode_to_lua_array)",
    ),
    (
        "return {cmsgpack._NAME, cmsgpack._VERSION, cmsgpack._COPYRIGHT, cmsgpack._DESCRIPTION}",
        r#"["cmsgpack", "lua-cmsgpack 0.4.0", "Copyright (C) 2012, Salvatore Sanfilippo", "MessagePack C implementation for Lua"]"#,
    ),
];

#[test]
fn streams_of_values() {
    check(STREAMS_OF_VALUES);
}
