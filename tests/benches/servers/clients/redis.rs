//! A minimal Redis client that supports `SET`, `GET`, `PUBLISH` and `SUBSCRIBE` (RESP2).

use std::io;
use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufStream};
use tokio::net::TcpStream;

pub(crate) struct Redis {
    stream: BufStream<TcpStream>,
    line: String,
}

impl Redis {
    pub(crate) async fn connect(to: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream: BufStream::new(stream), line: String::new() })
    }

    /// Sends a command. Returns `None` if the key does not exist.
    pub(crate) async fn ask(&mut self, words: &[&[u8]]) -> io::Result<Option<Vec<u8>>> {
        self.stream.write_all(format!("*{}\r\n", words.len()).as_bytes()).await?;
        for word in words {
            self.stream.write_all(format!("${}\r\n", word.len()).as_bytes()).await?;
            self.stream.write_all(word).await?;
            self.stream.write_all(b"\r\n").await?;
        }
        self.stream.flush().await?;
        self.receive().await
    }

    /// Waits for a response or a message. If it is an array, returns the last element.
    pub(crate) async fn receive(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.read_line().await?;
        let Some(length) = self.line.trim_end().strip_prefix('*') else {
            return self.read_value().await;
        };
        let mut last = None;
        for _ in 0..length.parse::<usize>().map_err(|_| io::ErrorKind::InvalidData)? {
            self.read_line().await?;
            last = self.read_value().await?;
        }
        Ok(last)
    }

    async fn read_line(&mut self) -> io::Result<()> {
        self.line.clear();
        self.stream.read_line(&mut self.line).await.map(drop)
    }

    /// Reads the rest of the value that begins with the current line.
    async fn read_value(&mut self) -> io::Result<Option<Vec<u8>>> {
        let line = self.line.trim_end();
        match line.split_at_checked(1) {
            Some(("+" | ":", text)) => Ok(Some(text.as_bytes().to_vec())),
            Some(("$", "-1")) => Ok(None),
            Some(("$", length)) => {
                let length: usize = length.parse().map_err(|_| io::ErrorKind::InvalidData)?;
                let mut value = vec![0; length + 2];
                self.stream.read_exact(&mut value).await?;
                value.truncate(length);
                Ok(Some(value))
            }
            _ => Err(io::Error::other(line.to_owned())),
        }
    }
}
