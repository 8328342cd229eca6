//! Files that the `openssl` program makes.

use super::*;

/// Each case begins with the CA `root`, and with `own.crt` that it has signed.
const PRELUDE: &str = r#"
key='-newkey ec -pkeyopt ec_paramgen_curve:P-256'
root() { openssl req -x509 $key -nodes -keyout $1.key -out $1.crt -subj /CN=${2:-$1}; }
sign() { openssl req $key -nodes -keyout $1.key -subj /CN=$1 | openssl x509 -req -CA $2.crt -CAkey $2.key -out $1.crt "${@:3}"; }
with() { echo "$1" >extension; sign "${@:2}" -extfile extension; }
alone() { printf '%s\n' "${@:2}" >extension; openssl req -new -key $1.key -subj /CN=$1 | openssl x509 -req -signkey $1.key -out $1.crt ${2:+-extfile extension}; }
leaf() { with basicConstraints=CA:FALSE own "$@"; }
middle() { with basicConstraints=CA:TRUE middle root "$@"; }
change() { openssl "${@:2}" -in $1 -out changed; mv changed $1; }
encrypt() { change own.key "$@" -passout pass:secret; }
expire() { change root.crt x509 -signkey root.key -days -1; }
root root; leaf root
"#;

/// Runs a script, and connects with its files. `ca` replaces `root.crt` if it exists, and so does `own-ca`
/// for the checked side.
fn try_files(script: &str) -> Vec<Result<(), String>> {
    let directory = tempfile::tempdir().unwrap();
    let output = std::process::Command::new("bash")
        .args(["-ec", &format!("{PRELUDE}{script}")])
        .current_dir(&directory)
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    let path = |name: &str| directory.path().join(name).to_string_lossy().into_owned();
    let trust = |name: &str| match std::fs::metadata(path(name)) {
        Ok(found) if found.is_dir() => Trust::Files { file: String::new(), directory: path(name) },
        found => Trust::Files { file: path(found.map_or("root.crt", |_| name)), directory: String::new() },
    };
    let own = Some(Identity {
        certificate_file: path("own.crt"),
        key_file: path("own.key"),
        key_password: "secret".to_owned(),
    });
    let mut results = Vec::new();
    for protocols in ["TLSv1.2", "TLSv1.3"].map(str::to_owned) {
        let checking = Settings {
            server: own.clone(),
            client: own.clone(),
            trust: trust("ca"),
            protocols,
            ..Settings::default()
        };
        let server = Settings {
            trust: trust("own-ca"),
            client_certificates: ClientCertificates::No,
            ..checking.clone()
        };
        let trust = if Path::new(&path("own-ca")).exists() { trust("own-ca") } else { Trust::Anyone };
        let client = Settings { trust, ..server.clone() };
        results.extend(
            [connect(&server, &checking), connect(&checking, &client)]
                .map(|result| result.map(drop).map_err(|error| error.to_string())),
        );
    }
    results
}

