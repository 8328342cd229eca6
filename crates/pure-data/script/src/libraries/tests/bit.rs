//! `bit`

use super::check;

const OPERATIONS_ON_32_BITS: &[(&str, &str)] = &[
    (
        "return {bit.tobit(0xffffffff), bit.tobit(2^31), bit.tobit(2^40 + 1), bit.tobit(1.5), bit.tobit(2.5), bit.tobit(-1.5), bit.tobit('0x7f')}",
        "[-1, -2147483648, 1, 2, 2, -2, 127]",
    ),
    ("return {bit.tobit(1/0), bit.tobit(0/0), bit.tobit(2^52), bit.tobit(1e300)}", "[0, 0, 0, -2013235812]"),
    (
        "return {bit.bnot(0), bit.bnot(0x12345678), bit.bswap(0x12345678), bit.bswap(0x78563412)}",
        "[-1, -305419897, 2018915346, 305419896]",
    ),
    (
        "return {bit.band(0xff, 0x0f), bit.band(7), bit.bor(1, 2, 4, 8), bit.bxor(0xa5a5f0f0, 0xaa55ff00)}",
        "[15, 7, 15, 267390960]",
    ),
    (
        "return {bit.lshift(1, 31), bit.lshift(1, 32), bit.lshift(1, -1), bit.rshift(-256, 8), bit.arshift(-256, 8), bit.arshift(256, 33)}",
        "[-2147483648, 1, -2147483648, 16777215, -1, 128]",
    ),
    (
        "return {bit.rol(0x12345678, 12), bit.ror(0x12345678, 12), bit.rol(1, 0), bit.ror(1, 32)}",
        "[1164411171, 1736516421, 1, 1]",
    ),
    (
        "return {bit.tohex(1), bit.tohex(-1), bit.tohex(0xffff, 4), bit.tohex(0xabcdef, -4), bit.tohex(0x21, 2), bit.tohex(0x87654321, 100), bit.tohex(1, 0)}",
        r#"["00000001", "ffffffff", "ffff", "CDEF", "21", "87654321", ""]"#,
    ),
    ("return bit.tobit()", "ERR user_script:1: bad argument #1 to 'tobit' (number expected, got no value)"),
    ("return bit.tobit('x')", "ERR user_script:1: bad argument #1 to 'tobit' (number expected, got string)"),
    ("return bit.tobit(nil)", "ERR user_script:1: bad argument #1 to 'tobit' (number expected, got nil)"),
    ("return bit.band()", "ERR user_script:1: bad argument #1 to 'band' (number expected, got no value)"),
    ("return bit.band({}, {})", "ERR user_script:1: bad argument #1 to 'band' (number expected, got table)"),
    (
        "return bit.band(1, {}, {})",
        "ERR user_script:1: bad argument #3 to 'band' (number expected, got table)",
    ),
    (
        "return bit.lshift(1)",
        "ERR user_script:1: bad argument #2 to 'lshift' (number expected, got no value)",
    ),
    (
        "return bit.lshift({}, {})",
        "ERR user_script:1: bad argument #1 to 'lshift' (number expected, got table)",
    ),
    ("return bit.tohex(1, nil)", "ERR user_script:1: bad argument #2 to 'tohex' (number expected, got nil)"),
    (
        "return bit.tohex(1, 'x')",
        "ERR user_script:1: bad argument #2 to 'tohex' (number expected, got string)",
    ),
    ("return {pcall(bit.bnot)}", r#"[nil, "bad argument #1 to '?' (number expected, got no value)"]"#),
];

#[test]
fn operations_on_32_bits() {
    check(OPERATIONS_ON_32_BITS);
}
