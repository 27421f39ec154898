//! Lists the locked keys without reading the other keys.

use crate::State;

impl State {
    /// Returns the keys of a namespace that a session holds, ordered by session.
    pub fn locked_keys(&self, namespace: &str) -> impl Iterator<Item = &[u8]> {
        self.space(namespace).kv.held().map(|(_, key)| &key[..])
    }
}
