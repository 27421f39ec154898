//! Receives datagrams with the kernel's timestamp of their arrival. Round-trip times are calculated
//! from this timestamp. Otherwise, they would include the time that a datagram waits in the socket.
//! This time may be as long as the time in the network.

use std::os::fd::{AsRawFd as _, BorrowedFd};
use std::time::Duration;
use std::{io, mem};

use socket2::{SockAddr, SockAddrStorage};

use crate::net::ReceivedDatagram;

/// Size of the buffer for control messages, in bytes. The kernel passes the timestamp in such a
/// message.
const CONTROL_BYTES: usize = 128;

/// Asks the kernel for timestamps of this socket's datagrams.
#[expect(unsafe_code, reason = "no dependency supports this socket option")]
pub(super) fn ask_for_times(socket: BorrowedFd<'_>) -> io::Result<()> {
    let on: libc::c_int = 1;
    let length = libc::socklen_t::try_from(size_of_val(&on)).map_err(io::Error::other)?;
    // SAFETY: the descriptor stays open while it is borrowed. The given length is that of `on`,
    // which the call only reads.
    let result = unsafe {
        libc::setsockopt(
            socket.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_TIMESTAMP,
            (&raw const on).cast(),
            length,
        )
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Receives a datagram, if there is one. Bytes beyond the buffer's length are cut off.
#[expect(unsafe_code, reason = "no dependency can read the timestamps of datagrams")]
pub(super) fn take(socket: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<ReceivedDatagram> {
    // Use an array of `usize`, because control messages must be aligned.
    let mut control = [0_usize; CONTROL_BYTES / size_of::<usize>()];
    let mut sender = SockAddrStorage::zeroed();
    let mut part = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    // SAFETY: `msghdr` consists of numbers and pointers, and zero is valid for all of them.
    // `recvmsg` writes no more than the given lengths into `buffer`, `control` and `sender`. All
    // three outlive the call, and nothing else uses them during it. Afterwards, `msg_namelen` is
    // the length of the address in `sender`. The macros for control messages stay within the length
    // that the kernel has set. A timestamp is read only from a message that is long enough, and the
    // read allows any alignment.
    unsafe {
        let mut message: libc::msghdr = mem::zeroed();
        message.msg_iov = &raw mut part;
        message.msg_iovlen = 1;
        message.msg_name = (&raw mut sender).cast();
        message.msg_namelen = sender.size_of();
        message.msg_control = control.as_mut_ptr().cast();
        message.msg_controllen = size_of_val(&control) as _;
        let length = libc::recvmsg(socket.as_raw_fd(), &raw mut message, libc::MSG_DONTWAIT);
        let length = usize::try_from(length).map_err(|_| io::Error::last_os_error())?;
        let from = SockAddr::new(sender, message.msg_namelen).as_socket();
        let from = from.ok_or_else(|| io::Error::other("the datagram has no sender address"))?;
        let mut at = libc::CMSG_FIRSTHDR(&raw const message);
        while let Some(header) = at.as_ref() {
            let time = (header.cmsg_level, header.cmsg_type)
                == (libc::SOL_SOCKET, libc::SCM_TIMESTAMP)
                && header.cmsg_len >= libc::CMSG_LEN(TIME) as _;
            if time {
                let time = libc::CMSG_DATA(at).cast::<libc::timeval>().read_unaligned();
                return Ok(ReceivedDatagram { length, from, at: since_epoch(&time) });
            }
            at = libc::CMSG_NXTHDR(&raw const message, at);
        }
        Ok(ReceivedDatagram { length, from, at: None })
    }
}

/// Size of a timestamp in bytes.
const TIME: u32 = size_of::<libc::timeval>() as u32;

fn since_epoch(time: &libc::timeval) -> Option<Duration> {
    let (seconds, micros) = (u64::try_from(time.tv_sec).ok()?, u64::try_from(time.tv_usec).ok()?);
    Some(Duration::from_secs(seconds) + Duration::from_micros(micros))
}

#[cfg(test)]
mod tests {
    use std::net::UdpSocket;
    use std::os::fd::AsFd as _;

    use super::*;
    use crate::Clock;

    /// Receives a datagram that was sent to this socket.
    fn taken(socket: &UdpSocket, buffer: &mut [u8]) -> ReceivedDatagram {
        for _ in 0..30_000 {
            match take(socket.as_fd(), buffer) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    std::thread::sleep(Duration::from_millis(1));
                }
                arrival => return arrival.expect("received"),
            }
        }
        panic!("the datagram does not arrive");
    }

    #[test]
    fn a_datagram_comes_with_the_time_of_its_arrival() {
        let from = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        let to = UdpSocket::bind("127.0.0.1:0").expect("a free port");
        to.set_nonblocking(true).expect("set");
        let address = to.local_addr().expect("bound");
        let mut buffer = [0; 8];
        let nothing = take(to.as_fd(), &mut buffer).expect_err("nothing was sent");
        assert_eq!(nothing.kind(), io::ErrorKind::WouldBlock);
        from.send_to(b"one", address).expect("sent");
        assert_eq!(taken(&to, &mut buffer).length, 3);
        ask_for_times(to.as_fd()).expect("Linux has them");
        let clock = Clock::system();
        // The clock may be adjusted during the test, so allow a small difference.
        let slack = Duration::from_millis(10);
        // The kernel needs a moment to start taking these times. Until then, a datagram comes with
        // the time when it is read.
        let has_time_of_arrival = (0..100).any(|_| {
            let before = clock.wall();
            from.send_to(b"two", address).expect("sent");
            let after = clock.wall();
            std::thread::sleep(3 * slack);
            let two = taken(&to, &mut buffer);
            assert_eq!(&buffer[..two.length], b"two");
            assert_eq!(two.from, from.local_addr().expect("bound"));
            let time = two.at.expect("asked for");
            before <= time + slack && time <= after + slack
        });
        assert!(has_time_of_arrival);
        from.send_to(b"too long for it", address).expect("sent");
        assert_eq!(taken(&to, &mut buffer).length, buffer.len());
    }
}