#[test]
#[ignore = "needs openssl"]
fn usual_files_work() {
    for script in [
        "middle; sign own middle; cat middle.crt >>own.crt",
        "middle; sign own middle; cp middle.crt ca",
        "middle; leaf middle; cat root.crt middle.crt >own-ca",
        "middle; with basicConstraints=CA:TRUE lower middle; sign own lower; cat middle.crt root.crt lower.crt >own-ca",
        "cat own.crt root.crt >ca",
        "alone own basicConstraints=CA:FALSE keyUsage=digitalSignature; cp own.crt ca",
        "alone own; cp own.crt ca",
        "alone root; middle; leaf middle; cat middle.crt >>own.crt",
        "alone root nsCertType=sslCA; leaf root",
        "alone root basicConstraints=CA:TRUE,pathlen:0; sign own root",
        "alone root basicConstraints=CA:TRUE,pathlen:1; middle; leaf middle; cat middle.crt root.crt >>own.crt",
        "middle; mv middle.crt twin; middle; sign own middle; cat root.crt twin middle.crt >ca",
        "key='-newkey ec -pkeyopt ec_paramgen_curve:P-224' root root; leaf root",
        "key='-newkey ed448' root root; middle; leaf middle; cat root.crt middle.crt >ca",
        "key='-newkey ec -pkeyopt ec_paramgen_curve:brainpoolP256r1' root root; middle; leaf middle; cat root.crt middle.crt >ca",
        "key='-newkey rsa:2048' root root; middle -sha3-256; leaf middle; cat root.crt middle.crt >ca",
        "change root.crt x509 -signkey root.key -sha1; leaf root",
        "sign own root -sha512",
        "leaf root -sha224",
        "alone root basicConstraints=CA:TRUE extendedKeyUsage=serverAuth,clientAuth; leaf root",
        "alone root basicConstraints=CA:TRUE 'nameConstraints=permitted;DNS:a.test'; leaf root",
        "alone root basicConstraints=CA:TRUE 'nameConstraints=permitted;IP:10.0.0.0/255.0.0.0'; with subjectAltName=IP:10.0.0.1 own root",
        "alone root basicConstraints=CA:TRUE 'nameConstraints=permitted;DNS:a.test'; with 'subjectAltName=DNS:*.a.test' own root",
        "key='-newkey rsa:2048' root root; leaf root -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest",
        "with certificatePolicies=critical,1.2.3.4 own root",
        "key='-newkey rsa:2048' root root; leaf root -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max",
        "key='-newkey ed25519'; root root; sign own root",
        "key='-newkey ec -pkeyopt ec_paramgen_curve:P-521'; root root; sign own root",
        "root twin root; sign own root; cat twin.crt root.crt >ca",
        "with keyUsage=keyCertSign middle root; sign own middle; cp middle.crt ca",
        "cp root.crt renewed; expire; cat root.crt renewed >ca",
        "encrypt pkey -des3",
        "encrypt pkey -traditional -aes256; cat own.key own.crt >both; cp both own.key; cp both own.crt",
        "encrypt pkcs8 -topk8 -v1 PBE-SHA1-3DES",
        "encrypt pkcs8 -topk8 -v2 aes128 -v2prf hmacWithSHA1",
        "encrypt pkcs8 -topk8 -v2 aes256 -v2prf hmacWithSHA512",
        "encrypt pkcs8 -topk8 -scrypt -scrypt_N 16",
        "change own.key ec -no_public",
        "change own.key ec -param_enc explicit",
        "(openssl ecparam -name prime256v1; openssl ec -in own.key) >both; mv both own.key",
        r"encrypt pkey -aes256; sed -i '1s/^/\xef\xbb\xbf/; s/$/ \r/' own.key own.crt root.crt",
        r"encrypt pkey -aes256; sed -i '1s/^/friendlyName: \xe4\n/' own.key own.crt root.crt",
        "for file in root.crt own.crt; do change $file x509 -addtrust serverAuth -addtrust clientAuth; done",
        "change root.crt x509 -setalias name",
        "mkdir ca; cp root.crt ca; openssl rehash ca",
        "mkdir ca; cp root.crt root.key ca",
    ] {
        assert_eq!(try_files(script), vec![Ok(()); 4], "{script}");
    }
}

