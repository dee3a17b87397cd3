//go:build linux

package sandbox

// archCalls is empty, because amd64 has every call that is allowed on arm64.
var archCalls []uint32
