//! Cases that the real clients of the other tests do not produce.

use squall_history::call_acts::CallError::{Deadlock, Serialization, Shutdown};
use squall_history::call_acts::Edit;
use squall_testkit::{Random, cases};

use super::{C, READY, S, STARTUP, describe, postgres};
use crate::exercise::play;
use crate::protocols::sql::{self, Dialect};
use crate::{Call, Conversation, Effect, Side, Vocabulary, names};

/// Checks the events of each step of one connection.
#[track_caller]
fn check(connection: &[(u8, &[u8], &str)]) {
    let (steps, mut before) =
        (Vec::from_iter(connection.iter().map(|&(letter, bytes, _)| (letter, bytes))), 0);
    for (nth, (.., expected)) in connection.iter().enumerate() {
        let events = play(&steps[..=nth]);
        assert_eq!(Vec::from_iter(events[before..].iter().map(describe)).join("; "), *expected, "step {nth}");
        before = events.len();
    }
}

/// The call of the last of these queries.
fn last_query(texts: &[&str]) -> Call {
    let queries = Vec::from_iter(texts.iter().flat_map(|text| postgres(b'Q', text)));
    (*play(&[(C, STARTUP), (S, READY), (C, &queries)]).pop().unwrap().call).clone()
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
        assert_eq!(names::without_ids(object.as_bytes()), [expected; 2]);
    }
    for name in [
        "addToCart",
        "signUp",
        "markAsPaid",
        "getById",
        "SignUp",
        "getUserByID",
        "markOrderAsPaidAndNotifyTheCustomer",
    ] {
        assert_eq!(names::without_ids(name.as_bytes()), [name, "N"]);
    }
    assert_ne!(names::finished(&"a".repeat(200)), names::finished(&"a".repeat(201)));
}

const STATEMENTS: [(&str, &str, bool); 36] = [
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
    ("SELECT unnest(add_jobs(ARRAY[1, 2])) AS id", "SELECT add_jobs", true),
    ("SELECT * FROM unnest(queue.add_jobs($1::varchar(9)[])) t(id)", "SELECT add_jobs", true),
    ("SELECT id, (add_job(id)).* FROM orders WHERE id = 1", "SELECT add_job", true),
    (
        "WITH a(b) AS (SELECT 1), c AS (SELECT add_job(b) FROM a) SELECT count(*) FROM c",
        "SELECT add_job",
        true,
    ),
    ("SELECT 1 FROM a JOIN b ON f(a.c) CROSS JOIN LATERAL add_job(a.c)", "SELECT add_job", true),
    ("SELECT CASE WHEN $1 THEN pgmq.send('a', '{}') END", "SELECT send", true),
    (
        "SELECT lower(a), json_agg(b) FILTER (WHERE c), CAST(d AS numeric(9, 2)) FROM stock",
        "SELECT stock",
        false,
    ),
    (
        "SELECT rank() OVER (ORDER BY a), b IN (1), NOT EXISTS (SELECT 1) FROM stock s(a)",
        "SELECT stock",
        false,
    ),
    ("SELECT DISTINCT ON (a) a FROM stock WHERE b = tenant() ORDER BY distance(c)", "SELECT stock", false),
    ("WITH RECURSIVE a(b) AS (VALUES (1)), c(d) AS (SELECT 2) SELECT * FROM stock", "SELECT stock", false),
    ("SELECT shobj_description(oid) FROM pg_database", "SELECT pg_database", false),
    ("SELECT upper('a')", "SELECT upper", false),
    ("select pg_catalog.version()", "SELECT version", false),
    ("SELECT 'hunter2'", "SELECT", false),
    ("SET a = 1; SELECT * FROM stock; END", "SELECT stock", false),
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
        let call = last_query(&[text]);
        assert_eq!((&*names::finished(&call.name), call.effect == Effect::Write), (name, writes), "{text}");
    }
    let mysql = b"# a\nSELECT 'a\\'; DROP b', \"c\\\"; DROP d\" FROM `shop`.`stock`";
    assert_eq!(sql::parse(mysql, Dialect::Mysql)[0].call.name, "SELECT stock");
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
        let statements = sql::parse(&text, [Dialect::Postgres, Dialect::Mysql][random.below(2)]);
        assert!(
            statements.iter().all(|it| it.call.name.starts_with(char::is_uppercase)),
            "{}",
            text.escape_ascii()
        );
    }
}

fn tls_record(kind: u8, length: u16) -> Vec<u8> {
    [&[kind, 3, 3][..], &length.to_be_bytes(), &vec![0xaa; length.into()]].concat()
}

