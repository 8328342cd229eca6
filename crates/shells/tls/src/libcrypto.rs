//! The functions of AWS-LC that its Rust interface lacks: path validation and key files, both with the rules
//! of OpenSSL.

#![allow(unsafe_code, reason = "AWS-LC is a C library")]

use crate::certificate::Purpose;
use aws_lc_sys as ffi;
use std::ffi::{CStr, CString, c_int};
use std::ptr::null_mut;

/// The maximum number of intermediate certificates, as in webpki.
pub(crate) const INTERMEDIATES_MAX: usize = 6;
/// The limit of OpenSSL's security level 2, for RSA and DSA.
const MODULUS_MIN_BITS: c_int = 2048;

/// An object of the library, which is never null.
#[derive(Debug)]
struct Owned<T> {
    pointer: *mut T,
    free: unsafe extern "C" fn(*mut T),
}

impl<T> Owned<T> {
    /// # Safety
    /// The pointer is null, or the caller owns its object and `free` releases it.
    unsafe fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Self> {
        (!pointer.is_null()).then(|| Self { pointer, free })
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: see `new`.
        unsafe { (self.free)(self.pointer) }
    }
}

/// A parsed certificate.
#[derive(Debug)]
pub(crate) struct Certificate(Owned<ffi::X509>);

// SAFETY: the object belongs to no thread.
unsafe impl Send for Certificate {}
// SAFETY: no function here changes a certificate, and the library locks its cached values.
unsafe impl Sync for Certificate {}

/// A valid path.
pub(crate) struct Path {
    /// A signature uses MD5 or SHA-1, or a key is short.
    pub is_weak: bool,
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Option<Self> {
        let length = der.len().try_into().ok()?;
        // SAFETY: the library copies at most `length` bytes.
        unsafe { Owned::new(ffi::d2i_X509(null_mut(), &mut der.as_ptr(), length), ffi::X509_free).map(Self) }
    }

    pub fn has_signed(&self, other: &Self) -> bool {
        // SAFETY: both certificates live, and the key is a part of one.
        unsafe {
            let key = ffi::X509_get0_pubkey(self.0.pointer);
            ffi::X509_check_issued(self.0.pointer, other.0.pointer) == ffi::X509_V_OK
                && !key.is_null()
                && ffi::X509_verify(other.0.pointer, key) == 1
        }
    }

    /// The first common name, in whichever string type the certificate has it.
    pub fn common_name(&self) -> Option<String> {
        // SAFETY: the name and its entry are parts of the certificate. The output has `length` bytes.
        unsafe {
            let subject = ffi::X509_get_subject_name(self.0.pointer);
            let index = ffi::X509_NAME_get_index_by_NID(subject, ffi::NID_commonName, -1);
            let entry = (index >= 0).then(|| ffi::X509_NAME_get_entry(subject, index))?;
            let mut output = null_mut();
            let length =
                usize::try_from(ffi::ASN1_STRING_to_UTF8(&mut output, ffi::X509_NAME_ENTRY_get_data(entry)))
                    .ok()?;
            let _owner = Owned::new(output.cast(), ffi::OPENSSL_free)?;
            String::from_utf8(std::slice::from_raw_parts(output, length).to_vec()).ok()
        }
    }

    pub fn has_weak_signature(&self) -> bool {
        // SAFETY: the certificate lives.
        unsafe { has_weak_signature(self.0.pointer) }
    }

    pub fn has_short_key(&self) -> bool {
        // SAFETY: the certificate lives.
        unsafe { has_short_key(self.0.pointer) }
    }

    pub fn is_ca(&self) -> bool {
        // SAFETY: the certificate lives.
        unsafe { ffi::X509_check_ca(self.0.pointer) == 1 }
    }

    /// Validates the path to one CA, which need not be a root.
    /// The caller checks that this one may sign.
    pub fn path_to(
        &self,
        ca: &Self,
        configured: &[&Self],
        intermediates: &[Self],
        purpose: Purpose,
        unix_s: i64,
    ) -> Option<Path> {
        let rules: &CStr = if purpose == Purpose::Server { c"ssl_server" } else { c"ssl_client" };
        let trusted = list([ca])?;
        let untrusted = list(configured.iter().copied().chain(intermediates))?;
        // SAFETY: the context is dropped before the store, the lists and the certificates that it borrows.
        unsafe {
            let store = Owned::new(ffi::X509_STORE_new(), ffi::X509_STORE_free)?;
            let owner = Owned::new(ffi::X509_STORE_CTX_new(), ffi::X509_STORE_CTX_free)?;
            let context = owner.pointer;
            if ffi::X509_STORE_CTX_init(context, store.pointer, self.0.pointer, untrusted.pointer.cast()) != 1
                || ffi::X509_STORE_CTX_set_default(context, rules.as_ptr()) != 1
            {
                return None;
            }
            ffi::X509_STORE_CTX_set0_trusted_stack(context, trusted.pointer.cast());
            ffi::X509_STORE_CTX_set_flags(context, ffi::X509_V_FLAG_PARTIAL_CHAIN.unsigned_abs().into());
            ffi::X509_STORE_CTX_set_depth(context, INTERMEDIATES_MAX as c_int);
            ffi::X509_STORE_CTX_set_time_posix(context, 0, unix_s);
            ffi::X509_STORE_CTX_set_verify_cb(context, Some(excuse_ca));
            if ffi::X509_verify_cert(context) != 1 {
                return None;
            }
            let chain = ffi::X509_STORE_CTX_get0_chain(context).cast();
            let chain: Vec<*mut ffi::X509> = (0..ffi::OPENSSL_sk_num(chain))
                .map(|index| ffi::OPENSSL_sk_value(chain, index).cast())
                .collect();
            // Unlike OpenSSL, the library skips the path length of self-issued certificates, such as roots.
            let mut below = 0;
            for &signer in chain.iter().skip(1) {
                if (0..below).contains(&ffi::X509_get_pathlen(signer)) {
                    return None;
                }
                if ffi::X509_get_extension_flags(signer) & ffi::EXFLAG_SI.unsigned_abs() == 0 {
                    below += 1;
                }
            }
            let is_weak = chain.windows(2).any(|pair| has_weak_signature(pair[0]) || has_short_key(pair[1]));
            Some(Path { is_weak })
        }
    }
}

