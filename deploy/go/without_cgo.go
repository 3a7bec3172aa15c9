//go:build !cgo

package twofold

// The compiler prints this name, which is undefined on purpose.
var _ = twofold_needs_cgo__set_CGO_ENABLED_to_1_and_install_a_C_compiler
