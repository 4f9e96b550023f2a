use super::socket::{QUIET_READ_BYTES_MAX, QUIET_WRITE_BYTES_MAX};
use super::*;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// No round of this period comes while a test runs, so what is deferred stays unread.
const ENDLESS_ROUND: Duration = Duration::from_secs(24 * 3600);
const SHORT_ROUND: Duration = Duration::from_millis(20);
/// The time after which a read counts as deferred.
const SHORT_WAIT: Duration = Duration::from_millis(100);
/// The time after which a read that must arrive counts as lost.
const LONG_WAIT: Duration = Duration::from_secs(30);

async fn connect(rounds: &Arc<ReadRounds>) -> (TcpStream, DeferrableSocket) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (server, _) = listener.accept().await.unwrap();
    client.set_nodelay(true).unwrap();
    server.set_nodelay(true).unwrap();
    (client, DeferrableSocket::new(server, rounds.clone()))
}

fn rounds_of(period: Duration) -> Arc<ReadRounds> {
    // The grid begins with the process, so a lead of half the period puts the first round far from now.
    Arc::new(ReadRounds::new(period, period / 2))
}

async fn defer(socket: &mut DeferrableSocket) {
    socket.switch().defer();
    socket.flush().await.unwrap();
}

/// Sends a byte to the socket, and returns whether it is read within `wait`.
async fn is_read_within(client: &mut TcpStream, socket: &mut DeferrableSocket, wait: Duration) -> bool {
    client.write_u8(7).await.unwrap();
    timeout(wait, socket.read_u8())
        .await
        .is_ok_and(|byte| byte.unwrap() == 7)
}

#[tokio::test]
async fn a_deferred_socket_is_not_read_before_its_round_and_loses_nothing() {
    let rounds = rounds_of(ENDLESS_ROUND);
    let (mut client, mut socket) = connect(&rounds).await;
    assert!(is_read_within(&mut client, &mut socket, LONG_WAIT).await);
    assert!(rounds.runtime.get().is_none(), "a thread has started in vain");

    defer(&mut socket).await;
    // The new thread takes events until it has begun its task.
    while rounds.runtime().unwrap().metrics().global_queue_depth() > 0 {
        tokio::task::yield_now().await;
    }
    assert!(!is_read_within(&mut client, &mut socket, SHORT_WAIT).await);

    socket.switch().read_promptly();
    assert_eq!(timeout(LONG_WAIT, socket.read_u8()).await.unwrap().unwrap(), 7);
}

#[tokio::test]
async fn rounds_deliver_data_and_the_end_of_the_connection_and_an_upload_ends_the_deferral() {
    for (bytes, expected_deferred_count) in [(QUIET_READ_BYTES_MAX, 1), (1_000_000, 0)] {
        let rounds = rounds_of(SHORT_ROUND);
        let (mut client, mut socket) = connect(&rounds).await;
        defer(&mut socket).await;
        let sent = Vec::from_iter((0..bytes).map(|number| (number % 251) as u8));
        let mut received = Vec::new();
        let send = async {
            client.write_all(&sent).await.unwrap();
            drop(client);
        };
        let ((), read) = tokio::join!(send, timeout(LONG_WAIT, socket.read_to_end(&mut received)));
        read.unwrap().unwrap();
        assert!(received == sent);
        assert_eq!(rounds.deferred_count(), expected_deferred_count, "{bytes} bytes");
    }
}

#[tokio::test]
async fn no_write_waits_for_a_round() {
    let (mut client, mut socket) = connect(&rounds_of(ENDLESS_ROUND)).await;
    for bytes in [1, QUIET_WRITE_BYTES_MAX, 32 << 20] {
        defer(&mut socket).await;
        let sent = vec![1; bytes];
        let mut received = vec![0; bytes];
        let transfer = async { tokio::try_join!(socket.write_all(&sent), client.read_exact(&mut received)) };
        timeout(LONG_WAIT, transfer).await.unwrap().unwrap();
    }
}

#[tokio::test]
async fn only_a_large_write_after_the_response_ends_a_deferral() {
    let rounds = rounds_of(SHORT_ROUND);
    let (mut client, mut socket) = connect(&rounds).await;
    defer(&mut socket).await;
    // A round has then reported that the socket is writable.
    assert!(is_read_within(&mut client, &mut socket, LONG_WAIT).await);
    let large = [0; QUIET_WRITE_BYTES_MAX + 1];

    socket.switch().defer();
    socket.write_all(&large).await.unwrap();
    socket.flush().await.unwrap();
    socket.write_all(&large[1..]).await.unwrap();
    assert_eq!(rounds.deferred_count(), 1);

    socket.write_all(&large).await.unwrap();
    assert_eq!(rounds.deferred_count(), 0);
}

#[tokio::test]
async fn a_read_that_waits_while_the_socket_changes_its_runtime_is_woken() {
    let (mut client, mut socket) = connect(&rounds_of(SHORT_ROUND)).await;
    socket.switch().defer();
    let (flushed_sender, flushed) = tokio::sync::oneshot::channel();
    let mut flushed_sender = Some(flushed_sender);
    // A connection's task does this: it reads until nothing is left, and then writes.
    let serving = tokio::spawn(std::future::poll_fn(move |context| {
        let read = std::pin::pin!(socket.read_u8()).poll(context);
        if let Some(flushed_sender) = flushed_sender.take() {
            assert!(std::pin::pin!(socket.flush()).poll(context).is_ready());
            flushed_sender.send(()).unwrap();
        }
        read
    }));
    timeout(LONG_WAIT, flushed).await.unwrap().unwrap();
    client.write_u8(7).await.unwrap();
    assert_eq!(timeout(LONG_WAIT, serving).await.unwrap().unwrap().unwrap(), 7);
}
