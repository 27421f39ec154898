//! Settings that change the meaning of a template.

/// The program whose functions a template uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// consul-template.
    ConsulTemplate,
    /// confd.
    Confd,
    /// go-sockaddr, whose templates choose addresses of this machine.
    Addresses,
}

impl Dialect {
    /// Returns the name of the program.
    pub fn name(self) -> &'static str {
        match self {
            Self::ConsulTemplate => "consul-template",
            Self::Confd => "confd",
            Self::Addresses => "go-sockaddr",
        }
    }
}

/// The place from which a template of confd gets its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfdBackend {
    /// Keys with a leading slash, as etcd's clients write them, and keys without one.
    AllKeys,
    /// Keys without a leading slash.
    ConsulKeys,
    /// Environment variables. `APP_PORT` is the key `/app/port`.
    Environment,
}

/// The settings of one template.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Options {
    /// Selects the functions.
    pub dialect: Dialect,
    /// The text that begins an action; `{{` if it is empty.
    pub left_delimiter: String,
    /// The text that ends an action; `}}` if it is empty.
    pub right_delimiter: String,
    /// Whether `.name` fails if a map has no such entry.
    pub error_on_missing_key: bool,
    /// Functions that the template may not use. A name may contain `*`.
    pub denied_functions: Vec<String>,
    /// The folder outside which `file` reads nothing.
    pub sandbox: Option<String>,
    /// The namespace of reads that name none. If it is empty, the token chooses it.
    pub namespace: String,
    /// For confd: the prefix that keys lose before the template sees them.
    pub prefix: String,
    /// For confd: the keys that are read with everything below them, relative to `prefix`.
    pub keys: Vec<String>,
    /// For confd: where these keys are.
    pub backend: ConfdBackend,
}

impl Options {
    /// Returns the default settings.
    pub fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            left_delimiter: String::new(),
            right_delimiter: String::new(),
            error_on_missing_key: false,
            denied_functions: Vec::new(),
            sandbox: None,
            namespace: String::new(),
            prefix: String::new(),
            keys: Vec::new(),
            backend: ConfdBackend::AllKeys,
        }
    }

    pub(crate) fn delimiters(&self) -> (&str, &str) {
        let (left, right) = (self.left_delimiter.as_str(), self.right_delimiter.as_str());
        (if left.is_empty() { "{{" } else { left }, if right.is_empty() { "}}" } else { right })
    }
}
