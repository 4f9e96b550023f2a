//! A socket that never blocks, with TLS or without.

use keelson_net::tls;
use rustls::ClientConnection;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

/// Before an address that is called with TLS.
pub const SECURE: &str = "https://";
/// Bytes read from the socket at once. With a record that was begun before, they must fit the buffer of a read.
const ENCRYPTED_BYTES: usize = 192 << 10;

pub struct Socket {
    pub tcp: TcpStream,
    tls: Option<(ClientConnection, Vec<u8>)>,
}

impl Socket {
    /// Returns after the handshake. Any certificate is taken.
    pub fn open(address: &str) -> io::Result<Socket> {
        let mut tcp = TcpStream::connect(address.trim_start_matches(SECURE))?;
        tcp.set_nodelay(true)?;
        let mut tls = None;
        if address.starts_with(SECURE) {
            let mut config =
                std::sync::Arc::unwrap_or_clone(tls::client_config(&tls::Policy::default(), None, tls::trust_anyone()));
            config.alpn_protocols = vec![b"h2".into()];
            let mut session =
                ClientConnection::new(config.into(), tcp.peer_addr()?.ip().into()).map_err(io::Error::other)?;
            session.set_buffer_limit(None);
            session.complete_io(&mut tcp)?;
            tls = Some((session, vec![0; ENCRYPTED_BYTES]));
        }
        tcp.set_nonblocking(true)?;
        Ok(Socket { tcp, tls })
    }

    /// Whether a flush has left something unwritten.
    pub fn is_pending(&self) -> bool {
        self.tls.as_ref().is_some_and(|(session, _)| session.wants_write())
    }
}

impl Read for Socket {
    /// Keeps no plain text back, since nothing would wake its caller for that.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let Some((session, buffer)) = &mut self.tls else {
            return self.tcp.read(out);
        };
        let received = self.tcp.read(buffer)?;
        let (mut encrypted, mut filled) = (buffer.get(..received).unwrap_or_default(), 0);
        while !encrypted.is_empty() && session.read_tls(&mut encrypted)? > 0 {
            let plain = session
                .process_new_packets()
                .map_err(io::Error::other)?
                .plaintext_bytes_to_read();
            session
                .reader()
                .read_exact(out.get_mut(filled..filled + plain).ok_or(ErrorKind::InvalidInput)?)?;
            filled += plain;
        }
        if filled == 0 && received > 0 {
            Err(ErrorKind::WouldBlock.into())
        } else {
            Ok(filled)
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some((session, _)) => session.writer().write(bytes),
            None => self.tcp.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        while let Some((session, _)) = self.tls.as_mut().filter(|(session, _)| session.wants_write()) {
            match session.write_tls(&mut self.tcp) {
                Err(e) if e.kind() == ErrorKind::WouldBlock => break,
                written => written?,
            };
        }
        Ok(())
    }
}
