//! An HTTP/1.1 connection to a health endpoint. Those are often a few lines of shell or Python, which were only
//! ever tried with Go's client, so this accepts what that one does.
use super::{Body, Stream};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Header fields of one response.
const HEADERS_MAX: usize = 1000;

/// Speaks HTTP/1.1 with an untidy server, for as long as the sender or a response's body lasts.
pub async fn lenient_http1(stream: Stream) -> hyper::Result<SendRequest<Body>> {
    let stream = Lenient {
        stream,
        has_written: false,
        reader: None,
    };
    let (sender, connection) = Builder::new()
        .title_case_headers(true)
        .allow_spaces_after_header_name_in_responses(true)
        .allow_obsolete_multiline_headers_in_responses(true)
        .max_headers(HEADERS_MAX)
        .handshake(TokioIo::new(stream))
        .await?;
    // Its errors reach the request or the body.
    tokio::spawn(connection);
    Ok(sender)
}

struct Lenient {
    stream: Stream,
    has_written: bool,
    /// Waits for the first write.
    reader: Option<Waker>,
}

impl AsyncRead for Lenient {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        // `echo ... | nc -l` responds before the request, which hyper would take for a broken connection.
        if !self.has_written {
            self.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        match Pin::new(&mut self.stream).poll_read(cx, buf) {
            // Python's servers end TLS without close_notify. hyper still notices a body that is shorter than announced.
            Poll::Ready(Err(error)) if error.kind() == ErrorKind::UnexpectedEof => Poll::Ready(Ok(())),
            other => other,
        }
    }
}

impl AsyncWrite for Lenient {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.has_written = true;
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    #[tokio::test]
    async fn untidy_responses_that_come_before_the_request() {
        let many = "X-Check: up\r\n".repeat(300);
        for headers in ["", "Server : mine\r\n", "X-Checks: disk,\r\n queue\r\n", many.as_str()] {
            let (client, mut server) = tokio::io::duplex(1 << 16);
            let response = format!("HTTP/1.1 204 Fine\r\n{headers}\r\n");
            server.write_all(response.as_bytes()).await.unwrap();
            let mut sender = lenient_http1(Box::new(client)).await.unwrap();
            tokio::task::yield_now().await;
            let request = http::Request::get("/").header("x-token", "1");
            let request = request.body(Body::default()).unwrap();
            assert_eq!(sender.send_request(request).await.unwrap().status(), 204, "{headers}");
            drop(sender);
            let mut sent = String::new();
            server.read_to_string(&mut sent).await.unwrap();
            assert_eq!(sent, "GET / HTTP/1.1\r\nX-Token: 1\r\n\r\n");
        }
    }
}
