//! `struct`

use super::check;

const VALUES_ARE_PACKED: &[(&str, &str)] = &[
    (
        "return struct.pack('bBhHlLTiI', -1, 255, -2, 65535, -3, 4, 5, -6, 7)",
        r#""\xff\xff\xfe\xff\xff\xff\xfd\xff\xff\xff\xff\xff\xff\xff\x04\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\xfa\xff\xff\xff\x07\x00\x00\x00""#,
    ),
    (
        "return struct.pack('>bBhHlLTiI', -1, 255, -2, 65535, -3, 4, 5, -6, 7)",
        r#""\xff\xff\xff\xfe\xff\xff\xff\xff\xff\xff\xff\xff\xff\xfd\x00\x00\x00\x00\x00\x00\x00\x04\x00\x00\x00\x00\x00\x00\x00\x05\xff\xff\xff\xfa\x00\x00\x00\x07""#,
    ),
    (
        "return struct.pack('i3I3i8>i3', -2, 5, -1, 66051)",
        r#""\xfe\xff\xff\x05\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff\x01\x02\x03""#,
    ),
    (
        "return struct.pack('fd>fd', 0.5, 0.1, 0.5, 0.1)",
        r#""\x00\x00\x00?\x9a\x99\x99\x99\x99\x99\xb9??\x00\x00\x00?\xb9\x99\x99\x99\x99\x99\x9a""#,
    ),
    ("return struct.pack('sc0c2x', 'abc', 'de', 'fgh')", r#""abc\x00defg\x00""#),
    ("return struct.pack('s', 12)", r#""12\x00""#),
    ("return struct.pack('<  >h', 1)", r#""\x00\x01""#),
    ("return struct.pack('!bi', 1, 2)", r#""\x01\x00\x00\x00\x02\x00\x00\x00""#),
    ("return struct.pack('!2bi', 1, 2)", r#""\x01\x00\x02\x00\x00\x00""#),
    (
        "return struct.pack('!8bdbh', 1, 2, 3, 4)",
        r#""\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00@\x03\x00\x04\x00""#,
    ),
    ("return struct.pack('!4bi3', 1, 2)", r#""\x01\x00\x00\x02\x00\x00""#),
    ("return struct.pack('!bc4', 1, 'abcd')", r#""\x01abcd""#),
    ("return struct.pack('bi', 1, 2)", r#""\x01\x02\x00\x00\x00""#),
    ("return struct.pack('!3')", "ERR user_script:1: alignment 3 is not a power of 2"),
    ("return struct.pack('!0')", "ERR user_script:1: alignment 0 is not a power of 2"),
    ("return struct.pack('i0', 7)", r#""""#),
    (
        "return struct.pack('i16', -1)",
        r#""\xff\xff\xff\xff\xff\xff\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00""#,
    ),
    (
        "return struct.pack('>i16', -1)",
        r#""\x00\x00\x00\x00\x00\x00\x00\x00\xff\xff\xff\xff\xff\xff\xff\xff""#,
    ),
    (
        "return struct.pack('i32', 1)",
        r#""\x01\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00""#,
    ),
    ("return struct.pack('i33', 1)", "ERR user_script:1: integral size 33 is larger than limit of 32"),
    (
        "return struct.pack('i2147483647', 1)",
        "ERR user_script:1: integral size 2147483647 is larger than limit of 32",
    ),
    ("return struct.pack('i2147483648', 1)", "ERR user_script:1: integral size overflow"),
    ("return struct.pack('c99999999999', 'a')", "ERR user_script:1: integral size overflow"),
    (
        "return {struct.pack('L', 2^63), struct.pack('L', 2^64), struct.pack('l', -2^70), struct.pack('l', 0/0), struct.pack('B', 300), struct.pack('b', 1.9), struct.pack('b', -1.9)}",
        r#"["\x00\x00\x00\x00\x00\x00\x00\x80", "\x00\x00\x00\x00\x00\x00\x00\x00", "\x00\x00\x00\x00\x00\x00\x00\x80", "\x00\x00\x00\x00\x00\x00\x00\x80", ",", "\x01", "\xff"]"#,
    ),
    ("return struct.pack('i')", "ERR user_script:1: bad argument #2 to 'pack' (number expected, got nil)"),
    (
        "return struct.pack('ii', 1)",
        "ERR user_script:1: bad argument #3 to 'pack' (number expected, got nil)",
    ),
    ("return struct.pack('s')", "ERR user_script:1: bad argument #2 to 'pack' (string expected, got nil)"),
    (
        "return struct.pack('i', 'x')",
        "ERR user_script:1: bad argument #2 to 'pack' (number expected, got string)",
    ),
    ("return struct.pack('i', '12')", r#""\x0c\x00\x00\x00""#),
    ("return struct.pack('c3', 'ab')", "ERR user_script:1: bad argument #3 to 'pack' (string too short)"),
    ("return struct.pack('q')", "ERR user_script:1: bad argument #1 to 'pack' (invalid format option 'q')"),
    (
        r"return struct.pack('\200')",
        r"ERR user_script:1: bad argument #1 to 'pack' (invalid format option '\xc8')",
    ),
    (r"return struct.pack('b\0q', 1)", r#""\x01""#),
    ("return struct.pack()", "ERR user_script:1: bad argument #1 to 'pack' (string expected, got no value)"),
    ("return struct.pack('')", r#""""#),
];

#[test]
fn values_are_packed() {
    check(VALUES_ARE_PACKED);
}

const VALUES_ARE_UNPACKED: &[(&str, &str)] = &[
    (r"return {struct.unpack('bBhH', '\255\255\254\255\254\255')}", "[-1, 255, -2, 65534, 7]"),
    (r"return {struct.unpack('>hHi3', '\255\254\255\254\1\2\3')}", "[-2, 65534, 66051, 8]"),
    (r"return {struct.unpack('i3i16', '\254\255\255' .. ('\255'):rep(16))}", "[-2, -1, 20]"),
    (
        r"return {struct.unpack('I9', '\1\0\0\0\0\0\0\0\9'), struct.unpack('>I9', '\9\0\0\0\0\0\0\0\1')}",
        "[1, 1, 10]",
    ),
    ("return struct.unpack('i9', struct.pack('i9', 1000))", "-24"),
    (r"return tostring(struct.unpack('L', ('\255'):rep(8)))", r#""1.844674407371e+19""#),
    (
        r"return {tostring(struct.unpack('f', '\0\0\0\63')), tostring(struct.unpack('>d', '\63\185\153\153\153\153\153\154'))}",
        r#"["0.5", "0.1"]"#,
    ),
    (r"return {struct.unpack('sxc2c', 'abc\0-defg')}", r#"["abc", "de", "f", 9]"#),
    (r"return {struct.unpack('Bc0B', '\3abc\7')}", r#"["abc", 7, 6]"#),
    ("return {struct.unpack('c1c0', '3abc')}", r#"["abc", 5]"#),
    ("return {struct.unpack('c0', 'abc')}", "ERR user_script:1: format 'c0' needs a previous size"),
    (r"return {struct.unpack('sc0', 'ab\0c')}", "ERR user_script:1: format 'c0' needs a previous size"),
    (
        r"return {struct.unpack('bc0', '\255abc')}",
        "ERR user_script:1: bad argument #2 to 'unpack' (data string too short)",
    ),
    (
        r"return {struct.unpack('Bc0', '\9abc')}",
        "ERR user_script:1: bad argument #2 to 'unpack' (data string too short)",
    ),
    ("return {struct.unpack('dc0', struct.pack('d', 2.9) .. 'abc')}", r#"["ab", 11]"#),
    ("return {struct.unpack('s', 'abc')}", "ERR user_script:1: unfinished string in data"),
    (
        "return {struct.unpack('i', 'abc')}",
        "ERR user_script:1: bad argument #2 to 'unpack' (data string too short)",
    ),
    (
        "return {struct.unpack('c2147483647', 'abc')}",
        "ERR user_script:1: bad argument #2 to 'unpack' (data string too short)",
    ),
    (r"return {struct.unpack('!bi', '\1\0\0\0\2\0\0\0')}", "[1, 2, 9]"),
    ("return {struct.unpack('b', 'abc', 2)}", "[98, 3]"),
    (
        "return {struct.unpack('b', 'abc', 4)}",
        "ERR user_script:1: bad argument #2 to 'unpack' (data string too short)",
    ),
    (
        "return {struct.unpack('b', 'abc', 0)}",
        "ERR user_script:1: bad argument #3 to 'unpack' (offset must be 1 or greater)",
    ),
    (
        "return {struct.unpack('b', 'abc', -1)}",
        "ERR user_script:1: bad argument #2 to 'unpack' (data string too short)",
    ),
    ("return {struct.unpack('', 'abc', -5)}", "[-5]"),
    ("return {struct.unpack('b', 'abc', nil)}", "[97, 2]"),
    (
        "return {struct.unpack('b', 'abc', 'x')}",
        "ERR user_script:1: bad argument #3 to 'unpack' (number expected, got string)",
    ),
    (
        "return {struct.unpack('b', 'abc', 2^62)}",
        "ERR user_script:1: bad argument #2 to 'unpack' (data string too short)",
    ),
    (
        "return {struct.unpack('q', 'abc')}",
        "ERR user_script:1: bad argument #1 to 'unpack' (invalid format option 'q')",
    ),
    (
        "return {struct.unpack('b')}",
        "ERR user_script:1: bad argument #2 to 'unpack' (string expected, got no value)",
    ),
    ("return select('#', struct.unpack(('x'):rep(100), ('y'):rep(100)))", "1"),
    ("return select('#', struct.unpack(('b'):rep(7900), ('y'):rep(9000)))", "7901"),
    (
        "return select('#', struct.unpack(('b'):rep(8100), ('y'):rep(9000)))",
        "ERR user_script:1: stack overflow (too many results)",
    ),
];

#[test]
fn values_are_unpacked() {
    check(VALUES_ARE_UNPACKED);
}

const SIZES_OF_FORMATS: &[(&str, &str)] = &[
    (
        "return {struct.size('bhilfdTx'), struct.size('!bhilfdTx'), struct.size('!4c3i5'), struct.size('')}",
        "[36, 41, 9, 0]",
    ),
    ("return struct.size('c2147483647c2147483647')", "4294967294"),
    ("return struct.size('q9Z')", "0"),
    (
        "return struct.size('s')",
        "ERR user_script:1: bad argument #1 to 'size' (option 's' has no fixed size)",
    ),
    (
        "return struct.size('c0')",
        "ERR user_script:1: bad argument #1 to 'size' (option 'c0' has no fixed size)",
    ),
    ("return struct.size('#')", "ERR user_script:1: bad argument #1 to 'size' (invalid format option '#')"),
    ("return struct.size('i40')", "ERR user_script:1: integral size 40 is larger than limit of 32"),
    ("return struct.size()", "ERR user_script:1: bad argument #1 to 'size' (string expected, got no value)"),
];

#[test]
fn sizes_of_formats() {
    check(SIZES_OF_FORMATS);
}
