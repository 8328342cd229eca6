//! Tests of the layout of entries.

use super::*;

fn text(entry: &Entry) -> String {
    String::from_utf8(entry.text().unwrap().to_vec()).unwrap()
}

#[test]
fn every_kind_keeps_key_value_and_expiry() {
    let long = "x".repeat(INLINE_MAX_BYTES + 1);
    let shared = "s".repeat(APART_MAX_BYTES + 1);
    let apart = "a".repeat(510);
    let in_place = "b".repeat(512);
    let long_key = "k".repeat(70_000);
    for key in ["", "k", "a longer key than eight", &long_key] {
        for expiry_ms in [None, Some(7)] {
            for value in ["", "v", "12", "-9223372036854775808", "0x10", &apart, &long, &shared] {
                let mut entry = Entry::new(key.as_bytes(), NewValue::compact(value.as_bytes()), expiry_ms);
                entry.set_access(0x00ab_cdef);
                assert_eq!((entry.key(), text(&entry).as_str()), (key.as_bytes(), value));
                assert_eq!(entry.expiry_ms(), expiry_ms);
                for changed in ["", "other", "99", &apart, &in_place, &shared, &long] {
                    entry.set_value(NewValue::compact(changed.as_bytes()));
                    assert_eq!((entry.key(), text(&entry).as_str()), (key.as_bytes(), changed));
                    assert_eq!(entry.expiry_ms(), expiry_ms);
                    entry.set_expiry_ms(Some(9));
                    assert_eq!(entry.expiry_ms(), Some(9));
                    entry.set_expiry_ms(expiry_ms);
                    assert_eq!(text(&entry), changed);
                    assert_eq!(entry.access(), 0x00ab_cdef);
                }
                let renamed = entry.renamed(b"new");
                assert_eq!((renamed.key(), text(&renamed).as_str()), (&b"new"[..], long.as_str()));
            }
        }
    }
}

#[test]
fn encodings() {
    for (value, encoding) in [
        (NewValue::Integer(5), "int"),
        (NewValue::Bytes(b"short"), "embstr"),
        (NewValue::Bytes(&[b'x'; 44]), "embstr"),
        (NewValue::Bytes(&[b'x'; 45]), "raw"),
        (NewValue::RawBytes(b"short"), "raw"),
        (NewValue::Bytes(&[b'x'; 5000]), "raw"),
    ] {
        assert_eq!(Entry::new(b"k", value, None).encoding(), encoding);
    }
}

#[test]
fn blocks_are_small() {
    let sixteen = b"key:000000000001";
    assert_eq!(Entry::new(sixteen, NewValue::Bytes(&[b'v'; 64]), None).size_bytes(0), 96);
    assert_eq!(Entry::new(sixteen, NewValue::Integer(1), None).size_bytes(0), 32);
    assert_eq!(Entry::new(sixteen, NewValue::Integer(1), Some(1)).size_bytes(0), 40);
    for (length, size) in [(200, 224), (256, 256 + 32), (500, 512 + 32), (600, 640), (4096, 4096 + 32)] {
        assert_eq!(Entry::new(sixteen, NewValue::Bytes(&vec![b'v'; length]), None).size_bytes(0), size);
    }
}

#[test]
fn a_shared_value_is_not_copied() {
    let bytes: SharedBytes = Arc::new(vec![1; 4000]);
    let mut entry = Entry::new(b"k", NewValue::Shared(bytes.clone()), None);
    assert_eq!(Arc::strong_count(&bytes), 2);
    Arc::make_mut(entry.shared_mut().unwrap()).push(2);
    assert_eq!(bytes.len(), 4000);
    drop(entry);
    assert_eq!(Arc::strong_count(&bytes), 1);
}
