//! Cases that the real clients of the other tests do not produce.

use squall_testkit::{Random, cases};

use super::super::sql::{self, Dialect};
use super::super::{Effect, names};
use super::decode;

/// Checks the sends of one connection against the expected requests.
#[track_caller]
fn check(connection: &[(&[u8], &str)]) {
    let (sends, expected): (Vec<_>, Vec<_>) = connection.iter().copied().unzip();
    assert_eq!(decode(&sends), expected);
}

#[test]
fn ids_become_n() {
    for (object, expected) in [
        ("/v1/orders/17/items", "/v1/orders/N/items"),
        ("celery-task-meta-abcdefab-cdef-4bcd-afab-cdefabcdefab", "celery-task-meta-N"),
        ("/users/ann%40example.com/a", "/users/N/a"),
        ("/charges/ch_3MmlLrLkdIwHu7ix0snN0B15", "/charges/N"),
        ("reset:ab-Xk3_fLq9ZmP0-c_d7TtYy2", "reset:N"),
        ("session:qwertyuiopasdfghjklzxcvbnmqwerty", "session:N"),
        ("blob:deadbeef:size", "blob:N:size"),
        ("events_2026_01_31_old", "events_N_old"),
        ("{user42}:cart", "{userN}:cart"),
        ("cache:two words:é/x", "cache:N"),
    ] {
        assert_eq!(names::without_ids(object.as_bytes()), expected);
    }
}

const STATEMENTS: [(&str, &str, bool); 24] = [
    ("-- DELETE FROM a\n/* b /* c */ ; */ update only \"s\".stock set n = 1", "UPDATE stock", true),
    ("insert into orders(a) values ('x') on conflict do update set a = 1", "INSERT orders", true),
    ("WITH a AS (SELECT 1 FROM b FOR UPDATE) DELETE FROM jobs USING a", "DELETE jobs", true),
    ("WITH a AS (UPDATE jobs SET b = 1 RETURNING *) SELECT * FROM a", "UPDATE jobs", true),
    ("WITH a AS (SELECT 1 FROM b) SELECT * FROM stock, a", "SELECT stock", false),
    (
        "SELECT extract(day FROM at), (SELECT 1 FROM b), c IS DISTINCT FROM d FROM stock",
        "SELECT stock",
        false,
    ),
    ("SELECT count(*) FROM (SELECT * FROM stock) a", "SELECT stock", false),
    ("(SELECT a FROM stock) UNION (SELECT a FROM b)", "SELECT stock", false),
    ("SELECT * FROM jobs FOR NO KEY UPDATE SKIP LOCKED", "SELECT jobs FOR UPDATE", true),
    ("SELECT * FROM jobs LOCK IN SHARE MODE", "SELECT jobs FOR SHARE", true),
    ("SELECT '; DROP a', $x$; DROP b$x$, E'\\'; DROP c', $1 FROM stock", "SELECT stock", false),
    ("SELECT 'a\\'; DELETE FROM stock", "DELETE stock", true),
    ("SELECT pg_catalog.pg_try_advisory_xact_lock(id) FROM a", "SELECT pg_try_advisory_xact_lock", true),
    ("SELECT * FROM shop.place_order(1)", "SELECT place_order", true),
    ("select pg_catalog.version()", "SELECT version", false),
    ("SELECT 'hunter2'", "SELECT", false),
    ("SET a = 1; SELECT * FROM stock; END", "COMMIT", true),
    ("START TRANSACTION", "BEGIN", false),
    ("ROLLBACK TO SAVEPOINT a1", "ROLLBACK", false),
    ("COMMIT PREPARED 'hunter2'", "COMMIT PREPARED", true),
    ("ALTER USER ann PASSWORD 'hunter2'", "ALTER USER", true),
    ("CREATE TABLE IF NOT EXISTS orders_17 (a int)", "CREATE orders_N", true),
    ("'hunter2'", "QUERY", true),
    ("-- ping", "PING", false),
];

#[test]
fn sql_is_named_by_verb_and_table() {
    for (text, name, writes) in STATEMENTS {
        let call = sql::call(text.as_bytes(), Dialect::Postgres);
        assert_eq!((&*names::finished(&call.name), call.effect == Effect::Write), (name, writes), "{text}");
    }
    let mysql = b"# a\nSELECT 'a\\'; DROP b', \"c\\\"; DROP d\" FROM `shop`.`stock`";
    assert_eq!(sql::call(mysql, Dialect::Mysql).name, "SELECT stock");
}

#[test]
fn fragments_of_sql_always_have_a_name() {
    let random = &mut Random::of(3);
    for _ in 0..cases(400_000) {
        let mut text = Vec::new();
        for _ in 0..=random.below(4) {
            let statement = STATEMENTS[random.below(STATEMENTS.len())].0.as_bytes();
            let end = random.below(statement.len() + 1);
            text.extend(&statement[random.below(2) * random.below(end + 1)..end]);
        }
        let call = sql::call(&text, [Dialect::Postgres, Dialect::Mysql][random.below(2)]);
        assert!(call.name.starts_with(char::is_uppercase), "{}", text.escape_ascii());
    }
}

fn tls_record(kind: u8, length: u16) -> Vec<u8> {
    [&[kind, 3, 3][..], &length.to_be_bytes(), &vec![0xaa; length.into()]].concat()
}

