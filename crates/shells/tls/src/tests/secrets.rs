//! Links between nodes.

use super::*;

fn holder(secrets: Secrets) -> SharedTls {
    let security = SharedTls::default();
    security.replace_secrets(secrets);
    security
}

fn required(texts: &[&[u8]]) -> Secrets {
    Secrets::new(texts, crate::Demand::Always, None).unwrap()
}

fn sockets() -> [UnixStream; 2] {
    let pair: [UnixStream; 2] = UnixStream::pair().unwrap().into();
    pair.iter().for_each(|socket| socket.set_nonblocking(true).unwrap());
    pair
}

fn nothing_if_blocked(result: std::io::Result<usize>) -> std::io::Result<usize> {
    result.or_else(|error| if error.kind() == ErrorKind::WouldBlock { Ok(0) } else { Err(error) })
}

/// Sends more than the sockets can hold to the bus of a server.
fn link<S: Read + Write>(
    sockets: [S; 2],
    server: &SharedTls,
    client: &SharedTls,
    traffic: Traffic,
) -> std::io::Result<()> {
    let [one, other] = sockets;
    let mut server = SecretStream::accept(one, server, Traffic::Bus);
    let mut client = SecretStream::connect(other, client, traffic);
    let bytes: Vec<u8> = (0..1_000_000).map(|index: usize| (index % 251) as u8).collect();
    let mut sent = 0;
    let mut received = Vec::new();
    let mut buffer = [0; 5000];
    for _ in 0..1000 {
        if client.proven().is_some() || client.handshake()? {
            sent += nothing_if_blocked(client.write(&bytes[sent..]))?;
        }
        let count = nothing_if_blocked(server.read(&mut buffer))?;
        received.extend_from_slice(&buffer[..count]);
    }
    assert!(received == bytes && server.proven().is_some());
    Ok(())
}

#[test]
fn nodes_need_one_secret_in_common() {
    let old = holder(required(&[b"old"]));
    let both = holder(required(&[b"new", b"old"]));
    let new = holder(required(&[b"new"]));
    for [server, client] in [[&old, &both], [&both, &old], [&both, &new], [&new, &both]] {
        link(sockets(), server, client, Traffic::Bus).unwrap();
    }
    assert!(lacks_secret(&link(sockets(), &new, &old, Traffic::Bus).unwrap_err()));
    assert!(link(sockets(), &new, &new, Traffic::Commands).is_err());
    let (_directory, settings) = made();
    link(connect(&settings, &settings).unwrap(), &new, &new, Traffic::Bus).unwrap();
}

#[test]
fn only_an_answer_shows_that_the_other_side_lacks_the_secret() {
    let own = holder(required(&[b"right"]));
    let other = holder(required(&[b"wrong"]));
    for is_answered in [true, false] {
        let [one, two] = sockets();
        let mut caller = SecretStream::connect(one, &own, Traffic::Commands);
        assert!(!caller.handshake().unwrap());
        let mut server = SecretStream::accept(two, &other, Traffic::Commands);
        if is_answered {
            assert!(crate::has_shown_other_secret(&server.read(&mut [0; 100]).unwrap_err()));
        }
        drop(server);
        let error = caller.handshake().unwrap_err();
        assert!(lacks_secret(&error));
        assert_eq!(crate::has_shown_other_secret(&error), is_answered, "{error}");
    }
}

#[test]
fn the_id_of_a_secret_proves_nothing() {
    let own = required(&[b"right"]);
    let other = holder(required(&[b"wrong"]).with_id_of(&own));
    let own = holder(own);
    assert!(link(sockets(), &own, &other, Traffic::Bus).is_err());
    assert!(link(sockets(), &other, &own, Traffic::Bus).is_err());
}

/// Other versions must derive the same keys. Python's `hashlib` and `hmac` have computed the value.
#[test]
fn the_derivation_is_fixed() {
    assert_eq!(required(&[b"right"]).ids().next(), Some(0xa9fb_0dbb_4762_3014));
}

#[test]
fn only_clients_get_in_without_an_offer() {
    let own = holder(required(&[b"right"]));
    let first_read = |traffic, bytes: &[u8]| {
        let [one, mut other] = sockets();
        other.write_all(bytes).unwrap();
        SecretStream::accept(one, &own, traffic).read(&mut [0; 100]).map_err(|error| lacks_secret(&error))
    };
    assert_eq!(first_read(Traffic::Commands, b"PING\r\n"), Ok(6));
    for bytes in
        [&b"RCmb"[..], b"\x01\n", b"\x01shoal-secret\r\n", b"\x01shoal-secret 0 \xff\r\n", &[1; 5000]]
    {
        assert_eq!(first_read(Traffic::Bus, bytes), Err(true));
    }
}

#[test]
fn the_bus_always_demands_a_certificate() {
    let (_directory, own) = made();
    for client_certificates in [ClientCertificates::No, ClientCertificates::Optional] {
        for client in [own.client.clone(), None] {
            let has_certificate = client.is_some();
            let tls = Tls::load(&Settings { client_certificates, client, ..own.clone() }).unwrap();
            let [one, other] = sockets();
            let mut pair = [tls.connect(other, "").unwrap(), tls.accept_node(one).unwrap()];
            assert_eq!((0..10).all(|turn| pair[turn % 2].handshake().is_ok()), has_certificate);
        }
    }
}

#[test]
fn only_a_change_of_the_mixed_state_renews_the_secrets() {
    let security = SharedTls::default();
    security.set_mixed(true);
    security.replace_secrets(Secrets::new(&[b"right"], crate::Demand::UnlessMixed, None).unwrap());
    let first = security.secrets().unwrap();
    assert!(!first.is_required(), "the state is older than the secret");
    security.set_mixed(true);
    assert!(std::sync::Arc::ptr_eq(&first, &security.secrets().unwrap()));
    security.set_mixed(false);
    assert!(security.secrets().unwrap().is_required());
}
