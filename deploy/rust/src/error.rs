use std::fmt;

/// The result of every operation.
pub type Result<T> = std::result::Result<T, Error>;

/// A failure of one operation. A handler creates one to reject a call.
#[derive(Clone, Debug, Eq)]
#[non_exhaustive]
pub struct Error {
    /// A stable name, such as `forbidden`, `timeout` or `closed`.
    pub code: String,
    /// An explanation for a person.
    pub message: String,
    /// The outcome is unknown: the message may yet be stored, or the call may have run.
    pub sent: bool,
    /// It is no rejection that a handler has chosen.
    pub(crate) is_from_library: bool,
}

impl Error {
    /// For a rejection, the code must have 1 to 64 bytes.
    pub fn new(code: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            code: code.into(),
            message: message.into(),
            sent: false,
            is_from_library: false,
        }
    }

    pub(crate) fn library(code: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            is_from_library: true,
            ..Self::new(code, message)
        }
    }

    pub(crate) fn closed() -> Self {
        Self::library("closed", "the connection is closed")
    }

    pub(crate) fn unless_closed(self) -> Result<()> {
        match self.code.as_str() {
            "closed" => Ok(()),
            _ => Err(self),
        }
    }
}

impl PartialEq for Error {
    fn eq(&self, other: &Self) -> bool {
        self.code == other.code && self.message == other.message && self.sent == other.sent
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for Error {}
