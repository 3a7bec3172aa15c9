use std::fmt;

/// The result of every operation.
pub type Result<T> = std::result::Result<T, Error>;

/// A failure of one operation. A handler returns one to reject a call.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// A stable name, such as `forbidden`, `timeout` or `closed`.
    pub code: String,
    /// An explanation for a person.
    pub message: String,
    /// The outcome is unknown: the message may yet be stored, or the call may have run.
    pub sent: bool,
}

impl Error {
    /// For a rejection, the code must have 1 to 64 bytes.
    pub fn new(code: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            code: code.into(),
            message: message.into(),
            sent: false,
        }
    }

    pub(crate) fn closed() -> Self {
        Self::new("closed", "the connection is closed")
    }

    pub(crate) fn unless_closed(self) -> Result<()> {
        match self.code.as_str() {
            "closed" => Ok(()),
            _ => Err(self),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for Error {}
