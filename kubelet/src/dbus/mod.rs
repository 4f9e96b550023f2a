//! A minimal D-Bus client: one method call at a time, passed file descriptors, and waiting for a signal.
//!
//! After an I/O error or a cancelled call the connection must be dropped.
pub mod wire;

pub use wire::Value;

use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use std::io::{Error, ErrorKind, IoSliceMut, Result};
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::UnixStream;
use wire::{Message, field};

const CALL_TIMEOUT: Duration = Duration::from_secs(25);
const LINE_BYTES_MAX: usize = 512;

/// An interface of an object on the bus.
#[derive(Clone, Copy)]
pub struct Object {
    pub service: &'static str,
    pub path: &'static str,
    pub interface: &'static str,
}

const BUS: Object = Object {
    service: "org.freedesktop.DBus",
    path: "/org/freedesktop/DBus",
    interface: "org.freedesktop.DBus",
};

/// The service manager.
pub const SYSTEMD: Object = Object {
    service: "org.freedesktop.systemd1",
    path: "/org/freedesktop/systemd1",
    interface: "org.freedesktop.systemd1.Manager",
};

/// A message, and the first file descriptor that came with it.
pub struct Received {
    pub message: Message,
    pub fd: Option<OwnedFd>,
}

/// A connection to a message bus.
pub struct Connection {
    stream: UnixStream,
    serial: u32,
    signalled: bool,
}

impl Connection {
    /// Connects and authenticates as the user of this process.
    pub async fn open(socket: &Path) -> Result<Connection> {
        let mut bus = Connection {
            stream: UnixStream::connect(socket).await?,
            serial: 0,
            signalled: false,
        };
        let user = hex::encode(rustix::process::geteuid().as_raw().to_string());
        let handshake = async {
            bus.command(&format!("\0AUTH EXTERNAL {user}\r\n"), "OK").await?;
            bus.command("NEGOTIATE_UNIX_FD\r\n", "AGREE_UNIX_FD").await?;
            bus.stream.write_all(b"BEGIN\r\n").await
        };
        tokio::time::timeout(CALL_TIMEOUT, handshake).await??;
        bus.call(BUS, "Hello", &[]).await?;
        Ok(bus)
    }

    async fn command(&mut self, line: &str, expected: &str) -> Result<()> {
        self.stream.write_all(line.as_bytes()).await?;
        let mut answer = String::new();
        while !answer.ends_with('\n') && answer.len() < LINE_BYTES_MAX {
            answer.push(self.stream.read_u8().await?.into());
        }
        match answer.starts_with(expected) {
            true => Ok(()),
            false => Err(Error::other(format!("the bus refused the connection: {answer:?}"))),
        }
    }

    /// Calls a method. The text of an error reply starts with the error's name.
    pub async fn call(&mut self, object: Object, method: &str, arguments: &[Value<'_>]) -> Result<Received> {
        self.serial = self.serial.checked_add(1).unwrap_or(1);
        let signature: String = arguments.iter().map(Value::signature).collect();
        let mut body = Vec::new();
        arguments.iter().for_each(|argument| argument.write(&mut body));
        let fields = vec![
            (field::PATH, Value::Path(object.path)),
            (field::INTERFACE, Value::Str(object.interface)),
            (field::MEMBER, Value::Str(method)),
            (field::DESTINATION, Value::Str(object.service)),
            (field::SIGNATURE, Value::Signature(&signature)),
        ];
        let request = wire::encode(wire::METHOD_CALL, self.serial, fields, &body);
        tokio::time::timeout(CALL_TIMEOUT, self.exchange(&request)).await?
    }

    async fn exchange(&mut self, request: &[u8]) -> Result<Received> {
        self.stream.write_all(request).await?;
        loop {
            let received = self.receive().await?;
            let message = &received.message;
            match (message.kind, message.reply_serial == u64::from(self.serial)) {
                (wire::METHOD_RETURN, true) => return Ok(received),
                (wire::ERROR, true) => {
                    let text = message.body().string().unwrap_or_default();
                    return Err(Error::other(format!("{}: {text}", message.name)));
                }
                _ => {}
            }
        }
    }

    /// Reads a property that is a boolean or an unsigned number.
    pub async fn number(&mut self, object: Object, property: &str) -> Result<u64> {
        let properties = Object {
            interface: "org.freedesktop.DBus.Properties",
            ..object
        };
        let reply = self
            .call(properties, "Get", &[Value::Str(object.interface), Value::Str(property)])
            .await?;
        reply.message.body().number_variant()
    }

    /// Asks the bus for a signal of the object.
    pub async fn subscribe(&mut self, object: Object, signal: &str) -> Result<()> {
        let rule = format!(
            "type='signal',sender='{}',interface='{}',member='{signal}'",
            object.service, object.interface
        );
        self.call(BUS, "AddMatch", &[Value::Str(&rule)]).await.map(drop)
    }

    /// Returns once any signal has arrived since the last return. Every user can send one, so it is only a hint.
    pub async fn signalled(&mut self) -> Result<()> {
        while !std::mem::take(&mut self.signalled) {
            self.receive().await?;
        }
        Ok(())
    }

    /// Never reads beyond one message, so that a descriptor is attributed to the right one.
    async fn receive(&mut self) -> Result<Received> {
        let (mut bytes, mut fd) = (vec![0; wire::PREFIX_BYTES], None);
        self.fill(&mut bytes, &mut fd).await?;
        bytes.resize(wire::message_length(&bytes)?, 0);
        self.fill(&mut bytes[wire::PREFIX_BYTES..], &mut fd).await?;
        let message = Message::parse(bytes)?;
        self.signalled |= message.kind == wire::SIGNAL;
        Ok(Received {
            fd: fd.filter(|_| message.fd_count > 0),
            message,
        })
    }

    async fn fill(&self, mut buffer: &mut [u8], fd: &mut Option<OwnedFd>) -> Result<()> {
        while !buffer.is_empty() {
            match self
                .stream
                .async_io(Interest::READABLE, || read_with_fd(&self.stream, buffer, fd))
                .await?
            {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                count => buffer = &mut buffer[count..],
            }
        }
        Ok(())
    }
}

fn read_with_fd(stream: &UnixStream, buffer: &mut [u8], fd: &mut Option<OwnedFd>) -> Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let read = rustix::net::recvmsg(
        stream,
        &mut [IoSliceMut::new(buffer)],
        &mut control,
        RecvFlags::CMSG_CLOEXEC,
    )?;
    if let Some(RecvAncillaryMessage::ScmRights(mut fds)) = control.drain().next() {
        *fd = fds.next();
    }
    Ok(read.bytes)
}