#[test]
fn a_commit_is_named_by_its_whole_transaction() {
    let call = last_query(&["BEGIN", "UPDATE a", "INSERT INTO b", "ROLLBACK TO s", "UPDATE a", "COMMIT"]);
    assert!(call.names().take(2).eq(["COMMIT after UPDATE a and INSERT b", "COMMIT after UPDATE a"]));
    let call = last_query(&["BEGIN; UPDATE a; COMMIT"]);
    assert!(call.name == "COMMIT after UPDATE a" && call.names().any(|name| name == "UPDATE a"));
}

#[test]
fn a_statement_gets_only_the_errors_that_its_isolation_allows() {
    const SERIALIZABLE: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE";
    for (queries, errors) in [
        (&["BEGIN", "SELECT * FROM a"][..], &[Shutdown][..]),
        (&["BEGIN", "UPDATE a"], &[Deadlock, Shutdown]),
        (&["BEGIN", "UPDATE a", "COMMIT"], &[Shutdown]),
        (&["INSERT INTO a (b, c) VALUES (1, 2)"], &[Shutdown]),
        (&["INSERT INTO a VALUES (1), (2)"], &[Deadlock, Shutdown]),
        (&["BEGIN", "UPDATE a SET b = 1 WHERE a.id = $1"], &[Shutdown]),
        (&["BEGIN", "UPDATE a SET b = 1 WHERE id = ANY($1)"], &[Deadlock, Shutdown]),
        (
            &["BEGIN", "SELECT * FROM a WHERE id = 1 FOR UPDATE", "INSERT INTO b VALUES (1)"],
            &[Deadlock, Shutdown],
        ),
        (&[SERIALIZABLE, "SET TRANSACTION READ ONLY, DEFERRABLE", "SELECT * FROM a"], &[Shutdown]),
        (
            &[SERIALIZABLE, "SET TRANSACTION READ ONLY NOT DEFERRABLE", "SELECT * FROM a"],
            &[Serialization, Shutdown],
        ),
        (&[SERIALIZABLE, "SET TRANSACTION DEFERRABLE", "SELECT * FROM a"], &[Serialization, Shutdown]),
        (
            &[
                "SET default_transaction_deferrable TO on",
                "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY",
                SERIALIZABLE,
                "SELECT * FROM a",
            ],
            &[Shutdown],
        ),
        (
            &["BEGIN", "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "UPDATE a"],
            &[Serialization, Deadlock, Shutdown],
        ),
        (&[SERIALIZABLE, "UPDATE a", "COMMIT"], &[Serialization, Shutdown]),
        (
            &["SET default_transaction_isolation = serializable", "DISCARD ALL", "SELECT * FROM a"],
            &[Shutdown],
        ),
        (&[SERIALIZABLE, "COMMIT", "SELECT * FROM a"], &[Shutdown]),
        (
            &["SET default_transaction_isolation = 'serializable'", "BEGIN", "SELECT * FROM a"],
            &[Serialization, Shutdown],
        ),
    ] {
        assert_eq!(last_query(queries).errors, errors, "{queries:?}");
    }
}

#[test]
fn an_error_in_a_pipeline_is_the_outcome_of_its_whole_batch() {
    let run = |text| {
        [postgres(b'P', &format!("\0{text}\0\0")), postgres(b'B', "\0"), postgres(b'E', "\0\0\0\0")].concat()
    };
    let (sync, done) =
        (b"S\0\0\0\x04".to_vec(), [&b"1\0\0\0\x042\0\0\0\x04"[..], &postgres(b'C', "UPDATE 1")].concat());
    check(&[
        (C, STARTUP, "connect (read)"),
        (S, READY, "connect = ReadyForQuery"),
        (
            C,
            &[run("UPDATE a"), run("UPDATE b"), sync.clone(), run("UPDATE c"), sync].concat(),
            "UPDATE a; UPDATE b; UPDATE c",
        ),
        (S, &[done.clone(), postgres(b'E', "SERROR\0C42P01\0Mhunter2\0")].concat(), ""),
        (S, READY, "UPDATE a = error 42P01; UPDATE b = error 42P01"),
        (
            S,
            &[&done, READY, &postgres(b'A', "1234jobs\0")].concat(),
            "UPDATE c = UPDATE 1; NOTIFY jobs (no reply)",
        ),
    ]);
}

#[test]
fn a_commit_stands_whatever_follows_it() {
    let tags = ["BEGIN", "UPDATE 1", "COMMIT", "BEGIN"].map(|tag| postgres(b'C', tag)).concat();
    let query = postgres(b'Q', "BEGIN; UPDATE a; COMMIT; BEGIN");
    let events = play(&[(C, STARTUP), (S, READY), (C, &query), (S, &tags), (S, b"Z\0\0\0\x05T")]);
    assert_eq!(describe(events.last().unwrap()), "COMMIT after UPDATE a = COMMIT");
}

#[test]
fn tls_that_is_not_decrypted_is_named_by_position() {
    check(&[
        (C, b"\0\0\0\x08\x04\xd2\x16\x2f", "connect (read)"),
        (S, b"S", "connect = S"),
        (C, &tls_record(22, 300), "handshake (read)"),
        (C, &[tls_record(20, 1), tls_record(23, 53)].concat(), "handshake (read); handshake (read)"),
        (C, &tls_record(23, 100), "send 1"),
        (C, &tls_record(23, 19), ""),
    ]);
}

#[test]
fn unknown_protocols_are_named_by_position_and_are_not_paired() {
    // Memcached, ZooKeeper and MQTT.
    for send in [
        &b"get key\r\n"[..],
        &[&[0, 0, 0, 44][..], &[0; 44]].concat(),
        b"\x10\x0c\0\x04MQTT\x04\x02\0\x3c\0\0",
    ] {
        let positions = (1..=8).map(|n| n.to_string()).chain(["later".into(), "later".into()]);
        let found = Vec::from_iter(play(&[(C, send), (S, b"ok")].repeat(10)).iter().map(describe));
        assert_eq!(
            found,
            Vec::from_iter(positions.flat_map(|n| [format!("send {n}"), format!("send {n} = ?")]))
        );
    }
}

#[test]
fn http_has_interim_responses_pipelines_and_upgrades() {
    check(&[
        (
            C,
            b"HEAD /a HTTP/1.1\r\n\r\nDELETE http://ann:hunter2@host/a/1 HTTP/1.1\r\n\r\n",
            "HEAD /a (read); DELETE /a/N",
        ),
        (S, b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nHTTP/1.1 103 Early Hints\r\n\r\n", "HEAD /a = 200"),
        (
            S,
            b"HTTP/1.1 404 No\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nx: y\r\n\r\n",
            "DELETE /a/N = 404",
        ),
        (C, b"GET /chat HTTP/1.1\r\nUpgrade: websocket\r\n\r\n", "GET /chat (read)"),
        (S, b"HTTP/1.1 101 Yes\r\n\r\n", "GET /chat = 101"),
        (C, b"\x81\x82abcdef", "send 1"),
    ]);
}

/// Regression: the 101 counted as the reply, so a lost reply could keep a call from taking effect.
#[test]
fn the_reply_after_an_upgrade_to_h2c_is_the_response_on_the_first_stream() {
    check(&[
        (C, b"PUT /a HTTP/1.1\r\nUpgrade: h2c\r\nContent-Length: 2\r\n\r\n", "PUT /a"),
        (S, b"HTTP/1.1 101 Yes\r\nUpgrade: h2c\r\n\r\n\0\0\0\x04\0\0\0\0\0", ""),
        (C, b"{}PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "connect (read)"),
        (S, b"\0\0\0\x04\x01\0\0\0\0", "connect = SETTINGS"),
        (S, b"\0\0\x01\x01\x05\0\0\0\x01\x88", "PUT /a = 200"),
        (C, b"\0\0\x02\x01\x05\0\0\0\x03\x83\x84", "POST /"),
    ]);
}

#[test]
fn an_http_error_waits_for_the_responses_before_it() {
    let (mut conversation, [mut sent, mut received]) = (Conversation::default(), [Vec::new(), Vec::new()]);
    let events = conversation.receive(Side::Client, b"GET /a HTTP/1.1\r\n\r\nPOST /b HTTP/1.1\r\n\r\n");
    conversation.edit(&events[1], Edit::Error(None)).unwrap();
    conversation.forward(Side::Client, false, &mut sent);
    for part in [&b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\na"[..], b"b"] {
        assert!(!conversation.is_over());
        conversation.receive(Side::Server, part);
        conversation.forward(Side::Server, false, &mut received);
    }
    assert_eq!(sent, b"GET /a HTTP/1.1\r\n\r\n");
    assert!(
        String::from_utf8(received).unwrap().contains("\r\n\r\nabHTTP/1.1 503 ") && conversation.is_over()
    );
}

#[test]
fn a_body_of_a_gigabyte_is_forwarded_as_it_arrives() {
    let (mut conversation, mut output, block) = (Conversation::default(), Vec::new(), vec![7; 1 << 16]);
    conversation.receive(Side::Client, b"POST /a HTTP/1.1\r\nContent-Length: 1073741824\r\n\r\n");
    for _ in 0..1 << 14 {
        conversation.receive(Side::Client, &block);
        conversation.forward(Side::Client, true, &mut output);
        assert!(output.drain(..).len() >= block.len());
    }
    assert_eq!(conversation.receive(Side::Client, b"GET /b HTTP/1.1\r\n\r\n")[0].call.name, "GET /b");
}

#[test]
fn graphql_and_json_rpc_are_named_by_their_operations() {
    for (body, expected) in [
        (r#"{"query": "mutation AddToCart($id: ID) { add(id: $id) }"}"#, "POST /api AddToCart"),
        (r#"{"query": "fragment F on A { b { c } } { cart { ...F } }"}"#, "POST /api cart (read)"),
        (r#"{"query": "query A { a } mutation B { b }", "operationName": "B"}"#, "POST /api B"),
        (r#"[{"jsonrpc": "2.0", "method": "orders.pay", "params": ["hunter2"]}]"#, "POST /api orders.pay"),
        (r#"{"method": "card", "query": "red shoes"}"#, "POST /api"),
    ] {
        let head = format!("POST /api HTTP/1.1\r\nContent-Length: {}\r\n\r\n", body.len());
        check(&[(C, head.as_bytes(), ""), (C, body.as_bytes(), expected)]);
    }
}

#[test]
fn words_that_vary_become_parameters_but_tables_and_endpoints_do_not() {
    let last = |call: fn(&str) -> Call| {
        let (mut vocabulary, words) =
            (Vocabulary::default(), ('g'..='z').flat_map(|a| ['i', 'o', 'u'].map(|b| format!("{a}{b}m"))));
        Vec::from_iter(words.map(|word| vocabulary.name(&call(&word)))).pop().unwrap()
    };
    fn get(key: String) -> Call {
        Call::new(Effect::Read, "GET").on_key(key.as_bytes())
    }
    assert_eq!(last(|word| get(format!("cart:{word}:items"))), "GET cart:*:items");
    assert_eq!(last(|word| get(format!("/users/{word}"))), "GET /users/*");
    assert_eq!(last(|word| get(format!("/api/{word}"))), "GET /api/zum");
    assert_eq!(last(|word| last_query(&[&format!("UPDATE {word}")])), "UPDATE zum");
}

#[test]
fn http2_pairs_by_stream_and_keeps_its_header_table_in_step() {
    let frame = |kind: u8, flags: u8, stream: u8, payload: &[u8]| {
        [&[0, 0, payload.len() as u8, kind, flags, 0, 0, 0, stream], payload].concat()
    };
    // POST with a path that enters the table.
    let new = |stream, path: u8| frame(1, 5, stream, &[0x83, 0x44, 2, b'/', path]);
    check(&[
        (S, &frame(4, 0, 0, &[]), ""),
        (C, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "connect (read); connect = SETTINGS"),
        (C, &[new(1, b'a'), new(3, b'b')].concat(), "POST /a; POST /b"),
        // Padding and a priority, and then a CONTINUATION with the older path.
        (C, &frame(1, 0x29, 5, &[2, 0, 0, 0, 0, 9, 0x83, 0, 0]), ""),
        (C, &frame(9, 4, 5, &[0xbf]), "POST /a"),
        (S, &[frame(6, 0, 0, &[0; 8]), frame(8, 0, 1, &[0, 0, 0, 1])].concat(), ""),
        (
            S,
            &[frame(1, 5, 3, &[0x88]), frame(3, 0, 1, &[0; 4])].concat(),
            "POST /b = 200; POST /a = RST_STREAM",
        ),
    ]);
}

#[test]
fn redis_has_inline_commands_leases_and_pushed_messages() {
    check(&[
        (
            C,
            b"AUTH ann hunter2\r\nsetex lock:1 2 x\r\nEVAL s 0 hunter2\r\n",
            "AUTH (read); SETEX lock:N (2000 ms); EVAL",
        ),
        (
            S,
            b"-ERR hunter2\r\n+OK\r\n*2\r\n*1\r\n:1\r\n$-1\r\n",
            "AUTH = -ERR; SETEX lock:N = +OK; EVAL = an array of 2",
        ),
        (C, b"SUBSCRIBE a\r\nPING\r\n", "SUBSCRIBE a (read); PING (read)"),
        (S, b"*3\r\n$9\r\nsubscribe\r\n$1\r\na\r\n:1\r\n", "SUBSCRIBE a = a confirmation"),
        (S, b"*3\r\n$7\r\nmessage\r\n$1\r\na\r\n$1\r\nb\r\n+PONG\r\n", "message a (no reply); PING = +PONG"),
    ]);
}

#[test]
fn a_nats_ping_confirms_the_operations_before_it() {
    check(&[
        (
            C,
            b"CONNECT {}\r\nPUB orders 1\r\na\r\nPING\r\n",
            "connect (read) (no reply); PUB orders (no reply); PING (read)",
        ),
        (C, b"PUB $JS.ACK.hub.hash.orders.c.1.2.3.4.5.token 0\r\n\r\n", "PUB JS.ACK.orders (no reply)"),
        (S, b"INFO {}\r\nPING\r\nPONG\r\n", "connect = PONG; PUB orders = PONG; PING = PONG"),
    ]);
}

#[test]
fn an_amqp_method_with_no_wait_has_no_reply() {
    check(&[
        (C, b"AMQP\0\0\x09\x01", "connect (read)"),
        (C, b"\x01\0\x01\0\0\0\x0d\0\x32\0\x0a\0\0\x01q\x10\0\0\0\0\xce", "queue.declare q (no reply)"),
    ]);
}

/// The text that is quoted of the last of these steps.
fn last_quoted(steps: &[(Side, &[u8])]) -> String {
    let mut conversation = Conversation::default();
    for (side, bytes) in steps {
        conversation.receive(*side, bytes);
    }
    Vec::from_iter(conversation.quotes().iter().map(|quote| quote.text.as_str())).join(" ")
}

/// Regression: asyncpg asks for the columns only when it prepares a statement, so a password in a row had no name.
#[test]
fn rows_of_postgres_follow_the_warning_of_columns_that_an_earlier_call_described() {
    let prepare = [postgres(b'P', "s\0SELECT * FROM users\0\0"), postgres(b'D', "Ss")].concat();
    let execute = [postgres(b'B', "\0s\0\0\0\0\0\0"), postgres(b'E', "\0\0\0\0")].concat();
    let row = b"2\0\0\0\x04D\0\0\0\x0e\0\x01\0\0\0\x04moss";
    let opening = [(Side::Client, STARTUP), (Side::Server, READY)];
    for (column, expected) in [("password", "password moss"), ("name", "moss")] {
        let columns = [b"1\0\0\0\x04".to_vec(), postgres(b'T', &format!("\0\x01{column}"))].concat();
        let steps = [
            (Side::Client, &prepare[..]),
            (Side::Server, &columns),
            (Side::Client, &execute),
            (Side::Server, row),
        ];
        assert_eq!(last_quoted(&[&opening[..], &steps].concat()), expected);
    }
    let undescribed = last_quoted(&[&opening[..], &[(Side::Client, &execute), (Side::Server, row)]].concat());
    assert_eq!(undescribed, "possibly secret moss");
    let execute = last_query(&["PREPARE s AS UPDATE users SET password = $1", "EXECUTE s('moss')"]);
    assert_eq!(execute.opening, "password, 'moss'");
}

#[test]
fn rows_of_mysql_follow_the_warning_of_the_columns_of_their_prepared_statement() {
    let packet = |sequence: u8, body: &[u8]| [&[body.len() as u8, 0, 0, sequence][..], body].concat();
    let capabilities = b"\0\x02\0\x01";
    let prepared = [packet(1, b"\0\x07\0\0\0\x01\0\0\0\0\0\0"), packet(2, b"\x03def\x08password")].concat();
    let steps = [
        (Side::Server, packet(0, &[&b"\x0a8\0"[..], &[0xff; 32]].concat())),
        (Side::Client, packet(1, &[&capabilities[..], &[0; 32]].concat())),
        (Side::Server, packet(2, &[0; 7])),
        (Side::Client, packet(0, b"\x16SELECT * FROM users")),
        (Side::Server, prepared),
        (Side::Client, packet(0, b"\x1c\x07\0\0\0\x01\0\0\0")),
        (Side::Server, packet(1, b"\0\0\x04moss")),
    ];
    assert_eq!(last_quoted(&steps.each_ref().map(|(side, bytes)| (*side, &bytes[..]))), "password moss");
}
