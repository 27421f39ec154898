//! The part of MySQL's client protocol that a check needs (MySQL documentation, "Connection
//! Phase").
//!
//! The greeting of the server would be enough for a check, but the check also tries to log in. The
//! reason is that MySQL blocks a host after many connections that ended without a login.
//! Connections with a refused login do not count.

use std::io;

use model::row::Status;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::{Finding, USER, works};

/// Number of connections beyond `max_connections` that a server reserves for administrators.
pub(super) const RESERVED: usize = 1;

/// Maximum size of a packet from the server, in bytes. Greetings and errors are much shorter.
const PACKET_BYTES_MAX: usize = 16 << 10;
/// Maximum number of times that the server may choose another method of authentication.
const SWITCHES_MAX: usize = 3;

/// First byte of a greeting: the version of the protocol.
const GREETING: u8 = 10;
/// First byte of an error.
const ERROR: u8 = 0xff;
/// First byte of a request to use another method of authentication.
const SWITCH: u8 = 0xfe;
/// First byte of a packet in which the server asks for more data for the authentication.
const MORE: u8 = 1;

/// The features of the protocol that the login uses: the format of version 4.1, a password with its
/// length before it, and the name of the authentication method.
const CAPABILITIES: u32 = 0x200 | 0x8000 | 0x8_0000;
/// Method of authentication that the login uses.
const METHOD: &[u8] = b"mysql_native_password";
/// Character set of the login: latin1, which all releases know.
const LATIN1: u8 = 8;

/// Tries to log in with a wrong password.
pub(super) async fn ask(stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<Finding> {
    let (number, greeting) = read(stream).await?;
    if let Some(found) = judge_greeting(&greeting) {
        return Ok(found);
    }
    write(stream, number, &login()).await?;
    for _ in 0..=SWITCHES_MAX {
        let (number, response) = read(stream).await?;
        let Some(method) = question(&response) else { return Ok(judge_response(&response)) };
        write(stream, number, wrong_password(method)).await?;
    }
    Ok((Status::Critical, "the server does not accept any method of authentication".to_owned()))
}

/// Reads a packet: the size of its content in three bytes, its number, and the content.
async fn read(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let [low, middle, high, number] = stream.read_u32().await?.to_be_bytes();
    let size = u32::from_le_bytes([low, middle, high, 0]);
    let size = usize::try_from(size).unwrap_or(usize::MAX);
    if size > PACKET_BYTES_MAX {
        return Err(io::Error::other("the response is not from a MySQL server"));
    }
    let mut content = vec![0; size];
    stream.read_exact(&mut content).await?;
    Ok((number, content))
}

/// Sends a packet that follows the packet with the number `previous`.
async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    previous: u8,
    content: &[u8],
) -> io::Result<()> {
    let size = u32::try_from(content.len()).unwrap_or(u32::MAX).to_le_bytes();
    let mut packet = vec![size[0], size[1], size[2], previous.wrapping_add(1)];
    packet.extend_from_slice(content);
    stream.write_all(&packet).await
}

/// Returns the response to a greeting.
fn login() -> Vec<u8> {
    let mut login = CAPABILITIES.to_le_bytes().to_vec();
    login.extend((1_u32 << 24).to_le_bytes()); // maximum size of a packet
    login.push(LATIN1);
    login.extend([0; 23]); // reserved
    login.extend(USER.as_bytes());
    login.push(0);
    let password = wrong_password(METHOD);
    login.push(u8::try_from(password.len()).unwrap_or(u8::MAX));
    login.extend(password);
    login.extend(METHOD);
    login.push(0);
    login
}

/// Judges the first packet of the server. Returns `None` if it is a greeting.
fn judge_greeting(packet: &[u8]) -> Option<Finding> {
    match packet.first() {
        Some(&GREETING) => None,
        Some(&ERROR) => Some(judge_error(packet)),
        _ => Some((Status::Critical, "the response is not from a MySQL server".to_owned())),
    }
}

/// Judges the response to a login.
fn judge_response(packet: &[u8]) -> Finding {
    if packet.first() == Some(&ERROR) { judge_error(packet) } else { works() }
}

/// Judges an error: its code, an optional SQLSTATE that begins with `#`, and a text.
fn judge_error(packet: &[u8]) -> Finding {
    let Some((&[low, high], text)) = packet.get(1..).and_then(|rest| rest.split_first_chunk::<2>())
    else {
        return (Status::Critical, "the response ends early".to_owned());
    };
    let text = if text.first() == Some(&b'#') { text.get(6..).unwrap_or_default() } else { text };
    let status = match u16::from_le_bytes([low, high]) {
        // Out of memory, of connections or of threads; this host is blocked; too many connections
        // of this user.
        1037 | 1040 | 1041 | 1129 | 1135 | 1203 => Status::Warning,
        // The server is stopping.
        1053 => Status::Critical,
        _ => return works(),
    };
    (status, String::from_utf8_lossy(text).into_owned())
}

/// Returns the method of authentication for which the server wants a password; empty if the server
/// names no method. `None` if the packet is the server's decision about the login.
fn question(packet: &[u8]) -> Option<&[u8]> {
    match packet.split_first()? {
        (&SWITCH, rest) => rest.split(|byte| *byte == 0).next(),
        (&MORE, _) => Some(&[]),
        _ => None,
    }
}

/// Returns a wrong password of the length that this method of authentication expects. With a
/// password of another length, the handshake would fail. MySQL counts such failures, and blocks
/// hosts with too many of them.
fn wrong_password(method: &[u8]) -> &'static [u8] {
    match method {
        b"client_ed25519" => &[0; 64],
        _ => &[0; 20],
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn errors_tell_a_refused_login_from_a_server_that_does_not_work() {
        let not_mysql = (Status::Critical, "the response is not from a MySQL server".to_owned());
        for (packet, found) in [
            (&b"\x0a8.0.36\0"[..], None),
            (b"", Some(not_mysql.clone())),
            (b"HTTP/1.1 400", Some(not_mysql)),
            (b"\xff\x6a\x04Host 'a' is not allowed to connect", Some(works())),
            (
                b"\xff\x10\x04Too many connections",
                Some((Status::Warning, "Too many connections".into())),
            ),
            (
                b"\xff\x1d\x04#08S01Server shutdown in progress",
                Some((Status::Critical, "Server shutdown in progress".into())),
            ),
            (b"\xff\x10", Some((Status::Critical, "the response ends early".into()))),
        ] {
            assert_eq!(judge_greeting(packet), found, "{packet:?}");
        }
        assert_eq!(judge_response(b"\0\0\0\x02\0\0\0"), works());
        assert_eq!(judge_response(b"\xff\x15\x04#28000Access denied"), works());
    }

    #[test]
    fn each_method_of_authentication_gets_a_password_of_its_length() {
        for (packet, method, length) in [
            (&b"\xfemysql_native_password\0salt"[..], &b"mysql_native_password"[..], 20),
            (b"\xfeclient_ed25519\0salt", b"client_ed25519", 64),
            (b"\xfe", b"", 20),
            (b"\x01\x04", b"", 20),
        ] {
            assert_eq!(question(packet), Some(method));
            assert_eq!(wrong_password(method).len(), length);
        }
        assert_eq!(question(b"\0\0"), None);
        assert_eq!(question(b""), None);
    }

    proptest! {
        #[test]
        fn any_packet_is_judged(packet in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = (judge_greeting(&packet), judge_response(&packet), question(&packet));
        }
    }
}
