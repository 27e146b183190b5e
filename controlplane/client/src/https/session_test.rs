//! The limits of a server, and the ways in which a request ends.

use tokio::sync::oneshot::error::TryRecvError;

use super::*;

const POST: Post<'static> =
    Post { authority: "a", path: ["", "/b"], user_agent: "c", authorization: None, body: &[b'1'; 1000] };
const CREATED: &[u8] = b"\x08\x03201";

fn feed(session: &mut Session, kind: u8, flags: u8, id: u32, payload: &[u8]) {
    let mut input = Vec::new();
    frame(&mut input, kind, flags, id, payload);
    assert_eq!(session.receive(&input[..input.len() - 1], Instant::now()), Ok(0));
    assert_eq!(session.receive(&input, Instant::now()), Ok(input.len()));
}

fn open() -> Session {
    let mut session = Session::new();
    feed(&mut session, SETTINGS, 0, 0, &[]);
    session
}

/// Posts until the session declines; returns the number of requests.
fn fill(session: &mut Session) -> usize {
    std::iter::from_fn(|| session.post(POST, Instant::now())).count()
}

#[test]
fn requests_stay_within_the_limits_of_the_server() {
    let mut session = Session::new();
    assert_eq!(fill(&mut session), 0);
    feed(&mut session, SETTINGS, 0, 0, &setting(MAX_CONCURRENT_STREAMS, 70));
    assert_eq!(fill(&mut session), 65);
    feed(&mut session, WINDOW_UPDATE, 0, 1, &100_000_u32.to_be_bytes());
    assert_eq!(fill(&mut session), 0);
    feed(&mut session, WINDOW_UPDATE, 0, 0, &100_000_u32.to_be_bytes());
    assert_eq!(fill(&mut session), 5);
    feed(&mut session, HEADERS, END_STREAM, 1, CREATED);
    session.cancel(3);
    assert!(session.output.ends_with(&[0, 0, 4, RST_STREAM, 0, 0, 0, 0, 3, 0, 0, 0, 8]));
    assert_eq!(fill(&mut session), 2);
    feed(&mut session, SETTINGS, 0, 0, &setting(INITIAL_WINDOW_SIZE, 999));
    session.cancel(5);
    assert_eq!(fill(&mut session), 0);

    let (mut session, large) = (open(), [b'1'; PAYLOAD_BYTES_MAX + 1]);
    let before = session.output.clone();
    for post in [Post { body: &large, ..POST }, Post { authorization: Some(&large), ..POST }] {
        assert!(session.post(post, Instant::now()).is_none() && session.output == before);
    }
    session.next_id = ID_MAX;
    assert_eq!(fill(&mut session), 1);
}

#[test]
fn a_request_is_unprocessed_only_if_the_server_says_so() {
    let mut session = open();
    let mut outcomes = [(); 6].map(|()| session.post(POST, Instant::now()).unwrap().1);
    feed(&mut session, HEADERS, 0, 1, b"\x08\x03103");
    feed(&mut session, HEADERS, PADDED | PRIORITY, 1, b"\x01\0\0\0\0\0\x8d\0");
    feed(&mut session, DATA, PADDED, 1, b"\x02go\0\0");
    feed(&mut session, DATA, 0, 1, b"ne");
    feed(&mut session, HEADERS, END_STREAM, 1, b"\0\x01a\x01b");
    feed(&mut session, RST_STREAM, 0, 3, &REFUSED_STREAM.to_be_bytes());
    feed(&mut session, RST_STREAM, 0, 5, &CANCEL.to_be_bytes());
    feed(&mut session, GOAWAY, 0, 0, &[0, 0, 0, 9, 0, 0, 0, 0]);
    feed(&mut session, HEADERS, END_STREAM, 7, CREATED);
    assert!(fill(&mut session) == 0 && !session.is_drained());
    session.close();
    let gone = ApiError { code: 404, ..ApiError::new("gone") };
    let expected = [
        Ok(Posted::Done(Err(gone))),
        Ok(Posted::Unprocessed),
        Err(TryRecvError::Closed),
        Ok(Posted::Done(Ok(()))),
        Err(TryRecvError::Closed),
        Ok(Posted::Unprocessed),
    ];
    assert_eq!(outcomes.each_mut().map(|outcome| outcome.try_recv()), expected);
}

#[test]
fn pings_are_answered_and_the_window_is_given_back() {
    let mut session = open();
    session.output.clear();
    feed(&mut session, PING, ACK, 0, b"12345678");
    feed(&mut session, PING, 0, 0, b"abcdefgh");
    session.consumed = RECEIVE_WINDOW / 2 - 1;
    feed(&mut session, DATA, 0, 99, b"a");
    assert_eq!(session.output, b"\0\0\x08\x06\x01\0\0\0\0abcdefgh\0\0\x04\x08\0\0\0\0\0\x20\0\0\0");
}

#[test]
fn malformed_input_is_an_error() {
    assert_eq!(open().receive(b"HTTP/1.1 400 Bad Request", Instant::now()), Err(Malformed));
    for (kind, flags, payload) in [
        (DATA, 0, &b"early"[..]),
        (HEADERS, 0, b"\xbe"),
        (HEADERS, 0, b"\x08\x82\xff\xff"),
        (HEADERS, PADDED, b"\x02\x88"),
        (RST_STREAM, 0, b"\0"),
        (SETTINGS, 0, b"\0"),
        (PUSH_PROMISE, 0, b""),
    ] {
        let (mut session, mut input) = (open(), Vec::new());
        fill(&mut session);
        frame(&mut input, kind, flags, 1, payload);
        assert_eq!(session.receive(&input, Instant::now()), Err(Malformed), "{kind} {payload:?}");
    }
}

#[test]
fn statuses_and_numbers_are_coded_as_in_the_rfc() {
    assert_eq!(status(b"\x48\x82\x64\x02"), Some(302));
    assert_eq!(status(b"\x20\x48\x83\x64\x0e\xff"), Some(307));
    assert_eq!(status(b"\x00\x07:status\x03429"), Some(429));
    assert_eq!(status(b"\x10\x85\xb8\x84\x8d\x36\xa3\x82\x64\x02"), Some(302));
    let seconds = |block: &[u8]| retry_after(block).map(|pause| pause.as_secs());
    assert_eq!(seconds(b"\x20\x08\x03429\x00\x01a\x03\x75\x011\x90\x0f\x26\x018"), Some(8));
    assert_eq!(seconds(b"\x08\x03429\x75\x82\x64\x02"), Some(302));
    assert_eq!(seconds(b"\x08\x03429\x0f\x26\x04soon"), None);
    let mut out = Vec::new();
    [10, 31, 1337].into_iter().for_each(|number| integer(&mut out, 0, 0x1f, number));
    assert_eq!(out, [10, 31, 0, 31, 154, 10]);
}

#[test]
fn input_gathers_only_while_many_requests_wait_for_a_slow_server() {
    let pause = |open_requests: usize, response_millis: u64| {
        let (mut session, now) = (open(), Instant::now());
        for _ in 0..200 {
            let ((id, _), mut input) = (session.post(Post { body: b"", ..POST }, now).unwrap(), Vec::new());
            frame(&mut input, HEADERS, END_STREAM, id, CREATED);
            session.receive(&input, now + Duration::from_millis(response_millis)).unwrap();
        }
        (0..open_requests).for_each(|_| drop(session.post(POST, now)));
        session.pause().map(|pause| pause.as_millis())
    };
    assert_eq!(
        [pause(7, 1000), pause(60, 9), pause(8, 21), pause(8, 1000)],
        [None, None, Some(10), Some(50)]
    );
}