#[test]
#[ignore = "needs openssl"]
fn invalid_certificates_are_refused() {
    for script in [
        "expire",
        "middle -sha1; leaf middle; cat root.crt middle.crt >ca",
        "key='-newkey rsa:1024' root root; middle; leaf middle; cat root.crt middle.crt >ca",
        "key='-newkey rsa:2048' root root; middle -md5; leaf middle; cat root.crt middle.crt >ca",
        "alone root basicConstraints=CA:TRUE keyUsage=digitalSignature; middle; leaf middle; cat root.crt middle.crt >ca",
        "openssl genpkey -genparam -algorithm DSA -pkeyopt dsa_paramgen_bits:1024 -out dsa; key='-newkey dsa:dsa' root root; leaf root",
        "key='-newkey ec -pkeyopt ec_paramgen_curve:P-192' root root; middle; leaf middle; cat root.crt middle.crt >ca",
        "alone root basicConstraints=CA:TRUE proxyCertInfo=language:id-ppl-anyLanguage; leaf root",
        "with proxyCertInfo=language:id-ppl-anyLanguage own root",
        "sign own root; expire",
        "sign own root -days -1",
        "middle; leaf middle; expire; cat middle.crt root.crt >ca",
        "middle -days -1; sign own middle; cat middle.crt >>own.crt",
        "sign middle root; sign own middle; cat middle.crt >>own.crt",
        "with basicConstraints=CA:FALSE middle root; leaf middle; cat middle.crt >>own.crt",
        "root twin root; sign own twin; cat twin.crt >>own.crt",
        "root own root",
        "cp own.crt ca",
        "with basicConstraints=CA:TRUE own root; cp own.crt ca",
        "with basicConstraints=CA:FALSE middle root; leaf middle; cat middle.crt root.crt >ca",
        "sign middle root; leaf middle; cp middle.crt ca",
        "alone root basicConstraints=CA:FALSE keyUsage=keyCertSign; sign own root",
        "alone root subjectAltName=DNS:a; leaf root",
        "alone root basicConstraints=CA:TRUE keyUsage=digitalSignature; leaf root",
        "alone root basicConstraints=CA:TRUE,pathlen:0; middle; leaf middle; cat middle.crt >>own.crt",
        "alone root basicConstraints=CA:TRUE,pathlen:0; middle; leaf middle; cat middle.crt root.crt >ca",
        "with 'basicConstraints=CA:TRUE\nkeyUsage=digitalSignature' middle root; leaf middle; cat middle.crt >>own.crt",
        "middle -sha1; leaf middle; cat middle.crt >>own.crt",
        "leaf root -sha1",
        "sign own root -sha1",
        "key='-newkey rsa:2048' root root; sign own root -md5",
        "with keyUsage=nonRepudiation own root",
        "with nsCertType=email own root",
        "with extendedKeyUsage=anyExtendedKeyUsage own root",
        "alone root basicConstraints=CA:TRUE extendedKeyUsage=codeSigning; leaf root",
        "alone root basicConstraints=CA:TRUE extendedKeyUsage=anyExtendedKeyUsage; sign own root",
        "alone root basicConstraints=CA:TRUE 1.2.3.4=critical,ASN1:NULL; leaf root",
        "alone root basicConstraints=CA:TRUE 'nameConstraints=permitted;DNS:a.test'; leaf root -subj /CN=b.test",
        "alone root basicConstraints=CA:TRUE 'nameConstraints=excluded;DNS:a.test'; leaf root -subj /CN=x.a.test",
        "alone root basicConstraints=CA:TRUE 'nameConstraints=permitted;email:a.test'; leaf root -subj /emailAddress=x@b.test",
        "with 'basicConstraints=CA:TRUE\nextendedKeyUsage=codeSigning' middle root; leaf middle; cat middle.crt >>own.crt",
        "key='-newkey rsa:1024' root root; leaf root",
        "with extendedKeyUsage=codeSigning own root",
        "with 1.2.3.4=critical,ASN1:NULL own root",
        "change root.crt x509 -addreject serverAuth -addreject clientAuth",
        "change root.crt x509 -addtrust emailProtection",
        "root new; mkdir ca; cp new.crt ca; cp root.crt ca/root.crt.bak",
        "root new; mkdir ca; cp new.crt ca; openssl rehash ca; cp root.crt ca",
    ] {
        for result in try_files(script) {
            assert!(
                result.as_ref().is_err_and(|error| error.contains("invalid peer certificate")),
                "{script}: {result:?}"
            );
        }
    }
}

#[test]
#[ignore = "needs openssl"]
fn other_files_get_the_command_that_helps() {
    for (script, command) in [
        ("change own.crt x509 -outform DER", "openssl x509 -inform DER"),
        ("change own.key pkey -outform DER", "openssl pkey -inform DER"),
        ("encrypt pkey -camellia256", "openssl pkey -aes256"),
        ("key='-newkey ed448' leaf root", "openssl genpkey"),
        ("key='-newkey rsa:1024' leaf root", "openssl genpkey"),
    ] {
        let error = try_files(script).remove(0).unwrap_err();
        assert!(error.contains(command), "{script}: {error}");
    }
}
