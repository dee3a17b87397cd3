package state

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// IDs and names have distinct types, so that the compiler catches swapped arguments.
type (
	// NodeID is a node's UUID in text form. It survives restarts and address changes,
	// and is never reused.
	NodeID string
	// ClusterID is the random UUID of a cluster.
	ClusterID string
	// AppName names an app: a lower-case DNS label.
	AppName string
	// FunctionName names a function within its app.
	FunctionName string
	// AliasName names an alias within its function.
	AliasName string
	// TokenID identifies a token. It is not secret.
	TokenID string
	// VersionNumber numbers a function's versions, starting at 1. Numbers are never
	// reused, even after the function is deleted.
	VersionNumber uint64
	// Index is a position in the control group's log.
	Index uint64
)

const (
	// DefaultApp is the app that an unqualified function name belongs to.
	DefaultApp AppName = "default"
	// Live is the alias that every function has and that an unqualified
	// invocation goes to.
	Live AliasName = "live"
	// Latest is the qualifier of the newest version.
	Latest = "$LATEST"
)

// FunctionKey identifies a function in the cluster.
type FunctionKey struct {
	App  AppName
	Name FunctionName
}

// String returns "app/name".
func (k FunctionKey) String() string { return string(k.App) + "/" + string(k.Name) }

// VersionKey identifies a version in the cluster.
type VersionKey struct {
	App      AppName
	Function FunctionName
	Number   VersionNumber
}

// String returns "app/name:3".
func (k VersionKey) String() string {
	return string(k.App) + "/" + string(k.Function) + ":" + strconv.FormatUint(uint64(k.Number), 10)
}

// FunctionKey returns the key of the version's function.
func (k VersionKey) FunctionKey() FunctionKey { return FunctionKey{App: k.App, Name: k.Function} }

// Hash returns the xxhash of k.String without allocating. It identifies the version on
// the hash ring and in gossip.
func (k VersionKey) Hash() uint64 {
	var buf [keyBuffer]byte
	b := appendFunctionKey(buf[:0], k.App, k.Function)
	b = append(b, ':')
	return xxhash.Sum64(strconv.AppendUint(b, uint64(k.Number), 10))
}

// ParseVersionKey is the inverse of VersionKey.String.
func ParseVersionKey(s string) (VersionKey, error) {
	app, rest, ok := strings.Cut(s, "/")
	name, number, ok2 := strings.Cut(rest, ":")
	n, err := strconv.ParseUint(number, 10, 64)
	badNumber := err != nil || n == 0
	if !ok || !ok2 || badNumber {
		return VersionKey{}, fmt.Errorf("parse version %q: want APP/NAME:NUMBER", s)
	}
	return VersionKey{App: AppName(app), Function: FunctionName(name), Number: VersionNumber(n)}, nil
}

// Ref converts the key to its protobuf form.
func (k VersionKey) Ref() *clusterpb.VersionRef {
	return &clusterpb.VersionRef{App: string(k.App), Function: string(k.Function), Version: uint64(k.Number)}
}

// KeyOf is the inverse of Ref; a nil reference is the zero key.
func KeyOf(ref *clusterpb.VersionRef) VersionKey {
	return VersionKey{
		App:      AppName(ref.GetApp()),
		Function: FunctionName(ref.GetFunction()),
		Number:   VersionNumber(ref.GetVersion()),
	}
}

// keyBuffer has room for two DNS labels, separators and a number, so lookups can build keys on
// the stack. A longer key moves to the heap.
const keyBuffer = 160

func appendFunctionKey(b []byte, app AppName, name FunctionName) []byte {
	b = append(b, app...)
	b = append(b, '/')
	return append(b, name...)
}

// appendVersionKey appends a key that sorts by function, then by version.
func appendVersionKey(b []byte, k VersionKey) []byte {
	b = appendFunctionKey(b, k.App, k.Function)
	b = append(b, ':')
	return appendBigEndian(b, uint64(k.Number))
}

// appendBigEndian appends n so that keys sort numerically.
func appendBigEndian(b []byte, n uint64) []byte {
	return append(b, byte(n>>56), byte(n>>48), byte(n>>40), byte(n>>32), byte(n>>24), byte(n>>16), byte(n>>8), byte(n))
}
