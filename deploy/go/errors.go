package twofold

import "context"

// Error is the type of every error of this package. A Handler creates one to reject a call.
type Error struct {
	// Code is stable, such as "forbidden", "timeout" or "message_too_large".
	Code string
	// Message explains the failure to a person.
	Message string
	// Sent is true if the outcome is unknown: the message may yet be stored, or the call may have run.
	Sent bool

	fromLibrary bool // so it is no rejection that a Handler has chosen
}

// ErrClosed matches the error of using a closed connection, subscription, server or reference.
var ErrClosed error = closedError("connection")

// Error returns the code and the message.
func (e *Error) Error() string {
	return "twofold: " + e.Code + ": " + e.Message
}

// Is makes errors.Is match any *Error with the same Code. A timeout also matches
// context.DeadlineExceeded, and a cancellation context.Canceled.
func (e *Error) Is(target error) bool {
	switch target {
	case context.DeadlineExceeded:
		return e.Code == "timeout"
	case context.Canceled:
		return e.Code == "cancelled"
	}
	other, ok := target.(*Error)
	return ok && other != nil && other.Code == e.Code
}

func usageError(message string) error {
	return &Error{Code: "usage", Message: message, fromLibrary: true}
}

func closedError(what string) *Error {
	return &Error{Code: "closed", Message: "the " + what + " is closed", fromLibrary: true}
}

func contextError(ctx context.Context) error {
	switch ctx.Err() {
	case nil:
		return nil
	case context.DeadlineExceeded:
		return &Error{Code: "timeout", Message: "the context's deadline has passed", fromLibrary: true}
	default:
		return &Error{Code: "cancelled", Message: "the context was cancelled", fromLibrary: true}
	}
}