/// Whether the settings behind a `TRUSTED CERTIFICATE` allow this purpose.
pub(crate) fn is_trusted_for(der: &[u8], purpose: Purpose) -> bool {
    let id = if purpose == Purpose::Server { ffi::X509_TRUST_SSL_SERVER } else { ffi::X509_TRUST_SSL_CLIENT };
    let Ok(length) = der.len().try_into() else { return false };
    // SAFETY: the library copies at most `length` bytes.
    unsafe {
        Owned::new(ffi::d2i_X509_AUX(null_mut(), &mut der.as_ptr(), length), ffi::X509_free).is_some_and(
            |certificate| ffi::X509_check_trust(certificate.pointer, id, 0) == ffi::X509_TRUST_TRUSTED,
        )
    }
}

/// Converts the first private key of a PEM file to PKCS #8 without encryption.
pub(crate) fn read_key(pem: &[u8], password: &str) -> Option<Vec<u8>> {
    let password = CString::new(password).ok()?;
    // SAFETY: the input only reads `pem`, and the password is only read. The output has `length` bytes.
    unsafe {
        let input = Owned::new(
            ffi::BIO_new_mem_buf(pem.as_ptr().cast(), pem.len().try_into().ok()?),
            ffi::BIO_vfree,
        )?;
        let key = ffi::PEM_read_bio_PrivateKey(
            input.pointer,
            null_mut(),
            None,
            password.as_ptr().cast_mut().cast(),
        );
        let key = Owned::new(key, ffi::EVP_PKEY_free)?;
        let key = Owned::new(ffi::EVP_PKEY2PKCS8(key.pointer), ffi::PKCS8_PRIV_KEY_INFO_free)?;
        let mut output = null_mut();
        let length = usize::try_from(ffi::i2d_PKCS8_PRIV_KEY_INFO(key.pointer, &mut output)).ok()?;
        let _owner = Owned::new(output.cast(), ffi::OPENSSL_free)?;
        Some(std::slice::from_raw_parts(output, length).to_vec())
    }
}

/// # Safety
/// The certificate lives.
unsafe fn has_weak_signature(certificate: *mut ffi::X509) -> bool {
    let mut digest = 0;
    // SAFETY: the caller guarantees the certificate. The other outputs are optional.
    unsafe { ffi::X509_get_signature_info(certificate, &mut digest, null_mut(), null_mut(), null_mut()) };
    [ffi::NID_md5, ffi::NID_sha1].contains(&digest)
}

/// # Safety
/// The certificate lives.
unsafe fn has_short_key(certificate: *mut ffi::X509) -> bool {
    // SAFETY: the key is a part of the certificate.
    unsafe {
        let key = ffi::X509_get0_pubkey(certificate);
        !key.is_null()
            && [ffi::EVP_PKEY_RSA, ffi::EVP_PKEY_RSA_PSS, ffi::EVP_PKEY_DSA].contains(&ffi::EVP_PKEY_id(key))
            && ffi::EVP_PKEY_bits(key) < MODULUS_MIN_BITS
    }
}

/// A list of pointers to these certificates.
fn list<'a>(certificates: impl IntoIterator<Item = &'a Certificate>) -> Option<Owned<ffi::OPENSSL_STACK>> {
    // SAFETY: a list neither reads nor frees its elements.
    unsafe {
        let list = Owned::new(ffi::OPENSSL_sk_new_null(), ffi::OPENSSL_sk_free)?;
        let push =
            |certificate: &Certificate| ffi::OPENSSL_sk_push(list.pointer, certificate.0.pointer.cast()) > 0;
        certificates.into_iter().all(push).then_some(list)
    }
}

/// Accepts a topmost CA without basic constraints, which the library does not know as one.
unsafe extern "C" fn excuse_ca(is_valid: c_int, context: *mut ffi::X509_STORE_CTX) -> c_int {
    // SAFETY: the library passes its context. It reports these errors only for chains that end in the trusted
    // certificate.
    unsafe {
        let depth = usize::try_from(ffi::X509_STORE_CTX_get_error_depth(context)).unwrap_or(0);
        let count = ffi::OPENSSL_sk_num(ffi::X509_STORE_CTX_get0_chain(context).cast());
        let errors = [ffi::X509_V_ERR_INVALID_CA, ffi::X509_V_ERR_INVALID_PURPOSE];
        let is_excused =
            depth > 0 && depth + 1 == count && errors.contains(&ffi::X509_STORE_CTX_get_error(context));
        c_int::from(is_valid == 1 || is_excused)
    }
}