#[test]
fn postgres_may_switch_to_tls() {
    let finished = [tls_record(20, 1), tls_record(23, 53), tls_record(23, 100)].concat();
    check(&[
        (b"\0\0\0\x08\x04\xd2\x16\x2f", "postgres connect (read)"),
        (&tls_record(22, 300), "tls handshake (read)"),
        (&finished, "tls send 1"),
        (&tls_record(23, 16400).repeat(3), "tls send 2"),
        (&tls_record(23, 100), "tls send 3"),
        (&tls_record(23, 19), "-"),
    ]);
}

#[test]
fn unknown_protocols_are_named_by_position() {
    // Memcached, ZooKeeper and MQTT.
    for send in [
        &b"get key\r\n"[..],
        &[&[0, 0, 0, 44][..], &[0; 44]].concat(),
        b"\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0",
    ] {
        let positions = (1..=8).map(|n| n.to_string()).chain(["later".into(), "later".into()]);
        assert_eq!(decode(&[send; 10]), Vec::from_iter(positions.map(|n| format!("unknown send {n}"))));
    }
}

#[test]
fn an_http_upgrade_may_be_accepted_or_refused() {
    let upgrade: (&[u8], _) = (b"GET /chat HTTP/1.1\r\nUpgrade: websocket\r\n\r\n", "http GET /chat (read)");
    check(&[upgrade, (b"\x81\x82abcdef", "unknown send 1"), (b"\x81\x82ghijkl", "unknown send 2")]);
    check(&[upgrade, (b"DELETE http://ann:hunter2@host/a/1 HTTP/1.1\r\n\r\n", "http DELETE /a/N")]);
    check(&[
        (b"CONNECT host:443 HTTP/1.1\r\n\r\n", "http connect (read)"),
        (&tls_record(22, 300), "tls handshake (read)"),
    ]);
}

#[test]
fn the_rest_of_a_partial_write_does_not_hide_the_next_request() {
    let post = [&b"POST /a HTTP/1.1\r\nContent-Length: 50000\r\n\r\n"[..], &[b'A'; 50000]].concat();
    let get: (&[u8], _) = (b"GET /b HTTP/1.1\r\n\r\n", "http GET /b (read)");
    check(&[(&post, "http POST /a"), (&post[20000..], "-"), (&post[49990..], "-"), get]);
    // The rest of this value looks like the start of a long argument.
    let set = [&b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$20008\r\n"[..], &[0; 20000], b"$99999\r\n\r\n"].concat();
    check(&[
        (&set, "redis SET k"),
        (&set[set.len() - 10..], "-"),
        (b"*1\r\n$4\r\nPING\r\n", "redis PING (read)"),
    ]);
}

#[test]
fn http2_keeps_its_header_table_in_step() {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, stream], payload].concat()
    };
    // POST with a path that enters the table, and POST with the path that entered it `age` entries ago.
    let new = |stream, path: u8| frame(1, 4, stream, &[0x83, 0x44, 2, b'/', path]);
    let old = |stream, age: u8| frame(1, 4, stream, &[0x83, 0xbe + age]);
    check(&[
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "http2 connect (read)"),
        (&new(1, b'a'), "http2 POST /a"),
        (&new(3, b'b'), "http2 POST /b"),
        (&new(3, b'b'), "-"),
        (&old(5, 1), "http2 POST /a"),
        // Trailers enter the table too.
        (&frame(1, 5, 5, b"\x40\x01x\x01y"), "-"),
        // Padding and a priority, and then a CONTINUATION.
        (&frame(1, 0x28, 7, &[2, 0, 0, 0, 0, 9, 0x83, 0, 0]), "-"),
        (&frame(9, 4, 7, &[0xbf]), "http2 POST /b"),
        // These headers are out of sight, so older entries must no longer be trusted.
        (&[frame(0, 0, 7, &[0; 16384]), new(9, b'c')].concat(), "-"),
        (&old(11, 1), "http2 POST"),
        (&new(13, b'd'), "http2 POST /d"),
        (&old(15, 0), "http2 POST /d"),
    ]);
}

#[test]
fn inline_redis_commands_have_keys_and_leases() {
    check(&[
        (b"AUTH ann hunter2\r\n", "redis AUTH (read)"),
        (b"PING\r\nGET a\r\nsetnx lock:1 x\r\npexpire lock:1 250\r\n", "redis SETNX lock:N (250 ms)"),
        (b"SETEX a 2 b\r\n", "redis SETEX a (2000 ms)"),
        (b"EVAL script 0 hunter2\r\n", "redis EVAL"),
        (b"XREADGROUP GROUP g c STREAMS jobs >\r\n", "redis XREADGROUP jobs"),
        (b"QUIT\r\n", "-"),
    ]);
}

#[test]
fn a_nats_ping_confirms_the_operations_before_it() {
    check(&[
        (b"CONNECT {\"pass\":\"hunter2\"}\r\nPING\r\n", "nats connect (read)"),
        (b"PUB orders 1\r\na\r\nPING\r\n", "nats PUB orders"),
        (b"PING\r\nPUB _INBOX.abc.d 0\r\n\r\n", "nats PUB INBOX (no reply)"),
        (b"PUB $JS.ACK.hub.hash.orders.c.1.2.3.4.5.token 0\r\n\r\n", "nats PUB JS.ACK.orders (no reply)"),
        (b"PONG\r\n", "-"),
    ]);
}

#[test]
fn an_amqp_method_with_no_wait_has_no_reply() {
    check(&[
        (b"AMQP\0\0\x09\x01", "amqp connect (read)"),
        (b"\x01\0\x01\0\0\0\x0d\0\x32\0\x0a\0\0\x01q\x10\0\0\0\0\xce", "amqp queue.declare (no reply)"),
    ]);
}
