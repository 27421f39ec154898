//! Produces large response bodies in parts, while they are sent. Encoding or compressing a large
//! body in one step would block the other requests of the thread for tens of milliseconds.

use std::io::Write as _;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::{StreamExt as _, stream};
use model::backend::ByteStream;

/// Size of a part before compression, in bytes.
pub(crate) const PART_BYTES: usize = 256 << 10;

/// The parts of a body, in order.
pub(crate) type BodyParts = Box<dyn Iterator<Item = Bytes> + Send>;

/// Splits a complete body into parts.
pub(crate) fn split(mut body: Bytes) -> BodyParts {
    Box::new(std::iter::from_fn(move || {
        (!body.is_empty()).then(|| body.split_to(body.len().min(PART_BYTES)))
    }))
}

/// Compresses a body part by part.
pub(crate) fn compressed(mut parts: BodyParts) -> BodyParts {
    let mut encoder = Some(GzEncoder::new(Vec::new(), Compression::fast()));
    Box::new(std::iter::from_fn(move || {
        loop {
            let Some(part) = parts.next() else {
                // Writing to a vector cannot fail. If it did, the client would notice the
                // incomplete body.
                return encoder.take()?.finish().ok().map(Bytes::from);
            };
            let encoder = encoder.as_mut()?;
            encoder.write_all(&part).ok()?;
            let made = std::mem::take(encoder.get_mut());
            if !made.is_empty() {
                return Some(made.into());
            }
        }
    }))
}

/// Compresses an endless body. The client can decompress each part as soon as it arrives.
pub(crate) fn compressed_at_once(parts: ByteStream) -> ByteStream {
    let encoder = GzEncoder::new(Vec::new(), Compression::fast());
    Box::pin(stream::unfold((parts, Some(encoder)), |(mut parts, encoder)| async move {
        // Writing to a vector cannot fail. If it did, the body would end, and the client would
        // notice that it is incomplete.
        let mut encoder = encoder?;
        match parts.next().await {
            Some(Ok(part)) => {
                encoder.write_all(&part).and_then(|()| encoder.flush()).ok()?;
                let made = std::mem::take(encoder.get_mut()).into();
                Some((Ok(made), (parts, Some(encoder))))
            }
            Some(Err(error)) => Some((Err(error), (parts, None))),
            None => encoder.finish().ok().map(|rest| (Ok(rest.into()), (parts, None))),
        }
    }))
}

/// A body that is sent to several clients. Each part is produced only once, when the first client
/// needs it.
pub(crate) struct SharedBodyParts(Mutex<PartsInProgress>);

struct PartsInProgress {
    made: Vec<Bytes>,
    rest: Option<BodyParts>,
}

impl std::fmt::Debug for SharedBodyParts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedBodyParts").finish_non_exhaustive()
    }
}

impl SharedBodyParts {
    pub(crate) fn new(parts: BodyParts) -> Arc<Self> {
        Arc::new(Self(Mutex::new(PartsInProgress { made: Vec::new(), rest: Some(parts) })))
    }

    /// Returns all parts, beginning with the first.
    pub(crate) fn parts(self: Arc<Self>) -> BodyParts {
        let mut at = 0;
        Box::new(std::iter::from_fn(move || {
            let part = self.get(at)?;
            at += 1;
            Some(part)
        }))
    }

    fn get(&self, at: usize) -> Option<Bytes> {
        let mut making = rt::lock(&self.0);
        let PartsInProgress { made, rest } = &mut *making;
        // If this client is the first to need the part, produce it now. All earlier parts exist
        // already, because every client takes the parts in order.
        if at == made.len() {
            match rest.as_mut()?.next() {
                Some(part) => made.push(part),
                None => *rest = None,
            }
        }
        made.get(at).cloned()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn compressed_parts_are_one_body() {
        for size in [0, 1, PART_BYTES, PART_BYTES * 5 + 3] {
            let body: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            let sent: Vec<u8> = compressed(split(body.clone().into())).flatten().collect();
            let mut read = Vec::new();
            flate2::read::GzDecoder::new(&sent[..]).read_to_end(&mut read).expect("gzip");
            assert_eq!(read, body);
        }
    }

    #[tokio::test]
    async fn parts_of_an_endless_body_can_be_read_at_once() {
        let parts = ["one\n", "two\n"].map(|part| Ok(Bytes::from_static(part.as_bytes())));
        let mut sent = compressed_at_once(Box::pin(stream::iter(parts)));
        let mut received = Vec::new();
        for expected in ["one\n", "one\ntwo\n"] {
            received.extend(sent.next().await.expect("a part").expect("no error"));
            let mut text = vec![0; expected.len()];
            flate2::read::GzDecoder::new(&received[..]).read_exact(&mut text).expect("gzip");
            assert_eq!(text, expected.as_bytes());
        }
        received.extend(sent.next().await.expect("the end of the file").expect("no error"));
        let mut text = String::new();
        flate2::read::GzDecoder::new(&received[..]).read_to_string(&mut text).expect("complete");
        assert_eq!(text, "one\ntwo\n");
        assert!(sent.next().await.is_none());
    }

    #[test]
    fn shared_part_is_produced_once_when_first_needed() {
        let made = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&made);
        let parts = (0..3).map(move |part| {
            count.fetch_add(1, Ordering::SeqCst);
            Bytes::from(vec![part; 2])
        });
        let shared = SharedBodyParts::new(Box::new(parts));
        let (mut first, second) = (Arc::clone(&shared).parts(), Arc::clone(&shared).parts());
        assert_eq!(made.load(Ordering::SeqCst), 0);
        assert_eq!(first.next().as_deref(), Some(&[0, 0][..]));
        assert_eq!(made.load(Ordering::SeqCst), 1);
        assert_eq!(second.flatten().collect::<Vec<_>>(), [0, 0, 1, 1, 2, 2]);
        assert_eq!(first.flatten().collect::<Vec<_>>(), [1, 1, 2, 2]);
        assert_eq!(shared.parts().count(), 3);
        assert_eq!(made.load(Ordering::SeqCst), 3);
    }
}
